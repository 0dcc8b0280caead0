// The fields and the policy change that create a role, and the dialog for users, groups and layers.

import { go, link } from '../lib/address.js';
import { get, part, useAction, useLoaded } from '../lib/api.js';
import { Field, FormDialog, formError, useDraft } from '../lib/form.js';
import { policyPrivileges } from '../lib/identity.js';
import { IdLink, Trouble, split } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { account, session } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';
import { useReauthentication } from './reauthentication.js';
import { InvitationDialog, invite } from './user.js';

/** The policies to create roles in. `root` covers all others. @param {AbortSignal} signal */
async function loadBranches(signal) {
  if (session.value?.sees.root_policy && (await policyPrivileges('root', signal)).includes('create')) return ['root'];
  /** @type {Resource[]} */
  const policies = await get(`/resources/${part(account.value)}/policy`, { query: { details: 'true', limit: 1000 }, signal });
  return policies.filter((policy) => policy.privileges?.includes('create')).map((policy) => split(policy.id)[1]);
}

/** @param {string} kind @param {string} name @param {string} branch */
function identifierIn(kind, name, branch) {
  if (branch === 'root') return name;
  if (kind === 'user') return `${name}@${branch.replaceAll('/', '-')}`;
  return name.startsWith(`${branch}/`) ? name : `${branch}/${name}`;
}

/** @param {string} kind @param {(id: string) => PolicyEdit[]} [moreEdits] */
export function useNewRole(kind, moreEdits = () => []) {
  const [draft, update, discard] = useDraft(`new-${kind}`, { name: '', description: '', branch: '' });
  const { data: branches = [], error, again } = useLoaded('', loadBranches);
  const branch = draft.branch || branches[0];
  const identifier = branch && draft.name.trim() ? identifierIn(kind, draft.name.trim(), branch) : '';
  const id = `${account.value}:${kind}:${identifier}`;
  const annotations = draft.description ? { description: draft.description } : undefined;
  // The ID of a user does not determine its policy.
  const change = usePolicyChange(identifier ? [{ op: 'declare', id, annotations }, ...moreEdits(id)] : [], kind === 'user' ? { branch } : {});
  const exists = change.isReady && !change.created.includes(id);
  const hasKey = kind === 'user' || kind === 'host';
  const reauthentication = useReauthentication();

  /** Returns the API key of a host, or the invitation of a user. */
  async function create() {
    const proof = hasKey ? await reauthentication.confirm() : {};
    const [loaded] = await change.apply(proof);
    if (kind === 'user') {
      discard();
      return invite(identifier, proof).catch((error) => {
        throw formError(`The user was created, but the invitation failed: ${error.message} Invite the user from their page.`);
      });
    }
    const apiKey = loaded.created_roles[id]?.api_key ?? '';
    if (hasKey && !apiKey) throw formError(`The policy was applied, but no API key was returned. Rotate the key on the page of the ${kind}.`);
    discard();
    return apiKey;
  }

  const options = Object.fromEntries(branches.map((name) => [name, name]));
  const fields = html`${error && h(Trouble, { error, again })}
    ${h(Field, { label: 'Name', required: true, value: draft.name, onChange: (name) => update({ name }) })}
    ${exists && html`<p class="callout warn" role="alert"><span>The ${h(IdLink, { id })} already exists.
      ${kind === 'host' ? ' Choose another name, or rotate the API key on its page.' : ' Choose another name.'}</span></p>`}
    ${branch && branch !== 'root' && h(Field, { label: 'Policy', options, value: branch, onChange: (name) => update({ branch: name }) })}
    ${h(Field, { label: 'Description (optional)', value: draft.description, onChange: (description) => update({ description }) })}`;
  return { id, fields, confirmation: hasKey && reauthentication.field, change, isReady: change.isReady && !exists, create };
}

/** @param {{kind: string, close: () => void}} props */
export function NewRole({ kind, close }) {
  const action = useAction();
  const { id, fields, confirmation, change, isReady, create } = useNewRole(kind);
  const [created, setCreated] = useState({ id: '', url: '' });
  const openPage = (/** @type {string} */ role) => go(link('identity', split(role).join('/')));
  if (created.url) return h(InvitationDialog, { name: split(created.id)[1], url: created.url, close: () => openPage(created.id) });
  async function submit() {
    const url = await create();
    if (url) setCreated({ id, url });
    else openPage(id);
  }
  const dialog = { title: `Create ${kind}`, text: 'Create', staysOpen: true, action, isReady, submit, close };
  return h(FormDialog, dialog, fields, confirmation, h(ChangePreview, { change }));
}
