// @ts-check
// Modal dialogs.

import { el } from "./page.js";

/**
 * Shows a dialog, and resolves to whether its action was chosen.
 * @param {string} text A question, followed by its consequences.
 * @param {string} action The label of the button that agrees.
 * @param {HTMLElement} [content]
 * @returns {Promise<boolean>}
 */
export function confirmed(text, action, content) {
  const end = text.search(/\?(\s|$)/) + 1;
  const cancel = el("button", { type: "button", autofocus: !(content instanceof HTMLInputElement), onclick: () => dialog.close() }, "Cancel");
  const agree = (/** @type {Event} */ event) => {
    event.preventDefault();
    dialog.close("yes");
  };
  const dialog = el("dialog", { "aria-labelledby": "question" }, el("h2", { id: "question" }, text.slice(0, end)), el("p", {}, text.slice(end).trim()),
    el("form", { onsubmit: agree }, content, cancel, el("button", { class: "main" }, action)));
  return show(dialog).then(() => dialog.returnValue === "yes");
}

/** @type {(label: string, control: HTMLElement) => HTMLElement} */
export const field = (label, control) => el("label", { class: "field" }, label, control);

/**
 * A select box.
 * @param {Record<string, string>} labels The label of each value.
 * @returns {HTMLSelectElement}
 */
export const choice = (labels) => el("select", {}, Object.entries(labels).map(([value, label]) => el("option", { value }, label)));

/**
 * Asks for a comment. Resolves to null if the dialog is cancelled.
 * @param {string} text
 * @param {string} action
 * @returns {Promise<?string>}
 */
export async function comment(text, action) {
  const input = el("input", { class: "wide", placeholder: "Comment", "aria-label": "Comment" });
  return (await confirmed(text, action, input)) ? input.value : null;
}

/**
 * @param {string} message
 * @returns {Promise<void>}
 */
export function showError(message) {
  const dialog = el("dialog", { role: "alertdialog", "aria-label": "Error" }, el("p", { class: "bad" }, message),
    el("button", { type: "button", onclick: () => dialog.close() }, "Close"));
  return show(dialog);
}

/**
 * @param {HTMLDialogElement} dialog
 * @returns {Promise<void>}
 */
async function show(dialog) {
  document.body.append(dialog);
  dialog.showModal();
  await new Promise((closed) => dialog.addEventListener("close", closed));
  dialog.remove();
}
