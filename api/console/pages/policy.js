// Policies: a list, and for one of them its editor, its versions with their differences, and its effective policy.

import { DeleteButton } from '../forms/delete.js';
import { NewPolicy } from '../forms/new-policy.js';
import { link } from '../lib/address.js';
import { get, part, send, useAction, useLoaded } from '../lib/api.js';
import { Diff } from '../lib/diff.js';
import { Editor } from '../lib/editor.js';
import { Card, CodeBlock, Command, EmptyState, Icon, IdLink, PAGE, PageHeader, Pages, Result, Time, annotation, quoted, shown, table } from '../lib/parts.js';
import { account, session } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

const V2 = 'application/x.secretsmgr.v2beta+json';

/** @param {PageProps} props */
export function Policies({ address }) {
  const offset = Number(address.query.get('offset')) || 0;
  const query = { offset, limit: PAGE };
  /** @type {import('../lib/api.js').Loaded<Branches>} */
  const found = useLoaded(String(offset), (signal) => get(`/branches/${part(account.value)}`, { accept: V2, query, signal }), ['policy']);
  const [isCreating, setCreating] = useState(false);
  const sees = session.value?.sees;
  const policies = (found.data?.branches ?? []).map(({ branch, name, owner, annotations }) => ({
    name: `${branch}/${name}`.replace(/^\/+/, ''),
    description: annotations.description,
    owner: `${account.value}:${owner.kind}:${owner.id.replace(/^\//, '')}`,
  }));
  const prefix = sees?.root_policy || !policies.length ? '' : `${policies[0].name}/`;
  // The route lists only what is below the root.
  if (sees?.root_policy && !offset) policies.unshift({ name: 'root', description: 'Top-level policy', owner: `${account.value}:user:admin` });

  /** @param {Branches} page */
  function show({ count }) {
    if (!policies.length) {
      return h(EmptyState, { icon: 'policy', title: 'No policies found.' }, html`You need the <code>read</code> privilege to view a policy.`);
    }
    /** @param {string} name @param {(policy: typeof policies[0]) => string} sort */
    const column = (name, sort) => (count > PAGE ? name : { name, sort });
    const columns = [column('Name', (policy) => policy.name), 'Description', column('Owner', (policy) => policy.owner)];
    /** @param {typeof policies[0]} policy */
    const cells = ({ name, description, owner }) => [html`<a href=${link('policy', name)}>${name}</a>`, description, h(IdLink, { id: owner })];
    return html`${table('Policies', columns, policies, cells)}
      ${h(Pages, { offset, hasMore: offset + PAGE < count, to: (to) => link('policies', '', { offset: to }) })}`;
  }
  return html`${h(
      PageHeader,
      { title: 'Policy', description: 'A policy groups the secrets, identities and permissions of a team or an application.' },
      sees?.creates && html`<button type="button" class="main" onClick=${() => setCreating(true)}>${h(Icon, { name: 'plus' })}Create policy</button>`,
    )}
    ${isCreating && h(NewPolicy, { prefix, close: () => setCreating(false) })}
    <section>${shown({ from: found, rows: 10, show })}</section>
    ${h(Command, { text: 'conclave policy list' })}`;
}

/** @param {PageProps} props */
export function Policy({ address }) {
  const name = address.rest;
  const path = `${part(account.value)}/policy/${part(name)}`;
  /** @type {import('../lib/api.js').Loaded<Resource>} */
  const found = useLoaded(name, (signal) => get(`/resources/${path}`, { query: { details: 'true' }, signal }), ['policy']);
  /** @param {Resource} resource */
  const show = ({ policy_versions: versions = [], privileges = [], policy }) => [
    privileges.includes('create') || privileges.includes('update')
      ? h(Card, { title: 'Edit policy' }, h(Editor, { name, versions, privileges, reload: found.again }))
      : html`<p class="callout">You need the <code>create</code> or <code>update</code> privilege to edit this policy.</p>`,
    h(
      Card,
      { title: 'Versions' },
      versions.length
        ? h(Versions, { address, versions })
        : html`<p>This policy has no versions.${policy && html` It is declared in ${h(IdLink, { id: policy })}.`}</p>`,
    ),
    privileges.includes('update') && h(Card, { title: 'Effective policy' }, h(Effective, { key: versions.at(-1)?.version, name, path })),
  ];
  const crumbs = [['Policy', link('policies')]];
  const actions = name !== 'root' && h(DeleteButton, { resource: found.data });
  return html`${h(PageHeader, { title: name, crumbs, description: found.data && annotation(found.data, 'description') }, actions)}
    ${shown({ from: found, rows: 12, needs: html`The policy <code>${name}</code> does not exist, or you do not have the <code>read</code> privilege on it.`, show })}`;
}

/** @param {PageProps & {versions: PolicyVersion[]}} props */
function Versions({ address: { rest, query }, versions }) {
  const chosen = versions.find((one) => one.version === Number(query.get('version'))) ?? versions[versions.length - 1];
  const earlier = versions.findLast((one) => one.version < chosen.version);
  /** @param {PolicyVersion} one */
  const cells = (one) => [
    html`<a href=${link('policy', rest, { version: one.version })} aria-current=${one === chosen ? 'true' : undefined}>Version ${one.version}</a>`,
    h(Time, { at: one.created_at }),
    h(IdLink, { id: one.role }),
    one.client_ip,
  ];
  return html`${table('Versions', ['Version', 'Applied', 'Actor', 'Source IP'], versions.toReversed(), cells)}
    ${earlier &&
    html`<h3>Changes from version ${earlier.version} to version ${chosen.version}</h3>
      ${h(Diff, { label: 'Differences', before: earlier.policy_text, after: chosen.policy_text })}`}
    <details open=${!earlier}>
      <summary>Full text of version ${chosen.version}</summary>
      ${h(CodeBlock, { text: chosen.policy_text, label: 'version contents' })}
    </details>`;
}

/** @param {{name: string, path: string}} props */
function Effective({ name, path }) {
  const [text, setText] = useState('');
  const action = useAction();
  const load = () => action.run(async () => setText(await (await send(`/policies/${path}`)).text()));
  return html`<p class="soft">The combined result of all loads${name !== 'root' && ', as a document for the parent policy'}.</p>
    <p><button type="button" onClick=${load}>Show effective policy</button></p>
    ${text && h(CodeBlock, { text, label: 'effective policy' })}
    ${h(Result, { of: action, needs: 'Only an owner can view the effective policy.' })} ${h(Command, { text: `conclave policy show -b ${quoted(name)}` })}`;
}
