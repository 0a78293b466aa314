/** Tables whose headings sort them. */
import { html } from "./ui.js";

/**
 * columns: {title, cell(row), sort, heading, class}. sort: the column's key in `order`, if it can be sorted.
 * heading: what to show instead of the title. order: {key, descending}.
 */
export function Table({ label, columns, rows, order, onOrder }) {
  function heading({ title, heading: content = title, sort, class: name }) {
    if (!sort) return html`<th class=${name}>${content}</th>`;
    const direction = order.key === sort ? (order.descending ? "descending" : "ascending") : null;
    return html`
      <th class=${name} aria-sort=${direction}>
        <button onClick=${() => onOrder({ key: sort, descending: direction === "ascending" })}>${content}</button>
      </th>`;
  }
  const line = (row) => html`
    <tr key=${row.id}>${columns.map((column) => html`<td class=${column.class}>${column.cell(row)}</td>`)}</tr>`;
  return html`
    <div class="scroll">
      <table class="list" aria-label=${label}>
        <thead><tr>${columns.map(heading)}</tr></thead>
        <tbody>${rows.map(line)}</tbody>
      </table>
    </div>`;
}
