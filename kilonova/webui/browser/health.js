/** The summary of problems above each view, and the status of a server together with that of its host. */
import { api, session, update } from "./api.js";
import { compute, HOST } from "./compute.js";
import { count, number } from "./format.js";
import { usePoll } from "./hooks.js";
import { showOneProject } from "./projects.js";
import { html, useEffect } from "./ui.js";
import { Status } from "./widgets.js";

const INTERVAL = 2500;
const MOST_NAMES = 3;
const MOST_ERRORS = 100; // that are counted for a user
const HOST_STATUSES = { DOWN: "down", UNKNOWN: "down", MAINTENANCE: "disabled" };

/** The label and tone of each state of a host but "up". */
export const HOST_STATES = {
  down: { label: "down", phrase: "down", tone: "bad" },
  disabled: { label: "maintenance", phrase: "in maintenance", tone: "warn" },
};

/** The entry of a host that is down or disabled: {name, state, reason, servers}. Only administrators get them. */
export const troubleOf = (name) => session.troubledHosts?.find((host) => host.name === name);

/** "down", "disabled" or undefined. The API's `host_status` alone would hide that a disabled host is down too. */
export const hostStateOf = (server) => troubleOf(server[HOST])?.state ?? HOST_STATUSES[server.host_status];

export const HostDown = () => html`<span class="badge bad">host down</span>`;

/** A host that is down cannot report on its servers, so their status is only the last known one. */
export function ServerStatus({ server, hostState = hostStateOf(server) }) {
  if (hostState === "down") return html`<${HostDown} /> <small class="muted">was ${server.status}</small>`;
  return html`
    <${Status} status=${server.status} />
    ${hostState && html` <span class="badge warn">host in maintenance</span>`}`;
}

export function Problems() {
  const { data, error } = usePoll(session.admin ? loadForCloud : loadForProject, INTERVAL);
  const hosts = JSON.stringify(data?.hosts ?? []);
  useEffect(() => update({ troubledHosts: JSON.parse(hosts) }), [hosts]);
  const unknown = error?.status > 401 && item("muted", "Problems are unknown", error.message);
  const items = [unknown, ...(data ? itemsOf(data) : [])].filter(Boolean);
  return items.length > 0 && html`<section class="problems" aria-label="Problems"><ul>${items}</ul></section>`;
}

async function loadForCloud(signal) {
  const [{ problems }, { faults }] = await Promise.all([
    api("scheduler/problems", { signal }),
    session.services.includes("lab") ? api("lab/faults", { signal }) : {},
  ]);
  return { ...problems, faults };
}

async function loadForProject(signal) {
  const { servers } = await compute(`servers?status=ERROR&limit=${MOST_ERRORS}`, { signal });
  return { servers_in_error: servers.length, capped: servers.length === MOST_ERRORS };
}

const item = (tone, title, detail) => html`
  <li class=${tone}><b>${title}</b> ${detail && html`<span>${detail}</span>`}</li>`;

/** The numbers are those of the whole cloud, so the list must not hide other projects. */
const serversLink = (query, text) => html`
  <a href="#/servers?${new URLSearchParams(query)}" onClick=${() => showOneProject(false)}>${text}</a>`;

function itemsOf({ hosts = [], cells_down = [], faults = [], servers_in_error: errors, capped, ...totals }) {
  const inError = `${capped ? "At least " : ""}${count(errors, "server")} in ERROR`;
  return [
    cells_down.length > 0 && item("bad", `${count(cells_down.length, "cell")} down`, cells_down.join(", ")),
    hostsItem("down", totals.hosts_down, hosts),
    errors > 0 && item("bad", serversLink({ status: "ERROR" }, inError)),
    hostsItem("disabled", totals.hosts_disabled, hosts),
    faults.length > 0 && item("accent", html`<a href="#/laboratory">${count(faults.length, "active fault")}</a>`,
      [...new Set(faults.map(({ kind }) => kind))].join(", ")),
  ];
}

function hostsItem(state, total, hosts) {
  if (!total) return null;
  const { phrase, tone } = HOST_STATES[state];
  const shown = hosts.filter((host) => host.state === state).slice(0, MOST_NAMES);
  const host = ({ name, servers }, index) => html`
    ${index > 0 && ", "}${name}${servers > 0 && html` (${serversLink({ host: name }, count(servers, "server"))})`}`;
  const more = total > shown.length && shown.length > 0 && ` and ${number(total - shown.length)} more`;
  return item(tone, html`<a href="#/hosts">${count(total, "host")} ${phrase}</a>`, [shown.map(host), more]);
}
