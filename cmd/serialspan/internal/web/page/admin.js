'use strict';

// Sign-in. A typed admin token exists only in this variable, so a reload signs the user out. The code of a
// sign-in link is exchanged for a temporary token, which may also be in sessionStorage.
let adminToken = '';
let isTokenTemporary = false;
let needsCode = false; // the open form is for a button that the admin token does not unlock

const codePrefix = '#code=', tokenKey = 'serialspan-token';
const tokenCheckInterval = 10000; // ms

const offersRepairs = () => Boolean(adminToken || value('about').sign_in || value('about').forms.log_code);

// withTokenStorage calls use with sessionStorage, but only where the agent has the origin to itself. A frame, a
// sub-path or a DNS name suggests a proxy, whose other applications could read the storage.
function withTokenStorage(use) {
	const isAddress = /^(\d+\.\d+\.\d+\.\d+|\[.*\])$/.test(location.hostname);
	if (window.top !== window || location.pathname !== '/' || !isAddress) return null;
	try {
		return use(sessionStorage);
	} catch {
		return null; // the browser blocks storage, so the token stays in memory
	}
}

function setToken(token, isTemporary = false) {
	adminToken = token;
	isTokenTemporary = isTemporary;
	withTokenStorage(storage => isTemporary ? storage.setItem(tokenKey, token) : storage.removeItem(tokenKey));
	draw();
}

// post sends a request that needs the admin token. It returns the response, or throws an Error for the user.
async function post(route, body = {}, token = adminToken) {
	const request = {method: 'POST', headers: {'Serialspan-Admin-Token': token, 'Content-Type': 'application/json'}, body: JSON.stringify(body)};
	const response = await fetch(`admin/${route}`, {...request, keepalive: route === 'sign-out'}).catch(() => {
		throw new Error('No response from the agent. Check the recent events before you try again.');
	});
	if (response.ok) return response;

	const text = sentence((await response.text()).trim() || `HTTP error ${response.status}`);
	throw Object.assign(new Error(text), {isRefused: response.status === 403});
}

// redeem returns the temporary token for a code, or '' if secret is a valid token itself. Otherwise it throws.
async function redeem(secret) {
	if (/[^ -~]/.test(secret)) throw new Error('Wrong admin token or code'); // a header cannot carry it
	const response = await post('sign-in', {}, secret);
	return response.status === 204 ? '' : (await response.json()).token;
}

// drawSignIn shows the ways to sign in that this agent offers.
function drawSignIn() {
	const {sign_in: hasAdminToken, app: isApp, forms} = value('about'), dialog = document.getElementById('sign-in');
	const ways = {
		'log': forms.log_code, 'no-log': isApp && !forms.log_code && !hasAdminToken, 'shell': !isApp && !forms.demo, 'demo': forms.demo,
		'on': hasAdminToken && !forms.demo && !needsCode, 'off': !hasAdminToken && !isApp && !needsCode,
	};
	for (const [way, isOffered] of Object.entries(ways)) dialog.querySelector(`.if-${way}`).hidden = !isOffered;
	dialog.querySelector('.if-shell code').textContent = `${forms.program} ui`;
	dialog.querySelector('.purpose').textContent = needsCode ? `This needs a sign-in with a one-time code${hasAdminToken ? ', and not the admin token' : ''}.` :
		`Signing in unlocks ${forms.setup ? 'adding hosts, attaching devices, ' : ''}repairs and the serial monitor.`;
}

// logCode asks the agent to write a code to the app's log, and shows the outcome in status.
async function logCode(status) {
	try {
		await post('log-code', {}, '');
		status.textContent = 'Written.';
	} catch (error) {
		status.textContent = error.message;
	}
}

// signInForSetup resolves to whether the user is signed in with a one-time code, and asks for one if necessary.
async function signInForSetup() {
	if (isTokenTemporary) return true;
	needsCode = true;
	drawSignIn();
	await signIn();
	return isTokenTemporary;
}

// signIn shows the form with an optional error message, and resolves when it is closed.
function signIn(message = '') {
	const dialog = document.getElementById('sign-in'), form = dialog.querySelector('form'), failure = form.querySelector('[role=alert]');
	const logStatus = form.querySelector('[role=status]');
	logStatus.textContent = '';
	form.elements.log.onclick = () => logCode(logStatus).then(() => form.elements.token.focus());
	form.querySelector('.if-plain').hidden = isSecureContext; // HTTPS or loopback
	failure.textContent = message;
	form.elements.cancel.onclick = () => dialog.close();
	form.onsubmit = async e => {
		e.preventDefault();
		const secret = form.elements.token.value.trim().replace(/^https?:\/\/\S*#code=|^.*sign-in code.*: /, '');
		failure.textContent = '';
		try {
			const temporary = await redeem(secret);
			if (needsCode && !temporary) throw new Error('The admin token is not enough for this. Enter a one-time code.');
			if (dialog.open) replaceToken(temporary || secret, Boolean(temporary));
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
			needsCode = false;
			draw();
			resolve();
		};
	});
}

// replaceToken is like setToken, but also revokes the previous token if that was a temporary one.
async function replaceToken(token, isTemporary) {
	const previous = isTokenTemporary && adminToken;
	setToken(token, isTemporary);
	try {
		if (previous) await post('sign-out', {}, previous);
	} catch (error) {
		if (!error.isRefused) signIn('The agent did not confirm the sign-out. This tab has discarded its token, but a copy stays valid for up to 12 hours. Restart the agent to revoke it.');
	}
}

// checkToken signs the user out if the agent has revoked the temporary token.
async function checkToken() {
	if (!isTokenTemporary || document.hidden) return;
	const token = adminToken;
	try {
		await post('sign-in');
	} catch (error) {
		if (!error.isRefused || token !== adminToken) return;
		setToken('');
		signIn('You were signed out, because the agent restarted, 12 hours passed, or you signed out in another tab.');
	}
}

// takeCode removes the code of a sign-in link from the address bar, and returns it. The address gets the fragment page
// instead, so that the link does not close the page of a device.
function takeCode(page = '') {
	if (!location.hash.startsWith(codePrefix)) return '';
	const code = location.hash.slice(codePrefix.length);
	history.replaceState(null, '', location.href.split('#')[0] + page);
	return code;
}

async function signInWithCode(code) {
	if (!code) return;
	try {
		const token = await redeem(code);
		if (token) replaceToken(token, true);
		document.getElementById('sign-in').close();
	} catch (error) {
		signIn(error.isRefused ? 'This link is not valid. A link works once, within 5 minutes, and not after the agent has restarted.' : error.message);
	}
}

// This script runs before page.js, which would read the code as the name of a device.
const firstCode = takeCode();
addEventListener('hashchange', () => signInWithCode(takeCode(wanted() && `#${wanted()}`)));
addEventListener('DOMContentLoaded', () => {
	const stored = withTokenStorage(storage => storage.getItem(tokenKey));
	if (stored) setToken(stored, true);
	signInWithCode(firstCode).then(checkToken);
});
setInterval(checkToken, tokenCheckInterval);
document.getElementById('account').addEventListener('click', () => adminToken ? replaceToken('') : signIn());
