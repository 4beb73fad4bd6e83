'use strict';

// The repair buttons. Each has an action, as problems have them in the control API: {kind, name, node}.
// Nothing here reads advice, because other members supply parts of its text.

const hostLabel = (name, id) => `${name} (${shortID(id)})`;
const hostFacts = (name, id) => [fact('Host', name), fact('NodeID', h('code', null, id))];
const userOf = device => device.state === 'in-use' ? device.user || device.detail || 'a program' : 'nobody';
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
	'accept'({name}) {
		const [query, owner] = name.split('@');
		const found = value('devices').filter(d => d.node_id === owner && d.state !== 'away' && isFor({device: query}, d));
		if (found.length !== 1 || !isThere(machineOf(found[0]))) return null;
		return {
			...deviceRepair(found[0], query), label: 'Use this stick',
			warning: `Programs on ${value('about').node} that open "${query}" will get this stick. Any member can claim a name, so continue only if you recognise the stick and its host.`,
		};
	},
	'accept-board'() {
		const {node, id, former} = value('about');
		const effect = former ? 'The agent will restart with the identity from its backup, which disconnects its programs.' : 'This host will keep its identity and publish all its devices again.';
		return {
			label: 'Accept this board', object: hostLabel(node, id), target: {node: id},
			facts: [...hostFacts(node, id), fact('Restored NodeID', former && h('code', null, former)), fact('Devices', devicesOn(id))],
			warning: `${effect} Continue only if this host replaces the original, and is not a copy of it.`,
		};
	},
	'remove-node'({node}) {
		const host = value('nodes').find(n => n.id === node);
		if (!host || !value('about').removable?.includes(node)) return null;
		return {
			label: 'Remove host', object: hostLabel(host.name, node), target: {node}, toType: shortID(node),
			facts: [...hostFacts(host.name, node), fact('State', hostState(host)), fact('Devices', devicesOn(node))],
			warning: 'Removal is permanent. This NodeID can never join again, even if you restore the host from a backup.',
		};
	},
	'replug'({name}) {
		const device = value('devices').find(d => keyOf(d) === name);
		if (!device || !isThere(machineOf(device))) return null;
		const isGateway = device.hardware.path?.includes('://');
		const isInApp = value('about').app && device.node_id === value('about').id; // an app cannot write to /sys
		if (!isGateway && (isInApp || !device.hardware.vid)) return null;
		const effect = isGateway ? 'The host will reconnect to this gateway.' : 'This is like unplugging the stick and plugging it back in.';
		return {...deviceRepair(device), label: 'Replug', warning: `${effect} It interrupts any program that is using the device, and data may be lost.`};
	},
};

// repairButtons returns the buttons for those actions that apply. withObject adds what each one acts on.
function repairButtons(actions, withObject) {
	const buttons = [...new Map(actions.map(a => [JSON.stringify(a), a]))].map(([key, action]) => {
		const repair = repairs[action.kind]?.(action);
		return repair && h('button.button', {type: 'button', 'data-repair': key, 'aria-label': `${repair.label}: ${repair.object}`},
			repair.label, withObject && h('span.soft', null, ` ${repair.object}`));
	}).filter(Boolean);
	return buttons.length > 0 && h('div.buttons', null, buttons);
}

const actionsOf = trouble => [...trouble.actions || [], ...(trouble.hides || []).flatMap(actionsOf)];

// A problem always shows its buttons, so that users learn how to enable sign-in. Others need sign-in to be enabled.
const problemButtons = trouble => repairButtons(actionsOf(trouble).sort((a, b) => a.kind.localeCompare(b.kind)), true); // removal last
const hostButtons = host => value('about').sign_in && repairButtons([{kind: 'remove-node', node: host.id}]);

// deviceButtons leaves out a button that one of the problems on the same page already has.
function deviceButtons(device, shown) {
	const name = keyOf(device), offersIt = trouble => actionsOf(trouble).some(a => a.name === name);
	const isUncertain = device.conflict || troubles().some(offersIt);
	const kinds = isUncertain && !shown.some(offersIt) ? ['accept', 'replug'] : ['replug'];
	return value('about').sign_in && repairButtons(kinds.map(kind => ({kind, name})));
}

// confirmRepair asks for confirmation, and carries out the repair. The dialog does not follow updates:
// the agent gets exactly what it shows, and refuses if that has changed.
function confirmRepair(kind, repair) {
	const typed = repair.toType && h('input', {autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false'});
	const outcome = h('div', {role: 'alert'});
	const cancel = h('button.button', {type: 'button'}, 'Cancel'), submit = h('button.button.primary', null, repair.label);
	const question = h('div', null, h('p', {id: 'repair-warning'}, repair.warning), typed && h('label', null, 'Type ', h('code', null, repair.toType), ' to confirm', typed));
	const form = h('form', null, h('h2', {id: 'repair-title'}, repair.label), h('dl.facts', null, repair.facts), question, outcome, h('div.buttons', null, cancel, submit));
	const dialog = h('dialog', {'aria-labelledby': 'repair-title', 'aria-describedby': 'repair-warning'}, form);
	if (typed) {
		submit.disabled = true;
		typed.oninput = () => { submit.disabled = typed.value.trim().toLowerCase() !== repair.toType; };
	}
	cancel.onclick = () => dialog.close();
	dialog.onclose = () => dialog.remove();
	form.onsubmit = async e => {
		e.preventDefault();
		question.remove();
		submit.remove();
		cancel.textContent = 'Close';
		cancel.focus();
		outcome.replaceChildren(h('p.soft', null, 'Working…'));
		try {
			const {done, notes = []} = await (await post(kind, repair.target)).json();
			outcome.replaceChildren(h('p', null, h('strong', null, `${sentence(done)}.`)), ...notes.map(note => h('p', null, sentence(note))));
		} catch (error) {
			outcome.replaceChildren(h('p.wrong', null, error.message));
		}
		if (!dialog.open) document.body.appendChild(dialog).showModal(); // the user must not miss the outcome
	};
	document.body.appendChild(dialog).showModal();
}

document.addEventListener('click', async e => {
	const button = e.target.closest('[data-repair]');
	if (!button) return;
	const action = JSON.parse(button.dataset.repair), repair = repairs[action.kind](action);
	if (!adminToken) await signIn();
	if (adminToken && repair) confirmRepair(action.kind, repair);
});
