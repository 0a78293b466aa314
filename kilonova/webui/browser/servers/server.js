/** One server: its facts, its actions, and tabs for its story and its consoles. A deleted server has only its story. */
import { api, session } from "../api.js";
import { compute, TASK } from "../compute.js";
import { hostStateOf, ServerStatus } from "../health.js";
import { usePoll } from "../hooks.js";
import { html, useState } from "../ui.js";
import { Problem } from "../widgets.js";
import { Actions, reasonOf } from "./actions.js";
import { ConsoleLog, Screen, SerialConsole } from "./consoles.js";
import { Facts } from "./facts.js";
import { Story } from "./story.js";
import { Usage } from "./usage.js";

/** needs: the row of the table of actions that must allow it. */
const TABS = [
  { path: "story", title: "Story", content: Story },
  { path: "log", title: "Console log", content: ConsoleLog, needs: "console-output" },
  { path: "serial", title: "Serial console", content: SerialConsole, needs: "console" },
  { path: "screen", title: "Screen", content: Screen, needs: "console" },
];

const SIMULATED = "No virtual machine runs, so the server uses no CPU, memory, disk or network.";
const HOST_IS_DOWN = { message: "The host is down. This server may not be running, whatever its last status." };

export function Server({ id, tab }) {
  const { data, error, reload } = usePoll(() => load(id), 1000, [id]);
  const { story, server, verdicts } = (error?.status !== 404 && data) || {}; // a reset leaves no trace of a server
  const [simulated, setSimulated] = useState(session.simulated); // in other clouds, only the guest's counters tell
  return html`
    <div class="stack server">
      <a href="#/servers">← All servers</a>
      <div class="row">
        ${story && html`<h2>${story.name}</h2><${ServerStatus} server=${server ?? story} />`}
        ${server && simulated && html`<span class="badge muted" title=${SIMULATED}>simulated</span>`}
        ${server?.locked && html`<span class="badge warn">locked</span>`}
        <span class="muted" role="status">${server?.[TASK]}</span>
        ${server && html`<${Actions} server=${server} verdicts=${verdicts} onSent=${reload} />`}
      </div>
      <${Problem} error=${server && hostStateOf(server) === "down" && HOST_IS_DOWN} />
      <${Problem} error=${error ?? server?.fault} />
      ${story && !server && html`<section class="panel"><${Story} story=${story} /></section>`}
      ${server && html`
        <${Facts} server=${server} />
        <div class="server-columns">
          <${Tabs} ...${data} current=${TABS.find(({ path }) => path === tab) ?? TABS[0]} />
          ${!simulated && html`<${Usage} server=${server} onSimulated=${() => setSimulated(true)} />`}
        </div>`}
    </div>`;
}

async function load(id) {
  const { story } = await api(`scheduler/servers/${id}/story`);
  if (story.status === "DELETED") return { story };
  try {
    const [{ server }, { actions }] = await Promise.all([
      compute(`servers/${id}`),
      api(`scheduler/servers/${id}/actions`),
    ]);
    return { story, server, verdicts: Object.fromEntries(actions.map((action) => [action.name, action])) };
  } catch (error) {
    if (error.status === 404) return { story }; // deleted since the first request
    throw error;
  }
}

function Tabs({ server, story, verdicts, current }) {
  const refusal = current.needs && reasonOf(verdicts[current.needs], server);
  const link = (tab) => html`
    <a href="#/servers/${server.id}/${tab.path}" aria-current=${tab === current}>${tab.title}</a>`;
  return html`
    <section class="panel stack">
      <nav class="tabs" aria-label="Story and consoles">${TABS.map(link)}</nav>
      ${refusal ? html`<p class="empty">${refusal}</p>` : html`<${current.content} server=${server} story=${story} />`}
    </section>`;
}
