'use strict';
/* global h, value, sentence, describeStick, keyOf */

// The form for an unpublished port of this host. ports.go has quoted everything that comes from the stick.
// Never offer it for another host's report, whose text that host wrote.
window.publishForm = (() => {
	const {namePattern, code, step, copyable, command, quoted, appEntry, question, checkbox, showForm} = window.formParts;
	const baudRates = [1200, 2400, 4800, 9600, 19200, 38400, 57600, 115200];
	const baudPattern = /^[1-9]\d{0,7}$/;
	const formats = {'8N1': 'n81', '8E1': 'e81', '8O1': 'o81', '8N2': 'n82', '7E1': 'e71', '7O1': 'o71', '7E2': 'e72', '7N2': 'n72'};
	const modbusASCII = 'https://github.com/serialspan/serialspan/blob/main/docs/modbus.md#modbus-ascii';

	const canPublish = port => Boolean(port.argument || port.match);

	// effect says what an outage does with the equipment's settings, and what can still go wrong.
	const effect = ({outage, caution, danger}) => [[outage, caution].filter(Boolean).join(' '), danger && h('strong', null, ` ${danger}`)].filter(Boolean);

	const asciiWarning = () => h('p.wrong', null, 'Seven data bits usually mean Modbus ASCII, which this setting drops. See ',
		h('a', {href: modbusASCII, target: '_blank', rel: 'noreferrer'}, 'Modbus ASCII'), ' in the manual.');

	const lineFields = () => h('div.line-fields', null,
		h('label', null, 'Baud rate', h('input', {name: 'baud', inputmode: 'numeric', list: 'baud-rates'})),
		h('label', null, 'Format', h('select', {name: 'format'}, h('option'), Object.entries(formats).map(([name, text]) => h('option', {value: text}, name)))),
		h('datalist', {id: 'baud-rates'}, baudRates.map(rate => h('option', {value: rate}))),
		h('small.soft'));

	// suggestLine fills in the usual line settings of the equipment, and takes back those of the previous answer.
	function suggestLine(row, previous, equipment) {
		const [baud, format] = row.querySelectorAll('input, select');
		if (['', previous?.usual_line].includes(baud.value + format.value)) [, baud.value, format.value] = /^(\d*)(.*)$/.exec(equipment?.usual_line || '');
		row.lastChild.textContent = equipment?.line_hint ? `${equipment.line_hint}.` : 'See the device\'s manual. 8N1 means 8 data bits, no parity and 1 stop bit.';
	}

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

	// instructions shows how to publish the port. line is empty if the equipment's profile supplies it. extra is the
	// equipment's optional setting, if the user wants it.
	function instructions(port, equipment, extra, name, line) {
		const settings = [...equipment.settings || [], extra].filter(Boolean).map(s => `${s.key}: ${s.value}`);
		const fields = [`match: ${port.match}`, `name: ${quoted(name)}`, line && `line: ${quoted(line)}`, ...settings].filter(Boolean);
		if (value('about').app) return appEntry('devices_rules', fields);

		return [
			command(['publish', port.argument, `--name ${name}`, line && `--line ${line}`, equipment.option, extra?.option].filter(Boolean).join(' ')),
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

	// publishedAs returns the device that a port of this host has become, if any.
	function publishedAs(port) {
		const identity = hardware => describeStick({hardware});
		const wanted = identity(port.hardware) || port.path;
		return value('devices').find(d => d.node_id === value('about').id && d.state !== 'away' && identity(d.hardware) === wanted);
	}

	// outcome says what has become of a port that is no longer offered for publishing.
	function outcome(port) {
		const device = publishedAs(port);
		if (!device) return h('p', null, 'This port may have been unplugged, or may have a different path now. Close the form, and see the overview.');
		return [
			h('p.done', null, `This port has been published as ${device.name}.`),
			step('Next, attach it on the program\'s host. ', h('a', {href: `#${keyOf(device)}`}, `Open ${device.name}`)),
		];
	}

	function show(chosen) {
		const choices = value('about').forms.equipment, lineRow = lineFields(), userRow = h('p'), effectRow = h('p.effect', {'aria-live': 'polite'});
		const extraRows = choices.map(({extra}, i) => extra && checkbox(`extra${i}`, sentence(extra.purpose), `${sentence(extra.caution)}.`));
		const asked = [
			chosen.hardware?.vid && h('p.soft', null, describeStick(chosen)),
			userRow,
			question('equipment', 'What is connected?', choices.map(c => ({label: sentence(c.purpose), group: c.group}))),
		];
		const further = [
			effectRow,
			extraRows,
			h('label', null, 'Name', h('input', {name: 'device', autocapitalize: 'none', spellcheck: 'false'})),
			lineRow,
		];

		// showChoice adapts the fields to the answer with this index, or to none.
		let shownChoice = null;
		function showChoice(index) {
			if (index === shownChoice) return;
			const equipment = choices[index];
			suggestLine(lineRow, choices[shownChoice], equipment);
			shownChoice = index;

			effectRow.replaceChildren(...equipment ? effect(equipment) : []);
			lineRow.hidden = Boolean(equipment?.has_line);
			extraRows.forEach((row, i) => row?.toggleAttribute('hidden', choices[i] !== equipment));
		}

		showForm(`Publish ${chosen.path}`, asked, further, fields => {
			const index = fields.equipment.value, equipment = choices[index];
			showChoice(index);

			const port = value('ports').find(p => p.path === chosen.path && describeStick(p) === describeStick(chosen));
			if (!port || !canPublish(port)) return outcome(chosen);
			showUser(userRow, port.user);
			if (!equipment) return null;

			const name = fields.device.value.trim(), baud = fields.baud.value.trim(), format = fields.format.value;
			if (!name) return h('p.soft', null, 'Enter a name.');
			const error = nameError(port, name);
			if (error) return error;

			const extra = fields[`extra${index}`]?.checked ? equipment.extra : null;
			if (equipment.has_line) return instructions(port, equipment, extra, name, '');

			if (baud && !baudPattern.test(baud)) return h('p.wrong', null, 'The baud rate must be a whole number, such as 9600.');
			if (!baud || !format) return h('p.soft', null, 'Enter the baud rate and the format.');
			const mayBeASCII = equipment.value === 'modbus' && format[1] === '7';
			return [mayBeASCII && asciiWarning(), ...instructions(port, equipment, extra, name, baud + format)];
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
