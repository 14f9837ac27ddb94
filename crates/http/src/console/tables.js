// The tables: their sizes and schemas, and their records, which can be searched, written and deleted.

import { confirmed } from "./dialog.js";
import { ask, bytes, button, command, el, fill, facts, may, number, progress, seconds, table } from "./page.js";
import { database } from "./database.js";
import { createTable, writeRecord } from "./editor.js";
import { tableFiles } from "./files.js";
import { attributesOf, plan } from "./records.js";
import { jobs, jobsOf, placement } from "./placement.js";
import { historyOf, showVersions } from "./versions.js";

const PAGE = 50;
const isDatabase = (name) => /^db\d+$/.test(name);

async function list(place) {
  const filter = el("input", { type: "search", class: "wide", placeholder: "Find a table", "aria-label": "Find a table" });
  const rows = el("div");
  const empty = el("input", { type: "checkbox" });
  let all = [];
  const order = new Intl.Collator("en", { numeric: true }).compare;
  const fits = (of) => of.name.toLowerCase().includes(filter.value.toLowerCase()) && (empty.checked || of.rows > 0 || !of.is_complete || !isDatabase(of.name));
  const draw = () => fill(rows, table([
    ["Table", (of) => (of.is_foreign ? of.name : el("a", { href: `#/tables/${encodeURIComponent(of.name)}` }, of.name))],
    ["Placement", (of) => of.layout], ["Nodes", (of) => of.nodes.join(", ")], ["Storage", (of) => of.storage],
    ["Kind", (of) => of.kind],
    ["Records", (of) => number(of.rows), true],
    ["Memory", (of) => bytes(of.bytes), true],
    ["With a time to live", (of) => number(of.expiring), true],
    ["Evicted", (of) => number(of.evicted), true],
    ["", (of) => el("span", { class: "bad" }, of.damage ?? (of.is_complete ? "" : "Records on unreachable nodes are not counted."))],
  ], all.filter(fits).sort((one, other) => order(one.name, other.name)), "No tables match."));
  filter.addEventListener("input", draw);
  empty.addEventListener("change", draw);
  const refresh = async () => {
    all = (await ask("cluster/tables?limit=10000")).tables;
    draw();
  };
  await refresh();
  fill(place, el("h1", {}, "Tables"), el("section", {}, el("div", { class: "row" }, filter, el("label", {}, empty, " empty databases"),
    may("admin") && button("Create a table", createTable)), rows));
  return refresh;
}

/** Records of a user's table, found by key or by a condition. */
function records(name, { attributes, kind, writable, eventual }) {
  const [key] = attributes;
  const found = el("div");
  const edited = el("div");
  const query = el("input", { class: "wide mono", placeholder: `a key, or a condition like {"${attributes[1]?.name.split(":")[0] ?? "key"}":{">":1}}`, "aria-label": "Search" });
  const told = el("span", { class: "bad", role: "alert" });
  // In a bag the old record would stay beside the new one.
  const canEdit = writable && kind !== "bag";
  const [target, searching] = [{ name, key: key.name.split(":")[0], kind, eventual }, el("span")];
  let view = { wanted: "", offset: 0, sort: "", descending: false };
  const read = async ({ wanted, offset, sort, descending }) => {
    if (wanted && !wanted.startsWith("{")) return { records: await command(["T.READ", name, wanted]) };
    const words = Object.entries({ condition: wanted, offset, limit: PAGE, sort, descending }).filter(([, value]) => value);
    const page = await ask(`tables/${encodeURIComponent(name)}/records?${new URLSearchParams(words)}`);
    return { ...page, how: sort ? "Sorting reads all records." : wanted && await plan(name, wanted) };
  };
  const heading = (sort) => el("button", { type: "button", onclick: () => search({ sort, descending: sort === view.sort && !view.descending, offset: 0 }) },
    sort, sort === view.sort && (view.descending ? " ▼" : " ▲"));
  const search = async (change) => {
    const own = view = { ...view, ...change };
    told.textContent = "";
    try {
      const { records, has_more: hasMore, how } = await progress(searching, "Searching", read(own));
      if (own !== view) return;
      const rows = records.map((row) => [row, attributesOf(row)]);
      const names = attributes.map((attribute) => attribute.name.split(":")[0]);
      const columns = names.map((attribute) => [heading(attribute), ([, record]) => el("span", { class: "mono" }, record.get(attribute))]);
      fill(found, how && el("p", { class: "dim" }, how),
        table([...columns, ["", ([row]) => el("span", {}, canEdit && el("button", { type: "button", onclick: () => edit(row, row) }, "Edit"), " ", !eventual && versions(attributesOf(row).get(target.key), row), " ", writable && remove(row))]], rows, "No records match."),
        !eventual && !rows.length && own.wanted && !own.wanted.startsWith("{") && el("p", {}, versions(own.wanted)),
        el("p", { class: "row" }, own.offset > 0 && button("Previous", () => search({ offset: own.offset - PAGE })), hasMore && button("Next", () => search({ offset: own.offset + PAGE })),
          rows.length > 0 && el("span", { class: "dim" }, `Records ${number(own.offset + 1)} to ${number(own.offset + rows.length)}`)));
    } catch (failed) { told.textContent = failed.message; }
  };
  const versions = (of, current) => button("Versions", async () => {
    await showVersions(edited, name, of, canEdit ? (record) => edit(record, current) : undefined);
    edited.scrollIntoView({ block: "nearest" });
  });
  // Send records back exactly as the node returned them, because JavaScript rounds large integers.
  const remove = (row) => button("Delete", async () => {
    if (!await confirmed(`Delete ${row}?`, "Delete")) return;
    if (!await command(["T.DELETEOBJECT", name, row])) throw new Error("The record has changed or was deleted; search again.");
    await search();
  }, { class: "risky" });
  const edit = (row, before) => {
    const area = el("textarea", { "aria-label": "Record as JSON", spellcheck: "false" });
    area.value = row;
    const save = button("Write", async () => {
      if (!await writeRecord(target, area.value, before)) return;
      fill(edited);
      await search();
    }, { class: "main" });
    fill(edited, el("h2", {}, "Record"), area, el("div", { class: "row" }, save, el("button", { type: "button", onclick: () => fill(edited) }, "Cancel")));
    area.focus();
  };
  const empty = () => JSON.stringify(Object.fromEntries(attributes.map((attribute) => [attribute.name.split(":")[0], null])));
  const form = el("form", { onsubmit: (event) => { event.preventDefault(); search({ wanted: query.value.trim(), offset: 0 }); } },
    query, el("button", { class: "main" }, "Search"), writable && el("button", { type: "button", onclick: () => edit(empty()) }, "New record"), searching, told);
  search();
  return el("section", {}, el("h2", {}, "Records"), form, edited, found);
}

/** Whether a table refuses to be dropped, cleared or restored, and the button that changes this. */
function protection(name, of, refresh) {
  const toggle = async () => {
    if (of.protected && !await confirmed(`Remove the protection of ${name}? It can then be dropped, cleared or overwritten by a restore.`, "Remove protection")) return;
    await command(["T.PROTECT", name, of.protected ? "off" : "on"]);
    await refresh();
  };
  return el("span", { class: "actions" }, of.protected ? el("span", { class: "good" }, "on: changes that discard its data are refused") : "off",
    of.writable && button(of.protected ? "Remove protection" : "Protect", toggle));
}

async function one(place, name) {
  const [sizes, running] = [el("div"), el("div")];
  const copies = placement(name, () => refresh());
  let history;
  const refresh = async () => {
    const [of, { nodes }, reports] = await Promise.all([ask(`cluster/tables/${encodeURIComponent(name)}`), ask("nodes"), ask("cluster")]);
    copies.draw(of, nodes);
    const isOwn = (job) => job.table === name && (of.copies !== "local" || job.node === of.placement[0].replicas[0].node);
    fill(running, jobs(jobsOf(reports.nodes).filter(isOwn), refresh));
    fill(sizes, facts([
      ["Kind", of.kind], ["Records", number(of.rows)], ["Memory", bytes(of.bytes)], ["Storage", of.storage],
      ["Attributes", of.attributes.map((attribute) => attribute.name + (attribute.indexed ? " (indexed)" : "")).join(", ")],
      ["Time to live", of.ttl_ms && seconds(of.ttl_ms / 1000)], ["Record limit", of.max_entries && `${number(of.max_entries)} records`],
      ["Size limit", of.max_bytes && bytes(of.max_bytes)], ["Access", of.access === "ro" && "read only"],
      ["Subscribers", number(of.subscribers)], ["Damage", of.damage && el("span", { class: "bad" }, of.damage)],
      ["Copies", of.copies + (of.eventual ? ", eventually consistent" : "")], ["Partitions", of.placement[0].name !== name && number(of.placement.length)],
      ["Protection", protection(name, of, refresh)], ["History", !of.eventual && (history ??= historyOf(name, of.writable))],
    ]));
    return of;
  };
  const [of, content] = [await refresh(), el("div")];
  const browse = async () => fill(content, isDatabase(name) ? database(Number(name.slice(2)), of.writable) : records(name, of));
  browse();
  fill(place, 
    el("h1", {}, el("a", { href: "#/tables" }, "Tables"), ` / ${name}`),
    tableFiles(name, of.writable, browse), el("section", {}, sizes), running, copies.node, content);
  return refresh;
}

export const tables = (place, [name]) => (name ? one(place, name) : list(place));
