/** The view Quotas: the project's limits and usage in Compute, and in the network and volume services. */
import { read, session } from "../api.js";
import { compute } from "../compute.js";
import { memory, number } from "../format.js";
import { loadStyle, usePoll } from "../hooks.js";
import { html } from "../ui.js";
import { PollProblem, toneOfFill } from "../widgets.js";

await loadStyle(new URL("view.css", import.meta.url));

const INTERVAL = 5000;
const FORMATS = { ram: memory, gigabytes: (amount) => `${number(amount)} GB` };

/** load: returns {limit, reserved, and in_use or used} by resource. labels: the resources to show. */
const SERVICES = [
  { title: "Compute",
    load: async (signal) => (await compute(`os-quota-sets/${session.project.id}/detail`, { signal })).quota_set,
    labels: { instances: "Servers", cores: "vCPUs", ram: "Memory", server_groups: "Server groups" } },
  { title: "Network",
    load: async (signal) => (await read("network-quota", {}, signal)).quota,
    labels: { network: "Networks", subnet: "Subnets", port: "Ports", router: "Routers", floatingip: "Floating IPs",
      security_group: "Security groups", security_group_rule: "Security group rules" } },
  { title: "Volumes",
    load: async (signal) => (await read("volume-quota", { usage: true }, signal)).quota_set,
    labels: { volumes: "Volumes", snapshots: "Snapshots", gigabytes: "Space" } },
];

export default function Quotas() {
  return html`
    <div class="stack">
      <h2>Quotas of project ${session.project.name}</h2>
      <div class="quotas">${SERVICES.map((service) => html`<${Service} ...${service} />`)}</div>
    </div>`;
}

function Service({ title, load, labels }) {
  const { data, error } = usePoll(load, INTERVAL);
  const quota = ([name, label]) => data?.[name] && html`
    <${Quota} label=${label} format=${FORMATS[name]} ...${data[name]} />`;
  return html`
    <section class="panel stack" aria-label=${title}>
      <h3>${title}</h3>
      <${PollProblem} error=${error} />
      <ul class="stack">${Object.entries(labels).map(quota)}</ul>
    </section>`;
}

function Quota({ label, format = number, limit, in_use, used = in_use, reserved = 0 }) {
  const taken = used + reserved;
  const most = limit < 0 ? "(no limit)" : `of ${format(limit)}`;
  const fill = limit < 0 ? 0 : limit ? Math.min(100, (100 * taken) / limit) : 100;
  return html`
    <li class="row spread">
      ${label}
      <span><b>${format(taken)}</b> <span class="muted">${most}</span></span>
      <span class="bar"><i class=${toneOfFill(fill)} style=${{ width: `${fill}%` }} /></span>
    </li>`;
}
