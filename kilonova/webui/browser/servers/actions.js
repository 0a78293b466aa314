/** A server's main actions, and a menu of the others. A button that is not allowed can be focused, to show why. */
import { FormDialog, useTask } from "../forms.js";
import { hostStateOf } from "../health.js";
import { html, useEffect, useRef, useState } from "../ui.js";
import { Problem } from "../widgets.js";
import { GROUPS, HOST_DOWN, perform } from "./action-rows.js";

const HINT = "Dashed buttons are not possible now. Select one to see why.";

/** verdicts: the API's answer for each action, by name. */
export function Actions({ server, verdicts, onSent }) {
  const [asking, setAsking] = useState(null);
  const [pointed, setPointed] = useState(null);
  const [open, setOpen] = useState(false);
  const toggle = useRef();
  const task = useTask();
  const shownReason = pointed && reasonOf(verdicts[pointed], server);
  const situation = hostStateOf(server) === "down" ? HOST_DOWN : server.status;
  const isMain = ({ main, name }) => (main === true || main?.includes(situation)) && verdicts[name].allowed;
  const offered = (rows) => rows.filter(({ shown }) => !shown || shown(server));
  useEffect(() => {
    const closeOutside = ({ target }) => target.closest(".server-menu") || setOpen(false);
    addEventListener("click", closeOutside);
    return () => removeEventListener("click", closeOutside);
  }, []);
  function close() {
    if (open) toggle.current.focus();
    setOpen(false);
  }
  const send = (row, values) => perform(row, server, values).then(onSent);
  function start(row) {
    close();
    if (row.fields || row.warning) return setAsking(row);
    toggle.current.focus(); // the pressed button is about to disappear
    task.run(() => send(row));
  }
  function button(row) {
    const reason = reasonOf(verdicts[row.name], server);
    const point = () => setPointed(row.name);
    return html`
      <button key=${row.name} class=${row.warning && "danger"} aria-disabled=${Boolean(reason)} title=${reason}
        onFocus=${point} onMouseEnter=${point} onClick=${reason ? point : () => start(row)}>${row.label}</button>`;
  }
  const group = ([title, rows]) => html`
    <div role="group" aria-label=${title}>
      <h3>${title}</h3>${offered(rows).filter((row) => !isMain(row)).map(button)}
    </div>`;
  return html`
    <section class="row server-actions" aria-label="Actions">
      ${offered(Object.values(GROUPS).flat()).filter(isMain).map(button)}
      <div class="server-menu" onKeyDown=${({ key }) => key === "Escape" && close()}>
        <button ref=${toggle} aria-expanded=${open} onClick=${() => setOpen(!open)}>More actions</button>
        ${open && html`
          <div class="panel stack">
            ${Object.entries(GROUPS).map(group)}
            <p class=${shownReason ? "hint" : "muted"}>${shownReason || HINT}</p>
          </div>`}
      </div>
    </section>
    <${Problem} error=${task.error} />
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
