'use strict';

// Helpers that the serial monitor and its terminal share.
window.monitorParts = (() => {
	function element(tag, properties, ...children) {
		const node = Object.assign(document.createElement(tag), properties);
		node.append(...children);
		return node;
	}

	return {
		element,
		button: (text, onclick) => element('button', {type: 'button', onclick}, text),
		row: (...children) => element('div', {className: 'monitor-row'}, ...children),
		base64: bytes => btoa(Array.from(bytes, byte => String.fromCharCode(byte)).join('')),
	};
})();
