// Who has access to a secret and through which grants, with the actions that change it.

import { link } from '../lib/address.js';
import { get, part, useLoaded } from '../lib/api.js';
import { Field, useDebounced } from '../lib/form.js';
import { Card, Command, Icon, IdLink, PAGE, Pages, Tag, counted, quoted, shown, soft, split, table } from '../lib/parts.js';
import { hasPolicyPrivilege } from '../lib/secrets.js';
import { account, session } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';
import { GrantAccess, RevokeAccess, revocable } from './secret-dialogs.js';

const PRIVILEGES = { execute: 'Read', update: 'Write', read: 'View metadata' };

/** @param {string} id */
const isFolder = (id) => split(id)[0] === 'folder';

/** @param {PageProps & {secret: Resource}} props */
export function AccessCard({ address: { rest: name, query }, secret }) {
  const privilege = query.get('privilege') ?? 'execute';
  const version = query.get('version') ?? '';
  const offset = Number(query.get('offset')) || 0;
  const [date, setDate] = useState('');
  const at = useDebounced(new Date(date).toJSON() ?? '');
  const path = `/access/${part(account.value)}/variable/${part(name)}`;
  /** @type {import('../lib/api.js').Loaded<Access>} */
  const found = useLoaded(`${privilege} ${offset} ${at}`, (signal) => get(path, { query: { privilege, offset, at }, signal }), ['policy']);
  const [isGranting, setGranting] = useState(false);
  const [revoking, setRevoking] = useState('');
  const [message, report] = useState('');
  const mayRevoke = !date && hasPolicyPrivilege(secret, 'update');
  const inherited = found.data?.roles.find((one) => one.role === revoking)?.has_other_chains ? [found.data.privilege] : [];

  /** @param {Access['roles'][0]} access */
  function revokeButton({ role, chain }) {
    if (!revocable(secret, role).length) return chain[0]?.grant === 'permit' && soft(isFolder(chain[0].of) ? 'Managed on the folder' : 'Managed in another policy');
    return html`<button type="button" class="small danger" aria-label="Revoke ${split(role).join(' ')}" onClick=${() => setRevoking(role)}>Revoke</button>`;
  }
  /** @param {Access['roles'][0]} one */
  const cells = (one) => [h(Holder, one), h(Chain, one), declaredIn(one), ...(mayRevoke ? [revokeButton(one)] : [])];
  /** @param {Access} access */
  const show = ({ count, roles }) => [
    count === 0 && html`<p>This secret did not exist at that time.</p>`,
    count > 0 && table('Access', [counted(count, 'role'), 'Granted through', 'Declared in', ...(mayRevoke ? ['Action'] : [])], roles, cells, (one) => one.role),
    h(Pages, { offset, hasMore: offset + PAGE < count, to: (to) => link('secret', name, { version, privilege, offset: to }) }),
  ];
  const tabs = Object.entries(PRIVILEGES).map(
    ([one, text]) => html`<a href=${link('secret', name, { version, privilege: one })} aria-current=${one === privilege ? 'true' : undefined}>${text}</a>`,
  );
  const actions =
    hasPolicyPrivilege(secret, 'create') &&
    html`<a class="button" href=${link('new-application', '', { secret: name })}>Add application</a>
      <button type="button" class="main" onClick=${() => setGranting(true)}>${h(Icon, { name: 'plus' })}Grant access</button>`;
  return h(
    Card,
    { title: 'Access', isWide: true, actions },
    html`<p role="status" class=${message && 'callout'}>${message}</p><p class="tabs">${tabs}</p>`,
    session.value?.sees.audit &&
      html`<div class="filters">
        ${h(Field, { label: 'Access as of', type: 'datetime-local', step: 1, value: date, onChange: setDate })}
        ${date && html`<button type="button" onClick=${() => setDate('')}>Return to the present</button>`}
      </div>`,
    shown({ from: found, show }),
    h(Command, { text: `conclave access ${quoted(`variable:${name}`)} ${quoted(privilege)}${at && ` --at ${at}`}` }),
    isGranting && h(GrantAccess, { secret, report, close: () => setGranting(false) }),
    revoking && h(RevokeAccess, { resource: secret, report, role: revoking, inherited, close: () => setRevoking('') }),
  );
}

/** @param {Access['roles'][0]} access */
const declaredIn = ({ chain }) => [...new Set(chain.flatMap(({ policy }) => (policy ? split(policy)[1] : [])))].join(', ');

/** @param {Access['roles'][0]} props */
function Holder({ role, is_disabled: isDisabled }) {
  const isMapped = /^[^:]*:group:conjur\/authn-.*\/groups\//.test(role);
  return html`${h(IdLink, { id: role })}${isDisabled && [' ', h(Tag, { tone: 'bad' }, 'disabled')]}
    ${isMapped && html`<div class="hint">Its members are named at each login, and are not listed here.</div>`}`;
}

/** @param {Access['roles'][0]} props */
function Chain({ chain, is_partly_hidden: isHidden, is_truncated: isTruncated, has_other_chains: hasOthers }) {
  const steps = chain.map(({ grant, of }) => {
    if (grant === 'permit') return isFolder(of) ? html`Permit on ${h(IdLink, { id: of })}` : 'Direct grant';
    return html`${grant === 'owner' ? 'Owner' : 'Member'} of ${split(of)[0] === 'variable' ? 'this secret' : h(IdLink, { id: of })}`;
  });
  // After a membership, a final grant on the secret itself goes without saying.
  const last = chain.at(-1);
  if (chain.length > 1 && last?.grant === 'permit' && !isFolder(last.of)) steps.pop();
  if (isHidden) steps.push(soft('Memberships that you are not permitted to view'));
  if (isTruncated) steps.push(soft(`Only the first ${chain.length} grants are shown`));
  return html`<ol class="steps">${steps.map((step) => html`<li>${step}</li>`)}</ol>
    ${hasOthers && html`<span class="hint">Other grants also apply.</span>`}`;
}
