// The rules of `make lint` for JavaScript. The patterns are relative to the repository's root.
const js = require('@eslint/js');
const globals = require('globals');

const PAGES = ['src/**/*.js', 'sim/**/*.js'];

module.exports = [
    js.configs.recommended,
    {
        rules: {
            eqeqeq: ['error', 'smart'],
            'no-var': 'error',
            'no-eval': 'error',
            'no-implied-eval': 'error',
            'no-constant-condition': ['error', { checkLoops: false }],
            'max-len': ['error', { code: 120 }],
        },
    },
    { ignores: PAGES, languageOptions: { globals: globals.node } },
    { files: ['**/*.js'], ignores: PAGES, languageOptions: { sourceType: 'commonjs' } },
    { files: ['sim/**/*.js'], languageOptions: { sourceType: 'script' } },
    // Tests that drive a browser also have functions that run in it.
    { files: [...PAGES, 'test/console/**/*.js', 'test/sim/**/*.js'], languageOptions: { globals: globals.browser } },
];
