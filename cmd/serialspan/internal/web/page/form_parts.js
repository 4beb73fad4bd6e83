'use strict';
/* global h, value, broken, patch */

// The parts of the forms that set up hosts and devices.
window.formParts = (() => {
	const copiedFor = 2000; // ms

	// namePattern is what naming.Check accepts. Such a name needs no quotes in a shell.
	const namePattern = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;

	// The page knows only the options in effect. Before a restart, the next form would choose the same TCP port.
	const restartApp = 'Save, and restart the app before you set up another device.';

	const code = text => h('code', null, text);
	const step = (...words) => h('p', null, ...words);

	// unbroken wraps each option of a command together with its value, so that a line does not break inside them.
	const unbroken = text => text.split(/(--\S+ \S+)/).map((part, i) => i % 2 ? h('span.option', null, part) : part);

	// prose keeps a line from breaking inside an option that a sentence names.
	const prose = text => text.split(/(?<=^|\s)(--[a-z-]+)/).map((part, i) => i % 2 ? h('span.flag', null, part) : part);

	// copyable shows text with a Copy button. label says what the text is.
	const copyable = (label, text) => h('div.copyable', null,
		h('code.command', {tabindex: 0}, unbroken(text)), h('button.button', {type: 'button', 'data-copy': '', 'aria-label': `Copy the ${label}`}, 'Copy'));

	// command shows a command for this agent. The caller must have quoted the words. host is how the text names this host.
	const command = (words, host = value('about').node) => [step(`Run this on ${host}:`), copyable('command', `${value('about').forms.program} ${words}`)];

	// quoted returns a YAML string. Without quotes, YAML would read 9600e81 as a number.
	const quoted = text => JSON.stringify(text);

	// appEntry shows an entry for a list in the options of the Home Assistant app, indented as in its editor.
	const appEntry = (option, fields) => [
		step('In the app\'s configuration, select "Edit in YAML". Paste this on a new line below ', code(`${option}:`), ', and delete any ', code('[]'), ' after that key:'),
		copyable('entry', `  - {${fields.join(', ')}}`),
		step(restartApp),
	];

	// question shows a radio button for each choice, and selects none. The value of each is its index. A choice has a
	// label, and may have a group, which becomes a heading.
	function question(name, legend, choices) {
		const heading = (group, i) => group !== choices[i - 1]?.group && h('h3', null, group);
		return h('fieldset', null, h('legend', null, legend),
			choices.map(({label, group}, i) => [heading(group, i), h('label.choice', null, h('input', {type: 'radio', name, value: i}), h('span', null, label))]));
	}

	// checkbox shows a box that is not ticked, and a remark that is visible either way.
	const checkbox = (name, label, remark) => h('label.choice.checkbox', null, h('input', {type: 'checkbox', name}), h('span', null, label, h('small.soft', null, remark)));

	const openForms = new Set(); // the function that redraws each

	// showForm opens a dialog with a question, further fields, and what write returns for the form's elements. The result
	// also follows the agent's data, because an outdated command can publish a different stick that now has the tty. A
	// result with the class done replaces the question and the fields. submit, if set, serves a submit button in the result.
	function showForm(title, asked, fields, write, submit) {
		const result = h('div.result', {'aria-live': 'polite', tabindex: -1}, h('div')), close = h('button.button', {type: 'button'}, 'Close');
		const form = h('form', {autocomplete: 'off'}, h('h2', null, title),
			h('div.asked', null, asked), h('div.answered', null, fields && h('div.fields', null, fields), result), h('div.buttons', null, close));
		const dialog = h('dialog.next-step', {'aria-label': title}, form);

		let written = null; // a copy, which opening a details element or pressing Copy does not change
		const redrawResult = () => {
			const now = h('div', null, broken ? h('p.wrong', null, 'The agent is not responding. This form continues when it is back.') : write(form.elements));
			const isDone = Boolean(now.querySelector('.done'));
			if (isDone && document.activeElement.closest('.asked, .fields')) result.focus(); // they are about to be hidden
			form.classList.toggle('done', isDone);
			if (now.isEqualNode(written)) return;
			written = now.cloneNode(true);
			window.focusKeeper.during(result, () => patch(result.firstChild, now));
		};

		form.oninput = redrawResult;
		form.onsubmit = e => {
			e.preventDefault();
			if (e.submitter) submit?.(form.elements);
		};
		close.onclick = () => dialog.close();
		result.onclick = e => {
			if (e.target.matches('a[href^="#"]')) dialog.close();
		};
		openForms.add(redrawResult);
		redrawResult();
		window.focusKeeper.showDialog(dialog, () => openForms.delete(redrawResult));
	}

	document.addEventListener('click', e => {
		const button = e.target.closest('[data-copy]');
		if (!button) return;

		getSelection().selectAllChildren(button.previousElementSibling);
		const isCopied = document.execCommand('copy'); // the Clipboard API needs HTTPS
		button.textContent = isCopied ? 'Copied' : 'Press Ctrl-C';
		setTimeout(() => { button.textContent = 'Copy'; }, copiedFor);
	});

	return {namePattern, restartApp, code, step, prose, copyable, command, quoted, appEntry, question, checkbox, showForm, redraw: () => openForms.forEach(redrawResult => redrawResult())};
})();
