/** The list of servers. The API searches, sorts and pages it, so that it works in a cloud of any size. */
import { session } from "../api.js";
import { compute, HOST, TASK } from "../compute.js";
import { ServerStatus } from "../health.js";
import { usePoll } from "../hooks.js";
import { Scope, scopeName, showsAll, useProjectNames } from "../projects.js";
import { Table } from "../table.js";
import { html, useEffect, useState } from "../ui.js";
import { Problem } from "../widgets.js";
import { CreateServer } from "./create.js";
import { SelectionActions } from "./selection.js";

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
const firstSentence = (text) => text.trim().split(/(?<=[.!?])\s|\n/)[0];
const addressesOf = ({ addresses = {} }) => Object.values(addresses).flat().map(({ addr }) => addr).join(", ");
const statusOf = (server) => html`
  <${ServerStatus} server=${server} /> ${server[TASK]}
  ${server.status === "ERROR" && server.fault && html`
    <small class="fault muted" title=${server.fault.message}>${firstSentence(server.fault.message)}</small>`}`;
const columnsOf = (projectName) => [
  { title: "Name", sort: "display_name", class: "name",
    cell: ({ id, name }) => html`<a href="#/servers/${id}">${name ?? id}</a>` },
  showsAll() && { title: "Project", sort: "project_id", cell: (server) => projectName(server.tenant_id) },
  { title: "Status", sort: "vm_state", cell: statusOf },
  { title: "Addresses", cell: addressesOf },
  { title: "Flavor", sort: "instance_type_id", cell: (server) => server.flavor?.original_name },
  session.admin && { title: "Host", sort: "host", cell: (server) => server[HOST] },
  { title: "Created", sort: "created_at", cell: (server) => new Date(server.created).toLocaleString() },
].filter(Boolean);

/** search: the query of the address, {text, status, host, sort, dir}, so that a reload and a link keep it. */
export function ServerList({ search }) {
  const { text = "", status = "", host, sort = "created_at", dir = "desc" } = search;
  const filters = queryOf({ text, status, host, sort, dir });
  const [paging, setPaging] = useState({});
  const markers = paging.filters === filters ? paging.markers : [];
  const query = markers.length ? `${filters}&marker=${markers.at(-1)}` : filters;
  const { data, error, reload } = usePoll((signal) => compute(`servers/detail?${query}`, { signal }), 2000, [query]);
  const [selected, setSelected] = useState([]);
  useEffect(() => setSelected([]), [query]);
  const projectName = useProjectNames();
  const servers = data?.servers ?? [];
  const change = (changes) => replaceSearch({ ...search, ...changes });
  const onInput = ({ target }) => change({ [target.name]: target.value });
  return html`
    <section class="panel stack servers">
      <div class="toolbar">
        <h2>Servers of ${scopeName()}</h2>
        ${host && html`<button title="Show all hosts" onClick=${() => change({ host: "" })}>On ${host} ✕</button>`}
        <input type="search" name="text" aria-label="Search" placeholder="Name, address or id" value=${text}
          onInput=${onInput} />
        <select name="status" aria-label="Status" value=${status} onInput=${onInput}>
          <option value="">Any status</option>
          ${STATUSES.map((name) => html`<option>${name}</option>`)}
        </select>
        <${Scope} />
        <${CreateServer} />
      </div>
      <${Problem} error=${error} />
      <${SelectionActions} servers=${servers.filter(({ id }) => selected.includes(id))}
        onDone=${(refused) => (setSelected(refused), reload())} />
      ${data && !servers.length && html`
        <p class="empty">${text || status || host ? "No server matches." : "There are no servers yet."}</p>`}
      ${servers.length > 0 && html`
        <${Table} label="Servers" rows=${servers} order=${{ key: sort, descending: dir === "desc" }}
          columns=${[checkboxes(servers, selected, setSelected), ...columnsOf(projectName)]}
          onOrder=${({ key, descending }) => change({ sort: key, dir: descending ? "desc" : "asc" })} />`}
      <${Pager} markers=${markers} next=${servers[PAGE_SIZE - 1]?.id}
        onTurn=${(turned) => setPaging({ filters, markers: turned })} />
    </section>`;
}

/** The browser's own event would come too late for a field that is being typed in. */
function replaceSearch(search) {
  const query = new URLSearchParams(Object.entries(search).filter(([, value]) => value));
  history.replaceState(null, "", `#/servers?${query}`);
  dispatchEvent(new Event("hashchange"));
}

function queryOf({ text, status, host, sort, dir }) {
  const query = new URLSearchParams({ limit: PAGE_SIZE, sort_key: sort, sort_dir: dir });
  const [, filter] = FILTERS.find(([pattern]) => pattern.test(text.trim())) ?? [];
  if (filter) query.set(filter, text.trim().replace(/[.*+?^${}()|[\]\\]/g, "\\$&"));
  if (status) query.set("status", status);
  if (host) query.set("host", host);
  if (showsAll()) query.set("all_tenants", 1);
  return String(query);
}

/** The column that selects servers. */
function checkboxes(servers, selected, setSelected) {
  function box(label, ids) {
    const chosen = ids.filter((id) => selected.includes(id)).length;
    const toggle = ({ target: { checked } }) => (
      setSelected((old) => [...old.filter((id) => !ids.includes(id)), ...(checked ? ids : [])]));
    return html`
      <input type="checkbox" aria-label=${label} checked=${chosen === ids.length}
        indeterminate=${chosen > 0 && chosen < ids.length} onChange=${toggle} />`;
  }
  const heading = box("Select all", servers.map(({ id }) => id));
  return { heading, class: "select", cell: ({ id, name }) => box(`Select ${name ?? id}`, [id]) };
}

/** markers: the last server of each page before this one. next: the last one of this page, if the page is full. */
function Pager({ markers, next, onTurn }) {
  if (!markers.length && !next) return null;
  return html`
    <nav class="row" aria-label="Pages">
      <button disabled=${!markers.length} onClick=${() => onTurn(markers.slice(0, -1))}>Previous</button>
      <span class="muted">Page ${markers.length + 1}</span>
      <button disabled=${!next} onClick=${() => onTurn([...markers, next])}>Next</button>
    </nav>`;
}
