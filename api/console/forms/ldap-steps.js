// The steps of the LDAP wizard that test the directory. They store nothing.

import { get, part, useAction, useLoaded } from '../lib/api.js';
import { Field, formError, useDebounced } from '../lib/form.js';
import { SCHEDULES, isIncomplete } from '../lib/ldap.js';
import { Waiting, counted, split, useFirst } from '../lib/parts.js';
import { account } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';
import { NO_GROUP, PRESETS, branches, domains, fieldsOf, runTest, syncSettings, testRequest } from './ldap-config.js';

/** @typedef {import('./ldap-config.js').StepProps} StepProps */

const REQUIRED = { required: true };
const PASSWORD = { type: 'password', autocomplete: 'new-password' };

/** @param {StepProps} props @returns {(key: keyof StepProps['draft'], label: string, rest?: object) => unknown} */
const fields = ({ draft, update }) => (key, label, rest) =>
  h(Field, { label, value: String(draft[key]), onChange: (value) => update({ [key]: value }), ...rest });

/** @param {(event: SubmitEvent) => unknown} handle */
export const submits = (handle) => (/** @type {SubmitEvent} */ event) => {
  event.preventDefault();
  handle(event);
};

/** @param {string} title @param {Error} [error] */
const failure = (title, error) =>
  error && html`<p class="callout bad" role="alert"><strong>${title}:</strong> ${error.message.replace(/^(LDAP directory error|the profile cannot be used): /, '')}</p>`;

/** @param {StepProps} props @param {boolean} isReady */
const navigation = ({ draft, update }, isReady) => html`<p class="buttons">
  <button type="button" onClick=${() => update({ step: draft.step - 1 })}>Back</button>
  <button class="main" aria-disabled=${String(!isReady)}>Continue</button>
</p>`;

/** Returns the annotations of an incomplete setup, and refuses any other use of the name. @param {string} name */
export async function checkName(name) {
  const ids = branches(name);
  /** @type {Resource[][]} */
  const lists = await Promise.all(
    ['webservice', 'policy'].map((kind) => get(`/resources/${part(account.value)}/${kind}`, { query: { words: `ldap ${name}` } })),
  );
  const existing = lists.flat().filter(({ id }) => ids.includes(split(id)[1]));
  const profile = existing.find(isIncomplete);
  if (existing.length && !profile) throw formError(`${split(existing[0].id).join(' ')} already exists. Choose a different name.`);
  const services = existing.filter(({ id }) => split(id)[0] === 'webservice');
  return profile && Object.fromEntries(services.flatMap((one) => one.annotations).map((one) => [one.name, one.value]));
}

/** @param {StepProps} props */
export function Connection(props) {
  const { draft, update } = props;
  const field = fields(props);
  const action = useAction();
  const [passed, setPassed] = useState('');
  const request = testRequest(draft, 'connection');
  const onSubmit = submits(({ submitter }) =>
    action.run(async () => {
      setPassed('');
      const stored = await checkName(draft.name);
      // Groups that are already imported keep their names.
      if (stored && !draft.stored && fieldsOf(stored).preset === draft.preset) update({ groupAttribute: fieldsOf(stored).groupAttribute });
      update({ stored });
      await runTest(draft.name, request);
      setPassed(request);
      if (submitter?.matches('.main')) update({ step: 1 });
    }),
  );
  /** @param {{target: HTMLInputElement}} event */
  const upload = async ({ target: { files } }) => files?.[0] && update({ caCert: await files[0].text() });
  return html`<form class="form" onSubmit=${onSubmit}>
    <div class="form-row">
      ${field('preset', 'Directory type', {
        options: Object.fromEntries(Object.entries(PRESETS).map(([key, { label }]) => [key, label])),
        onChange: (/** @type {string} */ preset) => update({ preset, ...PRESETS[preset].fields }),
        hint: 'Sets the default search filters.',
      })}
      ${field('name', 'Name', { ...REQUIRED, pattern: '(?!status$)[\\w\\-]+', hint: 'Use letters, digits, hyphens and underscores.' })}
    </div>
    <div class="form-row">
      ${field('uri', 'Server URL', {
        ...REQUIRED,
        placeholder: 'ldaps://ldap.example.com',
        hint: 'Use ldaps:// for TLS or ldap:// for StartTLS. Separate multiple servers with spaces.',
      })}
      ${field('baseDn', 'Base DN', { ...REQUIRED, placeholder: 'dc=example,dc=com', hint: 'The distinguished name (DN) of the directory root.' })}
    </div>
    <div class="form-row">
      ${field('bindDn', 'Bind DN', {
        required: draft.bindPassword !== '',
        placeholder: `${PRESETS[draft.preset].bind},${draft.baseDn || 'dc=example,dc=com'}`,
        hint: 'A service account that can read users and groups. Leave empty to search anonymously.',
      })}
      ${field('bindPassword', 'Bind password', { ...PASSWORD, required: draft.bindDn.trim() !== '' })}
    </div>
    ${draft.preset === 'ad' &&
    field('domain', 'NetBIOS domain (optional)', { placeholder: domains(draft), hint: 'Users can log in as user, user@example.com or DOMAIN\\user.' })}
    ${field('caCert', 'CA certificate', {
      rows: 3,
      hint: 'If the directory uses a private CA, paste or upload its certificate in PEM format.',
      children: html`<input type="file" aria-label="CA certificate file" onChange=${upload} />`,
    })}
    <div role="status">
      ${action.isBusy ? 'Connecting…' : passed === request && html`<p class="callout good">Connection successful.</p>`}
    </div>
    ${failure('Test failed', action.error)}
    <p class="buttons">
      <button aria-disabled=${String(action.isBusy)}>Test connection</button>
      <button class="main" aria-disabled=${String(action.isBusy)}>Continue</button>
    </p>
  </form>`;
}

/** @param {{noun: string, names: string[], total: number}} props */
function Names({ noun, names, total }) {
  const { some, more } = useFirst(names, `${noun}s`);
  return html`<h3>${counted(total, noun)}</h3>
    <ul class="ldap-names">${some.map((name) => html`<li>${name}</li>`)}</ul>
    ${more || (total > names.length && html`<p class="hint">Only the first ${names.length} are shown.</p>`)}`;
}

/** @param {LdapTestResult} props */
export function Entries({ users, user_count, groups, group_count, skipped, skipped_count }) {
  return html`${h(Names, { noun: 'user', names: users, total: user_count })} ${h(Names, { noun: 'group', names: groups, total: group_count })}
    ${skipped_count > 0 &&
    html`<details>
      <summary>Skipped entries (${skipped_count})</summary>
      <ul class="list">${skipped.map(({ what, reason }) => html`<li><code>${what}</code>: ${reason}</li>`)}</ul>
    </details>`}`;
}

/** @param {StepProps} props */
export function Search(props) {
  const { draft, update } = props;
  const field = fields(props);
  const wanted = testRequest(draft, 'search');
  const request = useDebounced(wanted);
  const { data, error, again } = useLoaded(request, async (signal) => ({ ...(await runTest(draft.name, request, signal)), request }));
  const isCurrent = data?.request === wanted;
  const isReady = isCurrent && data.user_count > 0 && data.group_count > 0;
  const defaults = syncSettings(draft);
  return html`<div class="form-layout">
    <form class="form" onSubmit=${submits(() => isReady && update({ step: 2 }))}>
      ${field('userBase', 'User base DN (optional)', { placeholder: defaults.user_base_dn })}
      ${field('userFilter', 'User filter', { ...REQUIRED, rows: 3, hint: 'Users who no longer match are disabled at the next sync.' })}
      ${field('attribute', 'Username attribute', { ...REQUIRED, hint: 'Choose an attribute that users cannot modify.' })}
      ${field('groupBase', 'Group base DN (optional)', { placeholder: defaults.group_base_dn })}
      ${field('groupFilter', 'Group filter', { ...REQUIRED, rows: 3 })}
      ${field('groupAttribute', 'Group name attribute', { ...REQUIRED, hint: 'Choose an attribute whose values are unique.' })}
      ${field('schedule', 'Sync schedule', { options: Object.fromEntries(SCHEDULES) })} ${navigation(props, isReady)}
    </form>
    <div class="preview" aria-live="polite" aria-busy=${String(!isCurrent && !error)}>
      <h2>Search results</h2>
      ${error ? html`${failure('Search failed', error)}<button onClick=${again}>Try again</button>` : data ? h(Entries, data) : h(Waiting, { rows: 3 })}
      ${isCurrent && !isReady && html`<p class="callout warn">At least one user and one group are required. Check the directory type, base DNs and filters.</p>`}
    </div>
  </div>`;
}

/** @param {StepProps} props */
export function Login(props) {
  const { draft, update } = props;
  const field = fields(props);
  const action = useAction();
  const request = testRequest(draft, 'login');
  const user = draft.tested?.request === request ? draft.tested.user : undefined;
  async function test() {
    update({ tested: null });
    const result = await runTest(draft.name, request);
    const own = result.user?.groups ?? [];
    update({
      tested: { ...result, request },
      adminGroup: [NO_GROUP, ...own].includes(draft.adminGroup) ? draft.adminGroup : '',
      loginGroups: draft.loginGroups.filter((group) => [...own, ...result.groups].includes(group)),
    });
  }
  const canLogIn = user?.groups.some((group) => group === draft.adminGroup || draft.loginGroups.includes(group)) ?? false;
  return html`<form class="form" onSubmit=${submits(() => action.run(test))}>
      <p>Enter your own directory credentials to verify that you will be able to log in. The password stays in this browser tab for the final check, and is never saved.</p>
      <div class="form-row">
        ${field('username', 'Directory username', REQUIRED)} ${field('password', 'Directory password', { ...REQUIRED, ...PASSWORD })}
      </div>
      <p class="buttons"><button aria-disabled=${String(action.isBusy)}>Test login</button></p>
      <div role="status">${user && html`<p class="callout good">Login successful. ${user.name} is a member of ${counted(user.groups.length, 'group')}.</p>`}</div>
      ${failure('Login failed', action.error)}
    </form>
    <form class="form" onSubmit=${submits(() => canLogIn && update({ step: 3 }))}>
      ${user && h(Groups, { ...props, own: user.groups })}
      ${user && !canLogIn && html`<p class="hint">To continue, select a group that contains ${user.name}, or test a different user.</p>`}
      ${navigation(props, canLogIn)}
    </form>`;
}

/** @param {StepProps & {own: string[]}} props `own`: the groups of the tested user */
function Groups({ draft, update, own }) {
  const { loginGroups, adminGroup, tested } = draft;
  const names = [...new Set([...own, ...(tested?.groups ?? [])])];
  const { some, more } = useFirst(names, 'groups');
  /** @param {string} group */
  function checkbox(group) {
    const isChecked = loginGroups.includes(group);
    const toggle = () => update({ loginGroups: isChecked ? loginGroups.filter((other) => other !== group) : [...loginGroups, group] });
    return html`<label class="check">
      <input type="checkbox" checked=${isChecked || group === adminGroup} disabled=${group === adminGroup} onChange=${toggle} />${group}
    </label>`;
  }
  return html`${fields({ draft, update })('adminGroup', 'Administrators group', {
      ...REQUIRED,
      options: { '': 'Select a group', ...Object.fromEntries(own.map((group) => [group, group])), [NO_GROUP]: 'None' },
      hint: 'Members receive all privileges of the built-in admin user, which cannot log in through LDAP.',
    })}
    <fieldset class="ldap-groups">
      <legend>Groups that can log in</legend>
      ${some.map(checkbox)}
      ${more || (names.length < (tested?.group_count ?? 0) && html`<p class="hint">Some groups are not shown. You can add them after setup.</p>`)}
    </fieldset>`;
}
