/** Shows a JSON Schema as a nested list of fields. */
import { html } from "../ui.js";

/** Keywords of JSON Schema, each with the function that puts its value into words. */
const CONSTRAINTS = {
  const: (value) => JSON.stringify(value),
  enum: (values) => `one of ${values.map((value) => JSON.stringify(value)).join(", ")}`,
  format: String,
  minimum: (value) => `at least ${value}`,
  maximum: (value) => `at most ${value}`,
  maxLength: (value) => `up to ${value} characters`,
  maxItems: (value) => `up to ${value} items`,
  pattern: (value) => `matches ${value}`,
  description: String,
};

const alternativesOf = (schema) => schema.oneOf ?? schema.anyOf ?? [];

/** fields: a list of {name, schema, required, in, description}, like the parameters of OpenAPI. */
export function Fields({ fields }) {
  return fields.length > 0 && html`<ul class="schema">${fields.map((field) => html`<${Field} ...${field} />`)}</ul>`;
}

export function Schema({ schema }) {
  return html`<${Fields} fields=${fieldsOf(schema)} />`;
}

function Field({ name, schema, required, in: place, description }) {
  const constraints = Object.entries(CONSTRAINTS).map(([key, words]) => key in schema && words(schema[key]));
  const notes = [place && `in the ${place}`, ...constraints, description].filter(Boolean);
  return html`
    <li>
      <code>${name}</code> <span class="type">${typeOf(schema)}</span>
      ${required && html`<small class="warn"> required</small>`}
      <small class="muted"> ${notes.join("; ")}</small>
      <${Schema} schema=${schema} />
    </li>`;
}

function typeOf(schema) {
  if (schema.items) return `list of ${typeOf(schema.items) || "values"}`;
  const types = schema.type ?? schema.enum?.map((value) => typeof value) ?? alternativesOf(schema).map(typeOf);
  return [...new Set([types].flat())].join(" or ");
}

function fieldsOf(schema) {
  if (schema.items) return fieldsOf(schema.items);
  const { properties = {}, patternProperties = {}, additionalProperties, required = [] } = schema;
  const unnamed = [...Object.values(patternProperties), additionalProperties].filter((one) => typeof one === "object");
  return [
    ...Object.entries(properties).map(([name, inner]) => ({ name, schema: inner, required: required.includes(name) })),
    ...unnamed.map((inner) => ({ name: "<key>", schema: inner })),
    ...alternativesOf(schema).map((inner, index) => ({ name: index ? "or" : "either", schema: inner })),
  ];
}
