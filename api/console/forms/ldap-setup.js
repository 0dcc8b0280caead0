// The LDAP wizard, and its last step, which stores the configuration and enables it.

import { link } from '../lib/address.js';
import { get, part, send, useAction, useLoaded } from '../lib/api.js';
import { Submit, formError, useDraft } from '../lib/form.js';
import { useCanSetUp } from '../lib/ldap.js';
import { CodeBlock, EmptyState, PageHeader, Result, Tag, quoted, shown } from '../lib/parts.js';
import { ChangePreview, generateLoads, sendLoad, usePolicyChange } from '../lib/policy-change.js';
import { account, look } from '../lib/session.js';
import { h, html, useLayoutEffect, useRef, useState } from '../lib/ui.js';
import { INITIAL, NO_GROUP, branches, editsAfterSync, editsBeforeSync, fieldsOf, secrets, syncPath } from './ldap-config.js';
import { Connection, Entries, Login, Search, checkName, submits } from './ldap-steps.js';

const STEPS = ['Connection', 'Users and groups', 'Login and access', 'Review and enable'];
/** After this many tasks, a changed selection would leave the earlier groups with their access. */
const TASKS_UNTIL_GRANTED = 4;

/** @param {PageProps} props */
export function LdapSetup({ address: { rest: name } }) {
  const canSetUp = useCanSetUp();
  const initial = useLoaded(name, async () => {
    const stored = name && (await checkName(name));
    return stored ? { ...INITIAL, ...fieldsOf(stored), name } : INITIAL;
  });
  const show = (/** @type {boolean} */ isAllowed) =>
    isAllowed
      ? shown({ from: initial, show: (fields) => h(Wizard, { initial: fields, draftKey: `ldap-setup/${name}` }) })
      : h(EmptyState, { icon: 'lock', title: 'Permission required' }, 'You need the create and update privileges on the root policy.');
  return html`${h(PageHeader, {
      title: 'Set up LDAP',
      description: 'Import users and groups, and enable login with directory passwords. Changes are saved only in the last step.',
      crumbs: [['Authentication methods', link('authenticators')]],
    })}
    ${shown({ from: canSetUp, show })}`;
}

/** @param {{initial: typeof INITIAL, draftKey: string}} props */
function Wizard({ initial, draftKey }) {
  const [draft, update, discard] = useDraft(draftKey, initial);
  const [enabled, setEnabled] = useState('');
  const heading = /** @type {{current: HTMLElement | null}} */ (useRef(null));
  useLayoutEffect(() => {
    // The button that had the focus is gone with its step.
    if (document.activeElement === document.body) heading.current?.focus();
  }, [draft.step, enabled]);
  function finish() {
    setEnabled(draft.name);
    discard();
  }
  const step = enabled ? STEPS.length : draft.step;
  const Step = [Connection, Search, Login][step];
  return html`<ol class="stepper" aria-label="Steps">
      ${STEPS.map((title, at) => html`<li aria-current=${at === step ? 'step' : undefined}>${title}</li>`)}
    </ol>
    <section class="ldap-step">
      <h2 tabindex="-1" ref=${heading}>${STEPS[step] ?? 'LDAP is enabled'}</h2>
      ${enabled ? h(Done, { name: enabled }) : Step ? h(Step, { draft, update }) : h(Review, { draft, update, finish, discard })}
    </section>`;
}

/** @param {{name: string}} props */
const Recovery = ({ name }) => html`<div class="callout warn">
  <p>By default, the console accepts only directory passwords while LDAP is enabled. Keep the API key of the admin user. If you are locked out,
    use it to log in with the CLI, and run this command:</p>
  ${h(CodeBlock, { text: `conclave authenticator disable -i ${quoted(`authn-ldap/${name}`)}`, label: 'recovery command' })}
</div>`;

/** @param {{name: string}} props */
const Done = ({ name }) => html`<div class="form">
  <p>Members of the selected groups can now log in. Before you log out, test your login in a private browser window.</p>
  ${h(Recovery, { name })}
  <p class="buttons">
    <a class="button main" href=${link('ldap-profile', name)}>View sync profile</a>
    <a class="button" href=${link('identity', `group/${branches(name)[0]}/users`)}>Manage who can log in</a>
  </p>
</div>`;

/** @param {import('./ldap-config.js').StepProps & {finish: () => void, discard: () => void}} props */
function Review({ draft, update, finish, discard }) {
  const { name, adminGroup, completed, tested } = draft;
  const [login, sync, branch] = branches(name);
  const change = usePolicyChange(editsBeforeSync(draft), { isUpdate: true, branch: 'root' });
  const grants = useLoaded('', (signal) => generateLoads(editsAfterSync(draft), 'root', signal));
  const action = useAction();
  const servicePath = `/authn-ldap/${part(name)}/${part(account.value)}`;

  async function storeSecrets() {
    for (const [id, body] of [...secrets(draft, login), ...secrets(draft, sync)]) {
      await send(`/secrets/${part(account.value)}/variable/${part(id)}`, { method: 'POST', body });
    }
  }
  async function grantAccess() {
    for (const load of grants.data ?? []) await sendLoad({ ...load, mode: 'update' });
  }
  async function verifyLogin() {
    const body = new URLSearchParams({ login: draft.username, password: draft.password });
    /** @type {LoginTest} */
    const report = await get(`${servicePath}/status`, { method: 'POST', query: { allow_disabled: 'true' }, body, isReadOnly: true });
    if (!report.fits) throw formError(`${draft.username} cannot log in: ${report.steps.find((step) => !step.fits)?.why}`);
  }
  /** Each can be repeated safely. @type {[string, () => Promise<unknown>][]} */
  const tasks = [
    ['Load the policy', () => checkName(name).then(() => change.apply())],
    ['Store the connection secrets', storeSecrets],
    ['Import users and groups', () => send(syncPath(name), { method: 'POST' })],
    ['Grant access to the selected groups', grantAccess],
    [`Verify that ${draft.username} can log in`, verifyLogin],
    ['Enable LDAP login', () => send(servicePath, { method: 'PATCH', body: new URLSearchParams({ enabled: 'true' }) })],
  ];
  async function enable() {
    for (let at = Math.max(completed, 0); at < tasks.length; at += 1) {
      update({ completed: at });
      await tasks[at][1]();
    }
    finish();
    await look().catch(() => null);
  }
  /** @param {number} at */
  const status = (at) =>
    at < completed ? h(Tag, { tone: 'good' }, 'Done') : at === completed && h(Tag, { tone: 'warn' }, action.isBusy ? 'In progress' : 'Incomplete');
  const isGranted = completed >= TASKS_UNTIL_GRANTED;
  const isReady = Boolean(grants.data) && (completed > 0 || change.isReady);
  const back = isGranted ? discard : () => update({ step: 2, completed: -1 });

  return html`<div class="form-layout">
      <form class="form" onSubmit=${submits(() => action.run(enable))}>
        <dl class="facts">
          <dt>Server</dt><dd>${draft.uri}</dd>
          <dt>Administrators</dt><dd>${adminGroup === NO_GROUP ? 'None' : `Members of ${adminGroup} receive all privileges of admin.`}</dd>
          <dt>Login groups</dt><dd>${[...new Set([adminGroup, ...draft.loginGroups])].filter((group) => group !== NO_GROUP).join(', ')}</dd>
        </dl>
        ${adminGroup === NO_GROUP && html`<p class="callout bad">Without an administrators group, you may lose administrative access to the console.</p>`}
        ${h(Recovery, { name })}
        <h3>Setup tasks</h3>
        <ol class="ldap-tasks">${tasks.map(([text], at) => html`<li>${text} ${status(at)}</li>`)}</ol>
        ${action.error && h(Result, { of: action })}
        ${completed > 0 && !action.isBusy &&
        html`<p>Setup is incomplete. The completed tasks are saved. You can resume now, or finish later on
          the ${isGranted ? 'Authentication methods' : 'LDAP Sync'} page.</p>`}
        <p class="buttons">
          <button type="button" disabled=${action.isBusy} onClick=${back}>${isGranted ? 'Start a new setup' : 'Back'}</button>
          ${h(Submit, { action, isReady, text: completed > 0 && !action.isBusy ? 'Resume setup' : 'Enable LDAP' })}
        </p>
      </form>
      <div class="preview">
        <h2>First sync</h2>
        <p>These users and groups will be imported into the policy <code>${branch}</code>.</p>
        ${tested && h(Entries, tested)}
        ${shown({
          from: grants,
          show: (loads) => html`<details>
            <summary>YAML loaded after the first sync</summary>
            ${loads.map(({ policy }) => h(CodeBlock, { text: policy, label: 'YAML loaded after the first sync' }))}
          </details>`,
        })}
      </div>
    </div>
    ${h(ChangePreview, { change })}`;
}
