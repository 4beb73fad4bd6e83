'use strict';
/* global adminToken, isTokenTemporary, setToken */

// "Open in a new tab". The new tab asks the tab that opened it for the token, so that the token needs no URL or
// storage. A tab responds only to the tabs that its button has opened, and only once to each.
(() => {
	const request = 'serialspan-token-request', response = 'serialspan-token';
	const waiting = new WeakSet(); // tabs that have not asked yet

	document.getElementById('new-tab').addEventListener('click', () => {
		const tab = window.open(location.href);
		if (tab) waiting.add(tab);
	});

	addEventListener('message', ({origin, source, data}) => {
		if (origin !== location.origin || !source) return;

		if (data === request && waiting.delete(source)) {
			source.postMessage({type: response, token: adminToken, isTemporary: isTokenTemporary}, location.origin);
		} else if (data?.type === response && source === window.opener) {
			window.opener = null;
			setToken(data.token, data.isTemporary);
		}
	});

	// setToken needs page.js, which runs after this script.
	addEventListener('DOMContentLoaded', () => window.opener?.postMessage(request, location.origin));
})();
