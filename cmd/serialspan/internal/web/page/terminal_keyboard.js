'use strict';

// TerminalKeyboard turns keys and pastes into the bytes that xterm would send. They wait here while a request is in
// flight. The agent drops them if they have waited for too long.
window.TerminalKeyboard = (() => {
	const {element, button, row, base64} = window.monitorParts;
	const maxPaste = 100000; // characters
	const isApple = /Mac|iP/.test(navigator.platform); // there, the Option key types characters

	const [pasteStart, pasteEnd] = ['\x1b[200~', '\x1b[201~'];
	const cutPasteNotice = 'The paste was cut short. If the device ignores your keys, press Ctrl-C.';
	const discardedKeysNotice = 'Your keys are not sent until you enable sending. To reach that button, press Shift-Tab and then Tab.';
	// A phone's keyboard holds back, shows and learns each word, except in a password field.
	const [inputTag, inputKind] = matchMedia('(pointer: coarse)').matches ? ['input', {type: 'password'}] : ['textarea', {rows: 1}];

	const cursorKeys = {ArrowUp: 'A', ArrowDown: 'B', ArrowRight: 'C', ArrowLeft: 'D', Home: 'H', End: 'F'};
	const functionKeys = {F1: 'P', F2: 'Q', F3: 'R', F4: 'S'};
	const numberedKeys = {Insert: 2, Delete: 3, PageUp: 5, PageDown: 6, F5: 15, F6: 17, F7: 18, F8: 19, F9: 20, F10: 21, F11: 23, F12: 24};
	const plainKeys = {Enter: '\r', Tab: '\t', Escape: '\x1b', Backspace: '\x7f'};
	const controlKeys = {' ': '\0', 2: '\0', 6: '\x1e', '/': '\x1f', '\x7f': '\b', '\r': '\r'};

	function withControl(character) {
		return /^[@-_a-z]$/.test(character) ? String.fromCharCode(character.charCodeAt(0) & 31) : controlKeys[character];
	}

	// encode returns a key's bytes as a string. It returns undefined for ordinary text, which arrives as input.
	function encode({key, code = '', ctrlKey, altKey, shiftKey}, hasAppKeys) {
		const modifiers = 1 + (shiftKey ? 1 : 0) + (altKey ? 2 : 0) + (ctrlKey ? 4 : 0);
		const final = cursorKeys[key] || functionKeys[key];
		if (final && modifiers > 1) return `\x1b[1;${modifiers}${final}`;
		if (final) return `\x1b${hasAppKeys || functionKeys[key] ? 'O' : '['}${final}`;
		if (numberedKeys[key]) return `\x1b[${numberedKeys[key]}${modifiers > 1 ? `;${modifiers}` : ''}~`;

		const character = plainKeys[key] || key;
		const isAltGraph = ctrlKey && altKey; // as Windows reports it
		if (character.length !== 1 || isAltGraph) return undefined;
		if (ctrlKey) return withControl(character > '\x7f' ? code.replace('Key', '') : character); // by position in a non-Latin layout
		if (altKey && (plainKeys[key] || !isApple)) return `\x1b${character}`;
		return plainKeys[key];
	}

	// isForBrowser reports whether a key pastes, copies or leaves the terminal.
	function isForBrowser({key, ctrlKey, shiftKey, metaKey}) {
		if (metaKey) return true;
		if (key === 'Insert') return ctrlKey || shiftKey;
		if (key === 'Tab') return shiftKey;
		return ctrlKey && shiftKey && /^\p{L}$/u.test(key);
	}

	// isShortcut reports whether the browser may have a command for a key, such as Ctrl-F, F5 or PageUp.
	const isShortcut = e => isForBrowser(e) || e.ctrlKey || e.altKey || /^(F\d+|PageUp|PageDown)$/.test(e.key);

	return class {
		input = element(inputTag, {
			ariaLabel: 'Terminal input', placeholder: 'Type or paste here', title: 'Shift-Tab leaves the terminal, and goes to Release',
			...inputKind, className: 'terminal-input', autocomplete: 'off', autocapitalize: 'off', spellcheck: false,
		});
		control = button('Ctrl', () => {
			this.holdControl(!this.isControlHeld);
			this.input.focus();
		});
		root = row(this.input, this.keyButton('Esc', 'Escape'), this.keyButton('Tab', 'Tab'), this.control,
			this.keyButton('←', 'ArrowLeft'), this.keyButton('↓', 'ArrowDown'), this.keyButton('↑', 'ArrowUp'), this.keyButton('→', 'ArrowRight'));

		baud = 9600;
		isEnabled = false;
		isControlHeld = false;
		isPasting = false; // part of a paste is waiting
		isPasteUnended = false; // the device got no end marker, so it treats keys as pasted text until Ctrl-C
		waiting = []; // bytes
		since = 0;    // when the oldest of them was typed, or when a paste last made progress

		// onKeys is called when there is something to take, and say shows a message to the user.
		constructor(terminal, onKeys, say) {
			Object.assign(this, {terminal, onKeys, say});
			const {input, root} = this, {output} = terminal;
			root.classList.add('terminal-keys');
			root.onmousedown = e => e.target === input; // a button must not take the focus, which closes a phone's keyboard
			input.setAttribute('autocorrect', 'off');

			input.onkeydown = output.onkeydown = e => this.handleKey(e);
			input.onpaste = output.onpaste = e => {
				e.preventDefault();
				this.paste(e.clipboardData.getData('text'));
			};
			input.oninput = e => {
				if (!e.isComposing) this.handleText();
			};
			input.addEventListener('compositionend', () => this.handleText());
			output.onclick = () => {
				if (getSelection().isCollapsed) input.focus({preventScroll: true});
			};
		}

		keyButton(label, key) { return button(label, () => this.press(encode({key}, this.terminal.state?.app_keys))); }

		// holdControl applies Ctrl to the next key. Phones lack that key, and browsers keep Ctrl-W for themselves.
		holdControl(isHeld) { this.control.ariaPressed = this.isControlHeld = isHeld; }

		setEnabled(isEnabled) {
			this.isEnabled = isEnabled;
			// The screen swallows Tab. So that Tab can still reach the button that enables sending, it skips the screen.
			this.terminal.output.tabIndex = isEnabled ? 0 : -1;
			if (isEnabled) {
				this.terminal.keysNotice.textContent = '';
				return;
			}

			if (this.isPasting) {
				this.terminal.notice.textContent = cutPasteNotice;
				this.isPasteUnended = Boolean(this.terminal.state?.bracketed_paste);
			}
			this.isPasting = false;
			this.waiting = [];
			this.input.value = '';
			this.holdControl(false);
		}

		handleKey(e) {
			const hasSelection = e.target !== this.input && !getSelection().isCollapsed;
			if (hasSelection && e.ctrlKey && e.key.toLowerCase() === 'c') {
				e.preventDefault();
				document.execCommand('copy'); // the Clipboard API needs HTTPS
				getSelection().removeAllRanges(); // so that a second Ctrl-C interrupts
				this.input.focus({preventScroll: true}); // only the field receives composed text
				return;
			}
			if (!this.isEnabled) return this.discardKey(e);
			if (e.isComposing || isForBrowser(e)) return;

			const text = encode(e, this.terminal.state?.app_keys);
			if (text !== undefined) {
				e.preventDefault();
				this.press(text);
			} else if (e.key.length === 1 || e.key === 'Dead') {
				this.input.focus({preventScroll: true});
			}
		}

		// discardKey handles a key while sending is off. The user may not have noticed an outage. Tab and Space would then
		// enable sending, and the device would run a command with a part missing.
		discardKey(e) {
			const isTyping = e.key.length === 1 || e.key === 'Enter' || (e.key === 'Tab' && !e.shiftKey);
			if (isTyping) this.terminal.keysNotice.textContent = discardedKeysNotice;
			if (!isShortcut(e)) e.preventDefault();
		}

		handleText() {
			const text = this.input.value;
			this.input.value = '';
			// Dropped text, and a paste from a phone's keyboard, arrive without a paste event.
			if (text.length > 1 && /\p{Cc}/u.test(text)) this.paste(text);
			else if (text) this.press(text.replace('\n', '\r'));
		}

		// paste strips control characters, so that the text cannot end the paste early and run as a command.
		paste(text) {
			if (text.length > maxPaste) return this.say('Nothing was sent. Paste at most 100,000 characters at a time.');
			const clean = text.replace(/\r?\n/g, '\r').replace(/[^\P{Cc}\t\r]/gu, '');
			if (!clean || !this.isEnabled) return;
			this.isPasting = true;
			this.press(this.terminal.state?.bracketed_paste ? pasteStart + clean + pasteEnd : clean);
		}

		// cancelPaste discards everything that waits, except the end marker of a paste that has begun.
		cancelPaste() {
			const hasBegun = new TextDecoder().decode(new Uint8Array(this.waiting)).split(pasteStart)[0].includes(pasteEnd);
			this.waiting = [...new TextEncoder().encode(hasBegun ? pasteEnd : '')];
		}

		press(text) {
			if (!this.isEnabled) return;
			const typed = this.isControlHeld ? withControl(text) ?? text : text;
			this.holdControl(false);

			if (typed === '\x03' && this.isPasting) this.cancelPaste();
			if (!this.waiting.length) this.since = performance.now();
			for (const byte of new TextEncoder().encode(typed)) this.waiting.push(byte);
			this.onKeys();

			this.input.focus({preventScroll: true});
			this.terminal.noteInput();
			this.isPasteUnended &&= typed !== '\x03';
			if (this.isPasteUnended) this.terminal.notice.textContent = cutPasteNotice;
		}

		// take returns the next request's data and its wait in ms, or null. A request holds what the serial line carries in
		// a quarter of a second, so the rest of a long paste does not wait for long, and Ctrl-C can stop it.
		take() {
			if (!this.waiting.length) return null;
			let size = Math.min(Math.max(Math.floor(this.baud / 40), 16), 2048);
			const lastEscape = this.waiting.lastIndexOf(0x1b, size);
			if (lastEscape > size - 8) size = lastEscape; // a split sequence would count as the Escape key

			const data = base64(this.waiting.splice(0, size)), waited = Math.round(performance.now() - this.since);
			this.since = performance.now();
			this.isPasting &&= this.waiting.length > 0;
			return {data, waited};
		}
	};
})();
