/** The actions on several selected servers. */
import { session } from "../api.js";
import { FormDialog } from "../forms.js";
import { count } from "../format.js";
import { html, useState } from "../ui.js";
import { Problem } from "../widgets.js";
import { GROUPS, perform } from "./action-rows.js";

const ROWS = Object.values(GROUPS).flat().filter(({ several }) => several);

/** onDone gets the ids of the servers for which the action was refused. */
export function SelectionActions({ servers, onDone }) {
  const [asking, setAsking] = useState(null);
  const [result, setResult] = useState(null);
  async function send(values) {
    const { row, servers: chosen } = asking;
    const project = session.project.id;
    const refusals = [];
    for (const server of chosen) {
      if (session.project?.id !== project) return; // the user has signed out or switched in another tab
      await perform(row, server, row.fields && values).catch(({ message }) => {
        refusals.push({ id: server.id, message: `${server.name}: ${message}` });
      });
    }
    const accepted = chosen.length - refusals.length;
    setResult({ refusals, text: `${row.label}: accepted for ${accepted} of ${count(chosen.length, "server")}.` });
    onDone(refusals.map(({ id }) => id));
  }
  const button = (row) => html`
    <button class=${row.warning && "danger"} onClick=${() => setAsking({ row, servers })}>
      ${row.label}
    </button>`;
  return html`
    <div class="row selection" role="group" aria-label="Selected servers">
      ${servers.length > 0 && ROWS.filter(({ shown }) => !shown || shown()).map(button)}
      <span class="muted">${servers.length ? `${servers.length} selected` : "Select servers to act on them."}</span>
      <span role="status">${result?.text}</span>
    </div>
    ${result?.refusals.map((refusal) => html`<${Problem} error=${refusal} />`)}
    ${asking && html`
      <${FormDialog} title="${asking.row.label}: ${count(asking.servers.length, "server")}" verb=${asking.row.label}
        text=${html`${asking.row.warning && html`<b>This cannot be undone: </b>`}${namesOf(asking.servers)}`}
        danger=${Boolean(asking.row.warning)} fields=${asking.row.fields?.()}
        onSubmit=${send} onClose=${() => setAsking(null)} />`}`;
}

const namesOf = (servers) => servers.map(({ id, name }) => name ?? id).join(", ");
