'use strict';
/* global wanted */

// Keeps the keyboard's focus on the same control while the page changes. patch reuses an element for whatever is now at
// its position, so the focus would otherwise stay on a button that has since become Replug.
window.focusKeeper = (() => {
	// identityOf distinguishes a control from the others. It leaves out the text, which may show a time.
	const identityOf = e => JSON.stringify([e.tagName, e.id, e.getAttribute('href'), e.ariaLabel, e.dataset, e.matches('summary') && e.parentNode.id]);

	// restore focuses the control with an identity, or else the first match of the selector fallback, or else root.
	function restore(root, identity, fallback) {
		if (root.contains(document.activeElement) && identityOf(document.activeElement) === identity) return;
		const same = [...root.querySelectorAll('a, button, input, summary, [tabindex]')].find(e => identityOf(e) === identity);
		(same || fallback && root.querySelector(fallback) || root).focus({preventScroll: true});
	}

	// successorOf returns the selector of the control that gets the focus when a control is gone.
	const successorOf = e => e.matches('[data-detach]') && '[data-attach]';

	return {
		// during calls change, which replaces parts of root. root must be able to take the focus.
		during(root, change) {
			const focused = document.activeElement;
			if (focused === root || !root.contains(focused)) return change();
			const identity = identityOf(focused), successor = successorOf(focused), isInMonitor = focused.closest('#monitor');
			change();
			if (!isInMonitor) restore(root, identity, successor);
		},

		// showDialog shows a modal dialog. When that closes, it is removed, and the focus returns to the control that has opened it.
		showDialog(dialog, onClose) {
			const opener = document.activeElement, identity = identityOf(opener), successor = successorOf(opener), page = wanted();
			dialog.onclose = () => {
				dialog.remove();
				onClose?.();
				if (page === wanted() && !document.querySelector('dialog[open]')) restore(document.getElementById('main'), identity, successor);
			};
			document.body.appendChild(dialog).showModal();
		},
	};
})();
