// @ts-check
// The manual's section on an alarm, which the node serves so that it is available offline.

import { el, fill } from "./page.js";

/**
 * The path in the repository of a page that the alarms' page links to.
 * @param {string} link
 * @returns {string}
 */
const pathOf = (link) => new URL(link, "file:///docs/reference/").pathname.slice(1);

/**
 * Renders a paragraph of Markdown. Links to other pages of the manual become their file names.
 * @param {string} block
 * @returns {HTMLElement}
 */
function paragraph(block) {
  if (/^(```|\||- )/.test(block)) return el("pre", {}, block.replaceAll(/^```.*$/gm, "").trim());
  const text = block.replaceAll(/\[([^\]]+)\]\(([^)#]*)[^)]*\)/g, (_, label, file) => (file ? `${label} (${pathOf(file)})` : label));
  return el("p", {}, text.split("`").map((part, at) => (at % 2 ? el("code", {}, part) : part.replaceAll("*", ""))));
}

/**
 * @param {HTMLElement} place
 * @param {string[]} words
 * @returns {Promise<void>}
 */
export async function help(place, [name = ""]) {
  const sections = (await (await fetch("/console/alarms.md")).text()).split(/^#{2,3} /m).map((section) => section.trim().split("\n\n"));
  const found = sections.find(([title]) => title.toLowerCase() === name.replaceAll(/[_-]/g, " "));
  const [title, ...blocks] = found ?? [name, "The manual does not describe this alarm."];
  fill(place, el("h1", {}, el("a", { href: "#/alarms" }, "Alarms"), ` / ${title}`), el("section", {}, blocks.map(paragraph)));
}
