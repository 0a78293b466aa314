/** The list of servers. The API searches and pages it, so that it works in a cloud of any size. */
import { session } from "../api.js";
import { compute, HOST, TASK } from "../compute.js";
import { usePoll } from "../hooks.js";
import { html, useState } from "../ui.js";
import { Problem, Status } from "../widgets.js";
import { CreateServer } from "./create.js";

const PAGE_SIZE = 50;
const STATUSES = ["ACTIVE", "BUILD", "ERROR", "SHUTOFF", "PAUSED", "SUSPENDED", "RESCUE", "VERIFY_RESIZE",
  "SHELVED_OFFLOADED"];
/** The first pattern that matches the search text chooses the API's filter. */
const FILTERS = [
  [/^[0-9a-f]{8}-[0-9a-f-]{27}$/, "uuid"],
  [/^\d+\.[\d.]*$/, "ip"],
  [/^[0-9a-f]{4}:[0-9a-f:]*$/, "ip6"],
  [/./, "name"],
];
const addressesOf = ({ addresses = {} }) => Object.values(addresses).flat().map(({ addr }) => addr).join(", ");
const COLUMNS = [
  { title: "Name", cell: ({ id, name }) => html`<a href="#/servers/${id}">${name ?? id}</a>` },
  { title: "Status", cell: (server) => html`<${Status} status=${server.status} /> ${server[TASK]}` },
  { title: "Addresses", cell: addressesOf },
  { title: "Flavor", cell: (server) => server.flavor?.original_name },
  { title: "Host", cell: (server) => server[HOST], admin: true },
  { title: "Created", cell: (server) => new Date(server.created).toLocaleString() },
];

export function ServerList() {
  const [search, setSearch] = useState({ text: "", status: "", markers: [] });
  const query = queryOf(search);
  const { data, error } = usePoll(() => compute(`servers/detail?${query}`), 2000, [query]);
  const change = ({ target }) => setSearch({ ...search, [target.name]: target.value, markers: [] });
  const nothing = search.text || search.status ? "No server matches." : "There are no servers yet.";
  return html`
    <section class="panel stack servers">
      <div class="toolbar">
        <h2>Servers of ${session.admin ? "all projects" : session.project.name}</h2>
        <input type="search" name="text" aria-label="Search" placeholder="Name, address or id" onInput=${change} />
        <select name="status" aria-label="Status" onChange=${change}>
          <option value="">Any status</option>
          ${STATUSES.map((status) => html`<option>${status}</option>`)}
        </select>
        <${CreateServer} />
      </div>
      <${Problem} error=${error} />
      ${data?.servers.length === 0 && html`<p class="empty">${nothing}</p>`}
      ${data?.servers.length > 0 && html`<${Table} servers=${data.servers} />`}
      <${Pager} markers=${search.markers} next=${data?.servers[PAGE_SIZE - 1]?.id}
        onTurn=${(markers) => setSearch({ ...search, markers })} />
    </section>`;
}

function queryOf({ text, status, markers }) {
  const query = new URLSearchParams({ limit: PAGE_SIZE });
  const [, filter] = FILTERS.find(([pattern]) => pattern.test(text.trim())) ?? [];
  if (filter) query.set(filter, text.trim().replace(/[.*+?^${}()|[\]\\]/g, "\\$&"));
  if (status) query.set("status", status);
  if (markers.length) query.set("marker", markers.at(-1));
  if (session.admin) query.set("all_tenants", 1);
  return String(query);
}

function Table({ servers }) {
  const columns = COLUMNS.filter(({ admin }) => session.admin || !admin);
  const row = (server) => html`<tr key=${server.id}>${columns.map(({ cell }) => html`<td>${cell(server)}</td>`)}</tr>`;
  return html`
    <div class="scroll">
      <table>
        <thead><tr>${columns.map(({ title }) => html`<th>${title}</th>`)}</tr></thead>
        <tbody>${servers.map(row)}</tbody>
      </table>
    </div>`;
}

/** markers: the last server of each page before this one. next: the last one of this page, if the page is full. */
function Pager({ markers, next, onTurn }) {
  if (!markers.length && !next) return null;
  return html`
    <nav class="row" aria-label="Pages">
      <button disabled=${!markers.length} onClick=${() => onTurn(markers.slice(0, -1))}>Newer</button>
      <span class="muted">Page ${markers.length + 1}</span>
      <button disabled=${!next} onClick=${() => onTurn([...markers, next])}>Older</button>
    </nav>`;
}
