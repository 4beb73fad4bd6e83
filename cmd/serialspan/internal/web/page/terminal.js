'use strict';

// TerminalView draws the rows that the agent's emulator sends, and keeps the scrollback. terminal/frame.go defines the
// frames. Everything that comes from a device is drawn as text nodes.
window.TerminalView = (() => {
	const {element, button, row, base64} = window.monitorParts;
	const maxScrollback = 5000, maxSpans = 30000;
	const maxRestored = 64000; // bytes

	const cssColour = colour => !colour || colour.startsWith('#') ? colour : `var(--ansi-${colour})`;

	function drawSpan({t: text, f: foreground, b: background, a: attributes = '', w: isWide}) {
		const node = element('span', {textContent: text});
		for (const digit of attributes) node.classList.add(`sgr-${digit}`);
		if (isWide) node.classList.add('wide');
		if (foreground) node.style.setProperty('--ink', cssColour(foreground));
		if (background) node.style.setProperty('--paper', cssColour(background));
		return node;
	}

	// A row keeps its element while it is unchanged, which preserves the selection.
	const nodeOf = spans => spans.node ||= element('div', {}, ...spans.length ? spans.map(drawSpan) : [element('br')]);

	// showRows makes the rows the children of parent, without moving the ones that it has already.
	function showRows(parent, rows) {
		const nodes = new Set(rows.map(nodeOf));
		for (const node of [...parent.children]) if (!nodes.has(node)) node.remove();

		let next = parent.firstChild;
		for (const node of nodes) {
			if (node === next) next = next.nextSibling;
			else parent.insertBefore(node, next);
		}
	}

	function sgrColour(selector, colour) {
		if (!colour) return [];
		if (!colour.startsWith('#')) return [selector, 5, colour];
		return [selector, 2, ...colour.slice(1).match(/../g).map(pair => parseInt(pair, 16))];
	}

	const sgrSpan = ({t, f, b, a = ''}) => `\x1b[${[0, ...a, ...sgrColour(38, f), ...sgrColour(48, b)].join(';')}m${t}`;
	const sizeField = (ariaLabel, value, min, max) => element('input', {ariaLabel, type: 'number', value, min, max});

	function withStorage(use) {
		try {
			return use(sessionStorage);
		} catch {
			return null; // the browser blocks storage
		}
	}

	return class {
		past = element('div');
		grid = element('div', {className: 'terminal-grid'});
		cursor = element('div', {className: 'terminal-cursor'});
		output = element('div', {className: 'terminal-output', role: 'application', ariaLabel: 'Terminal', tabIndex: 0},
			this.past, element('div', {className: 'terminal-screen'}, this.grid, this.cursor));
		cols = sizeField('Columns', 80, 20, 200);
		rows = sizeField('Rows', 24, 5, 60);
		stty = element('code');
		notice = element('small', {className: 'wrong', role: 'status'});
		keysNotice = element('small', {className: 'wrong', role: 'status'}); // why keys are ignored
		root = element('div', {className: 'terminal'},
			row(this.cols, '×', this.rows, button('Fit', () => this.fit()), element('small', {className: 'soft'}, 'On the device, run ', this.stty)),
			this.output, this.notice, this.keysNotice);

		size = null;   // the size that the user has chosen
		sizeKey = '';  // where sessionStorage keeps that size
		state = null;  // the latest frame
		screen = [];
		scrollback = [];
		spans = 0;     // in the scrollback
		dropped = 0;   // the number of rows before the scrollback
		timer = 0;
		nextDraw = 0;

		// onChange is called when the user has chosen another size, or with output that the emulator must interpret.
		constructor(onChange) {
			this.onChange = onChange;
			// A phone's keyboard covers the page without resizing it.
			visualViewport.onresize = () => this.output.style.setProperty('--visible', `${visualViewport.height * visualViewport.scale}px`);
			this.cols.onchange = this.rows.onchange = () => this.resize();
			this.readSize();
			new ResizeObserver(() => this.scrollToEnd()).observe(this.output); // a phone is turned, or the view is selected
		}

		readSize() {
			const read = field => field.value = Math.min(Math.max(Math.floor(field.valueAsNumber) || 0, field.min), field.max);
			this.size = {cols: read(this.cols), rows: read(this.rows)};
			this.stty.textContent = `stty cols ${this.size.cols} rows ${this.size.rows}`;
		}

		// restoreSize takes the size that this tab last chose for the device, whose stty setting survives a reload.
		restoreSize(device) {
			this.sizeKey = `serialspan-size ${device}`;
			const stored = withStorage(storage => storage.getItem(this.sizeKey));
			if (!stored) return;

			[this.cols.value, this.rows.value] = stored.split('x');
			this.readSize();
		}

		resize() {
			this.readSize();
			withStorage(storage => storage.setItem(this.sizeKey, `${this.size.cols}x${this.size.rows}`));
			this.onChange();
		}

		// fit chooses the largest size that leaves room for the controls.
		fit() {
			const cell = this.cursor.getBoundingClientRect();
			this.cols.value = (this.output.clientWidth - 2 * parseFloat(getComputedStyle(this.output).paddingLeft)) / cell.width;
			this.rows.value = 0.65 * innerHeight / cell.height;
			this.resize();
		}

		apply(frame) {
			if (frame.restarts > (this.state?.restarts || 0)) this.noteGap();
			this.state = frame;
			this.screen = Array.from({length: frame.rows}, (_, y) => frame.changed?.[y] || this.screen[y] || []);

			for (const spans of frame.scrolled || []) {
				this.scrollback.push(spans);
				this.spans += spans.length;
			}
			while (this.scrollback.length > maxScrollback || this.spans > maxSpans) {
				this.spans -= this.scrollback.shift().length;
				this.dropped++;
			}

			const pause = this.nextDraw - performance.now();
			if (pause <= 0) this.draw();
			else this.timer ||= setTimeout(() => this.draw(), pause);
		}

		draw() {
			clearTimeout(this.timer);
			this.timer = 0;
			const began = performance.now(), {output, cursor} = this, state = this.state || {...this.size, x: 0, y: 0};
			const isAtEnd = output.scrollTop > this.past.offsetHeight - 8;

			if (this.past.lastChild !== this.scrollback.at(-1)?.node) showRows(this.past, this.scrollback);
			showRows(this.grid, this.screen);
			output.style.setProperty('--cols', state.cols);
			output.style.setProperty('--rows', state.rows);
			cursor.style.setProperty('--x', state.x);
			cursor.style.setProperty('--y', state.y);
			cursor.style.visibility = state.cursor_hidden ? 'hidden' : '';
			if (isAtEnd) this.scrollToEnd();

			// In a flood, drawing gets at most a fifth of the time.
			this.nextDraw = performance.now() + 4 * (performance.now() - began);
		}

		// scrollToEnd shows the screen instead of the scrollback. On a small display, it also follows the cursor.
		scrollToEnd() {
			const {output, cursor} = this;
			const top = this.past.offsetHeight;
			output.scrollTop = Math.max(output.scrollTop, top);
			if (this.state?.cursor_hidden) return;

			output.scrollTop = top + Math.max(cursor.offsetTop + 2 * cursor.offsetHeight - output.clientHeight, 0);
			const least = cursor.offsetLeft + 4 * cursor.offsetWidth - output.clientWidth;
			if (output.scrollLeft < least || output.scrollLeft > cursor.offsetLeft) output.scrollLeft = least;
		}

		noteGap() {
			if (this.state) this.notice.textContent ||= 'Some output may be missing. In most programs, Ctrl-L redraws the screen.';
		}

		noteInput() {
			this.notice.textContent = '';
			this.scrollToEnd();
		}

		// clear also undoes what garbage may have set: the character set, colours, insert mode and margins.
		clear() {
			this.reset();
			this.onChange('\x1b(B\x0f\x1b[m\x1b[4l\x1b[?7;25h\x1b[r\x1b[H\x1b[J');
			this.output.focus({preventScroll: true}); // otherwise the browser would take the Ctrl-L that follows
		}

		reset() {
			Object.assign(this, {state: null, screen: [], scrollback: [], spans: 0, dropped: 0});
			this.notice.textContent = '';
			this.draw();
		}

		lines() { return [...this.scrollback, ...this.screen].map(spans => ({text: spans.map(span => span.t).join('')})); }

		// repaint returns output, in base64, that puts the current screen on a new terminal.
		repaint() {
			const {state} = this;
			if (!state) return '';
			const mode = (number, isOn) => `\x1b[?${number}${isOn ? 'h' : 'l'}`;
			const paint = textOf => new TextEncoder().encode([
				mode(1049, state.alternate), mode(1, state.app_keys), mode(2004, state.bracketed_paste), mode(25, !state.cursor_hidden),
				...this.screen.map((spans, y) => `\x1b[${y + 1}H${spans.map(textOf).join('')}`),
				`\x1b[m\x1b[${state.y + 1};${state.x + 1}H`,
			].join(''));
			return base64([sgrSpan, span => span.t, () => ''].map(paint).find(bytes => bytes.length <= maxRestored));
		}
	};
})();
