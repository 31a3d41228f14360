// CommonJS, because only `require` follows NODE_PATH to the modules, which lie outside the checkout.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  js.configs.recommended,
  { files: ["**/static/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["**/static/**"], languageOptions: { globals: globals.node } },
  // Tests also have functions that run in a page.
  { files: ["**/tests/**"], languageOptions: { globals: globals.browser } },
];
