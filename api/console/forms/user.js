// Invites a user, disables and enables a user or host, and lists what to rotate after a user has left.

import { part, get, send, changes, useAction, useLoaded } from '../lib/api.js';
import { Dialog } from '../lib/dialog.js';
import { FormDialog } from '../lib/form.js';
import { Card, CodeBlock, Command, IdLink, Time, quoted, shown, table, useFirst } from '../lib/parts.js';
import { ROOT, account, ways } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';
import { useReauthentication } from './reauthentication.js';

/** @typedef {{kind: keyof typeof KINDS, id: string, seen_at: string}} KnownSecret */
/**
 * @typedef {{items: KnownSecret[], deleted_variables?: KnownSecret[], untraced_variables?: KnownSecret[],
 *   omits_copies?: boolean, users_to_verify: string[], roles_to_review?: string[],
 *   authenticators_to_review?: string[], webhooks_to_replace?: string[], next: number | null, has_gaps: boolean, late_members?: number, audited_since: string | null}} OffboardingPage
 */

/** In the order of rotation. */
const KINDS = {
  'host-factory-token': 'Host factory tokens',
  'secret-id': 'Secret IDs',
  'user-api-key': 'API key or invitation',
  'host-api-key': 'API key',
  variable: 'Value',
};

/** @param {string} collection @param {string} name */
const pathOf = (collection, name) => `/${collection}/${part(account.value)}/${part(name)}`;

/** Returns the link. @param {string} name @param {import('../lib/api.js').Options} options */
export async function invite(name, options) {
  const { invitation } = await get(pathOf('invitations', name), { method: 'POST', ...options });
  return `${ROOT}#/invitation/${invitation}`;
}

/** Only its button closes it, so that a stray click does not lose the link. @param {{name: string, url: string, close: () => void}} props */
export function InvitationDialog({ name, url, close }) {
  return h(Dialog, { label: 'Invitation', isLarge: true }, html`<h2>Invitation for ${name}</h2>
    <p class="callout warn">Send this link over a private channel. It sets the user's first password, works once, and expires in 3 days.</p>
    ${!ways.value.some((way) => way.type === 'password') && html`<p class="callout warn">This console accepts only LDAP or single sign-on, so the password will work only on the command line.</p>`}
    ${h(CodeBlock, { text: url, label: 'Invitation link' })}
    <p class="buttons"><button type="button" class="main" onClick=${close}>Done</button></p>`);
}

/** @param {{kind: string, name: string, record: Resource}} props */
export function LoginActions({ kind, name, record }) {
  const [dialog, setDialog] = useState('');
  const close = () => setDialog('');
  // A role that only policy disables can be disabled here too, so that no later load or sync enables it.
  const action = record.disabled_by_administrator ? 'Enable' : 'Disable';
  return html`${kind === 'user' && !record.disabled && html`<button type="button" onClick=${() => setDialog('Invite')}>Invite</button>`}
    <button type="button" onClick=${() => setDialog(action)}>${action} ${kind}</button>
    ${dialog === 'Invite' ? h(Invite, { name, close }) : dialog && h(SetDisabled, { kind, name, disabled: dialog === 'Disable', close })}`;
}

/** @param {{name: string, close: () => void}} props */
function Invite({ name, close }) {
  const action = useAction();
  const reauthentication = useReauthentication();
  const [url, setUrl] = useState('');
  const [resets, setResets] = useState(false);
  if (url) return h(InvitationDialog, { name, url, close });
  const submit = async () => setUrl(await invite(name, { query: { reset_password: resets ? 'true' : undefined }, ...(await reauthentication.confirm()) }));
  return h(
    FormDialog,
    { title: 'Invite user', text: 'Create invitation', staysOpen: true, action, submit, close },
    html`<p>An invitation lets <code>${name}</code> set a first password. Their API key and any earlier invitation stop working immediately.</p>`,
    html`<label class="check"><input type="checkbox" checked=${resets} onChange=${() => setResets(!resets)} /> Remove the current password, which the user has forgotten</label>`,
    reauthentication.field,
  );
}

/** @param {{kind: string, name: string, disabled: boolean, close: () => void}} props */
function SetDisabled({ kind, name, disabled, close }) {
  const action = useAction();
  const reauthentication = useReauthentication();
  async function submit() {
    const proof = disabled ? {} : await reauthentication.confirm();
    await send(pathOf(`${kind}s`, name), { method: 'PATCH', body: JSON.stringify({ disabled }), ...proof });
    changes.policy.value += 1;
  }
  const text = disabled ? 'Disable' : 'Enable';
  return h(
    FormDialog,
    { title: `${text} ${kind}`, text, isDanger: disabled, action, submit, close },
    disabled
      ? html`<p><code>${name}</code> can no longer log in, and all of the ${kind}'s sessions, tokens and database leases are revoked. You can enable the ${kind} again.</p>`
      : html`<p><code>${name}</code> can log in again with the same credentials.</p>`,
    !disabled && reauthentication.field,
  );
}

/** All pages as one. @param {string} name @param {AbortSignal} signal */
async function loadReport(name, signal) {
  /** @type {OffboardingPage[]} */
  const pages = [];
  do pages.push(await get(pathOf('offboarding', name), { query: { before: pages.at(-1)?.next ?? undefined }, signal }));
  while (pages.at(-1)?.next);
  /** @type {Map<string, KnownSecret>} */
  const found = new Map();
  for (const item of pages.flatMap((page) => page.items)) if (!found.has(item.kind + item.id)) found.set(item.kind + item.id, item);
  /** @param {(page: OffboardingPage) => string[] | undefined} pick */
  const all = (pick) => [...new Set(pages.flatMap((page) => pick(page) ?? []))];
  const order = Object.keys(KINDS);
  return {
    items: [...found.values()].sort((one, other) => order.indexOf(one.kind) - order.indexOf(other.kind)),
    deleted: all((page) => page.deleted_variables?.map((item) => item.id)),
    untraced: all((page) => page.untraced_variables?.map((item) => item.id)),
    users: all((page) => page.users_to_verify),
    roles: all((page) => page.roles_to_review),
    authenticators: all((page) => page.authenticators_to_review),
    webhooks: all((page) => page.webhooks_to_replace),
    doubts: [
      pages.some((page) => page.audited_since !== null) && 'older audit records have been deleted',
      pages.some((page) => page.has_gaps) && 'audit records may have been lost',
      pages.some((page) => page.late_members) && 'the audit records of a cluster member may not have arrived',
      pages.some((page) => page.omits_copies) && 'finding copies requires the update privilege on the root policy',
    ].filter(Boolean),
  };
}

/** @param {string[]} ids @param {string} advice */
const review = (ids, advice) => ids.length > 0 && html`<p>${advice}</p><ul class="list">${ids.map((id) => html`<li>${h(IdLink, { id })}</li>`)}</ul>`;

/** @param {{name: string}} props */
export function Offboarding({ name }) {
  const found = useLoaded(name, (signal) => loadReport(name, signal), ['policy', 'values']);
  const { some, more } = useFirst(found.data?.items ?? [], 'secrets', 100);
  /** @param {KnownSecret} item */
  const cells = ({ kind, id, seen_at }) => [h(IdLink, { id }), KINDS[kind], h(Time, { at: seen_at, isRelative: true })];
  /** @param {Awaited<ReturnType<typeof loadReport>>} report */
  const show = ({ items, deleted, untraced, users, roles, authenticators, webhooks, doubts }) => html`
    ${doubts.map((cause) => html`<p class="callout warn">This list may be incomplete, because ${cause}.</p>`)}
    ${items.length > 0
      ? html`<p>These secrets have not changed since this user saw them.</p>${table('Secrets to rotate', ['Name', 'Secret', 'Last seen'], some, cells)} ${more}`
      : html`<p>${doubts.length || deleted.length || untraced.length ? 'No secret to rotate was found, but this user may still know one.' : 'No secret that this user has seen remains to be rotated.'}</p>`}
    ${review(deleted, 'These variables were deleted after this user saw them. Confirm that the old values no longer work in any system, and rotate their copies.')}
    ${review(untraced, 'The values that this user saw in these variables are no longer stored, so they cannot be compared. Confirm that the current values differ, and rotate any copies.')}
    ${review(users, 'This user could also have set the passwords of these users. Confirm that each belongs to a colleague who has chosen the password.')}
    ${review(roles, 'This user issued or reset the current credentials of these roles. Replace each API key and password, or disable the role.')}
    ${review(authenticators, 'This user could configure these authenticators. Confirm that each trusts only your own provider or directory.')}
    ${review(webhooks, 'This user chose where the access requests for these groups are sent. Replace or delete each webhook.')}`;
  return h(Card, { title: 'Secrets to rotate', isWide: true }, shown({ from: found, show }), h(Command, { text: `conclave user offboard ${quoted(name)}` }));
}
