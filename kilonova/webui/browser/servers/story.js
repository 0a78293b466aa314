/** The story of a server: each action with its steps as bars on a time axis, the newest action first. */
import { session } from "../api.js";
import { timeOfDay } from "../format.js";
import { html } from "../ui.js";

const TONES = { done: "good", running: "warn", failed: "bad", abandoned: "bad", retried: "warn", interrupted: "warn" };

const duration = (seconds) => `${seconds.toFixed(seconds < 1 ? 3 : 1)} s`;
const badge = (result) => html`<span class="badge ${TONES[result] ?? ""}">${result}</span>`;

export function Story({ story }) {
  const action = (one, index) => html`<${Action} key=${one.request_id} action=${one} open=${index === 0} />`;
  return html`<div class="story">${story.actions.toReversed().map(action)}</div>`;
}

function Action({ action, open }) {
  const hasSteps = action.entries.some(({ kind }) => kind === "step");
  return html`
    <details open=${open}>
      <summary>
        <strong>${action.action}</strong> ${badge(action.result)}
        <span class="muted">${duration(action.seconds)}, at ${timeOfDay(action.started_at)}</span>
      </summary>
      ${action.summary && html`<p class="finding">${action.summary}</p>`}
      ${action.entries.length > 0 && html`<${Axis} action=${action} />`}
      <p class="muted request-id">
        ${!hasSteps && "The journal has no steps of this action. "}<code>${action.request_id}</code>
      </p>
    </details>`;
}

function Axis({ action }) {
  const firstOf = (attempt) => action.entries.find((entry) => entry.attempt === attempt);
  const startsAttempt = (entry) => entry.attempt > 1 && entry === firstOf(entry.attempt);
  return html`
    <div class="entry" aria-hidden="true">
      <span class="scale"><span>0</span><span>${duration(action.seconds)}</span></span>
    </div>
    <ol>
      ${action.entries.map((entry) => html`
        ${startsAttempt(entry) && html`<li class="attempt">Attempt ${entry.attempt}</li>`}
        <${Entry} entry=${entry} action=${action} />`)}
    </ol>`;
}

function Entry({ entry, action }) {
  const { kind, name, host, result, text, decision } = entry;
  const share = (seconds) => `${Math.min(100, (100 * seconds) / (action.seconds || 1))}%`;
  return html`
    <li class="entry" data-kind=${kind} data-result=${result}>
      <span class="what">
        ${decision && session.admin ? html`<a href="#/scheduler/${decision}">${name}</a>` : name}
        ${kind !== "wait" && kind !== "phase" && host && html`<small class="muted">${host}</small>`}
        ${result !== "done" && badge(result)}
      </span>
      <span class="lane"><span style=${{ left: share(entry.start), width: share(entry.seconds) }} /></span>
      <span class="number">${duration(entry.seconds)}</span>
      ${text && !action.summary.includes(text) && html`<span class="error bad">${text}</span>`}
    </li>`;
}
