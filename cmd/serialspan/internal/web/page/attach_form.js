'use strict';
/* global h, value, keyOf, shortID, belongsTo, sentence, post, signInForSetup */

// The form that attaches a device on this host. It also writes the equivalent command, or the app's option if nobody can sign in.
window.attachForm = (() => {
	const {namePattern, restartApp, code, step, copyable, command, quoted, appEntry, question, showForm} = window.formParts;
	const appAddress = '172.30.32.1'; // only Home Assistant and its apps can reach it
	const firstPorts = {tcp: 6638, modbus: 5020};

	const isApp = () => value('about').app;
	const isBus = device => Boolean(device.capabilities?.includes('modbus'));
	const attachments = () => value('attachments') || [];

	// othersThan leaves out the device's own attachments, so that the form stays the same once its command has run.
	const othersThan = device => attachments().filter(a => !belongsTo(a, device));

	// queryOf returns the name of a device, with its NodeID if several hosts have that name.
	function queryOf(device) {
		const hasNamesake = value('devices').some(d => d.name === device.name && d.node_id !== device.node_id);
		return hasNamesake ? keyOf(device) : device.name;
	}

	// attachCommand shows a command for the path or address where. Without --hangup, an attachment there would keep its value.
	function attachCommand(words, where) {
		const neverHangsUp = attachments().some(a => a.where === where && a.hangup === 'never');
		return [
			command(`attach ${words}${neverHangsUp ? ' --hangup auto' : ''}`, `the program's host, ${value('about').node}`),
			neverHangsUp && h('p.soft', null, 'This also clears ', code('--hangup never'), ', with which a job or an upload would go on after it has lost data.'),
		];
	}

	function pty(device) {
		const dir = value('about').forms.link_dir, usualLink = `${dir}/${device.name}`;
		// Without --pty, the command would move a namesake's link to this device.
		const isTaken = othersThan(device).some(a => a.where === usualLink);
		const link = isTaken ? `${usualLink}-${shortID(device.node_id)}` : usualLink;
		const linkOption = isTaken ? ` --pty '${link.replaceAll('\'', '\'\\\'\'')}'` : '';

		return [
			attachCommand(`${queryOf(device)}${linkOption}`, link),
			dir ? [step('Then enter this as the program\'s serial port:'), copyable('path', link)] : step('Then enter the path or address that it prints in the program.'),
		];
	}

	function homeAssistant(device) {
		const offered = attachments().filter(a => a.kind === 'esphome').map(a => a.device);
		const names = `[${[...new Set([...offered, queryOf(device)])].map(quoted).join(', ')}]`;
		const next = 'This page then shows a host and a port. In Home Assistant, add the "ESPHome" integration with them.';
		if (isApp()) {
			return [
				step('In the app\'s configuration, select "Edit in YAML". Replace ', code('esphome_devices'), ' and its entries with this:'),
				copyable('option', `esphome_devices: ${names}`), step(`${restartApp} ${next}`),
			];
		}
		return [attachCommand(`${queryOf(device)} --esphome`), step('It prints what to enter in Home Assistant.')];
	}

	// listener returns the steps that attach the device at an address that no other attachment or offer uses.
	function listener(device, kind, isReadOnly = false) {
		const isSameUse = a => a.kind === kind && Boolean(a.read_only) === isReadOnly && belongsTo(a, device);
		const own = attachments().find(a => isSameUse(a) && a.where.startsWith('127.0.0.1:'));
		let port = own && !isApp() ? Number(own.where.split(':')[1]) : firstPorts[kind];
		while (attachments().some(a => !isSameUse(a) && a.where.endsWith(`:${port}`))) port++;

		const host = isApp() ? appAddress : '127.0.0.1', address = `${host}:${port}`, query = queryOf(device);
		const steps = isApp() ?
			appEntry('attachments', [`device: ${quoted(query)}`, `${kind}: ${quoted(address)}`, 'expose: true', ...isReadOnly ? ['read_only: true', 'busy: share'] : []]) :
			[attachCommand(`${query} --${kind} ${address}${isReadOnly ? ' --read-only --busy share' : ''}`, address), h('p.soft', null, 'Only programs on that host can connect. A container needs the host\'s network.')];
		return [steps, window.attached.steps({kind, where: address, read_only: isReadOnly}, device)];
	}

	// choicesFor puts the choice for the device's own integration first. ESPHome comes with a warning where that choice is better.
	function choicesFor(device) {
		const isRadio = ['zwave', 'zigbee', 'thread'].includes(device.kind), mayBeMeter = !isRadio && !isBus(device);
		const which = isRadio ? 'ZHA, Z-Wave or another' : 'a different';
		const warning = isBus(device) ? 'For the Modbus integration, select the first choice instead.' : mayBeMeter &&
			'For DSMR Smart Meter, select the first choice instead. Through ESPHome, that meter stays unavailable after Home Assistant restarts.';
		return [
			mayBeMeter && {use: 'dsmr', label: 'Home Assistant: the DSMR Smart Meter integration, for a P1 meter', write: d => listener(d, 'tcp', true)},
			isBus(device) &&
				{use: 'modbus', label: 'Home Assistant: the Modbus integration, or any program that uses Modbus TCP', write: d => listener(d, 'modbus')},
			{use: 'esphome', label: `Home Assistant: ${which} integration, through ESPHome`, write: homeAssistant, warning},
			!isApp() && {use: 'pty', label: `A program on ${value('about').node} that opens a serial port`, write: pty},
			{use: 'tcp', label: `${device.kind === 'zigbee' ? 'Zigbee2MQTT, or another' : 'Another'} program that connects over TCP`, write: d => listener(d, 'tcp')},
		].filter(Boolean);
	}

	// reach says who can use the device after Attach.
	function reach({use}) {
		if (isApp()) return 'Home Assistant and all its apps can then use the device.';
		return {esphome: 'Any host that has the ESPHome key can then use the device.', pty: ''}[use] ?? `Any user on ${value('about').node} can then use the device.`;
	}

	// outcome shows the response to Attach, and what to enter once the page's data has the attachment.
	function outcome(device, {id, done, notes = []}) {
		const made = attachments().find(a => a.id === id);
		return [h('p.done', null, `${sentence(done)}.`), notes.map(note => step(sentence(note))), made && window.attached.steps(made, device)];
	}

	function show(device) {
		const choices = choicesFor(device), hasButton = value('about').forms.setup;
		const asked = [
			h('p.soft', null, `Attach a device on its program's host. These steps are for ${value('about').node}. For a different host, open the web UI there.`),
			question('program', 'Which program will use it?', choices),
		];
		let response = null, failure = null, isWorking = false;

		function write(fields) {
			const choice = choices[fields.program.value];
			if (response) return outcome(device, response);
			if (!choice) return null;
			const warning = choice.warning && h('p', null, h('strong', null, choice.warning));
			if (!hasButton) return [warning, choice.write(device)];
			return [
				warning, reach(choice) && h('p.soft', null, reach(choice)), failure?.choice === choice && h('p.wrong', null, failure.message),
				h('div.buttons.start', null, h('button.button.primary', isWorking ? {disabled: ''} : null, isWorking ? 'Working…' : 'Attach')),
				!isApp() && [h('h3', null, 'Or with a command'), choice.write(device)],
			];
		}

		// The agent gets exactly the device that the page showed, and refuses if that has changed.
		async function attach(fields) {
			const choice = choices[fields.program.value];
			if (isWorking || !await signInForSetup()) return;
			isWorking = true;
			window.formParts.redraw();
			try {
				response = await (await post('attach', {node: device.node_id, device: device.name, hardware: device.hardware, use: choice.use})).json();
			} catch (error) {
				failure = {choice, message: error.message};
			}
			isWorking = false;
			window.formParts.redraw();
		}

		showForm(`Attach ${device.name}`, asked, null, write, attach);
	}

	document.addEventListener('click', e => {
		const key = e.target.closest('[data-attach]')?.dataset.attach;
		const device = key && value('devices').find(d => keyOf(d) === key);
		if (device) show(device);
	});

	return {
		// button returns the button that opens the form. A member chose the name, so it must be one that needs no quotes.
		button: device => namePattern.test(device.name) && h('div.buttons', null,
			h('button.button', {type: 'button', 'data-attach': keyOf(device)}, value('about').forms.setup ? 'Attach' : 'How to attach')),
	};
})();
