/** The latest decisions, of which one can be unfolded. */
import { timeOfDay } from "../format.js";
import { html, useEffect, useRef } from "../ui.js";
import { PollProblem } from "../widgets.js";

/** In the address, it stands for the simulated decision. */
export const WHAT_IF = "what-if";

const MARGIN = 120; // pixels of the list that stay visible above the unfolded row
const TONES = { placed: "good", outdated: "muted" };
const OPERATIONS = { "live-migration": "Live migrate" };

/** Unfold a decision, or none. */
export const unfold = (reference = "") => location.replace(`#/scheduler/${reference}`);

/** children: what the chosen row shows. A decision that is not among the latest gets a row at the top. */
export function DecisionList({ decisions: { data, error }, chosen, onlyFailed, setOnlyFailed, children }) {
  const rows = (data ?? []).map((row) => ({
    id: row.id,
    at: row.at,
    title: titleOf(row),
    note: row.subject?.name && `${row.servers > 1 ? `and ${row.servers - 1} more · ` : ""}${row.flavor}`,
    result: html`<span class="badge ${TONES[row.outcome] ?? "bad"}">${outcome(row)}</span>`,
  }));
  if (chosen === WHAT_IF) {
    rows.unshift({ id: chosen, title: "What if", result: html`<span class="badge accent">nothing is created</span>` });
  } else if (chosen && !rows.some((row) => String(row.id) === String(chosen))) {
    rows.unshift({ id: chosen, title: `Decision ${chosen}` });
  }
  return html`
    <section class="panel decisions">
      <div class="row spread">
        <h2>Latest decisions</h2>
        <label class="row muted">
          <input type="checkbox" checked=${onlyFailed} onChange=${() => setOnlyFailed(!onlyFailed)} />Without a host
        </label>
      </div>
      <${PollProblem} error=${error} />
      <${Rows} rows=${rows} chosen=${chosen}>${children}<//>
      ${data?.length === 0 && html`<p class="empty">None yet. Create a server, or ask “what if” above.</p>`}
    </section>`;
}

/** "Create web-1". Of a server that has been purged, only the flavor is known. */
function titleOf({ subject, servers, flavor }) {
  if (!subject?.name) return `${servers} × ${flavor}`;
  const action = subject.action ?? "schedule";
  const operation = OPERATIONS[action] ?? action[0].toUpperCase() + action.slice(1);
  return `${operation} ${subject.name}`;
}

function outcome(row) {
  if (row.outcome !== "placed") return row.outcome.replaceAll("_", " ");
  return row.servers > 1 ? `${row.host} +${row.servers - 1}` : row.host;
}

/** Rows {id, at, title, note, result} that unfold. */
export function Rows({ rows, chosen, children }) {
  const list = useRef();
  useEffect(() => {
    const top = list.current.querySelector("[aria-expanded=true]")?.offsetTop;
    if (top !== undefined) list.current.scrollTo({ top: top - MARGIN });
  }, [String(chosen)]);
  function item({ id, at, title, note, result }) {
    const open = String(id) === String(chosen);
    return html`
      <li key=${id}>
        <button aria-expanded=${open} onClick=${() => unfold(open ? "" : id)}>
          ${at && html`<time class="muted number">${timeOfDay(at)}</time>`}
          <span class="subject"><b>${title}</b> ${note && html`<small class="muted">${note}</small>`}</span>${result}
        </button>
        ${open && html`<div class="unfolded">${children}</div>`}
      </li>`;
  }
  return html`<ul ref=${list} onKeyDown=${(event) => event.key === "Escape" && unfold()}>${rows.map(item)}</ul>`;
}
