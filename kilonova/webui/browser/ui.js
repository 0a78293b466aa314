/** Preact and its hooks, with `html` templates instead of JSX, so that the page needs no build step. */
import { h } from "preact";
import htm from "./vendor/htm/htm.module.js";

export { Fragment, render } from "preact";
export * from "./vendor/preact/hooks.mjs";
export const html = htm.bind(h);

/** A message of the API, with the commands between its backticks as code. */
export const withCode = (text) => text.split(/`([^`]+)`/).map((part, at) => (at % 2 ? h("code", null, part) : part));
