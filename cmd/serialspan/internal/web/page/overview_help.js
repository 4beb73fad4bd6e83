'use strict';
/* global h, value, disclosure */

// overviewHelp says how to add a host, and how to find a device that the overview does not list.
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
		step('Run this on one of its hosts:'),
		copyable('command that invites a host', 'sudo serialspan invite'),
		step('Paste the ', code('serialspan join'), ' command that it prints into the app\'s option ', code('secret'),
			', and restart the app. In the app\'s configuration, turn on "Show unused optional configuration options" to see it.'),
	];

	const isAlone = () => value('nodes').every(n => n.self || n.state === 'removed');

	// firstSteps is for an app without other hosts. If it had any, leaving would strand them.
	const firstSteps = () => [
		value('about').forms.setup ? step('This app is the only host so far. Add the computer that your devices are plugged into.') :
			step(h('strong', null, 'A first host.'), ' Install SerialSpan on it, and run ', code('sudo serialspan init'), ' there. Then join its cluster as below.'),
		window.addHost.button(true),
		disclosure('join', h('summary', null, 'Join an existing cluster instead'), joinCluster()),
	];

	return () => {
		const isNewApp = value('about').app && isAlone();
		return h('section.help', null,
			h('div', null, isNewApp ? firstSteps() : window.addHost.button(false)),
			disclosure('help', h('summary', null, 'Missing a device or a host?'), findDevice(), !isNewApp && inviteHost()));
	};
})();
