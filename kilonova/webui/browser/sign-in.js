/** The form for a password or an application credential. */
import { session, signIn, update } from "./api.js";
import { html, useState } from "./ui.js";
import { CopyButton, Problem } from "./widgets.js";

const METHODS = {
  password: {
    title: "Password",
    fields: [
      { label: "User", name: "user", autocomplete: "username" },
      { label: "Password", name: "password", type: "password", autocomplete: "current-password" },
      { label: "Project", name: "project", required: false, placeholder: "same as the user" },
      { label: "Domain", name: "domain", defaultValue: "Default" },
    ],
  },
  credential: {
    title: "Application credential",
    fields: [
      { label: "Credential ID", name: "id", autocomplete: "username" },
      { label: "Secret", name: "secret", type: "password", autocomplete: "current-password" },
    ],
  },
};

export function SignIn() {
  const [method, setMethod] = useState("password");
  const [busy, setBusy] = useState(false);
  async function submit(event) {
    event.preventDefault();
    const values = Object.fromEntries(new FormData(event.target));
    if (method === "password") values.project ||= values.user;
    setBusy(true);
    await signIn(method, values).catch((notice) => update({ notice }));
    setBusy(false);
  }
  const choice = ([name, { title }]) => html`
    <button type="button" aria-pressed=${name === method} onClick=${() => setMethod(name)}>${title}</button>`;
  const field = ({ label, ...input }) => html`
    <label key=${input.name}>${label}<input required autocapitalize="none" ...${input} /></label>`;
  return html`
    <form class="panel stack sign-in" onSubmit=${submit}>
      <h2>Sign in to this cloud</h2>
      <${Problem} error=${session.notice} />
      ${session.keys && html`<${NewKey} />`}
      <div class="segments">${Object.entries(METHODS).map(choice)}</div>
      <div class="fields">${METHODS[method].fields.map(field)}</div>
      <button class="primary" disabled=${busy}>Sign in</button>
      <p class="muted">All tabs of this browser stay signed in until you sign out or the session expires.</p>
    </form>`;
}

const NewKey = () => html`
  <div class="stack hint">
    <p>Is this your cloud? This command opens it without a password:</p>
    <div class="row spread"><code>kilonova page</code><${CopyButton} text="kilonova page" /></div>
    <p class="muted">Add <code>--state-dir</code> if you started the cloud with it.</p>
  </div>`;
