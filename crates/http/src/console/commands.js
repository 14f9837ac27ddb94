// A command line that runs one Redis command at a time.

import { command, el, fill, may } from "./page.js";

const past = [];

const ESCAPES = { n: "\n", r: "\r", t: "\t", b: "\b", a: "\x07" };

/** Splits a line as redis-cli does: quotes group words, and backslash escapes apply only inside quotes. */
export function words(line) {
  const found = [];
  let [word, quote] = [null, ""];
  for (let at = 0; at < line.length; at++) {
    const sign = line[at];
    if (sign === "\\" && quote === '"' && at + 1 < line.length) {
      const code = parseInt(/^x([0-9a-f]{2})/i.exec(line.slice(at + 1, at + 4))?.[1], 16);
      if (code > 127) throw new Error("use mnemon shell to send binary data");
      word += Number.isNaN(code) ? ESCAPES[line[at + 1]] ?? line[at + 1] : String.fromCharCode(code);
      at += Number.isNaN(code) ? 1 : 3;
    } else if (sign === "\\" && quote === "'" && line[at + 1] === "'") [word, at] = [`${word}'`, at + 1];
    else if (quote ? sign === quote : sign === "'" || sign === '"') [quote, word] = [quote ? "" : sign, word ?? ""];
    else if (!quote && /\s/.test(sign)) { if (word !== null) found.push(word); word = null; }
    else word = (word ?? "") + sign;
  }
  if (quote) throw new Error("a quote is not closed");
  if (word !== null) found.push(word);
  return found;
}

export async function commands(place) {
  const output = el("div", { class: "output", "aria-live": "polite" });
  const input = el("input", { class: "wide mono", placeholder: "GET key", "aria-label": "Command", autocomplete: "off", spellcheck: "false" });
  const database = el("select", { "aria-label": "Database" }, Array.from({ length: 16 }, (_, at) => el("option", { value: at }, `db${at}`)));
  let at = past.length;
  const known = (await command(["COMMAND", "LIST"])).map((name) => name.toUpperCase()).sort();
  input.addEventListener("keydown", (event) => {
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
    if (step) {
      event.preventDefault();
      at = Math.min(past.length, Math.max(0, at + step));
      input.value = past[at] ?? "";
    } else if (event.key === "Tab" && input.value && !/\s/.test(input.value)) {
      const fits = known.filter((name) => name.startsWith(input.value.toUpperCase()));
      if (fits.length) { event.preventDefault(); input.value = fits.length === 1 ? `${fits[0]} ` : shared(fits); }
    }
  });
  const form = el("form", {
    onsubmit: async (event) => {
      event.preventDefault();
      const line = input.value.trim();
      if (!line) return;
      past.push(line);
      [at, input.value] = [past.length, ""];
      const answer = el("pre");
      output.append(el("p", {}, `db${database.value}> ${line}`), answer);
      try {
        answer.textContent = JSON.stringify(await command(words(line), Number(database.value)), null, 2);
      } catch (failed) { answer.className = "bad"; answer.textContent = `${failed.word ?? ""} ${failed.message}`.trim(); }
      output.scrollTop = output.scrollHeight;
    },
  }, database, input, el("button", { class: "main" }, "Run"));
  fill(place, el("h1", {}, "Commands"), el("section", {}, !may("admin") && el("p", { class: "dim" }, "Your role allows only read commands."), output, form));
  setTimeout(() => input.focus());
}

/** The longest common prefix of the names. */
function shared(names) {
  let [first] = names;
  while (!names.every((name) => name.startsWith(first))) first = first.slice(0, -1);
  return first;
}
