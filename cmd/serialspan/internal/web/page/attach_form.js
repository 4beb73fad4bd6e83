'use strict';
/* global h, value, keyOf, shortID, belongsTo */

// The form that attaches a device on this host.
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
		const meterNote = device.outage?.generic &&
			h('p.soft', null, 'For DSMR Smart Meter, choose TCP instead. Through ESPHome, that meter stays unavailable after Home Assistant restarts.');
		if (isApp()) {
			return [
				meterNote,
				step('In the app\'s configuration, select "Edit in YAML". Replace ', code('esphome_devices'), ' and its entries with this:'),
				copyable('option', `esphome_devices: ${names}`), step(`${restartApp} ${next}`),
			];
		}
		return [meterNote, attachCommand(`${queryOf(device)} --esphome`), step('It prints what to enter in Home Assistant.')];
	}

	// listener returns an address that no attachment or offer uses, and the steps that attach the device there.
	function listener(device, kind) {
		const own = attachments().find(a => a.kind === kind && a.where.startsWith('127.0.0.1:') && belongsTo(a, device));
		let port = own && !isApp() ? Number(own.where.split(':')[1]) : firstPorts[kind];
		while (othersThan(device).some(a => a.where.endsWith(`:${port}`))) port++;

		const host = isApp() ? appAddress : '127.0.0.1', address = `${host}:${port}`, query = queryOf(device);
		const steps = isApp() ?
			appEntry('attachments', [`device: ${quoted(query)}`, `${kind}: ${quoted(address)}`, 'expose: true']) :
			[attachCommand(`${query} --${kind} ${address}`, address), h('p.soft', null, 'Only programs on that host can connect. A container needs the host\'s network.')];
		return {host, port, steps};
	}

	function tcp(device) {
		const {host, port, steps} = listener(device, 'tcp');
		return [
			steps, step('Then enter this as the program\'s serial port:'), copyable('address', `tcp://${host}:${port}`),
			h('p.soft', null, 'ZHA and other Python programs need ', code('socket://'), ' instead of ', code('tcp://'), '.',
				device.kind === 'zigbee' && [' In Zigbee2MQTT, also set ', code('adapter'), ', such as ', code('ember'), ' or ', code('zstack'), '.']),
		];
	}

	function modbusTCP(device) {
		const {host, port, steps} = listener(device, 'modbus');
		return [steps, step('Then select Modbus TCP in the program, and enter this host and port:'), copyable('host', host), copyable('port', `${port}`)];
	}

	function show(device) {
		const choices = [
			!isApp() && {label: `A program on ${value('about').node} that opens a serial port`, write: pty},
			{label: 'Home Assistant: ZHA, Z-Wave or another integration that opens a serial port', write: homeAssistant},
			{label: 'Zigbee2MQTT, or another program that connects over TCP', write: tcp},
			isBus(device) && {label: 'A program that uses Modbus TCP', write: modbusTCP},
		].filter(Boolean);
		const asked = [
			h('p.soft', null, `Attach a device on its program's host. These steps are for ${value('about').node}. For a different host, open the web UI there.`),
			question('program', 'Which program will use it?', choices),
		];

		showForm(`Attach ${device.name}`, asked, null, fields => choices[fields.program.value]?.write(device));
	}

	document.addEventListener('click', e => {
		const key = e.target.closest('[data-attach]')?.dataset.attach;
		const device = key && value('devices').find(d => keyOf(d) === key);
		if (device) show(device);
	});

	return {
		// button returns the button that opens the form. A member chose the name, so it must be one that needs no quotes.
		button: device => namePattern.test(device.name) && h('div.buttons', null, h('button.button', {type: 'button', 'data-attach': keyOf(device)}, 'How to attach')),
	};
})();
