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

	const joinCluster = () => [
		step(h('strong', null, 'An existing cluster.'), ' Run this on one of its hosts:'),
		copyable('command that invites a host', 'sudo serialspan invite'),
		step('Paste the ', code('serialspan join'), ' command that it prints into the app\'s option ', code('secret'),
			', and restart the app. In the app\'s configuration, turn on "Show unused optional configuration options" to see it.'),
	];

	const startCluster = () => step(h('strong', null, 'A first host.'), ' Install SerialSpan on it, and run ', code('sudo serialspan init'), ' there. Then join its cluster as below.');

	function addHost() {
		const isAlone = value('nodes').every(n => n.self || n.state === 'removed'); // otherwise leaving would strand the others
		return value('about').app && isAlone ? [startCluster(), joinCluster()] : inviteHost();
	}

	return () => h('section.help', null, disclosure('help', h('summary', null, 'Missing a device or a host?'), findDevice(), addHost()));
})();
