/** Preact and its hooks, with `html` templates instead of JSX, so that the page needs no build step. */
import { h } from "preact";
import htm from "./vendor/htm/htm.module.js";

export { Fragment, render } from "preact";
export * from "./vendor/preact/hooks.module.js";
export const html = htm.bind(h);
