'use strict';

// Another host's own problems, notes and ports. Only a click fetches them. That host wrote the text,
// so none of it becomes a link or a repair button.

const hostReportButton = host => !host.self && h('div.buttons', null,
	h('button.button', {type: 'button', 'data-host-report': host.id, 'aria-label': `Show problems and ports of ${host.name}`}, 'Show problems and ports'));

function hostReport({problem_details: problems = [], notes = [], ports, starting, truncated}) {
	const advice = ({next}) => next && h('p', null, `To do ${next}`); // the agent starts it with "on HOST:"
	const finding = tag => p => h(tag, null, h('strong', null, p.summary), advice(p), h('small.soft', null, p.code));
	const port = p => h('li.note', null, h('strong', null, p.unplugged ? 'Unplugged' : p.path), p.hardware?.vid && h('small.soft', null, describeStick(p)),
		h('p', null, p.device ? `Published as ${p.device}` : 'Not published', p.why && `: ${p.why}`, '.', p.user && ` In use by ${p.user}.`), advice(p));
	const present = ports.filter(p => !p.skip || p.next || p.device); // the others have no hardware
	const section = (title, items) => [h('h3', null, title), items.length > 0 ? h('ul.troubles', null, items) : h('p.soft', null, 'None')];
	return h('div', null,
		starting && h('p', null, 'Its agent has just started, so this may be incomplete.'),
		truncated && h('p', null, 'The report is too long, so some entries are missing.'),
		section('Problems and notes', [...problems.map(finding('li')), ...notes.map(finding('li.note'))]),
		section('Serial ports', present.map(port)));
}

async function showHostReport(host) {
	const outcome = h('div', {role: 'status'}, h('p.soft', null, 'Waiting for a response…')), close = h('button.button', {type: 'button'}, 'Close');
	const dialog = h('dialog.host-report', {'aria-labelledby': 'host-report-title'},
		h('h2', {id: 'host-report-title'}, `Reported by ${hostLabel(host.name, host.id)}`), outcome, h('div.buttons', null, close));
	close.onclick = () => dialog.close();
	window.focusKeeper.showDialog(dialog);
	try {
		outcome.replaceChildren(hostReport(await (await post(`host-report?node=${host.id}`)).json()));
	} catch (error) {
		outcome.replaceChildren(h('p.wrong', null, error.message));
	}
}

document.addEventListener('click', async e => {
	const id = e.target.closest('[data-host-report]')?.dataset.hostReport;
	const host = id && value('nodes').find(n => n.id === id);
	if (host && !adminToken) await signIn();
	if (host && adminToken) showHostReport(host);
});
