/** The view Scheduler: the latest decisions. */
import { api } from "../api.js";
import { usePoll } from "../hooks.js";
import { html } from "../ui.js";

export default function Scheduler() {
  const { data } = usePoll(() => api("scheduler/decisions?limit=20"), 1000);
  return html`<ul>${data?.decisions.map((row) => html`<li>${row.flavor}: ${row.host ?? "no host"}</li>`)}</ul>`;
}
