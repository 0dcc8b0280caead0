// LDAP Sync: its profiles, and for one of them what a run would change, other filters on trial, and the last runs.

import { link } from '../lib/address.js';
import { get, part, useAction, useLoaded } from '../lib/api.js';
import { Confirm } from '../lib/dialog.js';
import { SCHEDULES, SetupLink, isIncomplete, useCanSetUp } from '../lib/ldap.js';
import {
  ChangeButton, CodeBlock, Command, EmptyState, Filters, IdLink, PAGE, PageHeader, Result, Tag, Time,
  annotation, counted, quoted, shown, split, table, useFirst,
} from '../lib/parts.js';
import { account } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

const BRANCH = 'conjur/ldap-sync';
/** @type {Record<SyncRun['outcome'], 'good' | 'warn' | 'bad' | 'plain'>} */
const TONES = { applied: 'good', unchanged: 'plain', stopped: 'warn', failed: 'bad' };

export function Profiles() {
  /** @type {import('../lib/api.js').Loaded<Resource[]>} */
  const found = useLoaded('', (signal) => get(`/resources/${part(account.value)}/webservice`, { query: { under: BRANCH }, signal }), ['policy']);
  const canSetUp = useCanSetUp().data;
  /** @param {Resource} profile */
  const cells = (profile) => {
    const name = split(profile.id)[1].slice(BRANCH.length + 1);
    const setting = (/** @type {string} */ key) => annotation(profile, `ldap-sync/${key}`);
    const schedule = setting('schedule') ?? '';
    return [
      html`<a href=${link('ldap-profile', name)}>${name}</a>`,
      setting('uri') ?? setting('host'),
      setting('base_dn'),
      isIncomplete(profile)
        ? html`${h(Tag, { tone: 'warn' }, 'Setup incomplete')} ${canSetUp && html`<a href=${link('ldap-setup', name)}>Resume setup</a>`}`
        : (SCHEDULES.get(schedule) ?? schedule),
    ];
  };
  const empty = h(
    EmptyState,
    { icon: 'sync', title: 'No sync profiles found', action: canSetUp && h(SetupLink, {}) },
    canSetUp ? 'Connect Active Directory, OpenLDAP or FreeIPA to import users and groups.' : 'You need the read privilege on a profile to view it.',
  );
  const columns = [{ name: 'Profile', sort: (/** @type {Resource} */ profile) => profile.id }, 'Directory', 'Base DN', 'Schedule'];
  const description = 'Keep users, groups and memberships in sync with your directory.';
  return html`${h(PageHeader, { title: 'LDAP Sync', description }, canSetUp && h(SetupLink, {}))}
    <section>${shown({ from: found, show: (profiles) => (profiles.length ? table('Profiles', columns, profiles, cells) : empty) })}</section>`;
}

/** @param {PageProps} props */
export function Profile({ address }) {
  const name = address.rest;
  const path = `/resources/${part(account.value)}/webservice/${part(`${BRANCH}/${name}`)}`;
  /** @type {import('../lib/api.js').Loaded<Resource>} */
  const found = useLoaded(name, (signal) => get(path, { query: { details: 'true' }, signal }), ['policy']);
  const description = found.data && annotation(found.data, 'ldap-sync/uri');
  return html`${h(PageHeader, { title: name, description, crumbs: [['LDAP Sync', link('ldap-sync')]] })}
    ${shown({
      from: found,
      rows: 8,
      needs: html`The profile <code>${name}</code> does not exist, or you do not have the <code>read</code> privilege on it.`,
      show: (profile) => h(Details, { address, profile }),
    })}`;
}

/** @param {PageProps & {profile: Resource}} props */
function Details({ address, profile }) {
  const name = address.rest;
  const path = `/ldap-sync/${part(account.value)}/${part(name)}`;
  const trial = [...address.query].filter(([key]) => key === 'user_filter' || key === 'group_filter');
  /** @type {import('../lib/api.js').Loaded<SyncPreview>} */
  const preview = useLoaded(String(trial), (signal) => get(path, { query: Object.fromEntries(trial), signal }));
  /** @type {import('../lib/api.js').Loaded<SyncRun[]>} */
  const runs = useLoaded('', (signal) => get(`${path}/runs`, { signal }), ['policy']);
  const [isAsking, setAsking] = useState(false);
  const action = useAction();
  /** @param {boolean} isForced */
  const run = (isForced) =>
    action.run(async () => {
      /** @type {SyncRun} */
      const done = await get(path, { method: 'POST', query: { force: String(isForced), removed_max: preview.data?.removed.length } }).finally(() => {
        preview.again();
        runs.again();
      });
      return `Sync complete: ${summary(done)}.`;
    });
  /** @param {SyncPreview} plan */
  function next({ guard, deleted }) {
    if (trial.length) {
      return html`<p>These filters apply only to the preview. To use them for syncs, add these annotations to the profile's webservice:</p>
        <pre>${trial.map(([key, value]) => `ldap-sync/${key}: ${JSON.stringify(value)}`).join('\n')}</pre>`;
    }
    if (!profile.privileges?.includes('update')) return html`<p>You need the <code>update</code> privilege to run this sync.</p>`;
    const warning = guard ? 'This sync exceeds the removal limit of the profile.' : deleted.length > 0 && `${counted(deleted.length, 'resource')} will be deleted.`;
    const onClick = () => (warning ? setAsking(true) : run(false));
    return html`<p class="buttons">${h(ChangeButton, { action, text: guard ? 'Sync anyway' : 'Sync now', isMain: !guard, onClick })}</p>
      ${isAsking && h(Confirm, { title: `Sync ${name}?`, name, text: 'Sync', confirm: () => run(Boolean(guard)), close: () => setAsking(false) }, warning)}`;
  }
  /** @param {SyncRun} one */
  const cells = (one) => [h(Time, { at: one.at }), h(IdLink, { id: one.by }), h(Tag, { tone: TONES[one.outcome] }, one.outcome), one.reason ?? summary(one)];

  return html`<section>
      <h2>Pending changes</h2>
      ${h(
        Filters,
        { address, again: preview.again, text: 'Preview' },
        html`<label>User filter (preview only) <input name="user_filter" placeholder=${annotation(profile, 'ldap-sync/user_filter')} /></label>
          <label>Group filter (preview only) <input name="group_filter" placeholder=${annotation(profile, 'ldap-sync/group_filter')} /></label>`,
      )}
      ${shown({
        from: preview,
        needs: html`You need the <code>execute</code> privilege on the profile to preview a sync. Only its owner can preview different filters.`,
        show: (plan) => html`${h(Preview, plan)}${!preview.isBusy && !preview.error && next(plan)}`,
      })}
      ${h(Result, { of: action })}
      ${h(Command, { text: `conclave user ldap-sync show ${quoted(name)}${trial.map(([key, value]) => ` --${key.replace('_', '-')} ${quoted(value)}`).join('')}` })}
    </section>
    <section>
      <h2>Recent runs</h2>
      ${shown({
        from: runs,
        needs: html`You need the <code>read</code> privilege on the profile to view its runs.`,
        show: (all) => (all.length ? table('Runs', ['Time', 'Actor', 'Result', 'Details'], all, cells) : html`<p>No runs yet.</p>`),
      })}
      ${h(Command, { text: `conclave user ldap-sync history ${quoted(name)}` })}
    </section>`;
}

/** @param {SyncRun} run */
const summary = ({ created, updated, removed, held }) => `${created} created, ${updated} updated, ${removed} removed${held ? `, ${held} held back` : ''}`;

/** @param {SyncPreview} props */
function Preview({ people, groups, guard, created, updated, removed, skipped, notes = [], changes }) {
  const gone = new Set(removed);
  /** @param {string[]} ids @param {'good' | 'plain' | 'bad'} tone @param {string} text */
  const rows = (ids, tone, text) => ids.map((id) => [split(id).join(' '), h(Tag, { tone }, text)]);
  const all = [
    ...rows(removed, 'bad', 'removed'),
    ...rows(created, 'good', 'created'),
    ...rows(updated.filter((id) => !gone.has(id)), 'plain', 'updated'),
    ...notes.map(({ what, reason }) => [split(what).join(' '), html`${h(Tag, { tone: 'plain' }, 'note')} ${reason}`]),
    ...skipped.map(({ what, reason }) => [what, html`${h(Tag, { tone: 'warn' }, 'skipped')} ${reason}`]),
  ];
  const { some, more } = useFirst(all, 'rows', PAGE);
  return html`<p role="status">The directory has ${counted(people, 'user')} and ${counted(groups, 'group')}.${!changes && ' No changes are pending.'}</p>
    ${guard && html`<p class="trouble"><strong>This sync exceeds the removal limit:</strong> ${guard}</p>`}
    ${all.length > 0 && table('Preview', ['Resource', 'Change'], some, (row) => row)} ${more}
    ${changes && html`<details><summary>View as policy</summary>${h(CodeBlock, { text: changes, label: 'Changes as policy' })}</details>`}`;
}
