/** The form that describes a server, and how many more of that kind fit. */
import { session } from "../api.js";
import { compute, post, proxied } from "../compute.js";
import { count, memory, number } from "../format.js";
import { usePoll } from "../hooks.js";
import { html, useState } from "../ui.js";
import { Problem } from "../widgets.js";
import { unfold } from "./decision-list.js";
import { useDryRun } from "./live.js";

const RUNS_OUT = { VCPU: "vCPUs run out", MEMORY_MB: "memory runs out", DISK_GB: "disk runs out" };

/** The flavors that the user may see, smallest first. */
export async function loadFlavors(signal) {
  return (await compute("flavors/detail?is_public=none&sort_key=memory_mb", { signal })).flavors;
}

export const flavorOption = ({ id, name, vcpus, ram }) => html`
  <option key=${id} value=${id}>${name} · ${count(vcpus, "vCPU")}, ${memory(ram)}</option>`;

async function loadChoices(signal) {
  const [flavors, { images }, { server_groups: groups }] = await Promise.all([
    loadFlavors(signal),
    proxied("images?status=active", { signal }).catch(() => ({ images: [] })),
    compute("os-server-groups?all_projects=true", { signal }),
  ]);
  return { flavors, images, groups };
}

/** The state of the form. request: the body for the scheduler's API; null while the form is incomplete. */
export function useQuestion() {
  const { data: choices = { flavors: [], images: [], groups: [] }, error, reload } = usePoll(loadChoices);
  const [entered, setEntered] = useState({ zone: "", hints: "", count: "1" });
  const find = (rows, id) => rows.find((row) => row.id === id);
  const usual = choices.flavors.find((row) => row.ram >= 2048) ?? choices.flavors[0];
  const flavor = find(choices.flavors, entered.flavor) ?? usual;
  const [group, image] = [find(choices.groups, entered.group), find(choices.images, entered.image)];
  const request = flavor && {
    flavor: flavor.id,
    image: image?.id,
    availability_zone: entered.zone || undefined,
    hints: { ...parseHints(entered.hints), ...(group && { group: group.id }) },
    project_id: group?.project_id,
  };
  const values = { ...entered, flavor: flavor?.id, group: group?.id ?? "", image: image?.id ?? "" };
  const set = (name, value) => setEntered((old) => ({ ...old, [name]: value }));
  return { choices, error, reload, values, set, flavor, request, count: Number(entered.count) || 1 };
}

/** "a=1 b=2 b=3" as {a: "1", b: ["2", "3"]}. A value may have spaces, as JSON queries do. */
function parseHints(text) {
  const hints = new Map();
  for (const [, key, value] of text.trim().matchAll(/([\w:.-]+)=(.+?)(?=\s+[\w:.-]+=|$)/g)) {
    hints.set(key, hints.has(key) ? [hints.get(key), value].flat() : value);
  }
  return Object.fromEntries(hints);
}

export function Capacity({ question, cloudState }) {
  const { data, error } = useDryRun("capacity", question.request, cloudState);
  const capacity = error ? null : data?.capacity;
  return html`<${Fit} fits=${capacity?.fits} flavor=${question.flavor} note=${error?.message ?? noteOn(capacity)} />`;
}

function noteOn(capacity) {
  if (!capacity?.fits) return capacity?.answer;
  const first = capacity.limits[0]?.name;
  const cause = first in RUNS_OUT ? `${RUNS_OUT[first]} first` : first && `limited by ${first}`;
  return [`on ${count(capacity.hosts, "host")}`, cause].filter(Boolean).join("; ");
}

/** How many more servers of a flavor fit, in large figures. */
export const Fit = ({ fits, flavor, note }) => html`
  <div class="fit">
    <p>
      <strong class=${fits === 0 ? "bad" : "accent"}>${fits === undefined ? "–" : number(fits)}</strong>
      ${" more "}<b>${flavor?.name}</b> ${fits === 1 ? "fits" : "fit"}
    </p>
    <p class="muted">${note}</p>
  </div>`;

export function WhatIf({ question, zones, onAsk }) {
  const { choices, values, set, reload } = question;
  const [refusal, setRefusal] = useState();
  const [creating, setCreating] = useState(false);
  const bound = (name) => ({ name, value: values[name], onInput: (event) => set(name, event.target.value) });
  const option = ({ name, id = name, policy }) => html`
    <option key=${id} value=${id}>${name}${policy && ` · ${policy}`}</option>`;
  const select = (name, none, rows) => html`
    <select ...${bound(name)}><option value="">${none}</option>${rows.map(option)}</select>`;
  function ask(event) {
    event.preventDefault();
    setRefusal(null);
    onAsk();
  }
  async function create() {
    setCreating(true);
    await createServers(question).then(() => setRefusal(null), setRefusal);
    setCreating(false);
  }
  const reloadOnEntry = (event) => event.currentTarget.contains(event.relatedTarget) || reload();
  return html`
    <form class="fields what-if" aria-label="What if" onInput=${ask} onSubmit=${ask} onFocusIn=${reloadOnEntry}>
      <label class="wide">Flavor<select ...${bound("flavor")}>${choices.flavors.map(flavorOption)}</select></label>
      <label class="narrow">Servers<input type="number" min="1" max="1000" ...${bound("count")} /></label>
      <label>Zone${select("zone", "any", zones)}</label>
      <label>Group${select("group", "none", choices.groups)}</label>
      <label>Image${select("image", "any", choices.images)}</label>
      <label>Hints<input placeholder="key=value" title="key=value" pattern=".+=.+" ...${bound("hints")} /></label>
      <button class="primary">What if?</button>
      ${session.services.includes("lab") && html`
        <button type="button" title="Create these servers, without a network" disabled=${!question.request}
          aria-busy=${creating} onClick=${creating ? null : create}>Create</button>`}
      <${Problem} error=${refusal ?? question.error} />
    </form>`;
}

async function createServers({ request, flavor, choices, count: amount }) {
  const server = {
    name: `try-${flavor.name}`,
    flavorRef: flavor.id,
    imageRef: request.image ?? choices.images.at(-1)?.id,
    availability_zone: request.availability_zone,
    networks: "none",
    min_count: amount,
  };
  await post("servers", { server, "os:scheduler_hints": request.hints });
  unfold();
}
