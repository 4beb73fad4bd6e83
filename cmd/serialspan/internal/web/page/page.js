'use strict';

// The agent sends the data of the page in parts, as server-sent events: about, nodes, devices,
// attachments, ports, reports, events, and device for the page of one device. Each replaces the part of that name.
// While nothing changes, it sends the event alive.

const main = document.getElementById('main');
const monitorContainer = document.getElementById('monitor'); // belongs to the serial monitor; patch never sees it
const silenceLimit = 30000; // ms; three times keepAlive in live.go
const filterFrom = 12;      // hosts plus devices
const parts = {}; // the last value of each part, and when it came
let stream;       // of events; null while the page is hidden
let broken = 0;   // since when there is no connection; 0: there is one
let watchdog = 0; // the timer that gives up on a silent stream
let retry = 0;    // the timer that reconnects
let isLive = false; // the agent has responded since the page became visible
let filter = '';
let wantedPage = location.hash.slice(1); // differs from the address while the user is asked whether to leave
let shownPage = '', overviewScroll = 0;
let drawing = false;
let isOutdated = false; // the agent was upgraded after this page was loaded

// ---- Words

const plural = (n, word) => `${n} ${word}${n === 1 ? '' : 's'}`;
const list = names => names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`;
const sentence = text => text && text[0].toUpperCase() + text.slice(1);
const shortID = id => id.slice(0, 8);
const collator = new Intl.Collator('en', {numeric: true}); // port2 before port10
const byName = (a, b) => collator.compare(a.name, b.name);

// span writes a time in seconds for people.
function span(s) {
	for (const [unit, length] of [['day', 86400], ['h', 3600], ['min', 60]]) {
		if (s >= length) {
			const n = Math.floor(s / length);
			return unit === 'day' ? plural(n, unit) : `${n} ${unit}`;
		}
	}
	return `${Math.floor(s)} s`;
}

function size(bytes) {
	for (const [unit, length] of [['GB', 1e9], ['MB', 1e6], ['kB', 1e3]]) {
		const n = bytes / length;
		// From 999.5, the next smaller unit would be rounded to 1000.
		if (n >= 0.9995) return `${n >= 100 ? Math.round(n) : n.toPrecision(n < 10 ? 2 : 3)} ${unit}`;
	}
	return `${Math.round(bytes)} B`;
}

// loss writes how much was lost. A gap of unknown size adds nothing to the bytes.
const loss = ({gaps, bytes_lost}) => bytes_lost ? `${size(bytes_lost)} in ${plural(gaps, 'gap')}` : `${plural(gaps, 'gap')} of unknown size`;

const milliseconds = ms => `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;

const kinds = {zwave: 'Z-Wave', zigbee: 'Zigbee', thread: 'Thread', rfxtrx: 'RFXtrx', serial: 'serial device'};

// paths has the words for all paths that don't use a relay.
const paths = {self: 'this host', direct: 'direct', kubespan: 'KubeSpan', websocket: 'WebSocket'};

// way writes how a machine is reached.
function way(path, rtt, lost) {
	if (!path) return 'not reachable from here';
	const words = [paths[path] || path];
	if (rtt && path !== 'self') words.push(milliseconds(rtt));
	const most = Math.max(lost?.to_percent || 0, lost?.from_percent || 0);
	if (most) words.push(`${most}% packet loss`);
	return words.join(' · ');
}

function hostState(m) {
	if (m.uncertain) return 'unknown while the hub is unreachable';
	if (m.distant && m.state === 'alive') return 'online, according to the hub';
	if (!m.name) return 'known only from its devices';
	if (m.heard_by) return 'not reachable from here';
	return {alive: way(m.path, m.rtt_ms, m.lost), left: 'stopped', known: 'not seen yet'}[m.state] || 'not responding';
}

// describeStick identifies the hardware of a device or a port.
function describeStick({product, hardware = {}}) {
	const {vid, pid, serial, port, path} = hardware;
	return [product, vid && `${vid}:${pid}`, serial && `serial number ${serial}`, port ? `USB port ${port}` : path].filter(Boolean).join(', ');
}

// settings writes "9600n81" in words.
function settings(text) {
	const [, baud, parity, bits, stop, flow] = /^(\d+)([a-z])(\d)([\d.]+)(?:\/(.*))?$/.exec(text) || [];
	if (!baud) return text || 'unknown';
	const parities = {n: 'no parity', e: 'even parity', o: 'odd parity', m: 'mark parity', s: 'space parity'};
	return `${baud} baud, ${bits} data bits, ${parities[parity]}, ${plural(+stop, 'stop bit')}${flow ? ', ' + {rtscts: 'RTS/CTS', xonxoff: 'XON/XOFF'}[flow] : ''}`;
}

// ---- Data

const value = name => parts[name]?.value;
const isKept = report => report?.age_s !== undefined; // it is from a metered line, and not asked for again and again
const elapsed = name => parts[name] ? (performance.now() - parts[name].at) / 1000 + (parts[name].value.age_s || 0) : 0; // a part's age in seconds
const keyOf = device => `${device.name}@${device.node_id}`;
const machineOf = device => value('nodes').find(n => n.id === device.node_id);
const isThere = machine => machine?.state === 'alive';
const isOffline = machine => !isThere(machine) && value('devices').some(d => d.node_id === machine.id); // and it matters
const isWrong = device => device.state === 'away' || device.state === 'fault' || device.silent || !isThere(machineOf(device));

function reportOf(device) {
	return (value('reports')?.[device.node_id] || []).find(r => r.device === device.name);
}

// isFor reports whether the query of an attachment fits a device: NAME, NAME@NODE or labels. It may fit several.
function isFor(attachment, device) {
	const parts = (text, separator) => text.split(separator).map(part => part.trim());
	if (attachment.device.includes('=')) {
		return parts(attachment.device, ',').map(term => parts(term, '=')).every(([key, wanted]) => ({kind: device.kind, ...device.labels})[key] === wanted);
	}
	const [name, node] = parts(attachment.device, '@');
	return name === device.name && (!node || node === device.node || node.length >= 8 && device.node_id.startsWith(node));
}

// belongsTo reports whether an attachment leads to a device. If the agent does not know, its name must fit only that device.
function belongsTo(attachment, device) {
	if (attachment.resolved) return attachment.resolved === keyOf(device);
	return isFor(attachment, device) && !value('devices').some(d => keyOf(d) !== keyOf(device) && isFor(attachment, d));
}

// readersIn returns the sessions of read-only programs. A monitor is not a program.
const readersIn = (sessions = []) => sessions.filter(s => s.read_only && s.kind !== 'monitor');
const readersOf = device => readersIn((keyOf(device) === wanted() ? value('device') : reportOf(device))?.sessions);
const hostsOf = sessions => list([...new Set(sessions.map(s => s.peer))]);
const isUsed = device => device.state === 'in-use' || readersOf(device).length > 0;

// useOf returns who uses a device, and for how long ('' if that is not known).
function useOf(device, sessions, part) {
	if (!isThere(machineOf(device))) return ['unreachable', ''];
	if (device.state === 'away') return [device.detail || 'unplugged', ''];
	if (device.state === 'fault') return [device.detail || 'cannot be used', ''];
	if (device.silent) return [`silent: ${device.silent}`, ''];
	const by = (verb, users) => [`${verb} by ${hostsOf(users)}`, `for ${span(Math.max(...users.map(s => s.since_s)) + elapsed(part))}`];
	const writers = (sessions || []).filter(s => !s.read_only), readers = readersIn(sessions);
	if (writers.length) return by('used', writers);
	if (device.state === 'in-use') return [device.user ? `used by ${device.user}` : device.detail || 'in use', ''];
	if (readers.length) return by('read', readers);
	return [!sessions && device.detail || 'free', '']; // the detail counts the readers
}

// devicesOf returns the devices that a problem or a note is about. If several fit its object, it returns
// none: a device that works must not show the fault of another with its name.
function devicesOf(trouble) {
	const all = value('devices');
	if (trouble.code === 'device-name-twice') return all.filter(d => d.name === trouble.device);
	// Its object is a line of the configuration, but it hides the problem of the device that is unplugged.
	if (trouble.code === 'rule-path-missing') return (trouble.hides || []).flatMap(devicesOf);
	const attachment = value('attachments')?.find(a => trouble.object === `attachment ${a.where}`);
	if (attachment?.resolved) return all.filter(d => belongsTo(attachment, d));
	const query = trouble.device || attachment?.device || /^(?:device|history of) (\S+)/.exec(trouble.object)?.[1]; // NAME, NAME@NODE or labels
	const found = query ? all.filter(d => isFor({device: query}, d)) : [];
	return found.length === 1 ? found : [];
}

// troubles returns the problems and then the notes, each with its devices. Problems that have only a permanent repair come last.
function troubles() {
	const about = value('about'), placed = isNote => p => withWeakening(withReplug({...p, isNote, devices: devicesOf(p)}));
	return [...(about.problem_details || []).map(placed(false)).sort((a, b) => needsRemoval(a) - needsRemoval(b)), ...(about.notes || []).map(placed(true))];
}

// summaryAt returns the summary of a problem for a place that has its device's name already.
function summaryAt(trouble, device) {
	const name = [`device ${device.name}: `, `device ${device.name} `].find(start => trouble.summary.startsWith(start)) || '';
	return sentence(trouble.summary.slice(name.length));
}

// paces has the bytes per second from and to each device, which follow from two reports.
const paces = new Map();
function notePace(key, traffic) {
	const now = performance.now(), last = paces.get(key);
	if (!traffic || last && now - last.at < 900) return;
	const per = name => last ? Math.max(0, traffic[name] - last.traffic[name]) * 1000 / (now - last.at) : 0;
	paces.set(key, {at: now, traffic, from: per('bytes_from_device'), to: per('bytes_to_device')});
}
function paceOf(key) {
	const pace = paces.get(key);
	return pace && performance.now() - pace.at < 9000 ? pace : {from: 0, to: 0}; // without changes there are no reports
}

// ---- Elements

// h makes an element: h('p.soft', {id: 'x'}, 'text', child).
function h(tag, attributes, ...children) {
	const [name, ...classes] = tag.split('.');
	const isDrawn = ['svg', 'path', 'rect', 'line', 'circle', 'title'].includes(name);
	const element = isDrawn ? document.createElementNS('http://www.w3.org/2000/svg', name) : document.createElement(name);
	if (classes.length) element.setAttribute('class', classes.join(' '));
	for (const [key, text] of Object.entries(attributes || {})) element.setAttribute(key, text);
	element.append(...children.flat(Infinity).filter(c => c !== undefined && c !== null && c !== false));
	return element;
}

// jump makes a link to the element with an id on the same page. It cannot have an href, since the
// part of the address after # names a device.
const jump = (id, text) => h('button.jump', {type: 'button', 'data-to': id}, text);

// troubleList shows problems and notes as "serialspan status" lists them. device is set on the page of that device.
function troubleList(all, device) {
	const offered = new Set(), links = p => !device && p.devices.map(d => [' · ', h('a', {href: `#${keyOf(d)}`}, p.devices.length > 1 ? `${d.name} on ${hostLabel(d.node, d.node_id)}` : d.name)]);
	return h('ul.troubles', {'aria-label': 'Problems and notes'}, all.map(p => h(p.isNote ? 'li.note' : 'li', null,
		h('strong', null, device ? summaryAt(p, device) : p.summary),
		device && p.code === 'note-recent-events' ? jump('story', 'See recent events') : remedies(p, offered),
		h('small.soft', null, p.code, links(p)))));
}

// disclosure makes a details element that stays open when the page is redrawn.
const disclosure = (id, ...children) => h('details', document.getElementById(id)?.open ? {id, open: ''} : {id}, ...children);

// fact makes a row of a list of facts, unless it has no text.
const fact = (name, ...text) => text.some(Boolean) && [h('dt', null, name), h('dd', null, ...text.filter(Boolean))];

// patch changes the element was into now. It keeps equal parts, so that focus, selection and scroll
// position stay.
function patch(was, now) {
	if (was.isEqualNode(now)) return;
	if (was.nodeType !== Node.ELEMENT_NODE || was.nodeName !== now.nodeName) {
		was.replaceWith(now);
		return;
	}
	for (const {name} of [...was.attributes]) if (!now.hasAttribute(name)) was.removeAttribute(name);
	for (const {name, value} of now.attributes) if (was.getAttribute(name) !== value) was.setAttribute(name, value);
	const before = [...was.childNodes], after = [...now.childNodes];
	after.forEach((child, i) => i < before.length ? patch(before[i], child) : was.append(child));
	before.slice(after.length).forEach(child => child.remove());
}

// pathIcon draws how a machine is reached: directly, through KubeSpan, or through another machine.
function pathIcon(path) {
	const isRelayed = !paths[path], circle = x => h('circle', {cx: x, cy: 5, r: 2.5});
	const lines = path === 'kubespan' ? ['M7 3.5h18', 'M7 6.5h18'] : isRelayed ? ['M7 5h5.5', 'M19.5 5h5.5'] : ['M7 5h18'];
	return h('svg.sign', {viewBox: '0 0 32 10', 'aria-hidden': 'true'}, circle(4), circle(28), isRelayed && circle(16), lines.map(d => h('path', {d})));
}

// spark draws the last hour of a device: one point a minute, for both directions together.
function spark(hour) {
	const sums = [];
	const steps = (hour?.bytes_from_device || []).slice(-120).map((n, i) => n + hour.bytes_to_device.slice(-120)[i]);
	for (let i = steps.length; i > 0; i -= 2) sums.unshift(steps[i - 1] + (steps[i - 2] || 0));
	while (sums.length < 60) sums.unshift(0);
	const most = Math.max(...sums, 1);
	const points = sums.map((n, i) => `${2 * i + 2} ${(23 - 21 * n / most).toFixed(1)}`);
	return h('svg.spark', {viewBox: '0 0 120 24', 'aria-hidden': 'true', preserveAspectRatio: 'none'},
		most > 1 && [h('path.area', {d: `M2 24L${points.join('L')}L120 24Z`}), h('path', {d: `M${points.join('L')}`})]);
}

// chart draws the last hour in steps: upwards what the device sent, downwards what it received.
function chart(hour, isOld) {
	const from = hour.bytes_from_device.slice(-120), to = hour.bytes_to_device.slice(-120);
	const peak = Math.max(...from, ...to, 0), most = peak || 1;
	const top = Math.max(...from, 0) / most, bottom = Math.max(...to, 0) / most;
	const middle = 8 + 124 * (top + bottom ? Math.max(.12, Math.min(.88, top / (top + bottom))) : .5);
	const unit = Math.min((middle - 4) / top, (136 - middle) / bottom); // a direction without bytes sets no limit
	const bars = (steps, kind, up) => steps.map((n, i) => {
		const height = n ? Math.max(1.5, unit * n / most) : 0;
		return n > 0 && h('rect.' + kind, {x: 720 - 6 * (steps.length - i), width: 4.5, y: (up ? middle - 1 - height : middle + 1).toFixed(1), height: height.toFixed(1)});
	});
	const says = peak ? `Peak: ${size(peak)} in ${hour.step_s} s` : 'No traffic in the last hour';
	return h('figure.chart', null,
		h('svg', {viewBox: '0 0 720 140', preserveAspectRatio: 'none', role: 'img', 'aria-label': `Traffic over the last hour. ${says}.`},
			h('line', {x1: 0, x2: 720, y1: middle.toFixed(1), y2: middle.toFixed(1)}), bars(from, 'from', true), bars(to, 'to', false)),
		h('figcaption', null, h('span', null, isOld ? '1 hour earlier' : '1 hour ago'), h('span', null, says), h('span', null, isOld ? clock(new Date(Date.now() - elapsed('device') * 1000)) : 'now')));
}

const clock = at => at.toLocaleTimeString([], {hour: '2-digit', minute: '2-digit', hourCycle: 'h23'});

// uncertain says when an event was whose time is not known; '' if it is known. at is its latest time.
function uncertain(e, at) {
	const full = t => `${t.toLocaleDateString([], {day: 'numeric', month: 'short'})} ${clock(t)}`;
	if (e.undated) return `before ${full(at)}: `;
	return e.within_s >= 60 ? `between ${full(new Date(at - e.within_s * 1000))} and ${full(at)}: ` : '';
}

// outcomeOf says what happened, for the kinds of events whose text first names a device and a program.
function outcomeOf(e) {
	const length = e.lasted_s < 10 ? `${e.lasted_s.toFixed(1)} s` : span(e.lasted_s);
	return {
		outage: e.lasted_s ? `Outage of ${e.times > 1 ? 'up to ' : ''}${length}` : 'Outage',
		gap: e.count ? `Up to ${size(e.count)} lost` : 'Data may have been lost',
		hangup: 'Hung up or refused',
		taken: 'Taken by another program',
	}[e.kind];
}

// eventList lists events by day, the newest first.
function eventList(events, part, most) {
	const now = Date.now() - elapsed(part) * 1000, today = new Date().toDateString();
	let day = today;
	return h('ol.events', null, events.slice(-most).reverse().map(e => {
		const at = new Date(now - e.ago_s * 1000), isSameDay = at.toDateString() === day, when = uncertain(e, at);
		day = at.toDateString();
		return [!isSameDay && h('li.day', null, at.toLocaleDateString([], {weekday: 'long', day: 'numeric', month: 'long'})),
			h(e.wrong ? 'li.bad' : 'li', null,
				when ? h('span.soft', null, '?') : h('time', {datetime: at.toISOString().slice(0, 16)}, clock(at)),
				e.host && h('span.host', null, e.host),
				h('p', null, outcomeOf(e) && h('strong', null, outcomeOf(e)), when, e.text, e.times > 1 && h('span.soft', null, ` (${e.times} times since ${clock(new Date(at - (e.over_s || 0) * 1000))})`)))];
	}));
}

// dayStates has the class, the word and the bar's height for each letter of a day.
const dayStates = {'u': ['used', 'in use', 7], '-': ['idle', 'idle', 4], 'o': ['outage', 'outage', 10], 'a': ['away', 'unavailable', 12], '?': ['unknown', 'unknown', 1]};

// strip draws the last 24 hours of a device, with one bar for each time in which its state stayed the same.
function strip(day, isOld) {
	const made = Date.now() - (isOld ? elapsed('device') * 1000 : 0), last = isOld ? clock(new Date(made)) : 'now';
	const steps = day.states.length, timeOf = step => clock(new Date(made - (steps - 1 - step) * day.step_s * 1000));
	const bars = [...day.states.matchAll(/(.)\1*/g)].map(run => {
		const [kind, word, height] = dayStates[run[1]] || dayStates['?'], end = run.index + run[0].length;
		return {kind, height, from: run.index, width: run[0].length, says: `${word} from about ${timeOf(run.index)} to ${end === steps ? last : timeOf(end)}`};
	});
	const wrong = bars.filter(b => b.kind === 'outage' || b.kind === 'away').slice(-10).map(b => b.says);
	return h('figure.strip', null,
		h('svg', {viewBox: `0 0 ${steps} 12`, preserveAspectRatio: 'none', role: 'img', 'aria-label': `The last 24 hours: ${wrong.join(', ') || 'no known outages'}.`},
			bars.map(b => h(`rect.${b.kind}`, {x: b.from, width: b.width, y: (12 - b.height) / 2, height: b.height}, h('title', null, b.says)))),
		h('div.hours', {'aria-hidden': 'true'}, [0, 1, 2, 3].map(i => h('span', null, timeOf(i * steps / 4 - 1))), h('span', null, last)),
		h('figcaption', null, Object.values(dayStates).map(([kind, word]) => h(`span.${kind}`, null, word))));
}

// whyEmpty explains a part of a device's page that has no content. nothing is the text for a report that has arrived.
function whyEmpty(nothing) {
	const report = value('device');
	if (!report) return h('p.soft', null, 'Loading…');
	return h('p.soft', null, report.error ? `Not known: ${report.error.text}` : nothing);
}

// story shows what this machine and the device's have seen of it.
function story(report) {
	return h('section.story', {'aria-labelledby': 'story'}, h('h2', {id: 'story', tabindex: -1}, 'Recent events'),
		report.day && strip(report.day, isKept(report)),
		report.note && h('p.soft', null, `${report.note}.`),
		report.events?.length ? eventList(report.events, 'device', 20) : whyEmpty('No events recorded'));
}

// ---- Views

// verdict returns the overview's heading.
function verdict(machines, devices, problems) {
	if (broken) return `No connection to ${value('about').node}`;
	if (problems.length) return plural(problems.length, 'problem');
	if (value('about').starting) return 'Starting';
	// A stick that only other machines use is their problem, but not everything works.
	const offline = machines.filter(isOffline).length, unplugged = devices.filter(d => d.state === 'away').length;
	if (offline) return `${plural(offline, 'host')} unreachable`;
	if (unplugged) return `${plural(unplugged, 'device')} unplugged`;
	return devices.length ? 'Everything works' : 'No devices yet';
}

const outdated = () => `The agent on ${value('about').node} is not responding, so this page shows the last known state. Check that host's power and network.`;

// fitsFilter reports whether each word of the filter occurs in a host or in one of its devices.
function fitsFilter(host, device = {}) {
	const labels = Object.entries(device.labels || {}).map(label => label.join('='));
	const text = [host.name || shortID(host.id), device.name, device.product, device.kind, kinds[device.kind], ...labels].join(' ').toLowerCase();
	return filter.toLowerCase().split(/\s+/).every(word => text.includes(word));
}

// overview always has the same sections, even if they are empty, so that patch keeps the filter's field.
function overview() {
	const devices = [...value('devices')].sort(byName), machines = value('nodes').filter(n => n.state !== 'removed' && (n.state !== 'left' || adminToken || devices.some(d => d.node_id === n.id)));
	const all = troubles(), problems = all.filter(p => !p.isNote), notes = all.filter(p => p.isNote), others = notes.filter(p => p.devices.length === 0);
	const there = machines.filter(isThere).length, used = devices.filter(isUsed).length;
	const weight = m => isOffline(m) ? 0 : devices.some(d => d.node_id === m.id) ? 1 : 2;
	const found = machines.filter(m => fitsFilter(m) || devices.some(d => d.node_id === m.id && fitsFilter(m, d))).sort((a, b) => weight(a) - weight(b) || byName(a, b));
	const hasFilter = filter !== '' || machines.length + devices.length >= filterFrom;
	document.title = problems.length ? `(${problems.length}) SerialSpan` : 'SerialSpan';
	return h('div.overview', null,
		h('div.headline', null,
			h('h1', {'aria-live': 'polite'}, verdict(machines, devices, problems)),
			broken ? h('p.wrong', null, outdated()) :
				h('p.soft', null, `${there === machines.length ? '' : `${there} of `}${plural(machines.length, 'host')} online, ${plural(devices.length, 'device')}, ${used || 'none'} in use`,
					notes.length > 0 && `, ${plural(notes.length, 'note')}`, others.length > 0 && jump('others', `${plural(others.length, 'note')} below`))),
		h('div.machines', null,
			h('div.problems', null, problems.length > 0 && troubleList(problems)),
			h('div', null, hasFilter && h('input', {id: 'filter', type: 'search', value: filter, 'aria-label': 'Filter', placeholder: 'Filter by host, device, kind or label', autocomplete: 'off', autocapitalize: 'none'})),
			found.length ? found.map(m => machine(m, devices, all)) : h('p.machine.soft', {role: 'status'}, 'No host or device matches the filter.'),
			others.length > 0 && h('section.others', {'aria-labelledby': 'others'}, h('h2', {id: 'others', tabindex: -1}, 'Notes'), troubleList(others)),
			window.attached.orphans(),
			unpublished(value('ports') || []),
			window.overviewHelp()),
		h('aside', {'aria-labelledby': 'happened'}, h('h2', {id: 'happened'}, 'Recent events'), eventList(value('events') || [], 'events', 14)));
}

// toDo shows a next step.
const toDo = (tag, next) => h(tag, null, 'To do: ', window.formParts.prose(next));

// hostAdvice says what to do about an offline host with devices. It is a problem only if this host needs one of them.
function hostAdvice(host, shown) {
	const isReported = p => p.object === `host ${host.name}` || actionsOf(p).some(a => a.node === host.id) || p.hides?.some(isReported);
	if (!host || !isOffline(host) || value('about').starting || shown.some(isReported)) return null;

	const name = host.name || shortID(host.id);
	const successor = value('nodes').find(n => isThere(n) && n.name === host.name);
	if (host.uncertain) return toDo('p.uses', 'check the hub, and this host\'s connection to it');
	if (host.heard_by) return toDo('p.uses', `${name} is online, but has no path to this host, so run "serialspan doctor" there`);
	if (!host.name) return toDo('p.uses', `switch the host ${name} on, or if you reinstalled it, remove this old identity`);
	if (successor) {
		return toDo('p.uses', `${hostLabel(successor.name, successor.id)} has the same name, and is online. If you restored a backup there, select "Accept this board" in its web UI. ` +
			`If you reinstalled it, remove this old identity${adminToken ? '' : ' after you have signed in'}`);
	}
	return toDo('p.uses', host.state === 'left' ? `the agent on ${name} was stopped, so start it, or switch that host on` :
		`check that ${name} is on and connected to the network, and that its agent runs`);
}

// deviceAdvice returns what to do about a device that cannot be used, unless one of its problems says so.
const deviceAdvice = (device, own) => !own.some(p => !p.isNote) && device.next;

function machine(m, devices, all) {
	const hasNamesake = value('nodes').some(n => n !== m && n.name === m.name && n.state !== 'removed');
	const heard = m.metered && !m.distant && isThere(m) && ` · metered, ${m.heard_s === undefined ? 'no recent contact' : m.heard_s < 60 ? 'last contact under a minute ago' : `last contact ${span(m.heard_s)} ago`}`;
	const own = devices.filter(d => d.node_id === m.id && fitsFilter(m, d));
	// Only this machine's programs are known to wait. Those of others show once they have a session.
	const waiting = (m.self && value('attachments') || []).filter(a => a.kind !== 'esphome' && ['waiting', 'holding', 'kicked'].includes(a.state));
	const uses = devices.filter(d => !waiting.some(a => belongsTo(a, d)) && (machineOf(d)?.metered ? d.state === 'in-use' && d.user === m.name : (reportOf(d)?.sessions || []).some(s => s.peer_id === m.id && s.kind !== 'monitor')));
	const awaited = a => {
		const device = devices.find(d => belongsTo(a, d));
		return device ? h('a', {href: `#${keyOf(device)}`}, device.name) : a.device;
	};
	return h('section.machine', {'aria-labelledby': `m-${m.id}`},
		disclosure(`about-${m.id}`, h('summary', null, h('h2', {id: `m-${m.id}`}, hasNamesake || !m.name ? hostLabel(m.name, m.id) : m.name), h(m.state === 'dead' || m.state === 'silent' ? 'span.way.wrong' : 'span.way', null, isThere(m) && !m.self && m.path && pathIcon(m.path), m.self ? 'this host' : hostState(m), heard)),
			h('dl.facts', null,
				m.self ? fact('Listening on', value('about').listen) : fact('Address', m.endpoint || 'none in use'), fact('KubeSpan', m.kubespan),
				fact('Version', m.version || 'unknown'), fact('NodeID', h('code', null, m.id))), hostReportButton(m)),
		own.length > 0 && h('ul', null, own.map(d => row(d, all.filter(p => p.devices.includes(d))))),
		uses.length > 0 && h('p.uses', null, 'uses ', uses.map((d, i) => [i > 0 && ', ', h('a', {href: `#${keyOf(d)}`}, d.name)])),
		waiting.map(a => h('p.uses', null, `a program at ${a.where} is waiting for `, awaited(a))),
		own.length + uses.length + waiting.length === 0 && h('p.uses', null, 'no devices'),
		hostAdvice(m, all), hostButtons(m, all));
}

// unpublished lists the serial ports of this host that are not published.
function unpublished(ports) {
	const remedy = port => window.publishForm.button(port) || port.next && h('p', null, `If you need this port: ${port.next}`);
	return ports.length > 0 && h('section.others', {'aria-labelledby': 'ports'}, h('h2', {id: 'ports'}, `Unpublished ports on ${value('about').node}`),
		h('ul.troubles', null, ports.map(port => h('li.note', null,
			h('strong', null, port.path), port.hardware?.vid && h('small.soft', null, describeStick(port)),
			h('p', null, `Not published: ${port.why}.`, port.user && ` In use by ${port.user}.`), remedy(port)))));
}

// row shows a device with its notes; its problems are at the top of the overview. All of it is a link to the page of the device.
function row(device, own) {
	const report = reportOf(device), key = keyOf(device), pace = paceOf(key), [use, since] = useOf(device, report?.sessions, 'reports');
	const kind = isWrong(device) || own.some(p => !p.isNote) ? 'wrong' : isUsed(device) ? 'used' : 'free';
	const flow = pace.from + pace.to;
	return h('li', null, h(`a.device.${kind}`, {href: `#${key}`},
		h('span.name', null, device.name, h('small', null, device.product || kinds[device.kind] || device.kind)),
		h('span.use', null, use, device.conflict && ', duplicate name', since && h('small', null, ` ${since}`)),
		spark(report?.hour),
		h('span.pace', null, flow >= 1 ? `${size(flow)}/s` : ''),
		deviceAdvice(device, own) && toDo('span.trouble', device.next),
		own.filter(p => p.isNote).map(p => h('span.trouble', null, h('b', null, 'Note '), summaryAt(p, device)))));
}

// page returns the parts of a device's page above and below the serial monitor.
function page(key, device) {
	const report = value('device') || {};
	const back = h('a.back', {href: '#'}, 'All devices');
	if (!device) return [h('div.page', null, back, h('h1', null, key.split('@')[0]), h('p', null, value('about').starting ? 'The agent has just started, and has not discovered this device yet.' : 'This device is no longer published.'))];
	document.title = `${device.name} – SerialSpan`;
	const sessions = report.sessions || [], traffic = report.traffic, pace = paceOf(key), hardware = device.hardware || {};
	const figure = (name, text, key) => h(key ? `div.${key}` : 'div', null, h('dt', null, name), h('dd', null, text));
	const own = troubles().filter(p => p.devices.includes(device)), problems = own.filter(p => !p.isNote), notes = own.filter(p => p.isNote);
	const above = h('div.page', null, back,
		h('div.headline', null, h('h1', null, device.name), broken ? h('p.wrong', null, outdated()) : h(isWrong(device) ? 'p.wrong' : 'p.soft', null, `${sentence(useOf(device, isKept(report) ? undefined : report.sessions, 'device').join(' ').trim())}, ${device.state === 'away' ? 'last seen on' : 'connected to'} ${device.node}`), h('div.buttons', null, window.attached.firstButton(device), deviceButtons(device, own))),
		hostAdvice(machineOf(device), own), deviceAdvice(device, own) && toDo('p.uses', device.next), problems.length > 0 && troubleList(problems, device));
	const below = h('div.page', null,
		notes.length > 0 && troubleList(notes, device),
		isKept(report) && h('p.soft', null, `To save data on a metered link, the statistics, sessions and events below were last updated ${span(elapsed('device'))} ago. Reload the page to refresh them.`),
		traffic && h('dl.figures', null,
			figure('From the device', isKept(report) ? size(traffic.bytes_from_device) : `${size(pace.from)}/s`, 'from'),
			figure('To the device', isKept(report) ? size(traffic.bytes_to_device) : `${size(pace.to)}/s`, 'to'),
			figure('Total', size(traffic.bytes_from_device + traffic.bytes_to_device)),
			figure('Lost', traffic.gaps ? loss(traffic) : 'nothing')),
		report.hour && chart(report.hour, isKept(report)),
		report.modbus && units(report.modbus),
		h('div.details', null,
			h('section', null, h('h2', null, 'Port'), h('dl.facts', null,
				fact('Stick', device.product), fact('Kind', kinds[device.kind] || device.kind), fact('Line settings', settings(device.line)),
				sessions[0]?.modem && fact('Modem lines', modem(sessions[0].modem)),
				fact('USB', hardware.vid && `${hardware.vid}:${hardware.pid}`, hardware.serial && ` serial number ${hardware.serial}`),
				fact('Connected to', device.node, hardware.port ? `, USB port ${hardware.port}` : hardware.path && `, ${hardware.path}`)), window.outageSection(device)),
			h('section', null, h('h2', null, 'Used by'), sessions.length ? h('ul.sessions', null, sessions.map(session)) : whyEmpty('Nobody'), window.attached.section(device), access(device, report.access))),
		story(report));
	return [above, below];
}

// access shows who may open a device. Only its owner knows that, and only while it is plugged in.
function access(device, lists) {
	const member = word => {
		const known = value('nodes').find(n => n.id === word);
		return known ? `${known.name} (${shortID(word)})` : word; // any member can claim a name
	};
	const members = text => ({all: 'all members', none: 'nobody'})[text] || list(text.split(', ').map(member));
	const unknown = device.node_id !== value('about').id ? `See the web UI on ${device.node}.` : device.state === 'away' ? 'Shown only while the device is plugged in.' : 'Not known yet.';
	return h('div.access', null, h('h2', null, 'Access'), lists ?
		h('dl.facts', null,
			fact('Read and write', members(lists.allow || 'all')), fact('Read only', lists.allow_read && members(lists.allow_read)),
			fact('Set by', lists.by || 'default (no restriction)')) :
		h('p.soft', null, unknown));
}

// units shows the counts of each unit of a Modbus bus.
function units(all) {
	const count = n => h(n ? 'td.wrong' : 'td', null, `${n}`);
	return h('section.units', {'aria-labelledby': 'units'}, h('h2', {id: 'units'}, 'Modbus units'), h('table', null,
		h('thead', null, h('tr', null, ['Unit', 'Requests', 'Timeouts', 'CRC errors', 'Expired', 'Response time'].map(name => h('th', {scope: 'col'}, name)))),
		h('tbody', null, all.map(u => h('tr', null,
			h('th', {scope: 'row'}, u.unit ? `${u.unit}` : 'all'), h('td', null, `${u.requests}`), count(u.timeouts), count(u.crc_errors), count(u.expired),
			h('td', null, u.answers ? milliseconds(1000 * u.answer_time_s / u.answers) : '–'))))));
}

function modem(on) {
	return h('span.modem', null, ['dtr', 'rts', 'cts', 'dsr', 'dcd', 'ri'].map(name => {
		const isOn = on.split('+').includes(name);
		return h(isOn ? 'span.on' : 'span', null, name.toUpperCase(), h('span.unseen', null, isOn ? ' on, ' : ' off, '));
	}));
}

function session(s) {
	const by = {pty: 'via a PTY', usb: 'via a USB tty', run: 'via serialspan run', tcp: 'via TCP', rfc2217: 'via RFC 2217', unix: 'via a socket', modbus: 'via Modbus TCP', console: 'via serialspan console', port: 'via a program', monitor: 'is monitoring', browser: 'from the serial monitor', esphome: 'for Home Assistant'}[s.kind] || s.kind;
	const broke = [s.resumed && `resumed after ${plural(s.resumed, 'disconnect')}`, s.gaps && `lost: ${loss(s)}`].filter(Boolean);
	return h('li', null,
		h('strong', null, s.peer), ` ${by}`, s.user && ` (${s.user})`,
		h('span.soft', null, `${span(s.since_s + elapsed('device'))} · ${s.state === 'holding' ? `unreachable${s.read_only ? '' : ', device reserved'}` : way(s.path, s.rtt_ms)}${broke.map(b => ' · ' + b).join('')}`));
}

// ---- Updates

// wanted returns the device whose page is open, NAME@ID, '' if none is.
const wanted = () => wantedPage;

function draw() {
	drawing = false;
	reloadIfOutdated();
	document.getElementById('account').textContent = adminToken ? 'Sign out' : 'Sign in';
	document.getElementById('new-tab').hidden = !adminToken;
	const link = document.getElementById('link');
	link.className = broken ? 'wrong' : '';
	link.textContent = broken ? `Disconnected for ${span((performance.now() - broken) / 1000)}, retrying` : isLive ? 'live' : 'connecting';
	main.classList.toggle('outdated', Boolean(broken));
	if (!parts.about || !parts.nodes || !parts.devices) return;
	document.getElementById('account').hidden = false; // only now is it known whether sign-in is enabled
	drawSignIn();
	document.getElementById('seen').textContent = `on ${value('about').node}`;
	const device = value('devices').find(d => keyOf(d) === wanted()) || null;
	const [above, below] = wanted() ? page(wanted(), device) : [overview()];
	if (broken) document.title = 'Disconnected – SerialSpan';
	if (!shownPage) overviewScroll = scrollY;
	window.focusKeeper.during(main, () => {
		patch(document.getElementById('top'), h('div', {id: 'top'}, above));
		patch(document.getElementById('bottom'), h('div', {id: 'bottom'}, below));
	});
	redrawRepairs();
	window.formParts.redraw();
	window.serialMonitor?.show(device && monitorContainer, device, adminToken);
	monitorContainer.hidden = !device && !window.serialMonitor?.active();
	if (shownPage !== wanted()) arrive();
}

// arrive sets the focus and the scroll position on a new page. The overview continues where the user left it.
function arrive() {
	const lastRow = [...main.querySelectorAll('a.device')].find(a => a.hash === `#${shownPage}`);
	shownPage = wanted();
	(lastRow || main).focus({preventScroll: true});
	scrollTo(0, shownPage ? 0 : overviewScroll);
}

// reloadIfOutdated loads the page of an upgraded agent, unless that would discard the serial monitor's output.
function reloadIfOutdated() {
	if (!isOutdated || window.serialMonitor?.active()) return;
	isOutdated = false;
	location.reload();
}

function redraw() {
	if (!drawing) requestAnimationFrame(draw);
	drawing = true;
}

function take(name, text) {
	noteAlive();
	const now = JSON.parse(text) ?? [], before = value(name); // Go encodes an empty list as null
	if (name === 'about' && before && before.version !== now.version) isOutdated = true;
	parts[name] = {value: now, at: performance.now()};
	if (name === 'device') notePace(wanted(), now.traffic);
	if (name === 'reports') for (const [id, all] of Object.entries(now)) for (const r of all) notePace(`${r.device}@${id}`, r.traffic);
	redraw();
}

// noteAlive restarts the watchdog. A browser does not notice for minutes that a host has lost power.
function noteAlive() {
	clearTimeout(watchdog);
	watchdog = setTimeout(noteBroken, silenceLimit);
	if (broken || !isLive) redraw();
	broken = 0;
	isLive = true;
}

function noteBroken() {
	disconnect();
	broken ||= performance.now();
	retry = setTimeout(connect, 3000);
	redraw();
}

function disconnect() {
	stream?.close();
	stream = null;
	clearTimeout(watchdog);
	watchdog = 0;
	isLive = false;
}

function connect() {
	clearTimeout(retry);
	if (document.hidden) return disconnect(); // a browser has only six connections to one agent
	stream?.close();
	watchdog ||= setTimeout(noteBroken, silenceLimit); // moving between pages does not postpone it
	stream = new EventSource(wanted() ? `live?device=${encodeURIComponent(wanted())}` : 'live');
	stream.onerror = noteBroken;
	stream.addEventListener('alive', noteAlive);
	for (const name of ['about', 'nodes', 'devices', 'attachments', 'ports', 'reports', 'events', 'device']) stream.addEventListener(name, e => take(name, e.data));
}

history.scrollRestoration = 'manual'; // the browser would scroll before the page is drawn
addEventListener('hashchange', () => window.confirmLeaving(() => {
	if (wantedPage === location.hash.slice(1)) return; // a sign-in link was opened
	wantedPage = location.hash.slice(1);
	delete parts.device;
	for (const dialog of document.querySelectorAll('dialog[open]:not(#sign-in)')) dialog.close(); // it belongs to the previous page
	connect();
	draw();
}));
addEventListener('resize', redraw);
main.addEventListener('input', e => {
	if (e.target.id !== 'filter') return;
	filter = e.target.value;
	draw();
});
document.querySelector('.skip').addEventListener('click', e => {
	e.preventDefault();
	main.focus();
});
main.addEventListener('click', e => {
	const target = document.getElementById(e.target.dataset.to);
	target?.focus({preventScroll: true});
	target?.scrollIntoView();
});
document.addEventListener('focusin', e => {
	if (e.target.matches('.command')) getSelection().selectAllChildren(e.target); // ready for Ctrl-C
});
addEventListener('keydown', e => {
	if (monitorContainer.contains(e.target) || document.querySelector('dialog[open]')) return;
	if (window.serialMonitor?.active()) return; // after a click on the margin, Escape may still be meant for the device
	if (e.key === 'Escape' && wanted()) location.hash = '';
});
document.addEventListener('visibilitychange', connect);
setInterval(redraw, 5000); // because of the times on the page
connect();
