/** The servers of a plan, a batch or a recovery: those that move, and those that cannot. */
import { count, number } from "../format.js";
import { html, useState, withCode } from "../ui.js";

const PAGE = 50;
const STATUSES = { moving: "accent", waiting: "muted", moved: "good", gone: "muted" };
const WAYS = { live: "Live migration.", cold: "Cold migration." };

/** planned: nothing has started, so the servers have no status. staying: the title of those that do not move. */
export function Moves({ servers, planned, staying = planned ? "Cannot move" : "Not moved" }) {
  const moves = servers.filter(({ status }) => status !== "stays");
  const rank = ({ status }) => Object.keys(STATUSES).indexOf(status);
  if (moves.length > PAGE) moves.sort((one, other) => rank(one) - rank(other)); // keeps current moves on the first page
  return html`
    <${Servers} title=${staying} tone="warn" servers=${servers.filter(({ status }) => status === "stays")} />
    <${Servers} title="Moves" servers=${moves} withStatus=${!planned} />`;
}

function Servers({ title, tone, servers, withStatus }) {
  const [limit, setLimit] = useState(PAGE);
  const row = (server) => html`<${Server} key=${server.server} ...${{ server, withStatus }} />`;
  const more = Math.min(servers.length - limit, 4 * PAGE);
  return servers.length > 0 && html`
    <div class="moves">
      <h4 class=${tone}>${title} <span class="muted">${number(servers.length)}</span></h4>
      <ul aria-label=${title}>${servers.slice(0, limit).map(row)}</ul>
      ${more > 0 && html`<button onClick=${() => setLimit(limit + more)}>Show ${count(more, "more server")}</button>`}
    </div>`;
}

function Server({ server: { server, name, status, source, destination, priority, ...more }, withStatus }) {
  const route = status === "stays" ? source && `on ${source}` : [source, destination].filter(Boolean).join(" → ");
  const plan = [WAYS[more.way], more.move_reason, priority != null && `Priority ${priority}.`];
  const gone = status === "gone" && "It was deleted, or moved by another request.";
  return html`
    <li>
      <a href="#/servers/${server}">${name || server}</a>
      <span class="route">${route}</span>
      ${withStatus && html`<span class="badge ${STATUSES[status]}">${status}</span>`}
      <small class="muted">${withCode(
        [...(status === "stays" ? [] : plan), more.reason, gone].filter(Boolean).join(" "),
      )}</small>
    </li>`;
}

/** How many of the servers have moved. */
export function Progress({ servers, verb = "moved" }) {
  const having = (...statuses) => servers.filter(({ status }) => statuses.includes(status)).length;
  const moving = having("moving") > 0 && `, ${number(having("moving"))} moving`;
  return servers.length > 0 && html`
    <div>
      <progress aria-label="Progress" max=${servers.length} value=${having("moved", "gone")} />
      <p>${number(having("moved"))} of ${count(servers.length, "server")} ${verb}${moving}</p>
    </div>`;
}
