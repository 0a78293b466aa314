/** The view at /docs: the operations of all OpenAPI documents, with a search. It needs no login. */
import { count } from "../format.js";
import { loadStyle, usePoll } from "../hooks.js";
import { html, useState } from "../ui.js";
import { Problem } from "../widgets.js";
import { loadDocuments } from "./operations.js";
import { Fields, Schema } from "./schema.js";

await loadStyle(new URL("view.css", import.meta.url));

const TONES = { POST: "good", PUT: "warn", PATCH: "warn", DELETE: "bad" };

export default function Docs({ path: [chosen = ""] }) {
  const { data, error } = usePoll(loadDocuments);
  const [search, setSearch] = useState("");
  const documents = (data ?? []).map((document) => narrowed(document, search));
  const shown = documents.filter(({ service, operations }) => operations.length && (!chosen || service === chosen));
  const total = shown.flatMap(({ operations }) => operations).length;
  const tab = (service, title) => html`<a href="#/docs/${service}" aria-current=${service === chosen}>${title}</a>`;
  return html`
    <section class="panel stack docs">
      <div class="toolbar">
        <h2>API reference</h2>
        <span class="muted" role="status">${data ? count(total, "operation") : "Loading …"}</span>
        <input type="search" aria-label="Search" placeholder="Path, field or policy rule"
          onInput=${({ target }) => setSearch(target.value)} />
      </div>
      <nav class="tabs" aria-label="Services">
        ${tab("", "All")}
        ${documents.map(({ service, title, operations }) => tab(service, `${title} (${operations.length})`))}
      </nav>
      <${Problem} error=${error} />
      ${data && !total && html`<p class="empty">No operation matches.</p>`}
      ${shown.map((document) => html`<${Service} key=${document.service} ...${document} />`)}
    </section>`;
}

function narrowed(document, search) {
  const words = search.toLowerCase().split(" ");
  const operations = document.operations.filter(({ searchText }) => words.every((word) => searchText.includes(word)));
  return { ...document, operations };
}

function Service({ title, version, prefix, address, operations }) {
  return html`
    <div class="row">
      <h3>${title} ${version}</h3>
      <code class="muted">${prefix}</code>
      <a href=${address} target="_blank">openapi.json</a>
    </div>
    <div>
      ${operations.map((one) => html`<${Operation} key="${one.operationId} ${one.action}" operation=${one} />`)}
    </div>`;
}

function Operation({ operation }) {
  const [open, setOpen] = useState(false);
  const { method, path, action, summary } = operation;
  return html`
    <details class="expandable" onToggle=${({ target }) => setOpen(target.open)}>
      <summary>
        <span class="badge ${TONES[method] ?? ""}">${method}</span>
        <code>${path || "/"} <strong>${action}</strong></code>
        <span class="muted">${summary}</span>
      </summary>
      ${open && html`<${Details} ...${operation} />`}
    </details>`;
}

function Details({ description, policy, "x-versions": versions, parameters, body, responses }) {
  const errors = responses.filter(({ status }) => status >= 400);
  const successes = responses.filter(({ status }) => status < 400);
  return html`
    <div class="operation">
      <div class="stack">
        ${description && html`<p>${description}</p>`}
        ${parameters.length > 0 && html`<h4>Parameters</h4><${Fields} fields=${parameters} />`}
        ${body && html`<h4>Request body</h4><${Schema} schema=${body} />`}
      </div>
      <div class="stack">
        ${successes.map(({ status, description, schema }) => html`
          <h4>Response ${status} ${description}</h4>
          <${Schema} schema=${schema ?? {}} />`)}
        ${errors.length > 0 && html`
          <h4>Errors</h4>
          <p>${errors.map(({ status, description }) => `${status} ${description}`).join(", ")}</p>`}
        ${policy && html`<h4>Policy rule</h4><code>${policy}</code>`}
        ${versions && html`<h4>Microversions</h4><p>${versions}</p>`}
      </div>
    </div>`;
}
