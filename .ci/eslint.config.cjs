// The lints for the console's scripts, the browser tests and the benchmark's drivers. `.ci/run scripts` selects the files.

const js = require("@eslint/js");
const globals = require("globals");

/** @type {import("eslint").Linter.Config[]} */
module.exports = [
  js.configs.recommended,
  { languageOptions: { globals: globals.browser } },
  { files: ["deploy/**", "crates/*/tests/**", "crates/bench/**", ".ci/**"], languageOptions: { sourceType: "commonjs", globals: globals.node } },
];
