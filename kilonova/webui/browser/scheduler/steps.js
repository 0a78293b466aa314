/**
 * Turns the document of a decision into steps, from which the funnel, the player and the marks on hosts are drawn.
 *
 * A step has: stage (of the document), text (what happened), and optionally bar {name, before, after, reasons},
 * fates (pairs of a host and its {kind, label, text}), and others (the fate of all hosts that no step names).
 * A fate is what the decision did with a host: kind is the CSS class of its card, label its badge, text its tooltip.
 */
import { count, memory, number } from "../format.js";

const PASSED = { kind: "passed", text: "No filter dropped it." };

/** For each stage, a function (stage, decision, hosts left) that returns its steps. */
const STAGES = {
  request,
  "request filters": ({ added }) => [{
    text: added.map((row) => `${row.name} adds ${row.text}.`).join(" ") || "No request filter adds a condition.",
  }],
  query: ({ query }) => [{ text: "The scheduler asks Placement for hosts with room.", code: readable(query) }],
  candidates,
  "host states": ({ hosts }) => (hosts ? [{ text: `The scheduler reads the state of ${count(hosts, "host")}.` }] : []),
  filters,
  weighers,
  claim,
};

/** The steps of a decision that was read `with_hosts`. */
export function stepsOf(decision) {
  const steps = [];
  for (const stage of decision.stages) {
    const left = steps.findLast((step) => step.bar)?.bar.after;
    steps.push(...(STAGES[stage.name]?.(stage, decision, left) ?? []).map((step) => ({ ...step, stage })));
  }
  return steps;
}

/** A function that returns the fate of a host after these steps, if it has one. */
export function fatesAfter(steps) {
  const fates = new Map(steps.flatMap((step) => step.fates ?? []));
  const others = steps.find((step) => step.others)?.others;
  return (host) => fates.get(host) ?? others;
}

/** A few hosts of each step, for a cloud that is too large to show all. */
export function notableHosts(steps) {
  const ofStep = ({ fates = [] }) => fates.filter(([, fate]) => fate.label).slice(-12).map(([host]) => host);
  return [...new Set(steps.toReversed().flatMap(ofStep))].slice(0, 30);
}

export const stageOf = (decision, name) => decision.stages.find((stage) => stage.name === name);

/** "ServerGroupAffinityFilter" as "Group Affinity". */
const shortName = (name) => name.replace(/^Server|Filter$/g, "").replace(/(?<=[a-z])(?=[A-Z])/g, " ");
const readable = (query) => [...new URLSearchParams(query)].map((pair) => pair.join("=")).join(" & ");
const each = (hosts, fate) => hosts.map((host) => [host, fate]);
const joined = (reasons) => reasons.map((reason) => reason.text).join("; ");

function request({ spec }, decision) {
  const all = stageOf(decision, "candidates").all_hosts ?? stageOf(decision, "host states").hosts;
  const needs = [
    spec && `each with ${count(spec.flavor.vcpus, "vCPU")} and ${memory(spec.flavor.memory_mb)}`,
    spec?.availability_zone && `in the zone ${spec.availability_zone}`,
    spec?.group && `in a group with ${spec.group.policy}`,
  ];
  const text = [`The conductor needs a host for ${count(decision.server_count, "server")}`, ...needs.filter(Boolean)];
  return [{ text: `${text.join(", ")}.`, bar: { name: "All hosts", before: all, after: all, reasons: [] } }];
}

function candidates({ shortage, candidates: offered }, decision, before) {
  const after = stageOf(decision, "host states").hosts;
  const reasons = shortage?.reasons ?? [{ hosts: before - after, text: whyNotOffered(decision, offered) }];
  const fate = (text) => ({ kind: "absent", label: "not offered", text: `Placement did not offer it: ${text}.` });
  const named = decision.hosts.candidates;
  return [{
    text: `Placement offers ${number(after)} of ${count(before, "host")}.`,
    bar: { name: "Placement", before, after, reasons },
    fates: [...each(named, PASSED), ...(shortage?.first ?? []).map((row) => [row.host, fate(row.text)])],
    others: named.length === after ? fate(joined(reasons)) : undefined, // very large records name only some hosts
  }];
}

/** Placement does not say why it leaves a host out, so this lists what the query asked for. */
function whyNotOffered(decision, offered) {
  const query = new URLSearchParams(stageOf(decision, "query").query);
  const zone = stageOf(decision, "request").spec?.availability_zone;
  const causes = [
    offered >= (query.get("limit") ?? Infinity) && `beyond the limit of ${count(offered, "candidate")}`,
    query.has("in_tree") && "not the requested host",
    query.has("member_of") && `outside ${zone ? `the zone ${zone}` : "the allowed aggregates"}`,
    query.has("required") && "without the required traits",
    "too full",
    "disabled",
  ];
  return new Intl.ListFormat("en", { type: "disjunction" }).format(causes.filter(Boolean));
}

/** All filters for the first server. If a later server found no host, also what dropped its hosts. */
function filters({ rounds: [first, last] }, decision, left) {
  const [droppedFirst, droppedLast] = decision.hosts.dropped;
  const steps = (first?.filters ?? []).map((row) => filter(row, droppedFirst));
  const decisive = (last?.filters ?? []).filter((row) => row.after < row.before);
  if (!decisive.length) return steps;
  const [before, after] = [steps.at(-1)?.bar.after ?? left, decisive[0].before];
  const reasons = [{ hosts: before - after, text: "taken or ruled out by earlier servers of this request" }];
  const text = "The first servers get hosts, and the filters run again for each further one.";
  const between = { text, bar: after < before ? { name: "Earlier servers", before, after, reasons } : undefined };
  return [...steps, between, ...decisive.map((row) => filter(row, droppedLast))];
}

function filter(row, dropped) {
  const name = shortName(row.name);
  const fate = (text) => ({ kind: "fallen", label: name, text: `${row.name} dropped it: ${text}.` });
  const fallen = row.before - row.after;
  return {
    text: `${row.name} drops ${fallen ? number(fallen) : "none"} of ${count(row.before, "host")}.`,
    bar: { ...row, name, title: row.name },
    fates: [
      ...each(dropped[row.name] ?? [], fate(joined(row.reasons))),
      ...row.first.map((refusal) => [refusal.host, fate(refusal.text)]),
    ],
  };
}

function weighers({ ranking, why }) {
  if (!why) return [];
  const fate = ({ host, total }, index) => [host, {
    kind: "passed",
    label: index < 3 ? `rank ${index + 1}` : undefined,
    text: `It is number ${index + 1} of the ranking, with a weight of ${total.toFixed(3)}.`,
  }];
  return [{ text: `The weighers rank the hosts. ${why}`, fates: ranking.map(fate) }];
}

function claim({ winners, alternates, released, tries }, decision, before) {
  const hosts = [...new Set(Object.values(winners))];
  const refused = tries.filter((row) => !row.taken).map((row) => row.host);
  const reasons = hosts.length ? [] : [{ hosts: before, text: decision.explanation ?? decision.failure }];
  return [{
    text: decision.answer,
    bar: before ? { name: "Chosen", before, after: hosts.length, reasons, won: hosts.length > 0 } : undefined,
    fates: [
      ...each(refused, { kind: "fallen", label: "claim refused", text: "Its room was taken in the meantime." }),
      ...each(released, { kind: "alternate", label: "released", text: "It was chosen, but the whole request failed." }),
      ...each(alternates, { kind: "alternate", label: "alternate", text: "It is tried if the build fails." }),
      ...each(hosts, { kind: "winner", label: "chosen", text: "The scheduler chose it." }),
    ],
  }];
}
