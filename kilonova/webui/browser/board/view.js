/** The eligibility matrix: flavors, images and projects against aggregates, answered by the scheduler. */
import { api } from "../api.js";
import { count, number } from "../format.js";
import { loadStyle, usePoll } from "../hooks.js";
import { html, useRef, useState } from "../ui.js";
import { Problem } from "../widgets.js";

await loadStyle(new URL("view.css", import.meta.url));

const KINDS = { flavor: "Flavors", image: "Images", project: "Projects" };
const NAMED = [...Object.values(KINDS), "Aggregates"];
const VERDICTS = {
  allowed: { tone: "good", label: "✓ allowed" },
  partly: { tone: "warn", label: "◐ partly" },
  full: { tone: "warn", label: "● no room" },
  blocked: { tone: "bad", label: "✕ blocked" },
  empty: { tone: "muted", label: "no hosts" },
};

export default function Board() {
  const [switches, setSwitches] = useState({});
  const [names, setNames] = useState({});
  const { data: configured } = usePoll((signal) => api("scheduler/filters", { signal }));
  const { board, error, busy, reload } = useBoard({ ...names, filters: switches });
  return html`
    <div class="board">
      <section class="panel stack" aria-busy=${busy}>
        <div class="row spread">
          <h2>Host eligibility</h2>
          <button onClick=${reload}>${busy ? "Asking…" : "Ask again"}</button>
        </div>
        <${Problem} error=${error} />
        ${board && html`<${Notes} board=${board} />`}
        <${Names} onChange=${setNames} />
        ${board && html`<${Table} board=${board} />`}
      </section>
      <${Switches} filters=${configured?.filters ?? []} ...${{ switches, setSwitches }} />
    </div>`;
}

/** The scheduler computes one matrix at a time, so each request waits for the answer to the one before. */
function useBoard(request) {
  const key = JSON.stringify(request);
  const last = useRef();
  async function load(signal) {
    await last.current?.catch(() => {});
    signal.throwIfAborted();
    last.current = api("scheduler/board", { body: { board: request } });
    return { key, ...(await last.current) };
  }
  const { data, error, reload } = usePoll(load, 0, [key]);
  return { board: data?.board, error, reload, busy: !error && data?.key !== key };
}

const Notes = ({ board: { base, columns, omitted } }) => html`
  <p class="muted">Each row is a dry run of the scheduler. Images and projects are tried with ${base.flavor}.</p>
  ${columns.every((column) => !column.aggregate) && html`
    <p class="hint">This cloud has no aggregates yet. Each <code>openstack aggregate create</code> adds a column.</p>`}
  ${omitted.rows + omitted.columns > 0 && html`
    <p class="hint">${count(omitted.rows, "row")} and ${count(omitted.columns, "column")} are left out.</p>`}`;

function Names({ onChange }) {
  function submit(event) {
    event.preventDefault();
    const namesIn = (text) => text.trim().split(/\s*,\s*/).filter(Boolean);
    const lists = [...new FormData(event.target)].map(([kind, text]) => [kind, namesIn(text)]);
    onChange(Object.fromEntries(lists.filter(([, list]) => list.length)));
  }
  const field = (label) => html`<label>${label}<input name=${label.toLowerCase()} placeholder="name, name" /></label>`;
  return html`
    <details>
      <summary>Choose rows and columns</summary>
      <form class="fields" onSubmit=${submit}>${NAMED.map(field)}<button>Show</button></form>
    </details>`;
}

function Table({ board: { columns, rows } }) {
  const heading = ({ aggregate, hosts, metadata }, at) => (aggregate || hosts > 0) && html`
    <th scope="col">
      <b>${aggregate ?? "In no aggregate"}</b> ${count(hosts, "host")}
      ${Object.entries(metadata).map((pair) => html`<code>${pair.join("=")}</code>`)}
      ${unavailableIn(rows.map((row) => row.cells[at])).map((reason) => html`
        <p class="warn">${count(reason.hosts, "host")} unavailable: ${reason.text}.</p>`)}
    </th>`;
  const line = (row) => html`
    <tr key=${row.id}><th scope="row">${row.name}</th>${row.cells.map((found, at) => cell(found, columns[at]))}</tr>`;
  const group = ([kind, ofKind]) => html`
    <tbody><tr><th scope="rowgroup" colspan=${columns.length + 1}>${KINDS[kind]}</th></tr>${ofKind.map(line)}</tbody>`;
  return html`
    <div class="scroll" role="region" aria-label="Eligibility matrix" tabindex="0">
      <table>
        <thead><tr><td />${columns.map(heading)}</tr></thead>
        ${[...Map.groupBy(rows, (row) => row.kind)].map(group)}
      </table>
    </div>`;
}

const hostsOf = (reasons) => reasons.reduce((sum, { hosts }) => sum + hosts, 0);

/** Why hosts of a column are down or disabled. In some rows, another filter rejects such hosts first. */
function unavailableIn(cells) {
  const lists = cells.map(({ reasons }) => reasons.filter(({ unavailable }) => unavailable));
  return lists.sort((a, b) => hostsOf(b) - hostsOf(a))[0] ?? [];
}

/** The column's heading explains unavailable hosts, so a cell gives only the reasons that depend on its row. */
function cell({ verdict, passing, text, reasons }, column) {
  if (!column.aggregate && !column.hosts) return null;
  const own = reasons.filter(({ unavailable }) => !unavailable);
  const { tone, label } = VERDICTS[verdict === "partly" && !own.length ? "allowed" : verdict];
  const sentence = (reason) => `${reason.by} rejects ${count(reason.hosts, "host")}: ${reason.text}.`;
  return html`
    <td class=${tone} title=${text}>
      <b>${label}</b> ${passing > 0 && html`<small>on ${number(passing)} of ${number(column.hosts)}</small>`}
      ${own.length > 0 && html`<p>${own.slice(0, 2).map(sentence).join(" ")}</p>`}
    </td>`;
}

/** switches: the filters that differ from the configuration, and whether they are on. */
function Switches({ filters, switches, setSwitches }) {
  function item({ name, enabled }) {
    const { [name]: switched, ...others } = switches;
    const toggle = () => setSwitches(switched === undefined ? { ...others, [name]: !enabled } : others);
    return html`
      <label key=${name} class=${switched === undefined ? "" : "switched"}>
        <input type="checkbox" checked=${switched ?? enabled} onChange=${toggle} />${name}
      </label>`;
  }
  const title = ({ name }) => (/aggregate/i.test(name) ? "Filters about aggregates" : "Other filters");
  const groups = [...Map.groupBy(filters, title)].sort(([a], [b]) => a.localeCompare(b));
  return html`
    <section class="panel stack switches">
      <div class="row spread">
        <h2>Try filters</h2>
        <button disabled=${!Object.keys(switches).length} onClick=${() => setSwitches({})}>As configured</button>
      </div>
      <p class="muted">A switch changes only this matrix.</p>
      ${groups.map(([name, rows]) => html`<fieldset><legend>${name}</legend>${rows.map(item)}</fieldset>`)}
    </section>`;
}
