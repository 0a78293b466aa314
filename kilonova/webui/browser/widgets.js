/** Small components that several views use. */
import { html, useState, withCode } from "./ui.js";

const TONES = {
  good: ["ACTIVE"],
  warn: ["BUILD", "REBUILD", "REBOOT", "HARD_REBOOT", "PASSWORD", "RESCUE"],
  accent: ["MIGRATING", "RESIZE", "VERIFY_RESIZE", "REVERT_RESIZE"],
  bad: ["ERROR", "UNKNOWN"],
};

/** The CSS class for the status of a server. */
export const toneOf = (status) => Object.keys(TONES).find((tone) => TONES[tone].includes(status)) ?? "muted";

/** The CSS class for a percentage of usage. */
export const toneOfFill = (fill) => (fill >= 95 ? "bad" : fill >= 75 ? "warn" : "accent");

/** The status of a server. */
export const Status = ({ status }) => html`<span class="badge ${toneOf(status)}">${status}</span>`;

/** The message of an error, if there is one. */
export const Problem = ({ error }) =>
  error ? html`<p class="problem" role="alert">${withCode(error.message)}</p>` : null;

/** The same for data that is polled, without a lost connection, which the header of the page shows already. */
export const PollProblem = ({ error }) => (error?.status === 0 ? null : html`<${Problem} error=${error} />`);

/** Copies a text. Where the browser forbids that, as on plain HTTP, it shows the text for copying by hand. */
export function CopyButton({ text, label = "Copy" }) {
  const [copied, setCopied] = useState(false);
  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(true);
      setTimeout(() => setCopied(false), 1500);
    } catch {
      prompt("Copy this text:", text);
    }
  }
  return html`<button type="button" aria-live="polite" onClick=${copy}>${copied ? "Copied" : label}</button>`;
}
