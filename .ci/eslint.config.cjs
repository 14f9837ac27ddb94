// The lints for the console's scripts and the browser tests. `.ci/run scripts` selects the files.

const js = require("@eslint/js");
const globals = require("globals");

/** @type {import("eslint").Linter.Config[]} */
module.exports = [
  js.configs.recommended,
  { languageOptions: { globals: globals.browser } },
  { files: ["deploy/**", "crates/*/tests/**", ".ci/**"], languageOptions: { sourceType: "commonjs", globals: globals.node } },
];
