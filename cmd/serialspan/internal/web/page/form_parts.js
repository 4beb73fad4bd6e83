'use strict';
/* global h, value, broken */

// The parts of the forms that write a command or a piece of configuration. The forms send nothing to the agent.
window.formParts = (() => {
	const copiedFor = 2000; // ms

	// namePattern is what naming.Check accepts. Such a name needs no quotes in a shell.
	const namePattern = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;

	// The page knows only the options in effect. Before a restart, the next form would choose the same TCP port.
	const restartApp = 'Save, and restart the app before you set up another device.';

	const code = text => h('code', null, text);
	const step = (...words) => h('p', null, ...words);

	// copyable shows text with a Copy button. label says what the text is.
	const copyable = (label, text) => h('div.copyable', null,
		h('code.command', {tabindex: 0}, text), h('button.button', {type: 'button', 'data-copy': '', 'aria-label': `Copy the ${label}`}, 'Copy'));

	// command shows a command for this agent. The caller must have quoted the words.
	const command = words => [step(`Run this on ${value('about').node}:`), copyable('command', `${value('about').forms.program} ${words}`)];

	// quoted returns a YAML string. Without quotes, YAML would read 9600e81 as a number.
	const quoted = text => JSON.stringify(text);

	// appEntry shows an entry for a list in the options of the Home Assistant app, indented as in its editor.
	const appEntry = (option, fields) => [
		step('In the app\'s configuration, select "Edit in YAML". Paste this on a new line below ', code(`${option}:`), ', and delete any ', code('[]'), ' after that key:'),
		copyable('entry', `  - {${fields.join(', ')}}`),
		step(restartApp),
	];

	// question shows radio buttons, of which none is selected. The value of each is its index.
	const question = (name, legend, labels) => h('fieldset', null, h('legend', null, legend),
		labels.map((label, i) => h('label', null, h('input', {type: 'radio', name, value: i}), h('span', null, label))));

	let redrawResult = null; // of the latest form

	// showForm opens a dialog, and shows what write returns for the form's fields. The result also follows the agent's
	// data, because an outdated command can publish a different stick that now has the tty.
	function showForm(title, contents, write) {
		const result = h('div.result', {'aria-live': 'polite'}), close = h('button.button', {type: 'button'}, 'Close');
		const form = h('form', {autocomplete: 'off'}, h('h2', {id: 'form-title'}, title), contents, result, h('div.buttons', null, close));
		const dialog = h('dialog.next-step', {'aria-labelledby': 'form-title'}, form);

		let written = null; // a copy, which opening a details element or pressing Copy does not change
		redrawResult = () => {
			const now = h('div', null, broken ? h('p.wrong', null, 'The agent is not responding. This form continues when it is back.') : write(form.elements));
			if (now.isEqualNode(written)) return;
			written = now.cloneNode(true);
			result.replaceChildren(now);
		};

		form.oninput = redrawResult;
		form.onsubmit = e => e.preventDefault();
		close.onclick = () => dialog.close();
		dialog.onclose = () => dialog.remove();
		redrawResult();
		document.body.appendChild(dialog).showModal();
	}

	document.addEventListener('click', e => {
		const button = e.target.closest('[data-copy]');
		if (!button) return;

		getSelection().selectAllChildren(button.previousElementSibling);
		const isCopied = document.execCommand('copy'); // the Clipboard API needs HTTPS
		button.textContent = isCopied ? 'Copied' : 'Press Ctrl-C';
		setTimeout(() => { button.textContent = 'Copy'; }, copiedFor);
	});

	return {namePattern, restartApp, code, step, copyable, command, quoted, appEntry, question, showForm, redraw: () => redrawResult?.()};
})();
