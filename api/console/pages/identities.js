// Users, hosts, groups and layers: a list of each kind, and what one of them holds and may do.

import { RotateApiKey } from '../forms/api-key.js';
import { DeleteRoleButton } from '../forms/delete-role.js';
import { Factors } from '../forms/factors.js';
import { Members } from '../forms/members.js';
import { NewRole } from '../forms/new-role.js';
import { Notice } from '../forms/notice.js';
import { LoginActions, Offboarding } from '../forms/user.js';
import { go, link } from '../lib/address.js';
import { get, part, useLoaded } from '../lib/api.js';
import {
  About, Card, Command, EmptyState, Filters, Icon, IdLink, PAGE, PageHeader, Pages, Tag, Time, annotation, quoted, shown, split, table, useFirst,
} from '../lib/parts.js';
import { hasPolicyPrivilege } from '../lib/secrets.js';
import { account, session } from '../lib/session.js';
import { Snippets } from '../lib/snippets.js';
import { h, html, useEffect, useState } from '../lib/ui.js';

/** @type {Record<string, {title: string, icon: import('../lib/layout.js').IconName, about: string}>} */
const KINDS = {
  user: { title: 'Users', icon: 'user', about: 'A user represents a person.' },
  host: { title: 'Hosts', icon: 'application', about: 'A host represents an application or machine.' },
  group: { title: 'Groups', icon: 'users', about: 'A group gives the same privileges to all of its members.' },
  layer: { title: 'Layers', icon: 'server', about: 'A layer is a group of hosts.' },
};

/** @param {PageProps} props */
export function Identities({ address }) {
  const kind = Object.hasOwn(KINDS, address.rest) ? address.rest : 'user';
  const words = address.query.get('words') ?? '';
  const offset = Number(address.query.get('offset')) || 0;
  const path = `/resources/${part(account.value)}/${kind}`;
  /** @type {import('../lib/api.js').Loaded<Resource[]>} */
  const found = useLoaded(String(address.query), (signal) => get(path, { query: { words, offset, limit: PAGE }, signal }), ['policy']);
  const [isCreating, setCreating] = useState(false);
  const { icon, about } = KINDS[kind];
  const canCreate = session.value?.sees.creates;
  const create = kind === 'host'
    ? html`<a class="button main" href=${link('new-application')}>${h(Icon, { name: 'plus' })}Add application</a>`
    : html`<button type="button" class="main" onClick=${() => setCreating(true)}>${h(Icon, { name: 'plus' })}Create ${kind}</button>`;
  const advice = canCreate ? `Select "${kind === 'host' ? 'Add application' : `Create ${kind}`}" to add one.` : `You need the read privilege to view a ${kind}.`;
  return html`${h(PageHeader, { title: 'Identities', description: about }, canCreate && create)}
    ${h(Notice, { path: '/identities' })}
    ${isCreating && h(NewRole, { kind, close: () => setCreating(false) })}
    <p class="tabs">
      ${Object.entries(KINDS).map(([one, { title }]) => html`<a href=${link('identities', one, { words })} aria-current=${one === kind ? 'true' : undefined}>${title}</a>`)}
    </p>
    ${h(Filters, { address, again: found.again }, html`<label>Search <input name="words" /></label>`)}
    <section>
      ${shown({
        from: found,
        rows: 10,
        show: (rows) => html`${rows.length
            ? identityTable(rows, !offset && rows.length < PAGE)
            : h(EmptyState, { icon, title: `No ${words && 'matching '}${kind}s found.` }, words ? 'Try a different search.' : advice)}
          ${h(Pages, { offset, hasMore: rows.length === PAGE, to: (to) => link('identities', kind, { words, offset: to }) })}`,
      })}
    </section>
    ${h(Command, { text: listCommand(kind, words) })}`;
}

/** @param {string} kind @param {string} words */
function listCommand(kind, words) {
  const [command, option] = kind === 'layer' ? ['list -k layer', '--words'] : [`${kind === 'host' ? 'app' : kind} list`, '--search'];
  return `conclave ${command}${words && ` ${option} ${quoted(words)}`}`;
}

/** @param {Resource[]} rows @param {boolean} isComplete one page of a longer list is not sortable */
function identityTable(rows, isComplete) {
  /** @param {string} name @param {'id' | 'owner' | 'created_at'} field */
  const column = (name, field) => (isComplete ? { name, sort: (/** @type {Resource} */ row) => row[field] } : name);
  /** @param {Resource} row */
  const cells = (row) => [
    html`<a href=${link('identity', split(row.id).join('/'))}>${split(row.id)[1]}</a><div class="hint">${restriction(row)}</div>`,
    annotation(row, 'description'),
    h(IdLink, { id: row.owner }),
    h(Time, { at: row.created_at, isRelative: true }),
  ];
  const columns = [column('Name', 'id'), 'Description', column('Owner', 'owner'), column('Created', 'created_at')];
  return table('Identities', columns, rows, cells, (row) => row.id);
}

/** From where it may log in; a policy disables a role by allowing no address. @param {Resource} identity */
function restriction(identity) {
  if (identity.disabled_by_administrator) return html`${h(Tag, { tone: 'bad' }, 'disabled')} by an administrator`;
  const ranges = identity.restricted_to ?? [];
  if (!ranges.length) return null;
  if (!identity.disabled) return `Restricted to ${ranges.join(', ')}`;
  const profile = annotation(identity, 'ldap-sync/disabled') === 'true' && annotation(identity, 'ldap-sync/profile');
  return html`${h(Tag, { tone: 'bad' }, 'disabled')} ${profile ? `by LDAP Sync ${profile}: missing or inactive in the directory` : 'by restricted_to in policy'}`;
}

/** @param {PageProps} props */
export function Identity({ address }) {
  const [kind, name = ''] = address.rest.split(/\/(.*)/s);
  const path = `${part(account.value)}/${part(kind)}/${part(name)}`;
  /** @type {import('../lib/api.js').Loaded<[Resource, string[]]>} */
  const found = useLoaded(
    path,
    (signal) => Promise.all([get(`/resources/${path}`, { query: { details: 'true' }, signal }), get(`/roles/${path}`, { query: { all: 'true' }, signal })]),
    ['policy'],
  );
  const [isRotating, setRotating] = useState(false);
  const id = `${account.value}:${kind}:${name}`;
  const isSelf = id === session.value?.role;
  const hasKey = kind === 'user' || kind === 'host';
  const canRotate = hasKey && !isSelf && found.data?.[0].privileges?.includes('update');
  const record = found.data?.[0];
  const canManage = hasKey && !isSelf && address.rest !== 'user/admin' && record && (canRotate || ['create', 'update'].some((one) => hasPolicyPrivilege(record, one)));
  // Most users have no privileges on their own record.
  const isOwnHidden = isSelf && found.error?.isForRights;
  useEffect(() => {
    if (isOwnHidden) go(link('account'), true);
  }, [isOwnHidden]);
  if (isOwnHidden) return html`<p>Loading</p>`;

  /** @param {[Resource, string[]]} data */
  function show([identity, held]) {
    const login = hasKey && html`<dt>Login restriction</dt><dd>${restriction(identity) ?? 'None'}</dd>`;
    const key = canRotate && html`<dt>API key created</dt><dd>${h(KeyAge, { id, key: String(isRotating) })}</dd>`;
    const command = h(Command, { text: `conclave policy role memberships ${quoted(`${kind}:${name}`)}` });
    return html`<div class="cards">
      ${!hasKey && h(Members, { group: identity, path })}
      ${h(Card, { title: 'Details' }, h(About, { of: identity }, login, key))}
      ${h(Card, { title: 'Memberships' }, h(Roles, { ids: held.filter((role) => role !== id) }), command)}
      ${kind === 'user' && h(Factors, { name, canReset: canManage })}
      ${kind === 'user' && identity.disabled && session.value?.sees.audit && h(Offboarding, { name })}
      ${h(Secrets, { address, id, held })}
    </div>`;
  }
  const crumbs = [['Identities', link('identities')], [KINDS[kind]?.title ?? kind, link('identities', kind)]];
  const actions = html`${session.value?.sees.audit && html`<a class="button" href=${link('audit', '', kind === 'user' ? { user: id } : { about: id })}>View in audit log</a>`}
    ${canManage && h(LoginActions, { kind, name, record })}
    ${canRotate && html`<button type="button" onClick=${() => setRotating(true)}>${h(Icon, { name: 'sync' })}Rotate API key</button>`}
    ${!isSelf && address.rest !== 'user/admin' && h(DeleteRoleButton, { role: record })}`;
  return html`${h(PageHeader, { title: name, crumbs }, actions)}
    ${isRotating && h(RotateApiKey, { id, close: () => setRotating(false) })}
    ${shown({ from: found, rows: 8, needs: html`The ${kind} <code>${name}</code> does not exist, or you do not have the <code>read</code> privilege on it.`, show })}`;
}

/** @param {{id: string}} props */
function KeyAge({ id }) {
  const found = useLoaded(id, (signal) => get(`/authn/${part(account.value)}/api_key`, { query: { role: id }, signal }));
  return shown({ from: found, rows: 1, show: ({ timestamp }) => (timestamp ? h(Time, { at: timestamp, isRelative: true }) : 'No API key') });
}

/** @param {{ids: string[]}} props */
function Roles({ ids }) {
  const { some, more } = useFirst(ids, 'roles');
  return ids.length ? html`<ul class="list">${some.map((id) => html`<li key=${id}>${h(IdLink, { id })}</li>`)}</ul>${more}` : html`<p class="soft">No memberships.</p>`;
}

/** @param {PageProps & {id: string, held: string[]}} props */
function Secrets({ address, id, held }) {
  const offset = Number(address.query.get('offset')) || 0;
  const path = `/resources/${part(account.value)}/variable`;
  /** @type {import('../lib/api.js').Loaded<Resource[]>} */
  const found = useLoaded(String(offset), (signal) => get(path, { query: { role: id, inherited: 'true', offset, limit: PAGE }, signal }), ['policy']);
  const roles = new Set(held);
  /** @param {Resource} secret */
  const cells = (secret) => {
    const name = split(secret.id)[1];
    const inherited = secret.inherited_permissions?.filter((one) => roles.has(one.role)) ?? [];
    const privileges = new Set([...secret.permissions.filter((one) => roles.has(one.role)), ...inherited].map((one) => one.privilege));
    const reasons = [...new Set(inherited.map((one) => one.folder))].map((folder) => html`<div class="hint">Permit on ${h(IdLink, { id: folder })}</div>`);
    return [html`<a href=${link('secret', name)}>${name}</a>`, [roles.has(secret.owner) ? 'All (owner)' : [...privileges].join(', '), reasons]];
  };
  const empty = h(EmptyState, { icon: 'key', title: 'No secrets.' }, 'Share a folder, grant access to a secret, or add this role to a group.');
  const list = shown({
    from: found,
    needs: 'You must be an owner or a member of this role to list its accessible secrets.',
    show: (rows) => html`${rows.length ? table('Secrets', ['Name', 'Privileges'], rows, cells) : empty}
      ${h(Pages, { offset, hasMore: rows.length === PAGE, to: (to) => link('identity', address.rest, { offset: to }) })}`,
  });
  const [kind, host] = split(id);
  const secrets = found.data?.slice(0, 1).map((one) => split(one.id)[1]) ?? [];
  return html`${h(Card, { title: 'Accessible secrets', isWide: true }, list)}
    ${kind === 'host' && h(Card, { title: 'Connect', isWide: true }, h(Snippets, { host, secrets }))}`;
}
