'use strict';

// The repair buttons. Each has an action, as problems have them in the control API: {kind, name, node}.
// Nothing here reads advice, because other members supply parts of its text.

const hostLabel = (name, id) => name && name !== shortID(id) ? `${name} (${shortID(id)})` : shortID(id);
const hostFacts = (name, id) => [fact('Host', name), fact('NodeID', h('code', null, id))];
const userOf = device => device.state === 'in-use' ? device.user || device.detail || 'a program' : hostsOf(readersOf(device)) || 'nobody';
const devicesOn = id => value('devices').filter(d => d.node_id === id).map(d => `${d.name} (used by ${userOf(d)})`).join(', ') || 'none';

function deviceRepair(device, query) {
	return {
		object: `${device.name} on ${hostLabel(device.node, device.node_id)}`,
		target: {node: device.node_id, device: device.name, hardware: device.hardware, query},
		facts: [fact('Device', device.name), fact('Stick', describeStick(device)), ...hostFacts(device.node, device.node_id), fact('Used by', userOf(device))],
	};
}

// repairs has a function for each kind of action. It describes the repair, or returns null if it does not apply.
const repairs = {
	'accept'({name, weakened}) {
		const [query, owner] = name.split('@');
		const found = value('devices').filter(d => d.node_id === owner && d.state !== 'away' && isFor({device: query}, d));
		if (found.length !== 1 || !isThere(machineOf(found[0]))) return null;
		if (weakened) {
			return {
				...deviceRepair(found[0], query), label: 'Keep these settings', when: 'If the device does not need its earlier settings.',
				warning: `${sentence(weakened)}. This will no longer be reported, and nothing is restored.`,
			};
		}
		return {
			...deviceRepair(found[0], query), label: 'Use this stick', when: 'If you reinstalled the host or replaced the stick.',
			warning: `Programs on ${value('about').node} that open "${query}" will get this stick. Any member can claim a name, so continue only if you recognise the stick and its host.`,
		};
	},
	'accept-board'() {
		const {node, id, former} = value('about');
		const effect = former ? 'The agent will restart with the identity from its backup, which disconnects its programs.' : 'This host will keep its identity and publish all its devices again.';
		return {
			label: 'Accept this board', object: hostLabel(node, id), target: {node: id}, when: 'If this hardware replaces the original host, and is not a copy of it.',
			facts: [...hostFacts(node, id), fact('Restored NodeID', former && h('code', null, former)), fact('Devices', devicesOn(id))],
			warning: `${effect} Continue only if this host replaces the original, and is not a copy of it.`,
		};
	},
	'remove-node'({node}) {
		const host = value('nodes').find(n => n.id === node);
		if (!host || !value('about').removable?.includes(node)) return null;
		return {
			label: 'Remove host', object: hostLabel(host.name, node), target: {node}, toType: shortID(node),
			when: 'Permanent. Only if that host was reinstalled or is gone for good. If you restored its backup, select "Accept this board" in its web UI instead.',
			facts: [...hostFacts(host.name, node), fact('State', hostState(host)), fact('Devices', devicesOn(node))],
			warning: 'Removal is permanent, even if you restore the host from a backup.', preview: 'preview-removal',
		};
	},
	'replug'({name}) {
		const device = value('devices').find(d => keyOf(d) === name);
		if (!device || !isThere(machineOf(device))) return null;
		const isGateway = device.hardware.path?.includes('://');
		const isInApp = value('about').app && device.node_id === value('about').id; // an app cannot write to /sys
		if (!isGateway && (isInApp || !device.hardware.vid)) return null;
		const effect = isGateway ? 'The host will reconnect to this gateway.' : 'This is like unplugging the stick and plugging it back in.';
		return {...deviceRepair(device), label: 'Replug', when: 'Check its power, cable and line settings first.', warning: `${effect} It interrupts any program that is using the device, and data may be lost.`};
	},
};

const repairOf = action => repairs[action.kind]?.(action);

// repairButton makes the button of an action that applies. withObject adds what it acts on.
function repairButton(action, withObject) {
	const {label, object} = repairOf(action);
	return h('button.button', {type: 'button', 'data-repair': JSON.stringify(action), 'aria-label': `${label}: ${object}`}, label, withObject && h('span.soft', null, ` ${object}`));
}

// repairButtons returns the buttons for those actions that apply.
const repairButtons = actions => actions.some(repairOf) && h('div.buttons', null, actions.filter(repairOf).map(a => repairButton(a)));

const actionsOf = trouble => [...trouble.actions || [], ...(trouble.hides || []).flatMap(actionsOf)];
const isRemoval = action => action.kind === 'remove-node';
const needsRemoval = trouble => actionsOf(trouble).length > 0 && actionsOf(trouble).every(isRemoval);

// withWeakening marks the action of a problem that is about a device's settings, and not about its stick.
const withWeakening = trouble => trouble.code !== 'device-weakened' ? trouble : {...trouble, actions: trouble.actions?.map(a => ({...a, weakened: trouble.summary}))};

// withReplug adds an action to the problems whose advice is to replug their device.
function withReplug(trouble) {
	if (!['device-silent', 'device-stuck', 'esphome-no-zwave'].includes(trouble.code) || trouble.devices.length !== 1) return trouble;
	return {...trouble, actions: [{kind: 'replug', name: keyOf(trouble.devices[0])}]};
}

// remedies shows what to do about a problem: its buttons, the safe ones first, or else the agent's advice.
// offered collects the actions that already have a button in the same list.
function remedies(trouble, offered) {
	const advice = trouble.next && toDo('p', trouble.next);
	const actions = actionsOf(trouble).filter(repairOf).sort((a, b) => isRemoval(a) - isRemoval(b));
	if (!actions.length) return advice;
	if (!offersRepairs()) return [advice, h('button.jump', {type: 'button', 'data-repair': JSON.stringify(actions[0])}, 'How to repair this without a shell')];
	const fresh = actions.filter(a => !offered.has(JSON.stringify(a)) && offered.add(JSON.stringify(a)));
	const buttons = fresh.length ? fresh.map(a => h('div.remedy', null, repairButton(a, true), h('span', null, repairOf(a).when))) : h('p', null, 'The repair above also applies here.');
	const isButtonSecondChoice = actions.some(a => a.weakened); // restoring the settings has no button
	if (isButtonSecondChoice || !trouble.actions?.every(repairOf)) return [advice, buttons];
	// The advice can also have steps for which there is no button.
	return [buttons, disclosure(`advice-${trouble.code}-${encodeURIComponent(trouble.object)}`, h('summary', null, 'Other options'), advice)];
}

// hostButtons leaves out a button that one of the problems on the same page already has.
function hostButtons(host, shown) {
	const isOffered = shown.some(p => !p.isNote && actionsOf(p).some(a => a.node === host.id));
	return offersRepairs() && !isOffered && repairButtons([{kind: 'remove-node', node: host.id}]);
}

// deviceButtons leaves out a button that one of the problems on the same page already has.
function deviceButtons(device, shown) {
	const name = keyOf(device), offers = (all, kind) => all.flatMap(actionsOf).some(a => a.kind === kind && a.name === name && !a.weakened);
	const isUncertain = device.conflict || offers(troubles(), 'accept');
	const kinds = (isUncertain ? ['accept', 'replug'] : ['replug']).filter(kind => !offers(shown, kind));
	return offersRepairs() && repairButtons(kinds.map(kind => ({kind, name})));
}

const openRepairs = new Set(); // the function that redraws each dialog
const redrawRepairs = () => openRepairs.forEach(redrawRepair => redrawRepair());

// confirmRepair asks for confirmation, and carries out the repair. describe returns the repair as it is now, or null. The
// dialog follows who uses its object, but never changes to another: the agent gets what it shows, and refuses if that has
// changed. If the repair has a preview, the agent first says what it would do.
function confirmRepair(kind, repair, describe) {
	let preview = null;
	const typed = repair.toType && h('input', {autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false'});
	const facts = h('dl.facts'), warning = h('p', {id: 'repair-warning'}), effects = h('div', {'aria-live': 'polite'}), outcome = h('div', {role: 'alert'});
	const cancel = h('button.button', {type: 'button'}, 'Cancel'), submit = h('button.button.primary', null, repair.label);
	const question = h('div', null, warning, effects, typed && h('label', null, 'Type ', h('code', null, repair.toType), ' to confirm', typed));
	const form = h('form', null, h('h2', {id: 'repair-title'}, repair.label), facts, question, outcome, h('div.buttons', null, cancel, submit));
	const dialog = h('dialog', {'aria-labelledby': 'repair-title', 'aria-describedby': 'repair-warning'}, form);
	const paragraph = (tag, text) => h(tag, null, window.formParts.prose(text));

	function redrawRepair() {
		const now = describe();
		if (now && JSON.stringify(now.target) === JSON.stringify(repair.target)) repair = now;
		patch(facts, h('dl.facts', null, repair.facts.flat(Infinity).map(row => row && row.cloneNode(true))));
		patch(warning, h('p', {id: 'repair-warning'}, repair.warning));
		submit.disabled = Boolean(repair.preview && !preview || typed && typed.value.trim().toLowerCase() !== repair.toType);
	}

	function showOutcome(...children) {
		openRepairs.delete(redrawRepair);
		question.remove();
		submit.remove();
		cancel.textContent = 'Close';
		cancel.focus();
		outcome.replaceChildren(...children);
	}

	async function fetchPreview() {
		effects.replaceChildren(h('p.soft', null, 'Checking which members can be reached…'));
		try {
			const {notes, admitting} = await (await post(repair.preview, repair.target)).json();
			effects.replaceChildren(...notes.map(note => paragraph(admitting ? 'p.warning' : 'p', `${sentence(note)}.`)));
			preview = notes;
			redrawRepair();
		} catch (error) {
			showOutcome(paragraph('p.wrong', error.message));
		}
	}

	form.oninput = redrawRepair;
	cancel.onclick = () => dialog.close();
	form.onsubmit = async e => {
		e.preventDefault();
		showOutcome(h('p.soft', null, 'Working…'));
		try {
			const {done, notes = []} = await (await post(kind, {...repair.target, preview, used: repair.isUsed})).json();
			outcome.replaceChildren(h('p', null, h('strong', null, `${sentence(done)}.`)), ...notes.map(note => paragraph('p', sentence(note))));
		} catch (error) {
			outcome.replaceChildren(paragraph('p.wrong', error.message));
		}
		if (!dialog.open) window.focusKeeper.showDialog(dialog); // the user must not miss the outcome
	};

	openRepairs.add(redrawRepair);
	redrawRepair();
	window.focusKeeper.showDialog(dialog, () => openRepairs.delete(redrawRepair));
	if (repair.preview) fetchPreview();
}

document.addEventListener('click', async e => {
	const button = e.target.closest('[data-repair]');
	if (!button) return;
	const action = JSON.parse(button.dataset.repair), shown = repairOf(action);
	if (!adminToken) await signIn();
	if (adminToken && shown) confirmRepair(action.kind, shown, () => repairOf(action));
});
