'use strict';

// The serial monitor on a device's page. page.js calls show after each render; monitor_tab.go defines the messages.
// Everything that comes from a device is drawn as text nodes.
window.serialMonitor = (() => {
	const maxLines = 5000, maxCharacters = 500000; // in each view
	const maxLineLength = 1000;
	const maxInput = 4096;          // bytes
	const ackAfter = 32000;         // bytes of events
	const heartbeatTimeout = 20000; // ms
	const firstRetry = 1000, longestRetry = 30000; // ms

	// ---- Views

	// Lines holds the most recent lines of a view.
	class Lines {
		lines = [];
		characters = 0;
		dropped = 0; // the number of older lines

		push(text, style) {
			this.lines.push({text, style});
			this.characters += text.length;
		}

		trim() {
			let n = 0;
			while (this.lines.length - n > maxLines || this.characters > maxCharacters) this.characters -= this.lines[n++].text.length;
			this.lines.splice(0, n);
			this.dropped += n;
		}

		visible() { return this.lines; }
	}

	const styleOf = event => ({'from device': 'received', 'to device': 'sent', gap: 'gap'})[event.kind] || 'remark';

	// HexView shows events as the agent has formatted them.
	class HexView extends Lines {
		add(event) {
			for (const row of event.text.split('\n')) if (row) this.push(row, styleOf(event));
		}
	}

	// Colour codes, and the sequences that shells print around each prompt. Other sequences are shown as text.
	const hiddenSequence = /\x1b\[(?:[\d;:]{0,64}[mKn]|\?[\d;]{1,64}[hl])/g;
	const partialSequence = /\x1b(?:\[\??[\d;:]{0,64})?$/;

	// Decoder turns the bytes of one direction into text. Characters and sequences may span chunks.
	class Decoder {
		utf8 = new TextDecoder();
		partial = '';

		decode(base64) {
			const binary = atob(base64), bytes = new Uint8Array(binary.length);
			for (let i = 0; i < bytes.length; i++) bytes[i] = binary.charCodeAt(i);
			const text = this.partial + this.utf8.decode(bytes, {stream: true});
			this.partial = partialSequence.exec(text)?.[0] || '';
			return text.slice(0, text.length - this.partial.length).replace(hiddenSequence, '')
				.replaceAll('\x1b', '^[').replace(/[^\P{C}\x08\t\n\r]|[\u2028\u2029\ufffd]/gu, '·');
		}
	}

	// TextView joins chunks into lines, and leaves out the events of the given kinds.
	class TextView extends Lines {
		open = {text: '', style: 'received'}; // the line that has not ended yet
		afterReturn = false;

		constructor(...omitted) {
			super();
			this.omitted = omitted;
		}

		add(event) {
			if (this.omitted.includes(event.kind)) return;
			if (event.data) return this.write(event.decoded, styleOf(event));
			// Only a gap splits a line. Other remarks go above it, so that a prompt stays at the bottom.
			if (event.kind === 'gap' && this.open.text) this.endLine();
			if (event.text) this.push(event.text.trim().replace(/^\S+ - /, '- '), styleOf(event));
		}

		write(text, style) {
			if (style !== this.open.style && this.open.text) this.endLine();
			this.open.style = style;
			for (const part of text.split(/([\x08\n\r])/)) {
				if (part === '\n') this.endLine();
				else if (part === '\r') this.afterReturn = true;
				else if (part === '\b') this.open.text = this.open.text.replace(/.$/u, '');
				else if (part) this.append(part);
			}
		}

		append(text) {
			if (this.afterReturn && this.open.text) this.endLine(); // some devices end lines with CR alone
			this.afterReturn = false;
			for (text = this.open.text + text; text.length > maxLineLength; text = text.slice(maxLineLength)) {
				this.push(text.slice(0, maxLineLength), this.open.style);
			}
			this.open.text = text;
		}

		endLine() {
			this.push(this.open.text, this.open.style);
			this.open.text = '';
		}

		push(text, style) { super.push(style === 'sent' ? `> ${text}` : text, style); }

		visible() {
			const {text, style} = this.open;
			return text ? [...this.lines, {text: style === 'sent' ? `> ${text}` : text, style}] : this.lines;
		}
	}

	// ---- Controls

	const {element, button, row} = window.monitorParts;
	const menu = (ariaLabel, options) => element('select', {ariaLabel}, ...options.map(([value, text]) => element('option', {value}, text)));
	const form = (submit, ...children) => element('form', {className: 'monitor-row', onsubmit: e => { e.preventDefault(); submit(); }}, ...children);
	const asSentence = text => text ? `${text[0].toUpperCase()}${text.slice(1)}.` : '';

	// Screen draws the selected view. Only Clear discards its output.
	class Screen {
		output = element('div', {className: 'monitor-output', role: 'log', ariaLabel: 'Serial traffic', ariaLive: 'off', tabIndex: 0});
		view = menu('View', [['terminal', 'Terminal'], ['text', 'Text'], ['both', 'Text, both directions'], ['hex', 'Hex']]);
		pause = button('Pause', () => this.setPaused(!this.frozen));
		notice = element('small', {className: 'monitor-dropped wrong', hidden: true});
		chunks = 0; // counts the device's data since the start
		savedChunks = 0; // the count at the last Save or Clear
		frozen = null; // while paused: the lines of each view
		timer = 0;
		nextDraw = 0;
		end = 0; // the scroll position of the end at the last draw; a resize moves the end without the user scrolling

		constructor(name, terminal) {
			Object.assign(this, {name, terminal});
			this.view.value = 'text';
			this.tools = row(this.view, this.pause, button('Clear', () => { terminal.clear(); this.clear(); }), button('Save', () => this.save()));
			this.clear();
		}

		clear() {
			this.views = {text: new TextView('to device', 'modem', 'purge'), both: new TextView(), hex: new HexView()};
			this.decoders = {};
			this.savedChunks = this.chunks;
			this.setPaused(false);
		}

		setPaused(paused) {
			this.frozen = paused ? Object.fromEntries(Object.entries(this.views).map(([name, view]) => [name, [...view.visible()]])) : null;
			this.droppedAtPause = Object.fromEntries(Object.entries(this.views).map(([name, view]) => [name, view.dropped]));
			this.chunksAtPause = this.chunks;
			this.pause.textContent = paused ? 'Resume' : 'Pause';
			this.draw();
		}

		add(event) {
			if (event.kind === 'gap') this.decoders = {};
			if (event.kind === 'gap') this.terminal.noteGap();
			if (event.data) event.decoded = (this.decoders[event.kind] ||= new Decoder()).decode(event.data);
			if (event.data) this.chunks++;
			event.text ||= event.kind === 'live' ? '- end of history' : '';
			for (const view of Object.values(this.views)) {
				view.add(event);
				view.trim();
			}
			if (this.frozen) this.showDropped();
			else this.timer ||= setTimeout(() => this.draw(), this.nextDraw - performance.now());
		}

		get isTerminal() { return this.view.value === 'terminal'; }

		get isUnsaved() { return this.chunks > this.savedChunks; }

		// showDropped says how many lines the selected view has dropped, also behind a paused display.
		showDropped() {
			const {dropped} = this.isTerminal ? this.terminal : this.views[this.view.value];
			this.notice.hidden = !dropped;
			this.notice.textContent = `This view is full, and has dropped its ${dropped === 1 ? 'oldest line' : `${dropped} oldest lines`}. For a complete capture, use "serialspan monitor".`;
		}

		lines() { return this.isTerminal ? this.terminal.lines() : this.frozen?.[this.view.value] || this.views[this.view.value].visible(); }

		// draw keeps the elements of unchanged lines, which preserves the selection and the scroll position.
		draw() {
			clearTimeout(this.timer);
			this.timer = 0;
			this.showDropped();
			if (this.isTerminal) return;
			const began = performance.now(), {output} = this;
			const isAtEnd = output.scrollTop > Math.min(this.end, output.scrollHeight - output.clientHeight) - 8;
			const nodes = new Set(this.lines().map(line => line.node ||= element('div', {className: line.style, textContent: line.text})));
			for (const node of [...output.children]) if (!nodes.has(node)) node.remove();
			output.append(...[...nodes].filter(node => !node.parentNode));
			output.dataset.view = this.view.value;
			const height = output.scrollHeight; // forces the layout, so that its time counts below
			if (isAtEnd) output.scrollTop = height;
			this.end = height - output.clientHeight;
			// In a flood, drawing gets at most a fifth of the time.
			this.nextDraw = performance.now() + Math.max(30, 4 * (performance.now() - began));
		}

		// dropped returns how many lines came before those of lines.
		dropped() {
			if (this.isTerminal) return this.terminal.dropped;
			return this.frozen ? this.droppedAtPause[this.view.value] : this.views[this.view.value].dropped;
		}

		save() {
			const lines = this.lines().map(line => `${line.text}\n`), dropped = this.dropped();
			if (dropped) lines.unshift(`- the page keeps only the last ${lines.length} lines, so ${dropped} earlier ones are missing\n`);
			this.savedChunks = this.frozen && !this.isTerminal ? this.chunksAtPause : this.chunks;

			const href = URL.createObjectURL(new Blob(lines, {type: 'text/plain'}));
			element('a', {href, download: `${this.name}.txt`}).click();
			setTimeout(() => URL.revokeObjectURL(href), 60000);
		}
	}

	// parseHex returns the bytes of "01 a0ff" or "0x01, 0xA0", or null.
	function parseHex(text) {
		const words = text.split(/[\s,:]+/).filter(Boolean).map(word => word.replace(/^0x/i, ''));
		if (!words.length || !words.every(word => /^([\da-f]{2})+$/i.test(word))) return null;
		return words.join('').match(/../g).map(pair => parseInt(pair, 16));
	}

	// SendBox has the controls for sending. It allows one request at a time. Only the terminal's keys wait for their turn.
	class SendBox {
		toggle = button('', () => this.isOpen ? this.release() : this.request({op: 'open'}));
		confirm = button('Enable anyway', () => this.request({op: 'open', shared: true}));
		hint = element('small', {className: 'soft'});
		input = element('input', {ariaLabel: 'Input', placeholder: 'Type a line and press Enter', autocomplete: 'off', autocapitalize: 'off', spellcheck: false});
		format = menu('Input format', [['text', 'Text'], ['hex', 'Hex bytes']]);
		ending = menu('Line ending', [['\r', 'CR'], ['\n', 'LF'], ['\r\n', 'CR LF'], ['', 'No line ending']]);
		baud = element('input', {ariaLabel: 'Baud rate', type: 'number', min: 1, max: 2 ** 32 - 1, required: true});
		line = form(() => this.sendLine(), this.input, this.format, this.ending, element('button', {}, 'Send'));
		controls = element('div', {className: 'monitor-send'}, this.line,
			row(button('Ctrl-C', () => this.line.hidden ? this.keyboard.press('\x03') : this.write([3])), button('Break', () => this.request({op: 'break'})),
				form(() => this.request({op: 'baud', baud: this.baud.valueAsNumber}), this.baud, element('button', {}, 'Set baud rate'))));
		// The terminal takes Tab, so Release comes first, where Shift-Tab reaches it.
		root = element('div', {className: 'monitor-sender'}, row(this.toggle, this.confirm, this.hint), this.controls);

		// post sends a message to the agent, and say shows one to the user.
		constructor(post, say, terminal) {
			Object.assign(this, {post, say, terminal, keyboard: new TerminalKeyboard(terminal, () => this.sendKeys(), say)});
			this.line.after(this.keyboard.root);
			this.input.setAttribute('autocorrect', 'off');
			this.format.onchange = () => {
				this.ending.disabled = this.format.value === 'hex';
				this.input.placeholder = this.ending.disabled ? '01 a0 ff' : 'Type a line and press Enter';
			};
			// A text field would silently join the lines into one command.
			this.input.onpaste = e => {
				if (this.format.value === 'hex' || !/[\r\n]/.test(e.clipboardData.getData('text').trim())) return;
				e.preventDefault();
				say('Paste one line at a time.');
			};
			this.reset();
		}

		reset() {
			this.root.hidden = true;
			Object.assign(this, {isOpen: false, pending: null, mustConfirm: false, refusal: '', reasons: new Set()});
			this.update();
		}

		update() {
			const canType = this.isOpen && this.pending?.op !== 'open' && !this.mustConfirm;
			// Not the toggle: the Enter that ends a half-typed line must not reopen the port.
			if (!canType && this.controls.contains(document.activeElement)) (this.line.hidden ? this.terminal.output : this.root.previousElementSibling).focus();
			this.keyboard.setEnabled(canType);
			this.controls.hidden = !canType;
			this.root.ariaBusy = Boolean(this.pending);
			const isBlind = this.isLoading && this.line.hidden && !this.isOpen; // the terminal does not show the present yet
			this.toggle.hidden = Boolean(this.refusal || isBlind);
			this.toggle.textContent = this.isOpen ? 'Release' : 'Enable sending';
			this.confirm.hidden = !this.mustConfirm || this.isOpen;
			this.hint.textContent = this.refusal || (isBlind && 'Loading the history…') || (this.isOpen ?
				'This tab holds the device, which can keep programs out, until it is idle for 5 minutes. A baud rate lasts until the device is released.' :
				'Sending holds the device, which can keep programs out.');
		}

		focus() { (this.line.hidden ? this.keyboard.input : this.input).focus(); }

		// sendKeys sends the keys that wait, unless a request is in flight.
		sendKeys() {
			const keys = !this.pending && this.keyboard.take();
			if (keys) this.request({op: 'keys', ...keys});
		}

		// request reports whether it has sent the message.
		request(message) {
			if (message.op !== 'open' && message.op !== 'keys') this.focus(); // otherwise Enter would repeat Ctrl-C or Break
			if (this.pending) {
				this.say('Nothing was sent, because the previous request is still in flight.');
				return false;
			}
			Object.assign(this, {pending: message, mustConfirm: false, reasons: new Set()});
			this.say(message.op === 'open' ? 'Opening the device…' : this.keyboard.isPasting ? 'Pasting… Ctrl-C stops it.' : '');
			this.post({...message, clock: Math.ceil(performance.now())});
			this.update();
			return true;
		}

		release() {
			this.reasons.clear();
			this.keyboard.setEnabled(false);
			this.post({op: 'release'});
		}

		write(bytes) { return this.request({op: 'write', data: btoa(String.fromCharCode(...bytes))}); }

		sendLine() {
			const bytes = this.format.value === 'hex' ? parseHex(this.input.value) : new TextEncoder().encode(this.input.value + this.ending.value);
			if (!bytes) this.say('Enter two hex digits for each byte, such as 01 a0 ff.');
			else if (bytes.length > maxInput) this.say(`The input is too long. Send at most ${maxInput} bytes at a time.`);
			else if (this.write(bytes)) this.input.value = '';
		}

		receive({type, text}) {
			const op = this.pending?.op;
			if (type === 'watching') {
				this.root.hidden = false;
				this.refusal = asSentence(text);
			} else if (type === 'opened' || type === 'released') {
				this.isOpen = type === 'opened';
			} else {
				this.pending = null;
				this.mustConfirm = type === 'confirm';
				if (type === 'failed' && op === 'keys') this.isOpen = false; // the agent releases the device
			}
			if (text && type !== 'watching') this.reasons.add(asSentence(text));
			if (type === 'confirm' && op !== 'open') this.reasons.add('Nothing was sent.');
			if (type !== 'done' || op === 'open') this.say([...this.reasons].join(' '));
			this.update();
			if (type === 'done' && op === 'open') this.focus();
			if (type === 'done' || (type === 'failed' && op !== 'keys')) this.sendKeys();
		}
	}

	// Monitor is the monitor of one device. It first connects when the user clicks Start. After an outage it
	// resumes watching, but never sending.
	class Monitor {
		socket = null;
		retryAfter = 0; // ms; 0: it has not been watching since the last click, so it does not retry
		toggle = button('Start', () => this.socket || this.retryAfter ? this.stop('Stopped.') : this.start());
		openTerminal = button('Open terminal', () => this.showTerminal());
		history = element('input', {type: 'checkbox', checked: true});
		historyLabel = element('label', {}, this.history, ' Include history');
		status = element('p', {className: 'monitor-status', role: 'status'});
		terminal = new TerminalView(output => this.hasTerminal && this.askForTerminal(output));
		sender = new SendBox(message => this.post(message), text => this.sayInView(text), this.terminal);

		constructor(key, device, token) {
			Object.assign(this, {key, screen: new Screen(device.name, this.terminal)});
			this.terminal.restoreSize(key);
			const {view, tools, output} = this.screen;
			if (['zwave', 'zigbee', 'thread'].includes(device.kind) || device.capabilities?.includes('modbus')) view.value = 'hex';
			this.isBinary = view.value === 'hex';
			view.onchange = () => this.changeView();
			tools.hidden = true;
			this.root = element('section', {className: 'monitor', ariaLabel: 'Serial monitor'},
				row(element('h2', {}, 'Serial monitor'), this.toggle, this.openTerminal, this.historyLabel, tools),
				this.screen.notice, this.terminal.root, output, this.sender.root, this.status);
			this.setToken(token);
		}

		// setToken stops the monitor, but keeps its output, so that the user can still save it.
		setToken(token) {
			const hasOutput = !this.screen.tools.hidden;
			this.token = token;
			this.stop(token ? 'Starting opens the port if it is closed, which resets some boards.' :
				`Sign in to watch this device or send to it.${hasOutput ? ' The output stays until you clear it or leave this page.' : ''}`);
			this.toggle.hidden = !token;
			this.layOut();
		}

		// layOut shows the elements of the selected view.
		layOut() {
			const {screen, sender} = this, {isTerminal, tools} = screen;
			screen.output.hidden = tools.hidden || isTerminal;
			this.terminal.root.hidden = tools.hidden || !isTerminal;
			screen.pause.hidden = sender.line.hidden = isTerminal;
			sender.keyboard.root.hidden = !isTerminal;
			sender.update();
			this.openTerminal.hidden = !this.token || this.isBinary || !tools.hidden;
		}

		changeView() {
			this.layOut();
			this.screen.output.replaceChildren();
			this.screen.draw();
			if (this.screen.isTerminal && !this.hasTerminal) this.askForTerminal();
		}

		showTerminal() {
			this.screen.view.value = 'terminal';
			this.changeView();
			if (!this.socket) this.start();
		}

		reveal() {
			this.root.scrollIntoView({block: 'nearest'});
			this.terminal.output.focus({preventScroll: true});
		}

		// askForTerminal starts or resizes the agent's terminal. A new one continues from what the tab shows.
		askForTerminal(output = '') {
			if (this.socket?.readyState !== WebSocket.OPEN) return;
			this.post({op: 'terminal', size: this.terminal.size, data: this.hasTerminal ? btoa(output) : this.terminal.repaint()});
			this.hasTerminal = true;
		}

		// leaveTerminal switches to the Text view, so that nobody types into a screen that is not updated.
		leaveTerminal(reason) {
			this.hasTerminal = false;
			this.screen.add({kind: 'gap', text: `- ${reason}`});
			this.screen.view.value = 'text';
			this.changeView();
		}

		update(device) {
			this.sender.keyboard.baud = parseInt(device.line) || 9600;
			this.historyLabel.hidden = !this.token || !device.capabilities?.includes('history');
			if (device.line !== this.line) this.sender.baud.value = parseInt(device.line) || '';
			this.line = device.line;
			const isBack = this.wasAway && device.state !== 'away';
			this.wasAway = device.state === 'away';
			if (isBack && this.retryAfter && !this.socket) this.start();
			this.root.style.setProperty('--top', `${this.root.offsetTop}px`); // the output gets the rest of the first screen
		}

		say(text) { this.status.textContent = text; }

		// sayInView also scrolls to a new message, because a terminal can push the status line out of the window.
		sayInView(text) {
			const isNew = text && text !== this.status.textContent;
			this.say(text);
			if (isNew && this.screen.isTerminal) queueMicrotask(() => this.status.scrollIntoView({block: 'nearest'}));
		}

		post(message) { this.socket.send(JSON.stringify(message)); }

		start() {
			clearTimeout(this.retry);
			const url = new URL('monitor', location.href), history = this.history.checked && !this.historyLabel.hidden && !this.retryAfter;
			const socket = this.socket = new WebSocket(url.href.replace(/^http/, 'ws'));
			socket.binaryType = 'arraybuffer';
			this.failure = this.retryAfter ? 'Cannot connect to the agent.' : 'Cannot connect to the agent. If you use a proxy, it must pass WebSockets.';
			socket.onopen = () => {
				this.failure = 'The connection to the agent was lost.';
				this.post({token: this.token, device: this.key, history});
				if (this.screen.isTerminal) this.askForTerminal();
			};
			socket.onmessage = ({data}) => this.receive(JSON.parse(new TextDecoder().decode(data)), data.byteLength);
			socket.onclose = () => this.interrupt(this.failure);
			if (history && !this.screen.tools.hidden) this.screen.add({kind: 'gap', text: '- start of history, which may repeat the output above'});
			this.sender.isLoading = history;
			this.hasTerminal = false;
			this.unacked = 0;
			this.toggle.textContent = 'Stop';
			this.history.disabled = true;
			if (!this.retryAfter) this.say('Connecting…');
			this.expectHeartbeat();
		}

		disconnect(reason, remark) {
			if (this.socket) {
				this.socket.onopen = this.socket.onmessage = this.socket.onclose = null;
				this.socket.close();
				this.socket = null;
			}
			clearTimeout(this.watchdog);
			clearTimeout(this.retry);
			// These go into the output, since the status line is cleared when watching resumes.
			if (['write', 'keys'].includes(this.sender.pending?.op)) this.screen.add({kind: 'gap', text: '- the last input may not have reached the device'});
			if (!this.sender.root.hidden) this.screen.add({kind: 'gap', text: remark});
			this.say(reason);
			this.sender.reset();
		}

		stop(reason) {
			if (this.retryAfter) this.history.checked = false; // the next start would repeat the output
			this.disconnect(reason, '- monitor stopped');
			this.retryAfter = 0;
			this.toggle.textContent = 'Start';
			this.history.disabled = false;
		}

		interrupt(reason) {
			if (!this.retryAfter) return this.stop(reason);
			this.disconnect(`${reason} Watching will resume automatically.`, '- monitor interrupted; traffic during the outage is not shown');
			this.retry = setTimeout(() => this.start(), this.retryAfter);
			this.retryAfter = Math.min(2 * this.retryAfter, longestRetry);
		}

		expectHeartbeat() {
			clearTimeout(this.watchdog);
			this.watchdog = setTimeout(() => this.interrupt(this.failure), heartbeatTimeout);
		}

		receive(message, size) {
			if (message.type === 'ended') return this.stop(asSentence(message.text) || this.failure);
			if (message.type === 'interrupted') return this.interrupt(asSentence(message.text) || this.failure);
			if (message.type === 'watching') {
				this.screen.tools.hidden = false;
				this.layOut();
				if (this.screen.isTerminal && !this.retryAfter) queueMicrotask(() => this.reveal());
				this.retryAfter = firstRetry;
			}
			if (message.type === 'event') {
				this.screen.add(message);
				if (this.sender.isLoading && !message.past) Object.assign(this.sender, {isLoading: false}).update();
				this.unacked += size;
			} else if (message.type === 'frame') {
				this.terminal.apply(message.frame);
				this.screen.showDropped();
				this.unacked += size;
			} else if (message.type === 'no terminal') {
				this.leaveTerminal(message.text);
			} else if (message.type !== 'heartbeat') {
				this.sender.receive(message);
			}
			// No timer sends this, because browsers throttle timers in background tabs.
			if (message.type === 'heartbeat' || this.unacked >= ackAfter) {
				this.post({op: 'ack', bytes: this.unacked});
				this.unacked = 0;
				this.expectHeartbeat();
			}
		}
	}

	let current = null;
	const isUnsaved = () => Boolean(current?.screen.isUnsaved);
	// Browsers also close the tab on Ctrl-W, which people type in a shell.
	addEventListener('beforeunload', e => (isUnsaved() || current?.screen.isTerminal && current.sender.isOpen) && e.preventDefault());
	addEventListener('pagehide', () => current?.stop('Stopped.'));
	return {
		// show puts the monitor of a device into container. Leaving its page or signing out stops it.
		show(container, device, token) {
			const key = container && device && `${device.name}@${device.node_id}`;
			// A restarted agent lists the device again in a moment, so keep the output.
			if (!key && current?.key === wanted()) {
				current.wasAway = true;
				if (current.token !== token) current.setToken(token);
				if (current.socket) current.interrupt('The device is unavailable.');
				return;
			}
			if (current && current.key !== key) {
				current.stop('');
				current.root.remove();
				current = null;
			}
			if (!key) return;
			current ||= new Monitor(key, device, token);
			if (current.token !== token) current.setToken(token);
			if (current.root.parentNode !== container) container.replaceChildren(current.root);
			current.update(device);
		},
		// active reports whether a reload would lose a stream or its output. An upgrade always ends the stream.
		active: () => Boolean(current && (current.socket || !current.screen.tools.hidden)),
		isUnsaved,
		// save saves the selected view, including what has arrived during a pause.
		save() {
			current.screen.setPaused(false);
			current.screen.save();
		},
	};
})();
