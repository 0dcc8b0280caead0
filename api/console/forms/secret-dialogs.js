// The dialogs that grant or revoke access to a secret, and revoke it on a folder.

import { useAction } from '../lib/api.js';
import { Field, FormDialog, NOTHING_PICKED, Picker, useDraft } from '../lib/form.js';
import { IdLink, split } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { h, html, useState } from '../lib/ui.js';

/** @typedef {{secret: Resource, close: () => void}} DialogProps */
/** @typedef {DialogProps & {report: (message: string) => void}} AccessProps */

const LEVELS = {
  'read execute': 'Read (read, execute)',
  'read execute update': 'Read and write (read, execute, update)',
  'read update': 'Write (read, update)',
  read: 'View metadata (read)',
};

/** @param {AccessProps} props */
export function GrantAccess({ secret, close, report }) {
  const [draft, update, discard] = useDraft(`grant ${secret.id}`, { role: NOTHING_PICKED, level: 'read execute' });
  const role = draft.role.id;
  const change = usePolicyChange(role ? [{ op: 'permit', role, privileges: draft.level.split(' '), resource: secret.id }] : []);
  async function submit() {
    await change.apply();
    discard();
    report(`Granted access to ${role.replace(':', ' ')}.`);
  }
  const kinds = ['group', 'layer', 'user', 'host'];
  return h(
    FormDialog,
    { title: 'Grant access', text: 'Grant', action: useAction(), isReady: change.isReady, submit, close },
    h(Picker, { label: 'User, host, group or layer', kinds, value: draft.role, onChange: (picked) => update({ role: picked }) }),
    h(Field, { label: 'Access level', options: LEVELS, value: draft.level, onChange: (level) => update({ level }) }),
    h(ChangePreview, { change }),
  );
}

/** The role's direct permissions that come from a policy that the user may update. @param {Resource} resource @param {string} role */
export const revocable = (resource, role) =>
  resource.permissions.filter((one) => one.role === role && resource.policy_privileges?.[one.policy ?? '']?.includes('update'));

/**
 * @param {Omit<AccessProps, 'secret'> & {resource: Resource, role: string, inherited: string[]}} props
 *   `inherited`: privileges known to have another source
 */
export function RevokeAccess({ resource, role, inherited, close, report }) {
  const [granted] = useState(revocable(resource, role).map((one) => one.privilege));
  const [privileges, setPrivileges] = useState(granted);
  const change = usePolicyChange(privileges.length ? [{ op: 'deny', role, privileges, resource: resource.id }] : []);
  const name = split(role).join(' ');
  const kept = (change.isReady && keptPrivileges(change, role, privileges)) || inherited;
  const remains = kept.length ? `The ${name} keeps access (${kept.join(', ')}) through a folder, a group, a layer or ownership.` : '';
  async function submit() {
    await change.apply();
    report(`Revoked the direct grant to ${name}. ${remains}`);
  }
  const toggle = (/** @type {string} */ toggled) => setPrivileges(granted.filter((one) => privileges.includes(one) !== (one === toggled)));
  return h(
    FormDialog,
    { title: 'Revoke access', text: 'Revoke', isDanger: true, action: useAction(), isReady: change.isReady, submit, close },
    html`<fieldset class="form-row">
        <legend>Privileges to revoke from ${name}</legend>
        ${granted.map((one) => html`<label class="check"><input type="checkbox" checked=${privileges.includes(one)} onChange=${() => toggle(one)} />${one}</label>`)}
      </fieldset>
      ${remains && html`<p class="callout warn" role="alert">${remains} To remove that access, review the page of ${h(IdLink, { id: role })}.</p>`}`,
    h(ChangePreview, { change }),
  );
}

/**
 * The revoked privileges that the role does not lose. It is undefined if the dry run may have omitted the role.
 * @param {import('../lib/policy-change.js').PolicyChange} change @param {string} role @param {string[]} privileges
 */
function keptPrivileges({ loads }, role, privileges) {
  const reports = loads.flatMap((load) => load.result.access ?? []);
  const own = reports.flatMap((access) => access.changes).filter((one) => one.role === role);
  if (!own.length && reports.some((access) => access.hidden_roles || access.is_truncated)) return undefined;
  return privileges.filter((privilege) => own.every(({ after }) => after.includes(privilege)));
}
