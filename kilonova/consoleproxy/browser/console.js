// What the pages of all consoles have in common.

const REFUSED = "The console cannot be opened. Its address may have expired: get a new one.";

// The address of the websocket, from the address of the page. `path` is relative to the host, as for noVNC's own pages.
export function websocketAddress() {
    const asked = new URLSearchParams(location.search);
    const address = new URL(location.origin);
    address.protocol = location.protocol === "https:" ? "wss:" : "ws:";
    const [path, query] = (asked.get("path") ?? "").split("?");
    address.pathname = asked.has("path") ? path : location.pathname;
    address.search = asked.has("path") ? query ?? "" : new URLSearchParams({ token: asked.get("token") ?? "" });
    return address.href;
}

export function show(text) {
    document.getElementById("status").textContent = text;
}

// wasOpen: whether the console was open before the connection ended.
export function showEnd(wasOpen) {
    show(wasOpen ? "The connection has ended." : REFUSED);
}

// A console takes all keys, also Tab. Shift+F6 moves the focus out of it, for users without a mouse.
function leaveConsole(event) {
    if (event.key !== "F6" || !event.shiftKey) return;
    event.preventDefault();
    event.stopPropagation();
    const status = document.getElementById("status");
    status.tabIndex = -1;
    status.focus();
}
addEventListener("keydown", leaveConsole, { capture: true });
