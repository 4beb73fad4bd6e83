'use strict';
/* global h, value, disclosure */

// overviewHelp says how to find a device or a host that the overview does not list.
window.overviewHelp = (() => {
	const {code, step, copyable} = window.formParts;

	const findDevice = () => [
		step(h('strong', null, 'A device.'), ' Only recognised sticks are published automatically. For an adapter on another host, run this there. It says why a port is not published, and what to do:'),
		copyable('command that lists ports', 'sudo serialspan ports'),
	];

	const inviteHost = () => [
		step(h('strong', null, 'A host.'), ' Install SerialSpan on it. Then run this on a member, and follow the steps that it prints:'),
		copyable('command that invites a host', 'sudo serialspan invite'),
	];

	// The app has no shell for invitations, so its users pass the secret.
	const joinApp = () => [
		step(h('strong', null, 'A new host.'), ' Install SerialSpan on it, and run this there, with ADDRESS replaced by that of Home Assistant\'s host. When it asks for the secret, paste the app\'s ', code('secret'), ' option:'),
		copyable('command that joins', 'sudo serialspan join ADDRESS --start'),
	];

	const joinCluster = () => [
		step(h('strong', null, 'An existing cluster.'), ' Run this on one of its hosts, enter the output as the app\'s ', code('secret'), ' option, and restart the app:'),
		copyable('command that shows the secret', 'sudo serialspan secret show'),
		h('p.soft', null, 'If the app had a different secret, also turn on ', code('leave'), ' for one start. If that host is outside this LAN, add it to ', code('cluster_join'), '.'),
	];

	function addHost() {
		if (!value('about').app) return inviteHost();
		const isAlone = value('nodes').every(n => n.self || n.state === 'removed'); // otherwise leaving would strand the others
		return [joinApp(), isAlone && joinCluster()];
	}

	return () => h('section.help', null, disclosure('help', h('summary', null, 'Missing a device or a host?'), findDevice(), addHost()));
})();
