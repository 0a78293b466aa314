/** Loading of data and style sheets, for all views. */
import { useEffect, useState } from "./ui.js";

const BACKOFF = 10; // a poll waits this many times as long as it took, so that a busy cloud is asked less often
const MAX_BACKOFF = 10_000;
const RETRY = 2000;

/**
 * Call `load(signal, previous)` now, when `dependencies` change, and every `interval` milliseconds (0: not again).
 * Even without an interval, it tries again after status 503 or a lost connection.
 * Hidden tabs do not poll. Returns {data, error, reload}; the last data stays until there is new data.
 */
export function usePoll(load, interval = 0, dependencies = []) {
  const [state, setState] = useState({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const controller = new AbortController();
    const changed = (old, news) => Object.keys(news).some((key) => news[key] !== old[key]);
    const report = (news) => setState((old) => (changed(old, news) ? { ...old, ...news } : old));
    poll(load, interval, controller.signal, report);
    return () => controller.abort();
  }, [round, interval, ...dependencies]);
  return { ...state, reload: () => setRound((number) => number + 1) };
}

async function poll(load, interval, signal, report) {
  let data;
  while (!signal.aborted) {
    const started = performance.now();
    let error;
    try {
      data = await load(signal, data);
    } catch (caught) {
      error = caught;
    }
    if (signal.aborted) return;
    report(error ? { error } : { data, error });
    if (!interval && ![0, 503].includes(error?.status)) return;
    await sleep(Math.max(interval || RETRY, Math.min(BACKOFF * (performance.now() - started), MAX_BACKOFF)));
    if (document.hidden) await new Promise((wake) => addEventListener("visibilitychange", wake, { once: true }));
  }
}

export const sleep = (milliseconds) => new Promise((wake) => setTimeout(wake, milliseconds));

/** Render again whenever `target` fires an event. */
export function useEvent(target, name) {
  const [, setLast] = useState();
  useEffect(() => {
    target.addEventListener(name, setLast);
    setLast({}); // it may have fired between the first rendering and now
    return () => target.removeEventListener(name, setLast);
  }, [target, name]);
}

function loadElement(tag, attributes) {
  return new Promise((onload, reject) => {
    const onerror = () => reject(new Error("A part of this page could not be loaded."));
    document.head.append(Object.assign(document.createElement(tag), attributes, { onload, onerror }));
  });
}

/** Add a style sheet, and wait for it. */
export const loadStyle = (href) => loadElement("link", { rel: "stylesheet", href });

/** Run a script that is no module, and wait for it. */
export const loadScript = (src) => loadElement("script", { src });
