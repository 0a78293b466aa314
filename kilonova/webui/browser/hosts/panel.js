/** The panel beside the map, and the addresses that choose its contents. */
import { html, useLayoutEffect } from "../ui.js";

/** The address of the view. query: host, plan, and the limits of a rebalancing. */
export const linkTo = (query) => `#/hosts?${new URLSearchParams(query)}`.replace(/\?$/, "");

export const open = (query) => void (location.hash = linkTo(query));

export const HostLink = ({ host }) => html`<a href=${linkTo({ host })}>${host}</a>`;

/** Take the keyboard to the panel, which may be a thousand cards away, or whose focused button is about to vanish. */
export function focusPanel() {
  document.querySelector(".host-view .side h2")?.focus({ preventScroll: true });
}

/** onClose: called for the button Close, and for Escape. */
export function Panel({ title, onClose, children }) {
  const onKeyDown = ({ key, target }) => key === "Escape" && !target.closest("dialog") && onClose?.();
  return html`
    <section class="panel stack side" aria-label=${title} onKeyDown=${onKeyDown}>
      <div class="row spread title">
        <h2 tabindex="-1">${title}</h2>${onClose && html`<button onClick=${onClose}>Close</button>`}
      </div>
      ${children}
    </section>`;
}

/** Mark the {servers, hosts} of a plan or a batch on the map, for as long as the component is shown. */
export function useMarks(setMarked, marked) {
  // The cleanup of a plain effect is deferred, and could remove the marks of the next panel.
  useLayoutEffect(() => {
    setMarked(marked);
    return () => setMarked(null);
  }, [marked]);
}
