// ESLint's recommended rules. Pages run in a browser; tests run in Node.js and send functions to a browser.

import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { files: ["**/assets/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["**/assets/**"], languageOptions: { globals: globals.node } },
  { files: ["tests/**"], languageOptions: { globals: globals.browser } },
];
