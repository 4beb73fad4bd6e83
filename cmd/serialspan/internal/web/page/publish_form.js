'use strict';
/* global h, value, sentence, describeStick */

// The form for an unpublished port of this host. ports.go has quoted everything that comes from the stick.
// Never offer it for another host's report, whose text that host wrote.
window.publishForm = (() => {
	const {namePattern, code, step, copyable, command, quoted, appEntry, question, showForm} = window.formParts;
	const baudRates = [1200, 2400, 4800, 9600, 19200, 38400, 57600, 115200];
	const baudPattern = /^[1-9]\d{0,7}$/;
	const formats = {'8N1': 'n81', '8E1': 'e81', '8O1': 'o81', '8N2': 'n82', '7E1': 'e71', '7O1': 'o71', '7E2': 'e72', '7N2': 'n72'};

	const canPublish = port => Boolean(port.argument || port.match);

	// The setting follows the purpose, which may refer to its value.
	const choiceLabel = equipment => [sentence(equipment.purpose), ' ', h('small.soft', null, equipment.key ? `(${equipment.key}: ${equipment.value})` : '(no setting)')];

	const lineFields = () => h('div.line-fields', null,
		h('label', null, 'Baud rate', h('input', {name: 'baud', inputmode: 'numeric', list: 'baud-rates'})),
		h('label', null, 'Format', h('select', {name: 'format'}, h('option'), Object.entries(formats).map(([name, text]) => h('option', {value: text}, name)))),
		h('datalist', {id: 'baud-rates'}, baudRates.map(rate => h('option', {value: rate}))),
		h('small.soft', null, 'See the device\'s manual. 8N1 means 8 data bits, no parity and 1 stop bit.'));

	// nameError says why a name cannot be used. Publishing under a name that exists would redirect its programs.
	function nameError(port, name) {
		if (!namePattern.test(name)) return h('p.wrong', null, 'A name has up to 63 letters, digits, dots, hyphens and underscores, and starts with a letter or digit.');
		const namesake = value('devices').find(d => d.name.toLowerCase() === name.toLowerCase());
		if (!namesake) return null;

		const isReplaceable = port.argument && namesake.node_id === value('about').id && namesake.state === 'away';
		if (!isReplaceable) return h('p.wrong', null, `${namesake.node} already has a device named ${namesake.name}. Choose a different name.`);
		return [
			h('p.wrong', null, `${namesake.name} is an unplugged device of this host. Choose a different name, unless this stick replaces it. A replacement keeps the old settings.`),
			command(`publish ${port.argument} --name ${namesake.name}`),
		];
	}

	// instructions shows how to publish the port. line is empty if the equipment's profile supplies it.
	function instructions(port, equipment, name, line) {
		const fields = [`match: ${port.match}`, `name: ${quoted(name)}`, line && `line: ${quoted(line)}`, equipment.key && `${equipment.key}: ${equipment.value}`].filter(Boolean);
		if (value('about').app) return appEntry('devices_rules', fields);

		return [
			command(['publish', port.argument, `--name ${name}`, line && `--line ${line}`, equipment.option].filter(Boolean).join(' ')),
			port.may_move && h('p.soft', null, `Run it before you replug a stick or restart the host, because a different stick could then become ${port.path}.`),
			port.match && h('details', null, h('summary', null, 'Or as a rule for the configuration file'),
				step('Paste this on a new line below ', code('rules:'), ', in the ', code('devices'), ' section. Add those keys if they are missing, and indent it like any other rules.'),
				copyable('rule', `    - {${fields.join(', ')}}`), step('Then run ', code('sudo serialspan config check'), '.')),
		];
	}

	// showUser warns of a local program. The agent cannot see every program, and as the app it sees none.
	function showUser(element, user) {
		element.className = user ? 'wrong' : 'soft';
		element.textContent = user ? `In use by ${user}. Stop that program before you publish the port.` :
			`Publish the port only if no ${value('about').app ? 'integration or other app' : 'other program on this host'} uses it.`;
	}

	function show(chosen) {
		const choices = value('about').forms.equipment, lineRow = lineFields(), userRow = h('p');
		const contents = [
			chosen.hardware?.vid && h('p.soft', null, describeStick(chosen)),
			userRow,
			question('equipment', 'What is connected?', choices.map(choiceLabel)),
			h('label', null, 'Name', h('input', {name: 'device', autocapitalize: 'none', spellcheck: 'false'})),
			lineRow,
		];

		showForm(`Publish ${chosen.path}`, contents, fields => {
			const port = value('ports').find(p => p.path === chosen.path && describeStick(p) === describeStick(chosen));
			if (!port || !canPublish(port)) return h('p', null, 'This port has been published or unplugged, or has a different path now. Close the form, and see the overview.');
			showUser(userRow, port.user);

			const equipment = choices[fields.equipment.value];
			if (!equipment) return null;
			lineRow.hidden = Boolean(equipment.has_line);

			const name = fields.device.value.trim(), baud = fields.baud.value.trim(), format = fields.format.value;
			if (!name) return h('p.soft', null, 'Enter a name.');
			const error = nameError(port, name);
			if (error) return error;
			if (equipment.has_line) return instructions(port, equipment, name, '');

			if (baud && !baudPattern.test(baud)) return h('p.wrong', null, 'The baud rate must be a whole number, such as 9600.');
			if (!baud || !format) return h('p.soft', null, 'Enter the baud rate and the format.');
			return instructions(port, equipment, name, baud + format);
		});
	}

	document.addEventListener('click', e => {
		const path = e.target.closest('[data-publish]')?.dataset.publish;
		const port = path && value('ports').find(p => p.path === path);
		if (port) show(port);
	});

	return {
		// button returns the button that opens the form, unless the port cannot be published.
		button: port => canPublish(port) && h('div.buttons', null,
			h('button.button', {type: 'button', 'data-publish': port.path, 'aria-label': `How to publish ${port.path}`}, 'How to publish')),
	};
})();
