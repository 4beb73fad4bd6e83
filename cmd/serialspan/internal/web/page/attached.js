'use strict';
/* global h, value, fact, list, sentence, belongsTo, post, signInForSetup, confirmRepair, disclosure */

// This host's attachments and ESPHome offers: what to enter in their programs, and the buttons Detach and Show key.
window.attached = (() => {
	const {code, step, copyable, showForm} = window.formParts;
	const kinds = {pty: 'PTY', usb: 'USB tty', tcp: 'TCP', rfc2217: 'RFC 2217', unix: 'Unix socket', modbus: 'Modbus TCP'};
	const states = {
		ready: 'no program has it open', connected: 'in use', waiting: 'a program is waiting', holding: 'a program is waiting',
		kicked: 'another program took the device', failed: 'setup failed',
	};

	const all = () => value('attachments') || [];
	const hint = (...words) => h('p.soft', null, ...words);

	// addressOf splits a listening address. One for all addresses gets this host's name.
	function addressOf(where) {
		const [, host, port] = /^\[?(.*?)\]?:(\d+)$/.exec(where) || [];
		const name = ['', '0.0.0.0', '::'].includes(host) ? value('about').node : host;
		return {host: name, port, address: `${name?.includes(':') ? `[${name}]` : name}:${port}`};
	}

	const button = (action, {id, device}, label) => h('button.button', {type: 'button', [`data-${action}`]: JSON.stringify({id, device})}, label);

	function keySteps(a) {
		if (!a.has_key) return null;
		if (!value('about').forms.setup) return step('It asks for the key, which ', code(`${value('about').forms.program} esphome`), ' shows.');
		return h('div.buttons.start', null, button('key', a, 'Show key'));
	}

	function esphomeSteps(a, device) {
		if (a.state !== 'offered' || !a.where) return null;
		const {host, port} = addressOf(a.where);
		const next = {
			zwave: 'Home Assistant then offers to set up Z-Wave. In Z-Wave JS UI, enter the URL as the serial port instead.',
			zigbee: ['Then add the "Zigbee Home Automation" integration, and select the stick. ',
				h('strong', null, 'Its automatic setup replaces the stick\'s network'), ', so set it up manually to keep an existing one. ',
				'Ignore Home Assistant\'s own dialog for a Connect ZBT-1 or ZBT-2, unless you want it to install new firmware.'],
		}[device.kind] || 'Then add the device\'s integration, and select the port under "Serial proxies".';
		return [
			step('In Home Assistant, open Settings, Devices & services, and add the discovered device. If it is not listed, add the "ESPHome" integration with this host and port:'),
			copyable('host', host), copyable('port', port), keySteps(a), step(next), a.url && copyable('URL', a.url),
		];
	}

	function tcpSteps({where, read_only: isReadOnly}, device) {
		const {address} = addressOf(where);
		if (isReadOnly) {
			return [step('In Home Assistant, add the "DSMR Smart Meter" integration. As its port, choose "Enter manually", and enter:'), copyable('address', `socket://${address}`)];
		}
		return [
			step('Enter this as the program\'s serial port:'), copyable('address', `tcp://${address}`),
			hint('ZHA and other Python programs need ', code('socket://'), ' instead of ', code('tcp://'), '.',
				device.kind === 'zigbee' && [' In Zigbee2MQTT, also set ', code('adapter'), ', such as ', code('ember'), ' or ', code('zstack'), '.']),
		];
	}

	function modbusSteps({where}, device) {
		const {host, port} = addressOf(where), quoted = JSON.stringify;
		return [
			step('Select Modbus TCP in the program, and enter this host and port:'), copyable('host', host), copyable('port', port),
			step('For Home Assistant\'s "Modbus" integration, add this to ', code('configuration.yaml'), ', followed by your ', code('sensors'), ', and restart Home Assistant:'),
			copyable('YAML', `modbus:\n  - name: ${quoted(device.name)}\n    type: tcp\n    host: ${quoted(host)}\n    port: ${port}`),
		];
	}

	const portSteps = text => [step('Enter this as the program\'s serial port:'), copyable('path', text)];

	// steps says what to enter in the program of an attachment. It needs no sign-in.
	function steps(a, device) {
		const write = {
			esphome: esphomeSteps, tcp: tcpSteps, modbus: modbusSteps, pty: () => portSteps(a.where), usb: () => portSteps(a.where),
			rfc2217: () => portSteps(`rfc2217://${addressOf(a.where).address}`),
		}[a.kind];
		return write?.(a, device);
	}

	// summary says where an attachment is, and in which state.
	function summary(a) {
		if (a.kind !== 'esphome') return [code(a.where), h('span.soft', null, `${kinds[a.kind] || a.kind}${a.read_only ? ', read-only' : ''} · ${states[a.state] || a.state}`)];
		if (a.state !== 'offered') return ['Not offered to Home Assistant', h('span.soft', null, sentence(a.why))];
		const {host, port} = addressOf(a.where);
		return [host ? ['Host ', code(host), ', port ', code(port)] : 'This host has no network address', h('span.soft', null, 'ESPHome · offered to Home Assistant')];
	}

	function detachButton(a) {
		if (!a.fixed) return value('about').forms.setup && h('div.buttons', null, button('detach', a, 'Detach'));
		const place = value('about').app ? ['the app\'s option ', code(a.fixed.replace('.', '_'))] : [code(a.fixed), ' in the configuration'];
		return h('span.soft', null, 'To detach it, remove it from ', place, '.');
	}

	function row(a, device) {
		const toEnter = steps(a, device);
		return h('li', null, summary(a), toEnter && disclosure(`enter-${a.id}`, h('summary', null, 'What to enter'), toEnter), detachButton(a));
	}

	// section lists the attachments of a device.
	function section(device) {
		const here = all().filter(a => belongsTo(a, device));
		return h('div.attached', null, h('h2', null, `Attached on ${value('about').node}`),
			here.length ? [h('ul.sessions', null, here.map(a => row(a, device))), window.attachForm.button(device)] : hint('Not attached'));
	}

	// firstButton is the Attach button for the top of a device's page. It moves to the list once there is one.
	const firstButton = device => !all().some(a => belongsTo(a, device)) && window.attachForm.button(device);

	// orphans lists the attachments that no device's page shows, so that they can be detached too.
	function orphans() {
		const lost = value('about').starting ? [] : all().filter(a => !value('devices').some(d => belongsTo(a, d)));
		return lost.length > 0 && h('section.others.attached', {'aria-labelledby': 'orphans'}, h('h2', {id: 'orphans'}, 'Attachments without a device'),
			h('ul.sessions', null, lost.map(a => h('li', null, h('strong', null, a.device), ' ', summary(a), detachButton(a)))));
	}

	// detachment describes the repair that removes an attachment, or returns nothing if that is gone.
	function detachment(target) {
		const a = all().find(a => a.id === target.id && a.device === target.device), programs = list(a?.programs || []);
		return a && {
			label: 'Detach', target, isUsed: Boolean(programs),
			facts: [fact('Device', a.device), fact('Attached at', a.where), fact('Used by', programs || 'nobody')],
			warning: `${programs ? `This disconnects ${programs}.` : 'No program is connected at the moment.'} Programs cannot reach the device here until you attach it again.`,
		};
	}

	async function showKey(target) {
		let result = hint('Working…');
		showForm(`ESPHome key for ${target.device}`, null, null, () => [h('p.warning', null, 'Anyone with this key can use all devices that this host offers.'), result.cloneNode(true)]);
		try {
			const {key, url} = await (await post('esphome-key', target)).json();
			result = h('div', null, step('The encryption key for Home Assistant:'), copyable('key', key), url && [step('The URL for Z-Wave JS UI and other programs:'), copyable('URL', url)]);
		} catch (error) {
			result = h('p.wrong', null, error.message);
		}
		window.formParts.redraw();
	}

	document.addEventListener('click', async e => {
		const {detach, key} = e.target.closest('[data-detach], [data-key]')?.dataset || {};
		if (!(detach || key) || !await signInForSetup()) return;

		const target = JSON.parse(detach || key);
		if (key) showKey(target);
		else if (detachment(target)) confirmRepair('detach', detachment(target), () => detachment(target));
	});

	return {section, firstButton, orphans, steps};
})();
