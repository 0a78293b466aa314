/** Curves of the number of servers and of the time that decisions take. uPlot is loaded when they are opened. */
import { loadScript, loadStyle, usePoll } from "../hooks.js";
import { total } from "../map/hosts.js";
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from "../ui.js";
import { Problem } from "../widgets.js";

const HEIGHT = 150;
const WHOLE = [1, 10, 100, 1e3, 1e4, 1e5].flatMap((power) => [power, 2 * power, 5 * power]); // between ticks
const MOST_POINTS = 2000;

const vendored = (name) => new URL(`../vendor/uplot/${name}`, import.meta.url);
const loadLibrary = () =>
  Promise.all([loadScript(vendored("uPlot.iife.min.js")), loadStyle(vendored("uPlot.min.css"))]);

export function Curves({ map, decisions }) {
  const [open, setOpen] = useState(false);
  const [servers, setServers] = useState([]);
  const { data: loaded, error } = usePoll(async () => open && ("uPlot" in window || loadLibrary()), 0, [open]);
  useEffect(() => {
    const point = map && [Date.now() / 1000, total(map, (zone) => zone.server_count)];
    if (point) setServers((points) => [...points.slice(-MOST_POINTS), point]);
  }, [map]);
  const times = useMemo(() => (decisions ?? []).map((row) => [row.id, row.milliseconds]).reverse(), [decisions]);
  return html`
    <details class="panel curves" onToggle=${(event) => setOpen(event.target.open)}>
      <summary><b>Curves</b> <span class="muted">servers, time per decision</span></summary>
      <${Problem} error=${error} />
      ${loaded && html`
        <${Curve} title="Servers since this view was opened" x="Time" y="Servers" points=${servers} />
        <${Curve} title="Milliseconds per decision" x="Decision" y="ms" points=${times} />`}
    </details>`;
}

function Curve({ title, x, y, points }) {
  const [box, plot] = [useRef(), useRef()];
  useLayoutEffect(() => {
    const element = box.current;
    plot.current = new window.uPlot(options(element, x, y), [[], []], element);
    const observer = new ResizeObserver(() => plot.current.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    return () => {
      observer.disconnect();
      plot.current.destroy();
    };
  }, []);
  useLayoutEffect(() => plot.current.setData([0, 1].map((axis) => points.map((point) => point[axis]))), [points]);
  const redraw = () => plot.current.redraw(); // the colour has a transition, which tells of a new colour scheme
  return html`<h3>${title}</h3><div ref=${box} class="curve" onTransitionEnd=${redraw} />`;
}

/** A canvas knows no CSS variables, so the colours come from properties of its container. */
function options(element, x, y) {
  const colour = (property) => () => getComputedStyle(element)[property];
  const axis = { stroke: colour("color"), grid: { stroke: colour("outlineColor"), width: 1 }, ticks: { show: false } };
  const time = x === "Time";
  const line = { label: y, stroke: colour("caretColor"), width: 2 };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    scales: {
      x: { time, range: (_, low, high) => [low ?? 0, Math.max(high, low + (time ? 60 : 10))] },
      y: { range: (_, low, high) => [0, Math.max(4, 1.1 * high)] },
    },
    axes: [{ ...axis, size: 28, space: 80, ...(time ? { values: "{HH}:{mm}:{ss}" } : { incrs: WHOLE }) }, axis],
    series: [{ label: x }, time ? { ...line, paths: window.uPlot.paths.stepped({ align: 1 }) } : line],
  };
}
