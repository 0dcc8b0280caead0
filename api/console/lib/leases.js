// A list of leases, with a button that revokes each one.

import { link } from './address.js';
import { changes, get, part, send, useAction, useLoaded } from './api.js';
import { FormDialog } from './form.js';
import { Card, Command, EmptyState, IdLink, PAGE, Tag, Time, quoted, shown, split, table } from './parts.js';
import { account } from './session.js';
import { h, html, useState } from './ui.js';

const STATES = /** @type {const} */ ({ creating: ['plain', 'Creating'], active: ['good', 'Active'], revoking: ['warn', 'Revoking'] });
const COLUMNS = ['Database user', 'Secret', 'Holder', 'State', 'Expires', 'Action'];

/** The server sends no events for leases. */
const refresh = () => (changes.leases.value += 1);

/** @param {{title: string, filter: {issuer?: string, variable?: string}, children?: import('./ui.js').Children}} props */
export function LeaseCard({ title, filter, children }) {
  const [cursors, setCursors] = useState(/** @type {string[]} */ ([]));
  const [selected, select] = useState(/** @type {Lease | undefined} */ (undefined));
  const [message, setMessage] = useState('');
  const query = { ...filter, limit: PAGE, after: cursors.at(-1) };
  /** @type {import('./api.js').Loaded<{leases: Lease[], next: string | null}>} */
  const page = useLoaded(JSON.stringify(query), (signal) => get(`/leases/${part(account.value)}`, { query, signal }), ['policy', 'leases']);

  /** @param {Lease} lease */
  function cells(lease) {
    const [tone, state] = STATES[lease.state];
    const secret = split(lease.variable)[1];
    return [
      html`<code>${lease.username}</code>`,
      html`<a href=${link('secret', secret)}>${secret.replace('data/dynamic/', '')}</a>`,
      h(IdLink, { id: lease.holder }),
      h(Tag, { tone }, state),
      h(Time, { at: lease.expires_at }),
      lease.state !== 'revoking' &&
        html`<button type="button" class="small" aria-label=${`Revoke ${lease.username}`} onClick=${() => select(lease)}>Revoke</button>`,
    ];
  }

  const scope = 'This list shows your own leases and the leases of secrets and issuers that you can update.';
  const list = shown({
    from: page,
    show: ({ leases, next }) => html`
      ${leases.length ? table('Leases', COLUMNS, leases, cells, ({ id }) => id) : h(EmptyState, { icon: 'clock', title: 'No leases found.' }, scope)}
      <p class="pages">
        ${cursors.length > 0 && html`<button type="button" onClick=${() => setCursors(cursors.slice(0, -1))}>Previous</button>`}
        ${next && html`<button type="button" disabled=${page.isBusy} onClick=${() => setCursors([...cursors, next])}>Next</button>`}
      </p>`,
  });
  return h(
    Card,
    { title, isWide: true, actions: html`${children}<button type="button" onClick=${refresh}>Refresh</button>` },
    html`<p role="status" class=${message && 'callout good'}>${message}</p>`,
    list,
    selected && h(Revoke, { lease: selected, report: setMessage, close: () => select(undefined) }),
  );
}

/** @param {{lease: Lease, report: (message: string) => void, close: () => void}} props */
function Revoke({ lease, report, close }) {
  const action = useAction();
  async function submit() {
    report('');
    await send(`/leases/${part(account.value)}/${part(lease.id)}`, { method: 'DELETE' }).finally(refresh);
    report(`The lease of ${lease.username} was revoked.`);
  }
  return h(
    FormDialog,
    { title: 'Revoke lease', text: 'Revoke', isDanger: true, action, submit, close },
    html`<p>The database user <code>${lease.username}</code> will be dropped and its connections closed. This cannot be undone.</p>
      <p>The holder, <code>${split(lease.holder).join(' ')}</code>, can still request new credentials.</p>`,
    h(Command, { text: `conclave lease revoke ${quoted(lease.id)}` }),
  );
}
