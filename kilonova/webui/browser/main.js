/** The shell of the page: navigation, colour scheme, and the view that the address names. */
import { discover, resume, session, sessionEvents, signIn, signOut, update } from "./api.js";
import { Problems } from "./health.js";
import { useEvent, usePoll } from "./hooks.js";
import { ProjectSwitch } from "./projects.js";
import { SignIn } from "./sign-in.js";
import { html, render, useEffect, useErrorBoundary, useState } from "./ui.js";
import { VIEWS } from "./views.js";
import { Problem } from "./widgets.js";

function Page() {
  useEvent(window, "hashchange");
  useEvent(sessionEvents, "change");
  const { path: [name, ...path], query } = route();
  const views = VIEWS.filter((row) => (session.user ? (row.shown?.(session) ?? true) : row.open));
  const view = views.find((row) => row.path === name) ?? (session.user ? views[0] : null);
  const title = view?.title ?? "Sign in";
  useEffect(() => void (document.title = `${title} · Kilonova`), [title]);
  return html`
    <${Header} views=${views} current=${view} />
    <main key="${session.user?.name} ${session.project?.name} ${session.admin}">
      <h1 class="visually-hidden">${title}</h1>
      ${session.user && html`<${Problem} error=${session.notice} /><${Problems} />`}
      ${view ? html`<${View} key=${view.path} ...${{ view, path, query }} />` : html`<${SignIn} />`}
    </main>`;
}

/** The segments and the query after `#/`. Without them, the last segment of the path names the view, as in /docs. */
function route() {
  const [segments, query] = (location.hash.slice(2) || location.pathname.split("/").pop()).split("?");
  try {
    return { path: segments.split("/").map(decodeURIComponent), query: Object.fromEntries(new URLSearchParams(query)) };
  } catch {
    return { path: [], query: {} };
  }
}

function Header({ views, current }) {
  const link = (row) => html`<a href="#/${row.path}" aria-current=${row === current ? "page" : null}>${row.title}</a>`;
  const [open, setOpen] = useState(false); // the menu that holds navigation and account on a narrow screen
  function closeByKey({ key, currentTarget }) {
    if (key !== "Escape" || !open) return;
    setOpen(false);
    currentTarget.querySelector(".menu").focus();
  }
  return html`
    <header class="top ${current && !open ? "folded" : ""}" onKeyDown=${closeByKey}>
      <a class="brand" href="#/${VIEWS[0].path}"><img src="page/icon.svg" alt="" />Kilonova</a>
      ${current && html`
        <button class="menu" aria-expanded=${open} aria-label="Menu: ${current.title}" onClick=${() => setOpen(!open)}>
          ${current.title}
        </button>`}
      <nav aria-label="Views" onClick=${() => setOpen(false)}>${views.map(link)}</nav>
      <div class="row account">
        <span role="status">${!session.online && html`<span class="badge bad">No connection, retrying</span>`}</span>
        ${session.user && html`
          <${ProjectSwitch} key=${session.user.id} onError=${notify} />
          <span class="muted who">User <b>${session.user.name}</b></span>`}
        <button class="quiet" aria-label="Switch between dark and light" onClick=${switchScheme}>◐</button>
        ${session.user && html`<button class="quiet" onClick=${signOut}>Sign out</button>`}
        ${!session.user && current && html`<a href="#/${VIEWS[0].path}">Sign in</a>`}
      </div>
    </header>`;
}

function View({ view, ...address }) {
  const { data: module, error } = usePoll(view.load);
  const [defect] = useErrorBoundary((caught) => reportError(caught));
  if (error || defect) return html`<${Problem} error=${error ?? defect} />`;
  return module && html`<${module.default} ...${address} />`;
}

function switchScheme() {
  const { style } = document.documentElement;
  const dark = style.colorScheme ? style.colorScheme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  style.colorScheme = dark ? "light" : "dark";
}

/**
 * Sign in with the one-time key in the address, and take it out of the address bar. Without a key, or with one that
 * has been used, take up the stored session.
 */
async function enter() {
  const key = location.hash.match(/^#key=(\w+)/)?.[1];
  if (!key) return resume();
  history.replaceState(null, "", location.pathname);
  try {
    await signIn("key", { key });
  } catch (error) {
    await resume();
    if (!session.user) throw error;
  }
}

const notify = (notice) => update({ notice });
addEventListener("hashchange", () => {
  if (location.hash.startsWith("#key=")) enter().catch(notify);
  else if (session.user && session.notice) notify(null);
});
await Promise.all([discover().catch(notify), enter().catch(notify)]);
document.body.replaceChildren();
render(html`<${Page} />`, document.body);
