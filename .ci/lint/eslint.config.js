import js from '@eslint/js';
import globals from 'globals';

export default [
  js.configs.recommended,
  {
    linterOptions: { reportUnusedDisableDirectives: 'error' },
    rules: {
      eqeqeq: 'error', 'no-var': 'error', 'prefer-const': 'error', 'no-eval': 'error', 'max-len': ['error', 120],
    },
  },
  { files: ['cmd/internal/dashboard/server/page/**'], languageOptions: { globals: globals.browser } },
  // Tests run in Node.js, and hand functions to the browser.
  {
    ignores: ['cmd/internal/dashboard/server/page/**'],
    languageOptions: { globals: { ...globals.node, ...globals.browser } },
  },
];
