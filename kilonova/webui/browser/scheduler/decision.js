/** One unfolded decision: the answer, the funnel, the ranking, and a player that goes through its stages. */
import { count, number } from "../format.js";
import { html, useEffect, useState } from "../ui.js";
import { stageOf } from "./steps.js";

const STEP_MILLISECONDS = 1800;

export function Decision({ decision, steps, position, setPosition }) {
  const { ranking, why } = stageOf(decision, "weighers");
  return html`
    <div class="stack">
      <p class="answer">${decision.answer}</p>
      <${Player} ...${{ decision, steps, position, setPosition }} />
      <${Funnel} steps=${steps} position=${position ?? steps.length} />
      ${why && ranking.length > 1 && html`<${Ranking} ranking=${ranking.slice(0, 3)} />`}
      ${decision.id && html`<a href="#/servers/${decision.servers[0]}">
        Story of the ${decision.server_count > 1 && "first "}server</a>`}
    </div>`;
}

/** A bar for each step that can drop hosts. Bars after `position` are still empty. */
function Funnel({ steps, position }) {
  const most = Math.max(1, ...steps.map((step) => step.bar?.after ?? 0));
  const width = (hosts) => ({ width: hosts > 0 ? `max(3px, ${(100 * hosts) / most}%)` : "0" });
  function row({ bar }, index) {
    if (!bar) return null;
    const reached = index <= position;
    const fallen = reached && !bar.won ? bar.before - bar.after : 0;
    const reason = ({ hosts, text }) => html`<p class="reason"><b>−${count(hosts, "host")}:</b> ${text}</p>`;
    return html`
      <li aria-current=${index === position ? "step" : null} class=${reached ? "" : "muted"}>
        <span title=${bar.title}>${bar.name}</span>
        <span class="track">
          <i class="lost" style=${width(fallen > 0 ? bar.before : 0)} />
          <i class=${bar.won ? "won" : "kept"} style=${width(reached ? bar.after : 0)} />
        </span>
        <b class="number ${bar.after ? "" : "bad"}">${reached && number(bar.after)}</b>
        ${fallen > 0 && bar.reasons.map(reason)}
      </li>`;
  }
  return html`<ol class="funnel" aria-label="Hosts left after each step">${steps.map(row)}</ol>`;
}

/** The numbers of hosts wherever they change: "24 → 4 → 0". */
function chain(steps) {
  const left = steps.filter((step) => step.bar).map((step) => step.bar.after);
  return left.filter((hosts, index) => index < 2 || hosts !== left[index - 1]).map(number).join(" → ");
}

function Player({ decision, steps, position, setPosition }) {
  const [playing, setPlaying] = useState(false);
  const next = position === steps.length - 1 ? null : (position ?? -1) + 1;
  const previous = position === 0 ? null : (position ?? steps.length) - 1;
  const go = (target, play = false) => {
    setPosition(target);
    setPlaying(play && target !== null);
  };
  useEffect(() => {
    const timer = playing && setTimeout(() => go(next, true), STEP_MILLISECONDS);
    return () => clearTimeout(timer);
  }, [playing, next]);
  return html`
    <div class="row spread">
      <b class="chain">${chain(steps.slice(0, (position ?? steps.length) + 1))}</b>
      <div class="row player">
        <button aria-label="Previous step" onClick=${() => go(previous)}>‹</button>
        <button class="primary" onClick=${() => go(position ?? 0, !playing)}>${playing ? "Pause" : "Play"}</button>
        <button aria-label="Next step" onClick=${() => go(next)}>›</button>
      </div>
    </div>
    ${position !== null && html`<${Caption} stages=${decision.stages} step=${steps[position]} />`}`;
}

function Caption({ stages, step: { stage, text, code } }) {
  return html`
    <div class="stack hint caption" role="status">
      <div class="stages">${stages.map((row) => html`<i class=${row.number <= stage.number ? "done" : ""} />`)}</div>
      <div class="row spread">
        <b>Stage ${stage.number} of ${stages.length}: ${stage.name}</b>
        ${stage.milliseconds > 0 && html`<span class="muted">${stage.milliseconds.toFixed(2)} ms</span>`}
      </div>
      <p>${text} ${code && html`<code>${code}</code>`}</p>
    </div>`;
}

/** The weights of the best hosts, by the weighers that gave any. */
function Ranking({ ranking }) {
  const weighers = Object.keys(ranking[0].shares).filter((name) => ranking.some((row) => row.shares[name]));
  const line = (title, weight) => html`
    <tr><th>${title}</th>${ranking.map((row) => html`<td class="number">${weight(row).toFixed(3)}</td>`)}</tr>`;
  return html`
    <details class="ranking">
      <summary>Weights of the best hosts</summary>
      <table>
        <thead><tr><th>Weigher</th>${ranking.map((row) => html`<th>${row.host}</th>`)}</tr></thead>
        <tbody>${weighers.map((name) => line(name.replace(/Weigher$/, ""), (row) => row.shares[name]))}</tbody>
        <tfoot>${line("Total", (row) => row.total)}</tfoot>
      </table>
    </details>`;
}
