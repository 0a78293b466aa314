/** The shell of the page: navigation, colour scheme, and the view that the address names. */
import { discover, session, sessionEvents, signIn, signOut, update } from "./api.js";
import { useEvent, usePoll } from "./hooks.js";
import { SignIn } from "./sign-in.js";
import { html, render, useEffect, useErrorBoundary } from "./ui.js";
import { VIEWS } from "./views.js";
import { Problem } from "./widgets.js";

function Page() {
  useEvent(window, "hashchange");
  useEvent(sessionEvents, "change");
  const [name, ...path] = route();
  const views = VIEWS.filter((row) => (session.token ? (row.shown?.(session) ?? true) : row.open));
  const view = views.find((row) => row.path === name) ?? (session.token ? views[0] : null);
  const title = view?.title ?? "Sign in";
  useEffect(() => void (document.title = `${title} · Kilonova`), [title]);
  return html`
    <${Header} views=${views} current=${view} />
    <main>
      <h1 class="visually-hidden">${title}</h1>
      ${view ? html`<${View} key=${view.path + session.user?.id} view=${view} path=${path} />` : html`<${SignIn} />`}
    </main>`;
}

/** The segments after `#/`. Without them, the last segment of the path names the view, as in /docs. */
function route() {
  try {
    return (location.hash.slice(2) || location.pathname.split("/").pop()).split("/").map(decodeURIComponent);
  } catch {
    return [];
  }
}

function Header({ views, current }) {
  const link = (row) => html`<a href="#/${row.path}" aria-current=${row === current ? "page" : null}>${row.title}</a>`;
  const who = () => `${session.user.name} · project ${session.project.name}`;
  return html`
    <header class="top">
      <a class="brand" href="#/${VIEWS[0].path}"><img src="page/icon.svg" alt="" />Kilonova</a>
      <nav aria-label="Views">${views.map(link)}</nav>
      <div class="row account">
        <span role="status">${!session.online && html`<span class="badge bad">No connection, retrying</span>`}</span>
        ${session.token && html`<span class="muted who">${who()}</span>`}
        <button class="quiet" aria-label="Switch between dark and light" onClick=${switchScheme}>◐</button>
        ${session.token && html`<button class="quiet" onClick=${signOut}>Sign out</button>`}
        ${!session.token && current && html`<a href="#/${VIEWS[0].path}">Sign in</a>`}
      </div>
    </header>`;
}

function View({ view, path }) {
  const { data: module, error } = usePoll(view.load);
  const [defect] = useErrorBoundary((caught) => reportError(caught));
  if (error || defect) return html`<${Problem} error=${error ?? defect} />`;
  return module && html`<${module.default} path=${path} />`;
}

function switchScheme() {
  const { style } = document.documentElement;
  const dark = style.colorScheme ? style.colorScheme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  style.colorScheme = dark ? "light" : "dark";
}

/** Sign in with the one-time key in the address, if there is one, and take it out of the address bar. */
async function redeemKey() {
  const key = location.hash.match(/^#key=(\w+)/)?.[1];
  if (!key) return;
  history.replaceState(null, "", location.pathname);
  await signIn("key", { key });
}

const notify = (notice) => update({ notice });
addEventListener("hashchange", () => redeemKey().catch(notify));
await Promise.all([discover().catch(notify), redeemKey().catch(notify)]);
document.body.replaceChildren();
render(html`<${Page} />`, document.body);
