/** The session's project and its switch, the names of other projects, and whether lists show all projects. */
import { read, session, switchProject, update } from "./api.js";
import { usePoll } from "./hooks.js";
import { html, useState } from "./ui.js";

const INTERVAL = 15_000;
const STORED = "kilonova-one-project";

/** The tab remembers the choice across a reload, unless the browser forbids storage. */
function withStorage(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}

session.oneProject = withStorage((storage) => storage.getItem(STORED)) === "true";

/** Choose whether an administrator's lists show only the session's project. */
export function showOneProject(oneProject) {
  withStorage((storage) => storage.setItem(STORED, oneProject));
  update({ oneProject });
}

/** Whether lists show all projects, which they do for administrators unless these have chosen one. */
export const showsAll = () => session.admin && !session.oneProject;

/** The end of a list's heading. */
export const scopeName = () => (showsAll() ? "all projects" : `project ${session.project.name}`);

export function ProjectSwitch({ onError }) {
  const { project, user, fixed_project: fixed } = session;
  const load = async (signal) => (fixed ? [] : (await read("own-projects", {}, signal)).projects);
  const { data = [] } = usePoll(load, INTERVAL, [user.id, fixed]);
  const [wanted, setWanted] = useState();
  const projects = [project, ...data.filter(({ id, enabled }) => id !== project.id && enabled)];
  async function choose({ target }) {
    setWanted(target.value);
    try {
      await switchProject(target.value);
      showOneProject(true);
    } catch (error) {
      onError(error);
    }
    setWanted(null);
  }
  const option = ({ id, name }) => html`<option key=${id} value=${id}>${name}</option>`;
  if (projects.length === 1) return html`<span class="project muted">Project <b>${project.name}</b></span>`;
  return html`
    <label class="project muted">Project
      <select value=${wanted ?? project.id} onChange=${choose}>
        ${projects.sort((a, b) => a.name.localeCompare(b.name)).map(option)}
      </select>
    </label>`;
}

/** Lets an administrator choose between all projects and the session's. */
export function Scope() {
  const choice = (label, oneProject) => html`
    <button aria-pressed=${oneProject !== showsAll()} onClick=${() => showOneProject(oneProject)}>${label}</button>`;
  return session.admin && html`
    <div class="segments">${choice("All projects", false)}${choice("This project", true)}</div>`;
}

/** A function from a project's id to its name. It returns the id if the user may not know the name. */
export function useProjectNames() {
  async function load(signal) {
    const { projects } = session.admin ? await read("projects", {}, signal) : { projects: [] };
    return new Map([session.project, ...projects].map(({ id, name }) => [id, name]));
  }
  const { data, error } = usePoll(load, INTERVAL);
  return (id) => data?.get(id) ?? (data || error ? id : "");
}
