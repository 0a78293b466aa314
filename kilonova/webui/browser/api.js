/**
 * Calls to the cloud's APIs, and the session.
 *
 * The token is in an encrypted cookie that scripts cannot read. Each call sends the cookie's key, which is kept in the
 * local storage of this origin, so that all its tabs share the session.
 */

const ROOT = new URL("..", import.meta.url);
const SESSION = `page/session/${location.port || (location.protocol === "https:" ? 443 : 80)}`;
const STORED = `kilonova-session ${ROOT.pathname}`; // lab clouds have the origin of their main cloud
const NOBODY = { user: null, project: null, admin: false, fixed_project: false };
const BUSY_RETRIES = 4;

/** Who is signed in, the APIs at this address, and whether it takes one-time keys, simulates guests, and answers. */
export const session = { ...NOBODY, services: [], keys: false, simulated: false, online: true, notice: null };

/** Fires "change" after `session` has changed. */
export const sessionEvents = new EventTarget();

/** A refused request. The status is 0 if there was no answer. */
export class ApiError extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** The key of the session's cookie. */
let key = null;

/** The check of the session that is in progress, which all refused requests share. */
let resumption = null;

/** The URL of a path such as "compute/v2.1/servers". */
export const url = (path) => new URL(path, ROOT).href;

/** Call an API and return the JSON body, or null. Options: method, body, headers, signal. Throws ApiError. */
export async function api(path, { headers, ...options } = {}) {
  const version = path.startsWith("compute/") && { "OpenStack-API-Version": "compute latest" };
  const call = () => send(`${SESSION}/${path}`, { ...options, headers: { ...version, ...headers } });
  const who = () => JSON.stringify([session.user?.name, session.project?.name]);
  const before = who();
  try {
    return await call();
  } catch (error) {
    if (error.status !== 401 || !session.user) throw error;
    await (resumption ??= resume().finally(() => (resumption = null)));
    if (who() !== before) throw error; // the request was meant for another project
    return call();
  }
}

/** Read a list or a quota from a service that may have another origin. name: see service_reads.py. */
export const read = (name, query, signal) => api(`read/${name}?${new URLSearchParams(query)}`, { signal });

/** Find out which APIs this address has. */
export async function discover() {
  update(await send("page/cloud"));
}

/** Sign in by "password", "credential" or "key". */
export async function signIn(method, body) {
  adopt(await changeSession(method, body));
}

/** Take up the stored session, if there is one. The cloud renews its token if it can. */
export async function resume() {
  const stored = (key = readStored());
  if (!stored) return update(NOBODY);
  try {
    const answer = await changeSession("resume");
    if (key === stored && readStored() === stored) adopt(answer);
  } catch (error) {
    if (error.status !== 401) throw error;
    if (readStored() !== stored) return resume(); // another tab has signed in or out meanwhile
    forget(error);
  }
}

/** Change the project of all tabs. */
export async function switchProject(id) {
  await resume(); // the token may have expired
  if (session.user) adopt(await changeSession("project", { id }));
}

/** Forget the key at once, which makes the cookie useless, and have the token revoked. */
export async function signOut() {
  const revocation = changeSession("sign-out");
  forget(null);
  await revocation.catch((error) => {
    const text = `You are signed out, but your token stays valid until it expires. ${error.message}`;
    if (error.status !== 401) update({ notice: new Error(text) });
  });
}

/** Change the session and tell its listeners. */
export function update(changes) {
  Object.assign(session, changes);
  sessionEvents.dispatchEvent(new Event("change"));
}

addEventListener("storage", (event) => [STORED, null].includes(event.key) && resume().catch(() => {}));

function adopt(answer) {
  key = answer.key;
  store(`${key} ${answer.session.project.id}`); // other tabs get an event only if the value changes
  update({ ...answer.session, notice: null });
}

function forget(notice) {
  key = null;
  store(null);
  update({ ...NOBODY, notice });
}

/** Where the browser forbids storage, the session ends with the tab. */
function readStored() {
  try {
    return localStorage.getItem(STORED)?.split(" ")[0] ?? null;
  } catch {
    return key;
  }
}

function store(value) {
  try {
    if (value) localStorage.setItem(STORED, value);
    else localStorage.removeItem(STORED);
  } catch {
    // see readStored
  }
}

/** The cloud passes only a few of these requests on at a time, and a browser may restore many tabs at once. */
async function changeSession(operation, body) {
  const headers = key && { "X-Kilonova-Session": key };
  for (let attempt = 1; ; attempt++) {
    try {
      return await send(`${SESSION}/${operation}`, { method: "POST", body, headers });
    } catch (error) {
      if (error.status !== 503 || attempt > BUSY_RETRIES) throw error;
      await new Promise((wake) => setTimeout(wake, attempt * (100 + 200 * Math.random())));
    }
  }
}

/** Like `api`, but for paths that need no sign-in. */
export async function send(path, { body, method = body === undefined ? "GET" : "POST", headers, signal } = {}) {
  const usual = {
    Accept: "application/json",
    "X-Kilonova-Page": "1",
    ...(session.user && { "X-Kilonova-Session": key, "X-Kilonova-Project": session.project.id }),
    ...(body !== undefined && { "Content-Type": "application/json" }),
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
