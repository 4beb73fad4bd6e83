'use strict';
/* global h, value, span, sentence, keyOf, post, signInForSetup */

// The button "Add a host". Only a click creates an invitation, because the agent keeps just a few.
window.addHost = (() => {
	const {code, step, prose, copyable, showForm} = window.formParts;
	const installation = 'https://github.com/serialspan/serialspan/blob/main/docs/install.md';

	function instructions({command, notes = [], epoch, replaced_at: replacedAt}, inviter, secondsLeft) {
		if (value('about').epoch > epoch || value('about').id !== inviter) {
			return h('p.wrong', null, 'The invitation is no longer valid, because the agent has restarted. Close this, and select "Add a host" again.');
		}
		if (secondsLeft <= 0) return h('p.wrong', null, 'The invitation has expired. Close this, and select "Add a host" again.');
		if (value('about').invited >= replacedAt && value('about').epoch === epoch) {
			return h('p.wrong', null, 'The invitation is no longer valid, because newer ones have replaced it. Close this, and select "Add a host" again.');
		}
		return [
			step(h('a', {href: installation, target: '_blank', rel: 'noreferrer'}, 'Install SerialSpan'), ' on the host that has the devices. Then run this there, and answer its questions:'),
			copyable('command', command),
			step(`It works once, and expires in ${secondsLeft < 60 ? 'less than a minute' : span(60 * Math.round(secondsLeft / 60))}, or when this agent restarts. Whoever runs it gets the cluster's secret.`),
			notes.map(note => h('p.soft', null, prose(`${sentence(note)}.`))),
			h('p.soft', {role: 'status'}, 'Waiting for the host…'),
		];
	}

	function arrival(host) {
		const devices = value('devices').filter(d => d.node_id === host.id);
		return [
			h('p.done', null, `${host.name} has joined.`),
			devices.length > 0 && [step('Open a device to attach it:'), h('ul.arrived', null, devices.map(d => h('li', null, h('a', {href: `#${keyOf(d)}`}, d.name))))],
			h('p.soft', null, 'Known sticks appear by themselves. For any other adapter, answer the questions on that host, or run ', code('sudo serialspan publish'), ' there.'),
		];
	}

	async function show() {
		const known = new Set(value('nodes').map(n => n.id)), inviter = value('about').id;
		let write = () => h('p.soft', null, 'Working…');
		showForm('Add a host', null, null, () => {
			const arrived = value('nodes').filter(n => n.state === 'alive' && !known.has(n.id));
			return arrived.length ? arrived.map(arrival) : write();
		});

		try {
			const invitation = await (await post('invite')).json(), expiry = performance.now() + 1000 * invitation.lifetime_s;
			write = () => instructions(invitation, inviter, (expiry - performance.now()) / 1000);
		} catch (error) {
			write = () => h('p.wrong', null, error.message);
		}
		window.formParts.redraw();
	}

	document.addEventListener('click', async e => {
		if (e.target.closest('[data-add-host]') && await signInForSetup()) show();
	});

	return {button: isPrimary => value('about').forms.setup && h('div.buttons', null, h(isPrimary ? 'button.button.primary' : 'button.button', {type: 'button', 'data-add-host': ''}, 'Add a host'))};
})();
