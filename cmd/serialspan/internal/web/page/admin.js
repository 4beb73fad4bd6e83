'use strict';

// Sign-in. The admin token exists only in this variable, so a reload signs the user out.
let adminToken = '';

// post sends a request that needs the admin token. It returns the response, or throws an Error for the user.
async function post(route, body = {}, token = adminToken) {
	const request = {method: 'POST', headers: {'Serialspan-Admin-Token': token, 'Content-Type': 'application/json'}, body: JSON.stringify(body)};
	const response = await fetch(`admin/${route}`, request).catch(() => {
		throw new Error('No response from the agent. Check the recent events before you try again.');
	});
	if (!response.ok) throw new Error(sentence((await response.text()).trim() || `HTTP error ${response.status}`));
	return response;
}

// signIn shows the form, and resolves when it is closed.
function signIn() {
	const dialog = document.getElementById('sign-in'), form = dialog.querySelector('form'), failure = form.querySelector('[role=alert]');
	const isOn = Boolean(value('about')?.sign_in);
	for (const element of form.querySelectorAll('.if-on')) element.hidden = !isOn;
	form.querySelector('.if-off').hidden = isOn;
	form.querySelector('.if-plain').hidden = isSecureContext; // HTTPS or loopback
	failure.textContent = '';
	form.elements.cancel.onclick = () => dialog.close();
	form.onsubmit = async e => {
		e.preventDefault();
		const token = form.elements.token.value.trim();
		failure.textContent = '';
		try {
			if (/[^ -~]/.test(token)) throw new Error('Wrong admin token'); // a header cannot carry it
			await post('sign-in', {}, token);
			if (dialog.open) adminToken = token;
			dialog.close();
		} catch (error) {
			failure.textContent = error.message;
			form.elements.token.select();
		}
	};
	dialog.showModal();
	return new Promise(resolve => {
		dialog.onclose = () => {
			form.reset();
			draw();
			resolve();
		};
	});
}

document.getElementById('account').addEventListener('click', () => {
	if (!adminToken) return signIn();
	adminToken = '';
	draw();
});
