// Lists, adds and removes the members of a group or layer.

import { link } from '../lib/address.js';
import { changes, get, send, useAction, useLoaded } from '../lib/api.js';
import { FormDialog, NOTHING_PICKED, Picker, useDraft } from '../lib/form.js';
import { policyPrivileges } from '../lib/identity.js';
import { Card, EmptyState, IdLink, Time, annotation, shown, split, table, useFirst } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { session } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

/** @typedef {{role: string, member: string, ownership: boolean, policy?: string, request?: string, expires_at?: string}} Membership */

/** @param {{group: Resource, path: string}} props */
export function Members({ group, path }) {
  const [dialog, setDialog] = useState(/** @type {import('../lib/ui.js').Children} */ (null));
  const close = () => setDialog(null);
  /** @type {import('../lib/api.js').Loaded<Membership[]>} */
  const found = useLoaded(path, (signal) => get(`/roles/${path}`, { query: { members: 'true' }, signal }), ['policy']);
  const { some, more } = useFirst(found.data?.filter((row) => !row.ownership) ?? [], 'members', 100);
  const governing = split(group.owner)[0] === 'policy' ? group.owner : group.policy;
  const policies = [...new Set([governing, ...some.map((row) => row.policy)])].flatMap((id) => id ?? []);
  const { data: privileges = {} } = useLoaded(policies.join(), async (signal) => {
    const visible = policies.filter((id) => session.value?.sees[split(id)[1] === 'root' ? 'root_policy' : 'policies']);
    return Object.fromEntries(await Promise.all(visible.map(async (id) => [id, await policyPrivileges(split(id)[1], signal)])));
  });
  /** @param {string} privilege @param {string} [policy] */
  const can = (privilege, policy) => privileges[policy ?? governing ?? '']?.includes(privilege);
  /** @param {Membership} row */
  const cells = (row) => [
    h(IdLink, { id: row.member }),
    row.policy ? h(IdLink, { id: row.policy }) : row.request ? html`<a href=${link('request', row.request)}>Temporary, until ${h(Time, { at: row.expires_at ?? '' })}</a>` : 'API request',
    !row.request && can('update', row.policy) && html`<button type="button" class="small" aria-label="Remove ${split(row.member)[1]}"
      onClick=${() => setDialog(h(RemoveMember, { ...row, path, close }))}>Remove</button>`,
  ];
  const columns = [more ? 'Member' : { name: 'Member', sort: (/** @type {Membership} */ row) => split(row.member)[1] }, 'Granted by', 'Action'];
  const show = () => (some.length
    ? [table('Members', columns, some, cells, (row) => row.member + row.request), more]
    : h(EmptyState, { icon: 'users', title: 'No members yet.' }, 'Members inherit all privileges of this role.'));
  const actions = can('create') && html`<button type="button" class="main"
    onClick=${() => setDialog(h(AddMember, { role: group.id, close }))}>Add member</button>`;
  const notice = annotation(group, 'ldap-sync/profile') && html`<p class="callout">LDAP Sync manages this group. Change its members in the directory.</p>`;
  return h(Card, { title: 'Members', isWide: true, actions }, notice, shown({ from: found, show }), dialog);
}

/** @param {{role: string, close: () => void}} props */
function AddMember({ role, close }) {
  const [member, update, discard] = useDraft(`member ${role}`, NOTHING_PICKED);
  const change = usePolicyChange(member.id ? [{ op: 'grant', role, member: member.id }] : []);
  async function submit() {
    await change.apply();
    discard();
  }
  return h(
    FormDialog,
    { title: `Add a member to ${split(role)[1]}`, text: 'Add', action: useAction(), isReady: change.isReady, submit, close },
    h(Picker, { label: 'User, host, group or layer', kinds: ['user', 'host', 'group', 'layer'], value: member, onChange: update }),
    h(ChangePreview, { change }),
  );
}

/** @param {Membership & {path: string, close: () => void}} props */
function RemoveMember({ role, member, policy, path, close }) {
  const change = usePolicyChange(policy ? [{ op: 'revoke', role, member }] : []);
  async function submit() {
    await (policy ? change.apply() : send(`/roles/${path}`, { method: 'DELETE', query: { members: 'true', member } }));
    changes.policy.value += 1;
  }
  const title = `Remove ${split(member)[1]} from ${split(role)[1]}`;
  return h(
    FormDialog,
    { title, text: 'Remove', isDanger: true, action: useAction(), isReady: !policy || change.isReady, submit, close },
    policy ? h(ChangePreview, { change }) : html`<p>No preview is available, because this membership was not granted by a policy.</p>`,
  );
}
