'use strict';
/* global h, wanted */

// confirmLeaving calls leave at once, unless the serial monitor has unsaved output. It then asks first. The browser's own
// confirm() would stop the monitor while it waits.
window.confirmLeaving = (() => {
	let open = null; // the dialog

	return leave => {
		open?.close('superseded');
		if (location.hash.slice(1) === wanted() || !window.serialMonitor.isUnsaved()) return leave();

		const choice = (tag, value, text) => h(tag, {value}, text);
		const dialog = open = h('dialog', {'aria-labelledby': 'leave-title'}, h('form', {method: 'dialog'},
			h('h2', {id: 'leave-title'}, 'Unsaved output'), h('p', null, 'Leaving this page discards the output of the serial monitor.'),
			h('div.buttons', null, choice('button.button', 'stay', 'Stay'), choice('button.button', 'discard', 'Discard'), choice('button.button.primary', 'save', 'Save and leave'))));

		window.focusKeeper.showDialog(dialog, () => {
			if (dialog.returnValue === 'save') window.serialMonitor.save();
			if (['save', 'discard'].includes(dialog.returnValue)) leave();
			else if (dialog.returnValue !== 'superseded') history.pushState(null, '', `#${wanted()}`);
		});
	};
})();
