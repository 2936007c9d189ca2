// The rules for the repository's JavaScript. Tests run in Node.js, and pass functions to a browser.
import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  {
    languageOptions: { ecmaVersion: 2022, globals: globals.browser },
    rules: { eqeqeq: "error", "no-eval": "error", "no-implied-eval": "error", "no-var": "error", "prefer-const": "error" },
  },
  { ignores: ["crates/frontends/web/assets/**"], languageOptions: { globals: globals.node } },
];
