'use strict';
/* global h, value, keyOf, sentence, post, signInForSetup, repairButtons */

// The form that attaches a device on this host. It also writes the equivalent command, or the app's option if nobody can sign in.
window.attachForm = (() => {
	const {namePattern, restartApp, code, step, prose, copyable, command, quoted, appEntry, question, showForm} = window.formParts;
	const planLifetime = 4000; // ms; the page's data does not show when another program takes a port

	const isApp = () => value('about').app;
	const isBus = device => Boolean(device.capabilities?.includes('modbus'));
	const attachments = () => value('attachments') || [];

	// fetchPlans asks the agent what Attach would do with a device. attach.go defines the response.
	async function fetchPlans(device) {
		try {
			const response = await fetch(`attach-plans?device=${encodeURIComponent(keyOf(device))}`);
			return response.ok ? await response.json() : {error: await response.text()};
		} catch {
			return {error: 'no response from the agent'};
		}
	}

	// attachCommand shows a command for the path or address where. Without --hangup, an attachment there would keep its value.
	function attachCommand(words, where) {
		const neverHangsUp = attachments().some(a => a.where === where && a.hangup === 'never');
		return [
			command(`attach ${words}${neverHangsUp ? ' --hangup auto' : ''}`, `the program's host, ${value('about').node}`),
			neverHangsUp && h('p.soft', null, 'This also clears ', code('--hangup never'), ', with which a job or an upload would go on after it has lost data.'),
		];
	}

	function pty(device, {query, where: link}) {
		const isUsual = !link || link === `${value('about').forms.link_dir}/${device.name}`;
		const linkOption = isUsual ? '' : ` --pty '${link.replaceAll('\'', '\'\\\'\'')}'`;
		return [
			attachCommand(`${query}${linkOption}`, link),
			link ? [step('Then enter this as the program\'s serial port:'), copyable('path', link)] : step('Then enter the path or address that it prints in the program.'),
		];
	}

	function homeAssistant(device, {query}) {
		const offered = attachments().filter(a => a.kind === 'esphome').map(a => a.device);
		const names = `[${[...new Set([...offered, query])].map(quoted).join(', ')}]`;
		const next = 'This page then shows a host and a port. In Home Assistant, add the "ESPHome" integration with them.';
		if (isApp()) {
			return [
				step('In the app\'s configuration, select "Edit in YAML". Replace ', code('esphome_devices'), ' and its entries with this:'),
				copyable('option', `esphome_devices: ${names}`), step(`${restartApp} ${next}`),
			];
		}
		return [attachCommand(`${query} --esphome`), step('It prints what to enter in Home Assistant.')];
	}

	// listener returns the function that writes the steps for an address.
	const listener = (kind, isReadOnly = false) => (device, {query, where: address}) => {
		const steps = isApp() ?
			appEntry('attachments', [`device: ${quoted(query)}`, `${kind}: ${quoted(address)}`, 'expose: true', ...isReadOnly ? ['read_only: true', 'busy: share'] : []]) :
			[attachCommand(`${query} --${kind} ${address}${isReadOnly ? ' --read-only --busy share' : ''}`, address), h('p.soft', null, 'Only programs on that host can connect. A container needs the host\'s network.')];
		return [steps, window.attached.steps({kind, where: address, read_only: isReadOnly}, device)];
	};

	// choicesFor puts the choice for the device's own integration first. ESPHome comes with a warning where that choice is better.
	function choicesFor(device) {
		const isRadio = ['zwave', 'zigbee', 'thread'].includes(device.kind), mayBeMeter = !isRadio && !isBus(device);
		const which = isRadio ? 'ZHA, Z-Wave or another' : 'a different';
		const warning = isBus(device) ? 'For the Modbus integration, select the first choice instead.' : mayBeMeter &&
			'For DSMR Smart Meter, select the first choice instead. Through ESPHome, that meter stays unavailable after Home Assistant restarts.';
		return [
			mayBeMeter && {use: 'dsmr', label: 'Home Assistant: the DSMR Smart Meter integration, for a P1 meter', write: listener('tcp', true)},
			isBus(device) &&
				{use: 'modbus', label: 'Home Assistant: the Modbus integration, or any program that uses Modbus TCP', write: listener('modbus')},
			{use: 'esphome', label: `Home Assistant: ${which} integration, through ESPHome`, write: homeAssistant, warning},
			!isApp() && {use: 'pty', label: `A program on ${value('about').node} that opens a serial port`, write: pty},
			{use: 'tcp', label: `${device.kind === 'zigbee' ? 'Zigbee2MQTT, or another' : 'Another'} program that connects over TCP`, write: listener('tcp')},
		].filter(Boolean);
	}

	// reach says who can use the device after Attach.
	function reach({use}) {
		if (isApp()) return 'Home Assistant and all its apps can then use the device.';
		return {esphome: 'Any host that has the ESPHome key can then use the device.', pty: ''}[use] ?? `Any user on ${value('about').node} can then use the device.`;
	}

	// outcome shows the response to Attach, and what to enter once the page's data has the attachment.
	function outcome(device, {id, done, obstacle, notes = []}) {
		const made = attachments().find(a => a.id === id);
		return [
			h(obstacle ? 'p.done.warning' : 'p.done', null, `${sentence(done)}.`), obstacle && step(prose(`${sentence(obstacle)}.`)),
			notes.map(note => step(prose(sentence(note)))), made && window.attached.steps(made, device),
		];
	}

	function show(device, plans) {
		const choices = choicesFor(device), hasButton = value('about').forms.setup;
		const asked = [
			h('p.soft', null, `Attach a device on its program's host. These steps are for ${value('about').node}. For a different host, open the web UI there.`),
			question('program', 'Which program will use it?', choices),
		];
		let response = null, failure = null, isWorking = false;

		const planOf = choice => ({query: plans.query, error: plans.error, ...plans.uses?.[choice.use]});

		// followPlans asks again if the attachments or the devices have changed, or the plans are old.
		const facts = () => JSON.stringify([attachments(), value('devices').map(keyOf)]);
		let lastAsked = {facts: facts(), at: performance.now()};
		async function followPlans() {
			if (lastAsked.facts === facts() && performance.now() - lastAsked.at < planLifetime) return;
			const asking = lastAsked = {facts: facts(), at: performance.now()}, answer = await fetchPlans(device);
			if (asking !== lastAsked) return;
			plans = answer;
			window.formParts.redraw();
		}

		function write(fields) {
			if (response) return outcome(device, response);
			followPlans();
			const choice = choices[fields.program.value];
			if (!choice) return null;

			const plan = planOf(choice);
			if (plan.error) return [h('p.wrong', null, prose(sentence(plan.error))), plans.must_accept && repairButtons([{kind: 'accept', name: keyOf(device)}])];
			const warning = choice.warning && h('p', null, h('strong', null, choice.warning));
			const repointing = plan.earlier && step(`${plan.where} is still attached under the earlier name ${plan.earlier.split('@')[0]}. This points it at ${device.name}.`);
			if (!hasButton) return [warning, choice.write(device, plan)];
			return [
				warning, repointing, reach(choice) && h('p.soft', null, reach(choice)), failure?.choice === choice && h('p.wrong', null, prose(failure.message)),
				h('div.buttons.start', null, h('button.button.primary', {id: 'attach', 'aria-disabled': isWorking}, isWorking ? 'Working…' : 'Attach')),
				!isApp() && [h('h3', null, 'Or with a command'), choice.write(device, plan)],
			];
		}

		// The agent gets exactly the device that the page showed, and refuses if that has changed.
		async function attach(fields) {
			const choice = choices[fields.program.value], {where} = planOf(choice);
			if (isWorking || !await signInForSetup()) return;
			isWorking = true;
			window.formParts.redraw();
			try {
				response = await (await post('attach', {node: device.node_id, device: device.name, hardware: device.hardware, use: choice.use, where})).json();
			} catch (error) {
				failure = {choice, message: error.message};
				plans = await fetchPlans(device);
			}
			isWorking = false;
			window.formParts.redraw();
		}

		showForm(`Attach ${device.name}`, asked, null, write, attach);
	}

	document.addEventListener('click', async e => {
		const key = e.target.closest('[data-attach]')?.dataset.attach;
		const device = key && value('devices').find(d => keyOf(d) === key);
		if (!device) return;
		const page = location.hash, plans = await fetchPlans(device);
		if (location.hash === page && !document.querySelector('dialog[open]')) show(device, plans);
	});

	return {
		// button returns the button that opens the form. A member chose the name, so it must be one that needs no quotes.
		button: device => namePattern.test(device.name) && h('div.buttons', null,
			h('button.button', {type: 'button', 'data-attach': keyOf(device)}, value('about').forms.setup ? 'Attach' : 'How to attach')),
	};
})();
