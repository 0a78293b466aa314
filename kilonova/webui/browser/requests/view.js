/** The view Requests: the latest API calls, each with its SQL statements and as a curl command. */
import { api, session } from "../api.js";
import { count, number, timeOfDay } from "../format.js";
import { loadStyle, usePoll } from "../hooks.js";
import { html, useState } from "../ui.js";
import { CopyButton, Problem } from "../widgets.js";

await loadStyle(new URL("view.css", import.meta.url));

const LIMIT = 100;
const KEYWORDS = /(\b[A-Z]{2,}\b)/;
const LONG_LIST = /(?:[\w.?"]+, ){6,}[\w.?"]+/g;

export default function Requests() {
  const { data, error } = usePoll(load, 2000);
  const [frozen, setFrozen] = useState(null);
  const [search, setSearch] = useState("");
  const [errorsOnly, setErrorsOnly] = useState(false);
  const all = (frozen ?? data)?.requests;
  const shown = all?.filter((request) => matches(request, search) && (!errorsOnly || request.status >= 400));
  const nothing = all?.length ? "No request matches." : html`No requests yet. Try <code>openstack server list</code>.`;
  return html`
    <section class="panel stack">
      <div class="toolbar">
        <h2>Latest requests of ${session.admin ? "all projects" : session.project.name}</h2>
        <input type="search" aria-label="Search" placeholder="Path, status, user or request id"
          onInput=${({ target }) => setSearch(target.value)} />
        <label><input type="checkbox" onChange=${({ target }) => setErrorsOnly(target.checked)} /> Errors only</label>
        <button onClick=${() => setFrozen(frozen ? null : data)}>${frozen ? "Resume" : "Pause"}</button>
      </div>
      <${Problem} error=${error} />
      ${shown?.length === 0 && html`<p class="empty">${nothing}</p>`}
      <div>${shown?.map((request) => html`<${Request} key=${request.number} request=${request} />`)}</div>
    </section>`;
}

/** The list is large, so it is loaded only when its newest request has changed. */
async function load(signal, previous) {
  const latest = (limit) => api(`scheduler/requests?limit=${limit}`, { signal });
  const newest = ({ requests }) => requests[0]?.request_id;
  return previous && newest(previous) === newest(await latest(1)) ? previous : latest(LIMIT);
}

function matches({ method, path, operation, status, user_name, request_id }, search) {
  const text = [method, path, operation, status, user_name].join(" ").toLowerCase();
  return search.toLowerCase().split(" ").every((word) => text.includes(word) || request_id?.startsWith(word));
}

function toneOf(status) {
  if (status >= 500) return "bad";
  return status >= 400 ? "warn" : "good";
}

function Request({ request }) {
  const [open, setOpen] = useState(false);
  return html`
    <details class="request expandable" onToggle=${({ target }) => setOpen(target.open)}>
      <summary>
        <span class="badge ${toneOf(request.status)}">${request.status}</span>
        <code><strong>${request.method}</strong> ${request.path}</code>
        <span class="muted">${request.user_name}</span>
        <span class="number">${number(Math.ceil(request.seconds * 1000))} ms</span>
        <span class="number">${request.statement_count} SQL</span>
        <span class="number muted">${timeOfDay(request.at)}</span>
        ${request.error && html`<span class="error ${toneOf(request.status)}">${request.error}</span>`}
      </summary>
      ${open && html`<${Details} ...${request} />`}
    </details>`;
}

function Details({ curl, request_id, statements, statement_count }) {
  const [whole, setWhole] = useState(false);
  const omitted = statement_count - statements.length;
  return html`
    <div class="stack">
      <pre>${curl}</pre>
      <div class="row">
        <${CopyButton} text=${curl} label="Copy as curl" />
        <span class="muted">It needs <code>OS_TOKEN=$(openstack token issue -f value -c id)</code></span>
      </div>
      <div class="row spread">
        <h3>${count(statement_count, "SQL statement")} for <code>${request_id}</code></h3>
        <label><input type="checkbox" onChange=${({ target }) => setWhole(target.checked)} /> Show all columns</label>
      </div>
      <ol>${statements.map((sql) => html`<${Statement} sql=${whole ? sql : sql.replace(LONG_LIST, "…")} />`)}</ol>
      ${omitted > 0 && html`<p class="muted">${count(omitted, "statement")} not shown.</p>`}
    </div>`;
}

function Statement({ sql }) {
  const parts = sql.split(KEYWORDS).map((part, index) => (index % 2 ? html`<b class="accent">${part}</b>` : part));
  return html`<li><code>${parts}</code></li>`;
}
