// The dialog that shows, grants and revokes access to a folder.

import { link } from '../lib/address.js';
import { get, part, useAction, useLoaded } from '../lib/api.js';
import { notice } from '../lib/folders.js';
import { Field, FormDialog, NOTHING_PICKED, Picker, useDraft } from '../lib/form.js';
import { IdLink, Tag, folderText, scopedFolderLink, shown, soft, split, table, useFirst } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { account } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';
import { RevokeAccess, revocable } from './secret-dialogs.js';

/** By their privileges, in alphabetical order. @type {Record<string, string>} */
const LEVELS = { 'execute read': 'Read', 'create execute read update': 'Read and write' };

/** @param {{path: string, close: () => void}} props */
export function ShareFolder({ path, close }) {
  const id = `${account.value}:folder:${path}`;
  const [draft, update, discard] = useDraft(`share ${path}`, { role: NOTHING_PICKED, level: 'execute read' });
  const role = draft.role.id;
  const change = usePolicyChange(role ? [{ op: 'permit', role, privileges: draft.level.split(' '), resource: id }] : []);
  /** @type {import('../lib/api.js').Loaded<Resource>} */
  const found = useLoaded(path, (signal) => get(`/resources/${part(account.value)}/folder/${part(path)}`, { query: { details: 'true' }, signal }), ['policy']);
  const [revoking, setRevoking] = useState('');
  const [message, report] = useState('');
  const action = useAction();
  async function submit() {
    await change.apply();
    discard();
    notice.value = { path, text: `Granted ${LEVELS[draft.level].toLowerCase()} access to ${role.replace(':', ' ')}.` };
  }
  if (revoking && found.data) return h(RevokeAccess, { resource: found.data, role: revoking, inherited: [], report, close: () => setRevoking('') });
  const kinds = ['group', 'layer', 'user', 'host'];
  const needs = 'You need the read privilege on an enclosing policy to see who has access.';
  const footer = html`<div class="card-header"><h3>Who has access</h3><a href=${link('new-application', '', { secret: `${path}/` })}>Add application</a></div>
    <p role="status" class=${message && 'callout'}>${message}</p>
    ${shown({ from: found, needs, show: (folder) => h(Permits, { folder, revoke: setRevoking }) })}`;
  return h(
    FormDialog,
    { title: `Share ${path}/`, text: 'Share', action, isReady: change.isReady, submit, close, footer },
    html`<p class="soft">Access applies to every secret in this folder and its subfolders, including those that are added later.</p>
      <div class="form-row share">
        ${h(Picker, { label: 'User, host, group or layer', kinds, value: draft.role, onChange: (picked) => update({ role: picked }) })}
        ${h(Field, { label: 'Access level', options: LEVELS, value: draft.level, onChange: (level) => update({ level }) })}
      </div>
      ${role && h(ChangePreview, { change })}`,
  );
}

/** @param {{folder: Resource, revoke: (role: string) => void}} props */
function Permits({ folder, revoke }) {
  const permits = [...folder.permissions.map((one) => ({ ...one, folder: folder.id })), ...(folder.inherited_permissions ?? [])];
  const { some, more } = useFirst([...Map.groupBy(permits, (one) => JSON.stringify([one.role, one.folder])).values()], 'roles');
  /** @param {typeof permits} same the permits of one role on one folder */
  function cells(same) {
    const [{ role, folder: source }] = same;
    const privileges = same.map((one) => one.privilege).toSorted();
    const button = html`<button type="button" class="small danger" aria-label="Revoke ${split(role).join(' ')}" onClick=${() => revoke(role)}>Revoke</button>`;
    return [
      h(IdLink, { id: role }),
      h(Tag, { tone: 'plain' }, LEVELS[privileges.join(' ')] ?? privileges.join(', ')),
      source === folder.id ? 'This folder' : html`<a href=${scopedFolderLink(split(source)[1])}>${folderText(split(source)[1])}</a>`,
      source === folder.id ? (revocable(folder, role).length ? button : soft('Managed in another policy')) : soft('Inherited'),
    ];
  }
  return html`${some.length ? table('Folder access', ['Role', 'Access', 'Granted on', 'Action'], some, cells) : html`<p>This folder has not been shared.</p>`}
    ${more}<p class="hint">The owners of the secrets also have access, as do roles with a permit on a subfolder or a single secret.</p>`;
}
