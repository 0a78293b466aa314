/** Snapshots of the whole cloud, and the reset to its first start. */
import { api } from "../api.js";
import { Form, FormDialog } from "../forms.js";
import { html, useState } from "../ui.js";
import { Item, Panel, useResource } from "./panel.js";

const FIELDS = [{ name: "name", label: "Name of a new snapshot", required: true }];
const STATE_IS_LOST = "The present state of the cloud is lost, unless you have saved a snapshot of it.";

/** Requests that destroy something, so that a dialog asks first. */
const RESET = { verb: "Reset", object: "the cloud", text: STATE_IS_LOST, method: "POST", path: "reset",
  done: "The cloud is as it was at its first start." };
const restoring = (name) => ({ verb: "Restore", object: name, text: STATE_IS_LOST, method: "POST",
  path: `snapshots/${name}/restore`, done: `Snapshot ${name} is restored.` });
const deleting = (name) => ({ verb: "Delete", object: name, text: "The running cloud does not change.",
  method: "DELETE", path: `snapshots/${name}`, done: `Snapshot ${name} is deleted.` });

export function Snapshots() {
  const snapshots = useResource("snapshots");
  const [asking, setAsking] = useState(null);
  async function send() {
    await api(`lab/${asking.path}`, { method: asking.method });
    snapshots.report(asking.done);
  }
  const item = ({ name, created_at, size }) => html`
    <${Item} key=${name} title=${name} note="${new Date(created_at).toLocaleString()}, ${(size / 1e6).toFixed(1)} MB">
      <button onClick=${() => setAsking(restoring(name))}>Restore</button>
      <button class="danger" onClick=${() => setAsking(deleting(name))}>Delete</button>
    <//>`;
  return html`
    <${Panel} title="Snapshots and reset" text="Save the whole cloud, and return to it later." resource=${snapshots}>
      <${Form} fields=${FIELDS} verb="Save snapshot"
        onSubmit=${(snapshot) => snapshots.change("POST", "", { snapshot })} />
      <ul>
        ${snapshots.data?.map(item)}
        <${Item} title="First start" note="The cloud before anybody used it">
          <button class="danger" onClick=${() => setAsking(RESET)}>Reset</button>
        <//>
      </ul>
      ${asking && html`
        <${FormDialog} title="${asking.verb} ${asking.object}?" text=${asking.text} verb=${asking.verb} danger
          onSubmit=${send} onClose=${() => setAsking(null)} />`}
    <//>`;
}
