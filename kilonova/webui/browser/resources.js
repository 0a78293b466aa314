/** Read-only lists of resources, which are searched and sorted in the browser. */
import { api, read, session } from "./api.js";
import { compute } from "./compute.js";
import { compare, number } from "./format.js";
import { HostDown, hostStateOf } from "./health.js";
import { usePoll } from "./hooks.js";
import { Scope, scopeName, showsAll, useProjectNames } from "./projects.js";
import { Table } from "./table.js";
import { html, useState } from "./ui.js";
import { PollProblem } from "./widgets.js";

const INTERVAL = 4000;
const LIMIT = 1000;
const MOST_USERS = 20; // whose key pairs are read, with a request for each

const ownOnly = () => (showsAll() ? {} : { project_id: session.project.id });
const allTenants = () => (showsAll() ? { all_tenants: 1 } : {});
const isOwn = (project) => !session.admin || showsAll() || project === session.project.id;

/** Only the embedded load balancer service is known, because Compute has no options for the address of another. */
async function loadBalancers(query, signal) {
  if (!session.services.includes("load-balancer")) return { loadbalancers: [] };
  return api(`load-balancer/v2/lbaas/loadbalancers?${query}`, { signal });
}

const fromCompute = (path) => (query, signal) => compute(`${path}?${query}`, { signal });

/** Key pairs belong to users. Only the embedded identity service is asked for all users: another may have very many. */
async function keypairs(query, signal) {
  const ofAll = showsAll() && session.services.includes("identity");
  const { users } = ofAll ? await read("users", {}, signal) : { users: [] };
  const owners = [session.user, ...users.filter(({ id }) => id !== session.user.id)];
  const rows = [];
  for (const { id, name } of owners.slice(0, MOST_USERS)) {
    const answer = await compute(`os-keypairs?${query}${ofAll ? `&user_id=${id}` : ""}`, { signal });
    rows.push(...answer.keypairs.map(({ keypair }) => ({ ...keypair, id: `${name} ${keypair.name}`, user: name })));
  }
  return { keypairs: rows, next: owners.length > MOST_USERS };
}

/**
 * query: narrows the list to the chosen projects. keep: does so where the API would also drop shared resources.
 * load(query, signal): by default, the read of that `name`, or of the kind's.
 */
const KINDS = {
  networks: { keep: (row) => isOwn(row.project_id) || row.shared || row["router:external"] },
  subnets: {},
  routers: { query: ownOnly },
  ports: { query: ownOnly },
  floatingips: { name: "floating-ips", query: ownOnly },
  security_groups: { name: "security-groups", query: ownOnly },
  volumes: { query: allTenants },
  images: { keep: (row) => isOwn(row.owner) || row.visibility === "public" },
  servers: { query: allTenants, load: fromCompute("servers/detail") },
  flavors: { query: () => (showsAll() ? { is_public: "None" } : {}), load: fromCompute("flavors/detail") },
  keypairs: { load: keypairs },
  server_groups: { query: () => (showsAll() ? { all_projects: true } : {}), load: fromCompute("os-server-groups") },
  aggregates: { load: (_, signal) => compute("os-aggregates", { signal }) },
  loadbalancers: { query: ownOnly, load: loadBalancers },
};

async function loadKind(kind, signal) {
  const { name = kind, query, keep = () => true, load = (...args) => read(name, ...args) } = KINDS[kind];
  const answer = await load(new URLSearchParams({ limit: LIMIT, ...query?.() }), signal);
  const next = answer.next ?? answer[`${kind}_links`]?.find(({ rel }) => rel === "next");
  const more = Boolean(next) || answer[kind].length >= LIMIT;
  return { more, rows: new Map(answer[kind].filter(keep).map((row) => [row.id, row])) };
}

/** Polls lists. data: for each kind a map by id, and `truncated`, the kinds of which there may be more. */
function useResources(kinds) {
  async function load(signal) {
    const data = { truncated: [] };
    for (const kind of kinds) { // one after the other, because the cloud forwards only a few reads at a time
      const { rows, more } = await loadKind(kind, signal);
      data[kind] = rows;
      if (more) data.truncated.push(kind.replace("_", " "));
    }
    return data;
  }
  return usePoll(load, INTERVAL);
}

export const nameOf = (row) => row.name || row.id;
export const byName = (a, b) => compare(nameOf(a), nameOf(b));

/** A link to a server, with its name if the lists have it, and a warning if its host is down. */
export function serverLink(id, { servers }) {
  const down = servers.has(id) && hostStateOf(servers.get(id)) === "down";
  return html`<a href="#/servers/${id}">${servers.get(id)?.name ?? id}</a> ${down && html`<${HostDown} />`}`;
}

/** One value on each line. */
export const lines = (values) => values.map((value) => html`<div>${value}</div>`);

/**
 * A view with a tab for each of `pages`: {path, title, kinds}, and either `columns` or the component `content`.
 * owner(row): the id of a row's project; null if the rows have none.
 * scoped: false if the rows are the same in each project.
 */
export function ResourceTabs({ view, pages, path }) {
  const page = pages.find((row) => row.path === path) ?? pages[0];
  const link = (row) => html`<a href="#/${view}/${row.path}" aria-current=${row === page}>${row.title}</a>`;
  return html`
    <section class="panel stack ${view}">
      <nav class="tabs" aria-label="Resources">${pages.map(link)}</nav>
      <${Page} key=${page.path} page=${page} />
    </section>`;
}

function Page({ page }) {
  const [search, setSearch] = useState("");
  return html`
    <div class="toolbar">
      <h2>${page.title}${page.owner !== null && ` of ${scopeName()}`}</h2>
      ${page.columns && html`
        <input type="search" aria-label="Search" placeholder="Name, address or id"
          onInput=${({ target }) => setSearch(target.value.trim().toLowerCase())} />`}
      ${page.scoped !== false && html`<${Scope} />`}
    </div>
    <${Contents} key=${showsAll()} page=${page} search=${search} />`;
}

function Contents({ page, search }) {
  const { data, error } = useResources(page.kinds);
  const projectName = useProjectNames();
  return html`
    <${PollProblem} error=${error} />
    ${data?.truncated.length > 0 && html`
      <p class="hint">This is incomplete: at most ${number(LIMIT)} ${data.truncated.join(" and ")} are read.</p>`}
    ${data && html`<${page.content ?? List} ...${{ page, data, search, projectName }} />`}`;
}

/** The rows are those of the page's first kind. A column's `value(row, data)` is searched, sorted and shown. */
function List({ page, data, search, projectName }) {
  const { title, kinds: [kind], owner = (row) => row.project_id } = page;
  const project = owner && showsAll() ? [{ title: "Project", value: (row) => projectName(owner(row)) }] : [];
  const declared = [page.columns[0], ...project, ...page.columns.slice(1)];
  const [order, setOrder] = useState({ key: declared[0].title });
  const text = (column, row) => String(column.value(row, data) ?? "");
  const matches = (row) => [row.id, ...declared.map((one) => text(one, row))].join(" ").toLowerCase().includes(search);
  const sorted = declared.find((column) => column.title === order.key);
  const rows = [...data[kind].values()].filter(matches)
    .sort((a, b) => compare(text(sorted, a), text(sorted, b)) * (order.descending ? -1 : 1));
  const columns = declared.map(({ value, show = (shown) => shown, ...column }) => (
    { ...column, sort: column.title, cell: (row) => show(value(row, data), row, data) }));
  if (!rows.length) return html`<p class="empty">${search ? "Nothing matches." : "There are none."}</p>`;
  return html`<${Table} label=${title} ...${{ columns, rows, order }} onOrder=${setOrder} />`;
}

const TONES = { active: "good", "in-use": "good", available: "accent", down: "muted", deactivated: "muted" };
const toneOf = (status) => TONES[status.toLowerCase()] ?? (/error|killed/i.test(status) ? "bad" : "warn");

/** Columns that most lists have. */
export const NAME = { title: "Name", value: nameOf, class: "name" };
export const STATUS = {
  title: "Status",
  value: (row) => row.status,
  show: (status) => html`<span class="badge ${toneOf(status)}">${status}</span>`,
};
export const ID = { title: "ID", value: (row) => row.id, show: (id) => html`<code class="muted">${id}</code>` };
