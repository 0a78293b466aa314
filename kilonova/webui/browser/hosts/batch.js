/** A drain, a restore or a rebalancing that has started: its progress, and the buttons that control it. */
import { api } from "../api.js";
import { TaskResult, useTask } from "../forms.js";
import { html } from "../ui.js";
import { Moves, Progress } from "./moves.js";
import { focusPanel } from "./panel.js";

const STATUSES = {
  running: { tone: "accent" },
  paused: { tone: "warn", text: "Moves that have begun will finish. No other move starts until you resume." },
  cancelling: { tone: "warn", text: "Moves that have begun will finish." },
  cancelled: { tone: "muted", text: "Servers that have moved stay on their new hosts." },
  failed: { tone: "bad", text: "The conductor's log has the error." },
  done: { tone: "good" },
};

/** The field of the forms that start a batch. */
export const PARALLEL = { name: "parallel", label: "Moves at a time", type: "integer", min: 1 };

export const isUnfinished = (batch) => ["running", "paused", "cancelling"].includes(batch?.status);

/** path, name: the resource that takes orders, and the key of their body. onChange: called after an order. */
export function Batch({ title, batch: { status, servers }, path, name, onChange }) {
  const task = useTask();
  async function send(order) {
    await api(path, { method: "PUT", body: { [name]: { order } } }).finally(onChange);
    if (order === "cancel") focusPanel();
  }
  const button = (order, label) => html`<button onClick=${() => task.run(() => send(order))}>${label}</button>`;
  const { tone, text } = STATUSES[status];
  const incomplete = status === "done" && servers.some((server) => server.status === "stays" || server.harmed_by);
  return html`
    <section class="stack part" aria-label=${title}>
      <div class="row spread">
        <h3>${title}</h3>
        <span role="status" class="badge ${incomplete ? "warn" : tone}">${incomplete ? "incomplete" : status}</span>
      </div>
      <${Progress} servers=${servers} />
      ${text && html`<p class="muted">${text}</p>`}
      ${status === "done" && !servers.length && html`<p class="muted">There was no server to move.</p>`}
      ${["running", "paused"].includes(status) && html`
        <div class="row">
          ${status === "paused" ? button("resume", "Resume") : button("pause", "Pause")}${button("cancel", "Cancel")}
        </div>`}
      <${TaskResult} task=${task} />
      <${Moves} servers=${servers} />
    </section>`;
}
