/** What the panels of the lab view share: a resource below /lab, and the frame around it. */
import { api } from "../api.js";
import { TaskResult, useTask } from "../forms.js";
import { usePoll } from "../hooks.js";
import { html } from "../ui.js";
import { Problem } from "../widgets.js";

/**
 * Polls a resource. `change` sends a request to a path below it; `press` does so for a button, and shows its error.
 * `report` shows the message of a change that the panel has made itself.
 */
export function useResource(name) {
  const { data, error, reload } = usePoll(() => api(`lab/${name}`), 2000);
  const task = useTask();
  async function change(method, path = "", body = undefined) {
    await api(`lab/${name}${path}`, { method, body });
    reload();
  }
  function report(message) {
    task.run(() => message);
    reload();
  }
  const press = (method, path) => task.run(() => change(method, path));
  return { data: data?.[name], error, task, change, press, report };
}

export function Panel({ title, text, resource, children }) {
  return html`
    <section class="panel stack" aria-label=${title}>
      <div><h2>${title}</h2><p class="muted">${text}</p></div>
      <${Problem} error=${resource.error} />
      ${children}
      <${TaskResult} task=${resource.task} />
    </section>`;
}

/** An item of a panel's list. children: its buttons. */
export function Item({ title, note, children }) {
  return html`<li><div>${title} <small class="muted">${note}</small></div>${children}</li>`;
}
