// The keys of a numbered database: strings and hashes.

import { button, command, el, fill, number, seconds, table, text } from "./page.js";

const PAGE = 100;

export function database(place, writable) {
  const run = (...words) => command(words, place);
  const pattern = el("input", { class: "wide mono", placeholder: "a pattern: user:*", "aria-label": "Key pattern" });
  const [found, shown, told] = [el("div"), el("div"), el("span", { class: "bad", role: "alert" })];
  let [cursor, keys, turn] = ["0", [], 0];

  /** Loads the next matching keys. SCAN may return empty pages before the end. */
  const next = async () => {
    const wanted = pattern.value.trim() || "*";
    const [had, mine] = [keys.length, turn];
    do {
      const [after, page] = await run("SCAN", cursor, "MATCH", wanted, "COUNT", 1000);
      // A new search has started, or the user has left the page.
      if (mine !== turn || !found.isConnected) return;
      [cursor, keys] = [after, [...new Set([...keys, ...page])]];
    } while (cursor !== "0" && keys.length < had + PAGE);
    const link = (key) => el("button", { type: "button", class: "mono", onclick: () => open(key) }, text(key));
    fill(found, table([["Key", link]], keys, "No keys match."), cursor === "0" ? "" : button("More", next));
  };
  const search = async () => {
    [cursor, keys, turn, told.textContent] = ["0", [], turn + 1, ""];
    try { await next(); } catch (failed) { told.textContent = failed.message; }
  };

  const open = async (key) => {
    if (typeof key !== "string") {
      fill(shown, el("p", { class: "dim" }, "This key is binary. Use mnemon shell to view it."));
      return;
    }
    const [type, ttl] = await Promise.all([run("TYPE", key), run("PTTL", key)]);
    const remove = button("Delete", async () => {
      if (!confirm(`Delete the key ${key}?`)) return;
      await run("DEL", key);
      fill(shown);
      await search();
    }, { class: "risky" });
    const about = el("p", { class: "dim" }, `${type}, ${ttl < 0 ? "no time to live" : `expires in ${seconds(ttl / 1000)}`}`);
    fill(shown, el("h2", {}, key), about, type === "hash" ? await fields(key) : await string(key), writable && el("div", { class: "row" }, remove));
  };

  const string = async (key) => {
    let value = await run("GET", key);
    if (value === null) return el("p", { class: "dim" }, "The key no longer exists.");
    // A textarea would normalise the line endings.
    const isEditable = writable && typeof value === "string" && !value.includes("\r");
    const area = el("textarea", { "aria-label": "Value", spellcheck: "false", readonly: !isEditable });
    area.value = text(value);
    const write = button("Write", async () => {
      const wanted = area.value;
      if (await run("GET", key) !== value) throw new Error("The value has changed since it was loaded; open the key again.");
      if (await run("SET", key, wanted, "KEEPTTL", "XX") === null) throw new Error("The key no longer exists.");
      value = wanted;
    }, { class: "main" });
    return el("div", {}, area, isEditable && write);
  };

  const fields = async (key) => {
    const [count, [, page]] = await Promise.all([run("HLEN", key), run("HSCAN", key, "0", "COUNT", PAGE)]);
    const rows = Array.from({ length: page.length / 2 }, (_, at) => [page[2 * at], page[2 * at + 1]]);
    const [field, value] = ["Field", "Value"].map((name) => el("input", { class: "wide mono", placeholder: name, "aria-label": name }));
    const write = button("Set", async () => { await run("HSET", key, field.value, value.value); await open(key); }, { class: "main" });
    const mono = (of) => el("span", { class: "mono" }, text(of));
    return el("div", {}, table([["Field", ([name]) => mono(name)], ["Value", ([, of]) => mono(of)],
      ["", ([name]) => writable && typeof name === "string" && button("Delete", async () => { await run("HDEL", key, name); await open(key); }, { class: "risky" })]], rows, "The key no longer exists."),
      rows.length < count && el("p", { class: "dim" }, `${number(rows.length)} of ${number(count)} fields are shown.`),
      writable && el("div", { class: "row" }, field, value, write));
  };

  search();
  const form = el("form", { onsubmit: (event) => { event.preventDefault(); search(); } }, pattern, el("button", { class: "main" }, "Search"), told);
  return el("section", {}, el("h2", {}, "Keys"), form, shown, found);
}
