// The keys of a numbered database, with their types, sizes and values.

import { confirmed } from "./dialog.js";
import { button, bytes, command, el, fill, progress, seconds, table, text } from "./page.js";
import { elements } from "./values.js";

const PAGE = 25;

export function database(place, writable) {
  const run = (...words) => command(words, place);
  const onKey = (key) => (verb, ...words) => run(verb, key, ...words);
  const pattern = el("input", { class: "wide mono", placeholder: "a pattern: user:*", "aria-label": "Key pattern" });
  const [found, shown, told] = [el("div"), el("div"), el("span", { class: "bad", role: "alert" })];
  const searching = el("span");
  const load = () => progress(searching, "Searching", next());
  // `cursor` is null once the scan has ended. `rows` describes the keys that are shown.
  let [cursor, keys, rows, turn] = ["0", [], [], 0];
  const describe = async (key) => [key, ...(typeof key === "string" ? await Promise.all([run("TYPE", key), run("MEMORY", "USAGE", key), run("PTTL", key)]) : [])];

  /** Loads the next matching keys. SCAN may return empty pages before the end. */
  const next = async () => {
    const wanted = pattern.value.trim() || "*";
    const [had, mine] = [rows.length, turn];
    while (cursor !== null && keys.length <= had + PAGE) {
      const [after, page] = await run("SCAN", cursor, "MATCH", wanted, "COUNT", 1000);
      // A new search has started, or the user has left the page.
      if (mine !== turn || !found.isConnected) return;
      [cursor, keys] = [after === "0" ? null : after, [...new Set([...keys, ...page])]];
    }
    const more = await Promise.all(keys.slice(had, had + PAGE).map(describe));
    if (mine !== turn) return;
    rows = [...rows, ...more];
    const link = ([key]) => button(text(key), () => open(key).then(() => shown.scrollIntoView({ block: "nearest" })), { class: "mono" });
    fill(found, table([
      ["Key", link], ["Type", ([, type]) => type], ["Size", ([, , size]) => bytes(size), true], ["Time to live", ([, , , ttl]) => (ttl >= 0 ? seconds(ttl / 1000) : "–"), true],
    ], rows, "No keys match."), rows.length < keys.length && button("More", load));
  };
  const search = async () => {
    [cursor, keys, rows, turn, told.textContent] = ["0", [], [], turn + 1, ""];
    try { await load(); } catch (failed) { told.textContent = failed.message; }
  };

  const open = async (key) => {
    if (typeof key !== "string") {
      fill(shown, el("p", { class: "dim" }, "This key is binary. Use mnemon shell to view it."));
      return;
    }
    const [type, ttl] = await Promise.all([run("TYPE", key), run("PTTL", key)]);
    const remove = button("Delete", async () => {
      if (!await confirmed(`Delete the key ${key}?`, "Delete")) return;
      await run("DEL", key);
      fill(shown);
      await search();
    }, { class: "risky" });
    const about = el("p", { class: "dim" }, `${type}, ${ttl < 0 ? "no time to live" : `expires in ${seconds(ttl / 1000)}`}`);
    fill(shown, el("h2", {}, key), about, await (({ hash: fields, string, none: string })[type]?.(key) ?? elements(type, onKey(key))), writable && el("div", { class: "row" }, remove));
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
    const [field, value] = ["Field", "Value"].map((name) => el("input", { class: "wide mono", placeholder: name, "aria-label": name }));
    const write = button("Set", async () => {
      const expiry = await run("PEXPIRETIME", key);
      if (expiry === -2) throw new Error("The key no longer exists.");
      await run("HSETEX", key, "KEEPTTL", "FIELDS", 1, field.value, value.value);
      // The hash may have expired since the check, and then the write has created it again.
      if (expiry > 0 && await run("PEXPIRETIME", key) === -1) await run("PEXPIREAT", key, expiry);
      await open(key);
    }, { class: "main" });
    const remove = ([name]) => writable && typeof name === "string" && button("Delete", async () => {
      if (!await confirmed(`Delete the field ${name} of ${key}?`, "Delete")) return;
      await run("HDEL", key, name);
      await open(key);
    }, { class: "risky" });
    return el("div", {}, await elements("hash", onKey(key), remove),
      writable && el("div", { class: "row" }, field, value, write));
  };

  search();
  const form = el("form", { onsubmit: (event) => { event.preventDefault(); search(); } }, pattern, el("button", { class: "main" }, "Search"), searching, told);
  return el("section", {}, el("h2", {}, "Keys"), form, shown, found);
}
