/** The panel of action buttons. A button that is not allowed keeps its place and can be focused, to show the reason. */
import { FormDialog, useTask } from "../forms.js";
import { html, useState } from "../ui.js";
import { Problem } from "../widgets.js";
import { act, GROUPS } from "./action-rows.js";

const HINT = "Dashed buttons are not possible now. Select one to see why.";

/** verdicts: the API's answer for each action, by name. */
export function Actions({ server, verdicts, onSent }) {
  const [asking, setAsking] = useState(null);
  const [pointed, setPointed] = useState(null);
  const task = useTask();
  const shownReason = pointed && reasonOf(verdicts[pointed], server);
  async function send(row, values) {
    await (row.send ? row.send(server, values) : act(server, row.name, values));
    onSent();
  }
  function button(row) {
    const reason = reasonOf(verdicts[row.name], server);
    const point = () => setPointed(row.name);
    const start = () => (row.fields || row.warning ? setAsking(row) : task.run(() => send(row)));
    return html`
      <button key=${row.name} class=${row.warning && "danger"} aria-disabled=${Boolean(reason)} title=${reason}
        onFocus=${point} onMouseEnter=${point} onClick=${reason ? point : start}>${row.label}</button>`;
  }
  return html`
    <section class="panel stack server-actions" aria-label="Actions">
      ${Object.entries(GROUPS).map(([title, rows]) => html`
        <div role="group" aria-label=${title}>
          <h3>${title}</h3>
          ${rows.filter(({ shown }) => !shown || shown(server)).map(button)}
        </div>`)}
      <p class=${shownReason ? "hint" : "muted"}>${shownReason || HINT}</p>
      <${Problem} error=${task.error} />
    </section>
    ${asking && html`
      <${FormDialog} title="${asking.label}: ${server.name}" text=${asking.warning} verb=${asking.label}
        danger=${Boolean(asking.warning)} fields=${asking.fields?.(server)}
        onSubmit=${(values) => send(asking, values)} onClose=${() => setAsking(null)} />`}`;
}

/** Why an action is not allowed, with the server's name in the place of its id. Empty if it is allowed. */
export function reasonOf({ allowed, code, reason, vm_states }, server) {
  if (allowed) return "";
  const sentence = reason.replace(server.id, () => server.name).replace(/\.?$/, ".");
  const wrongState = code === "wrong_state" && vm_states && !vm_states.includes(server["OS-EXT-STS:vm_state"]);
  return wrongState ? `${sentence} It must be ${vm_states.join(" or ")}.` : sentence;
}
