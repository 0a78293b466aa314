/**
 * The console log, the serial console and the screen of a server.
 *
 * The last two are the console proxy's own pages in a frame, so xterm.js and noVNC are loaded only on demand.
 */
import { post } from "../compute.js";
import { usePoll } from "../hooks.js";
import { html, useEffect, useRef } from "../ui.js";
import { Problem } from "../widgets.js";
import { act } from "./action-rows.js";

const LOG_LINES = 1000;

export function ConsoleLog({ server }) {
  const load = () => act(server, "os-getConsoleOutput", { length: LOG_LINES });
  const { data, error, reload } = usePoll(load, 0, [server.updated]);
  const log = useRef();
  useEffect(() => {
    log.current.scrollTop = log.current.scrollHeight;
  }, [data]);
  return html`
    <div class="row"><button onClick=${reload}>Refresh</button></div>
    <${Problem} error=${error} />
    <pre ref=${log} class="console" tabindex="0" role="log" aria-label="Console log">${data?.output}</pre>`;
}

export function SerialConsole({ server }) {
  return html`<${Console} server=${server} title="Serial console" protocol="serial" type="serial" />`;
}

export function Screen({ server }) {
  return html`<${Console} server=${server} title="Screen" protocol="vnc" type="novnc" />`;
}

function Console({ server, title, protocol, type }) {
  const load = () => post(`servers/${server.id}/remote-consoles`, { remote_console: { protocol, type } });
  const { data, error, reload } = usePoll(load, 0, [server.status, server.hostId]);
  const address = data && !error && pageOf(data.remote_console.url);
  return html`
    <div class="row">
      <button onClick=${reload}>Reconnect</button>
      ${address && html`<a href=${address} target="_blank" rel="noreferrer">Open in a new tab</a>`}
      <span class="muted">The console takes all keys. Shift+F6 leaves it.</span>
    </div>
    <${Problem} error=${error} />
    ${address && html`<iframe key=${address} class="console" title=${title} src=${address} />`}`;
}

/** The API names the websocket of a serial console. The proxy has a page for it at the same place. */
function pageOf(url) {
  if (!url.startsWith("ws")) return url;
  const page = new URL(url.replace(/^ws/, "http"));
  page.pathname = page.pathname.replace(/\/?$/, "/serial.html");
  return page.href;
}
