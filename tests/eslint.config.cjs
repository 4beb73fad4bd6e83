// ESLint's recommended rules, for tests/lint. The packages are installed next to ESLint, not in the repository.
const { createRequire } = require('node:module');

const requireFromESLint = createRequire(require.main.filename);
const js = requireFromESLint('@eslint/js');
const globals = requireFromESLint('globals');

const webUI = 'cmd/serialspan/internal/web/page/**';

module.exports = [
	js.configs.recommended,
	{ files: [webUI], languageOptions: { globals: globals.browser } },
	{ ignores: [webUI], languageOptions: { globals: globals.node } },
];
