/** The scheduler for administrators: capacity and "what if" above, hosts on the left, decisions on the right. */
import { Hosts } from "../map/hosts.js";
import { useMap } from "../map/live.js";
import { html, useEffect, useMemo, useRef, useState } from "../ui.js";
import { Problem } from "../widgets.js";
import { Curves } from "./curves.js";
import { Decision } from "./decision.js";
import { DecisionList, unfold, WHAT_IF } from "./decision-list.js";
import { useDecision, useDecisions, useDryRun } from "./live.js";
import { fatesAfter, notableHosts, stepsOf } from "./steps.js";
import { Capacity, useQuestion, WhatIf } from "./what-if.js";

export function CloudView({ chosen }) {
  const [excerpt, setExcerpt] = useState({ zone: "", search: "", offset: 0 });
  const [onlyFailed, setOnlyFailed] = useState(false);
  const [grouped, setGrouped] = useState(false);
  const cloudState = useRef();
  const question = useQuestion();
  const decisions = useDecisions(onlyFailed);
  const shown = useShownDecision(chosen, decisions.data, question, cloudState);
  const map = useMap({ ...excerpt, hosts: grouped ? notableHosts(shown.steps) : "" });
  cloudState.current = map.data && JSON.stringify(map.data.zones);
  useEffect(() => setGrouped(Boolean(map.data?.grouped)), [map.data]);
  useEffect(() => void (shown.decision?.id && revealWinner()), [shown.decision?.id]);
  return html`
    <div class="scheduler">
      <section class="panel ask">
        <${Capacity} question=${question} cloudState=${cloudState} />
        <${WhatIf} question=${question} zones=${map.data?.zones ?? []} onAsk=${() => unfold(WHAT_IF)} />
      </section>
      <div class="stack side">
        <${DecisionList} ...${{ decisions, onlyFailed, setOnlyFailed }} chosen=${shown.decision?.id ?? chosen}>
          ${shown.decision ? html`<${Decision} ...${shown} />` : html`<${Problem} error=${shown.error} />`}
        <//>
        <${Curves} map=${map.data} decisions=${decisions.data} />
      </div>
      <${Hosts} map=${map.data} error=${map.error} fateOf=${shown.fateOf} origin="from this decision"
        ...${{ excerpt, setExcerpt }} />
    </div>`;
}

/** Scroll to the chosen host, but only where the decision stays in sight beside it. */
function revealWinner() {
  if (getComputedStyle(document.querySelector(".scheduler .side")).position !== "sticky") return;
  document.querySelector(".host.winner")?.scrollIntoView({ block: "nearest" });
}

/** The unfolded decision, recorded or simulated. position: the step up to which it is played; null shows all. */
function useShownDecision(chosen, latest, question, cloudState) {
  const asked = chosen === WHAT_IF;
  const body = asked && question.request && { ...question.request, count: question.count, with_hosts: true };
  const simulated = useDryRun("simulate", body, cloudState);
  const recorded = useDecision(asked ? null : chosen, latest?.find((row) => String(row.id) === chosen)?.at);
  const { data, error } = asked ? simulated : recorded;
  const decision = error ? null : data?.decision;
  const steps = useMemo(() => (decision ? stepsOf(decision) : []), [decision]);
  const [wanted, setPosition] = useState(null);
  useEffect(() => setPosition(null), [chosen]);
  const position = wanted < steps.length ? wanted : null;
  const fateOf = useMemo(() => fatesAfter(steps.slice(0, (position ?? steps.length) + 1)), [steps, position]);
  return { decision, error, steps, position, setPosition, fateOf };
}
