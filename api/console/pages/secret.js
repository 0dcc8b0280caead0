// The page of one secret: its value, who has access, and who has read it.

import { DeleteButton } from '../forms/delete.js';
import { Move } from '../forms/move.js';
import { AccessCard } from '../forms/secret-access.js';
import { NewValue, RestoreVersion, Value, Versions } from '../forms/secret-value.js';
import { address as currentAddress, go, link } from '../lib/address.js';
import { get, part, useLoaded } from '../lib/api.js';
import { crumbsAbove } from '../lib/folders.js';
import { LeaseCard } from '../lib/leases.js';
import { About, Card, Command, CopyButton, EmptyState, PageHeader, Time, annotation, isDynamic, local, quoted, shown } from '../lib/parts.js';
import { Readers } from '../lib/readers.js';
import { NEEDS, Records, findRecords } from '../lib/records.js';
import { hasPolicyPrivilege, newestVersion } from '../lib/secrets.js';
import { account, addsSecrets, session } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

/** @param {PageProps} props */
export function Secret({ address }) {
  const name = address.rest;
  const path = `/resources/${part(account.value)}/variable/${part(name)}`;
  /** @type {import('../lib/api.js').Loaded<Resource>} */
  const found = useLoaded(name, (signal) => get(path, { query: { details: 'true' }, signal }), ['policy', 'values']);
  const version = Number(address.query.get('version')) || 0;
  const [dialog, setDialog] = useState('');
  const [lastSave, setLastSave] = useState({ count: 0, message: '' });
  const mayManage = found.data && hasPolicyPrivilege(found.data, 'update');
  const mayMove = found.data && addsSecrets() && !isDynamic(found.data) && (mayManage || !found.data.policy) && ['execute', 'update'].every((one) => found.data?.privileges?.includes(one));
  const seesAudit = session.value?.sees.audit;
  const close = () => setDialog('');

  /** Returns to the current version, and hides a value that is now outdated. */
  function saved(message = '') {
    const { page, rest, query } = currentAddress.value;
    if (page === 'secret' && rest === name) go(link(page, name, { ...Object.fromEntries(query), version: undefined }), true);
    setLastSave(({ count }) => ({ count: count + 1, message }));
    found.again();
  }

  /** @param {Resource} secret */
  function value({ secrets: versions = [], privileges = [] }) {
    if (!versions.length) return h(EmptyState, { icon: 'key', title: 'No value yet.' }, 'Applications cannot read this secret until it has a value.');
    if (!privileges.includes('execute')) return [missing('execute', 'read'), h(Versions, { versions })];
    const restore = privileges.includes('update') ? () => setDialog('restore') : undefined;
    return h(Value, { key: lastSave.count, name, version, versions, refresh: found.again, restore });
  }

  /** @param {Resource} secret */
  const valueCards = (secret) => html`${h(Card, { title: 'Value' }, value(secret))}
    ${h(Card, { title: 'Update value' }, secret.privileges?.includes('update') ? h(NewValue, { key: name, name, newest: newestVersion(secret), saved, isResultHidden: Boolean(lastSave.message) }) : missing('update', 'change'))}`;

  /** @param {Resource} secret */
  const show = (secret) => html`<p role="status" class=${lastSave.message && 'callout good'}>${lastSave.message}</p>
    <div class="cards">
      ${isDynamic(secret) ? h(DynamicCards, { name, secret }) : valueCards(secret)}
      ${h(AccessCard, { address, secret })}
      ${(seesAudit || mayManage) && h(Card, { title: 'Readers', isWide: true }, h(Readers, { id: secret.id }))}
      ${seesAudit && h(Card, { title: 'Recent activity', isWide: true }, h(Activity, { id: secret.id }))}
      ${h(Card, { title: 'Details', isWide: true }, h(Details, { secret }))}
    </div>
    ${dialog === 'restore' && h(RestoreVersion, { name, version, newest: newestVersion(secret), saved, close })}
    ${dialog === 'move' && h(Move, { from: name, close })}`;

  const needs = html`The secret <code>${name}</code> does not exist, or you do not have the <code>read</code> privilege on it.`;
  return html`${h(
    PageHeader,
    { title: name, crumbs: crumbsAbove(name), description: found.data && annotation(found.data, 'description') },
    h(CopyButton, { text: name, label: 'name' }),
    mayMove && html`<button type="button" onClick=${() => setDialog('move')}>Rename</button>`,
    h(DeleteButton, { resource: found.data }),
  )}
  ${shown({ from: found, rows: 12, needs, show })}`;
}

/** @param {string} privilege @param {string} verb */
const missing = (privilege, verb) => html`<p class="soft">You need the <code>${privilege}</code> privilege to ${verb} this secret.</p>`;

/** @param {{name: string, secret: Resource}} props */
function DynamicCards({ name, secret }) {
  const usage = secret.privileges?.includes('execute') ? h(Command, { text: `conclave secret get ${quoted(name)}` }) : missing('execute', 'read');
  const issuer = html`<code>${annotation(secret, 'dynamic/issuer')}</code>`;
  const text = html`<p>This secret has no stored value. The issuer ${issuer} generates temporary credentials each time it is read.</p>`;
  return html`${h(Card, { title: 'Dynamic secret', isWide: true }, text, usage)}
    ${annotation(secret, 'dynamic/role') && h(LeaseCard, { title: 'Current leases', filter: { variable: name } })}`;
}

/** @param {{secret: Resource}} props */
function Details({ secret }) {
  const current = secret.secrets?.at(-1);
  const times = Object.entries({ Updated: current?.created_at, 'Next rotation': current?.expires_at });
  return h(About, { of: secret }, times.map(([label, at]) => at && html`<dt>${label}</dt><dd>${h(Time, { at })}</dd>`));
}

/** @param {{id: string}} props */
function Activity({ id }) {
  const activity = useLoaded(id, (signal) => findRecords(id, { except: 'resource,policy,check,audit', limit: 10 }, signal), ['audit']);
  return shown({
    from: activity,
    needs: NEEDS,
    show: ({ records, searched_back_to: since }) => html`${records.length ? h(Records, { records }) : html`<p>No activity since ${local(since)}.</p>`}
      <p><a href=${link('audit', '', { about: id })}>View in audit log</a></p>`,
  });
}
