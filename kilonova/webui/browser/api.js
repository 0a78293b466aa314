/** Calls to the cloud's APIs, and the session. The token is in this module's memory and nowhere else. */

const ROOT = new URL("..", import.meta.url);
const NOBODY = { token: null, user: null, project: null, admin: false, next_key: null };

/** Who is signed in, the APIs at this address, whether it takes one-time keys, and whether it answers. */
export const session = { ...NOBODY, services: [], keys: false, online: true, notice: null };

/** Fires "change" after `session` has changed. */
export const sessionEvents = new EventTarget();

/** A refused request. The status is 0 if there was no answer. */
export class ApiError extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** The URL of a path such as "compute/v2.1/servers". */
export const url = (path) => new URL(path, ROOT).href;

/** Call an API and return the JSON body, or null. Options: method, body, headers, signal. Throws ApiError. */
export async function api(path, options) {
  const { token } = session;
  try {
    return await send(path, options);
  } catch (error) {
    if (error.status !== 401 || !token) throw error;
    if (token === session.token) await (renewal ??= renew().finally(() => (renewal = null)));
    if (!session.token) throw error;
    return send(path, options);
  }
}

/** Find out which APIs this address has. */
export async function discover() {
  update(await send("page/cloud"));
}

/** Sign in by "password", "credential" or "key". */
export async function signIn(method, body) {
  const answer = await send(`page/sign-in/${method}`, { body });
  update({ ...NOBODY, ...answer.session, notice: null });
}

/** Forget the token at once, and have it revoked if the cloud answers. */
export function signOut() {
  send("page/sign-out", { method: "POST" }).catch(() => {});
  update(NOBODY);
}

/** Change the session and tell its listeners. */
export function update(changes) {
  Object.assign(session, changes);
  sessionEvents.dispatchEvent(new Event("change"));
}

/** The renewal in progress, which all refused requests share, because a key works only once. */
let renewal = null;

/** Replace a token that has expired or was lost in a reset. Without a key, the user must sign in again. */
async function renew() {
  try {
    if (session.next_key) return await signIn("key", { key: session.next_key });
  } catch (error) {
    if (error.status !== 401) throw error;
  }
  update({ ...NOBODY, notice: new Error("Your session has ended. Sign in again to go on where you were.") });
}

async function send(path, { body, method = body === undefined ? "GET" : "POST", headers, signal } = {}) {
  const usual = {
    Accept: "application/json",
    "X-Kilonova-Page": "1",
    ...(session.token && { "X-Auth-Token": session.token }),
    ...(body !== undefined && { "Content-Type": "application/json" }),
    ...(path.startsWith("compute/") && { "OpenStack-API-Version": "compute latest" }),
  };
  const request = { method, signal, cache: "no-store", headers: { ...usual, ...headers }, body: JSON.stringify(body) };
  const response = await fetch(url(path), request).catch(() => signal?.throwIfAborted());
  if (session.online !== Boolean(response)) update({ online: Boolean(response) });
  if (!response) throw new ApiError(0, "The cloud does not answer.");
  const answer = await response.json().catch(() => signal?.throwIfAborted() ?? null);
  if (!response.ok) throw new ApiError(response.status, messageOf(answer) ?? `The cloud answered ${response.status}.`);
  return answer;
}

/** The message in an error body of any OpenStack service. */
function messageOf(body) {
  return body?.message ?? body?.errors?.[0]?.detail ?? Object.values(body ?? {})[0]?.message;
}
