'use strict';
/* global h, value, fact, belongsTo */

// outageSection says what an outage does to a device. outage.go supplies the settings that this host knows.
window.outageSection = (() => {
	// duration writes a setting's time in seconds without rounding it.
	function duration(s) {
		if (s % 3600 === 0) return `${s / 3600} h`;
		return s % 60 === 0 ? `${s / 60} min` : `${s} s`;
	}

	const limit = s => s ? duration(s) : 'off';

	function portText(device, {hold_s, generic}) {
		const where = device.node_id === value('about').id ? 'which is shown while the device is plugged in' : `which the web UI on ${device.node} shows`;
		const time = hold_s ? duration(hold_s) : `the device's hold time, ${where}`;
		const then = generic ? 'Then waiting data is lost, and the port is hung up, unless its program only polls or listens.' : 'Then waiting data is lost, and the port can be hung up.';
		return `By default, a program's port stays open for ${time}. ${then}`;
	}

	function dropText(device, {protocol, limits_known, max_stale_s, max_stale_to_device_s}) {
		if (protocol === 'modbus') return 'Late Modbus writes and responses are dropped.';
		if (!limits_known) return `${device.node} has not said whether old data is dropped.`;

		const commands = max_stale_to_device_s ? `Commands older than ${duration(max_stale_to_device_s)} are dropped.` : 'Commands wait, and can arrive that late.';
		const data = max_stale_s ? `Data from the device is dropped if it is older than ${duration(max_stale_s)}.` : 'Data from the device waits, as far as the buffer lasts.';
		return `${commands} ${data}`;
	}

	// exceptionText says how an attachment of this host differs from the default, if it does.
	function exceptionText({where, kind, hangup, assist}) {
		if (assist) return `${where} has an assist, which has its own time limits.`;
		if (hangup === 'never') return `${where} stays open even then, so its program does not notice the loss.`;
		if (kind === 'modbus') return `The Modbus TCP clients of ${where} stay connected, and get exceptions.`;
		return (hangup || kind === 'usb') && `${where} is hung up then, whatever its program does.`;
	}

	return device => {
		const outage = device.outage || {};
		const exceptions = (value('attachments') || []).filter(a => belongsTo(a, device)).map(exceptionText).filter(Boolean);
		const hasLimits = outage.limits_known && (!outage.protocol || outage.max_stale_s || outage.max_stale_to_device_s);
		const setting = (key, text) => fact(h('code', null, key), text);

		return h('div.in-outage', null, h('h2', null, 'In a network outage'),
			h('p', null, [portText(device, outage), ...exceptions].join(' ')),
			h('p', null, dropText(device, outage)),
			h('dl.facts', null,
				setting('protocol', outage.protocol), setting('hold', outage.hold_s && duration(outage.hold_s)),
				setting('max_stale', hasLimits && limit(outage.max_stale_s)), setting('max_stale_to_device', hasLimits && limit(outage.max_stale_to_device_s))));
	};
})();
