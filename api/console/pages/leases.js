// The issuers of dynamic secrets, and their leases.

import { link } from '../lib/address.js';
import { get, part, useLoaded } from '../lib/api.js';
import { LeaseCard } from '../lib/leases.js';
import { Card, Command, EmptyState, PAGE, PageHeader, Tag, Time, counted, shown, soft, split, table } from '../lib/parts.js';
import { account } from '../lib/session.js';
import { h, html } from '../lib/ui.js';

/** @param {PageProps} props */
export function Leases({ address }) {
  const issuer = address.query.get('issuer') ?? '';
  /** @type {import('../lib/api.js').Loaded<IssuerStatus[]>} */
  const issuers = useLoaded('issuers', (signal) => get(`/lease-issuers/${part(account.value)}`, { signal }), ['policy', 'leases']);
  const showAll = issuer && html`<a class="button" href=${link('leases')}>Show all</a>`;
  return html`${h(PageHeader, { title: 'Leases', description: 'Temporary database users, and the issuers of dynamic secrets.' })}
    <div class="cards">
      ${h(Card, { title: 'Database issuers', isWide: true }, shown({ from: issuers, show: databaseIssuers }))}
      ${h(LeaseCard, { key: issuer, title: issuer ? `Leases of ${issuer}` : 'Current leases', filter: { issuer } }, showAll)}
      ${h(AwsIssuers, {})}
    </div>
    ${h(Command, { text: 'conclave lease list' })}`;
}

/** @param {IssuerStatus[]} issuers */
function databaseIssuers(issuers) {
  if (!issuers.length) {
    const advice = html`An issuer is a policy under <code>conjur/issuers</code> with the <code>issuer/type</code> annotation.`;
    return h(EmptyState, { icon: 'server', title: 'No database issuers found.' }, advice);
  }
  const columns = ['Issuer', 'Status', 'Active', 'Creating', 'Revoking', 'Last sweep'];
  return html`${table('Database issuers', columns, issuers, cells, ({ name }) => name)} ${issuers.map(problems)}`;
}

/** @param {IssuerStatus} issuer */
function cells(issuer) {
  const age = issuer.oldest_revoking_seconds;
  return [
    html`<a href=${link('leases', '', { issuer: issuer.name })}>${issuer.name}</a>`,
    status(issuer),
    issuer.active,
    issuer.creating,
    html`<span>${issuer.revoking} ${age !== null && soft(`(oldest: ${counted(age, 'second')})`)}</span>`,
    issuer.last_sweep_at ? h(Time, { at: issuer.last_sweep_at }) : soft('None'),
  ];
}

/** @param {IssuerStatus} issuer */
function status({ failing, leftover_count: leftovers, last_sweep_at: swept }) {
  if (failing) return h(Tag, { tone: 'bad' }, 'Error');
  if (leftovers) return h(Tag, { tone: 'warn' }, counted(leftovers, 'leftover user'));
  return swept ? h(Tag, { tone: 'good' }, 'OK') : h(Tag, { tone: 'plain' }, 'Unknown');
}

/** @param {IssuerStatus} issuer */
function problems({ name, failing, last_error: error, last_error_at: at, leftover_users: users, risks = [] }) {
  return html`${error && at && html`<p class=${failing ? 'callout bad' : 'soft'}>Last error of ${name} (${h(Time, { at })}): ${error}</p>`}
    ${users.map(({ username, reason }) => html`<p class="callout warn">Issuer ${name} cannot drop <code>${username}</code>: ${reason}</p>`)}
    ${risks.map((risk) => html`<p class="callout warn">Issuer ${name}: ${risk}.</p>`)}`;
}

/** Checks the privilege first, because a denied request would appear among the recent failures. @param {AbortSignal} signal */
async function loadAwsIssuers(signal) {
  const query = { under: 'conjur', words: 'issuers', details: 'true', limit: PAGE };
  /** @type {Resource[]} */
  const policies = await get(`/resources/${part(account.value)}/policy`, { query, signal });
  const mayList = policies.some(({ id, privileges }) => split(id)[1] === 'conjur/issuers' && privileges?.includes('update'));
  return mayList ? get(`/issuers/${part(account.value)}`, { signal }) : { issuers: [] };
}

function AwsIssuers() {
  /** @type {import('../lib/api.js').Loaded<{issuers: {id: string, max_ttl: number}[]}>} */
  const found = useLoaded('aws', loadAwsIssuers, ['policy']);
  if (!found.error && !found.data?.issuers.length) return null;
  return h(
    Card,
    { title: 'AWS issuers', isWide: true },
    html`<p class="soft">AWS credentials have no lease. They remain valid until they expire.</p>`,
    shown({
      from: found,
      show: ({ issuers }) => table('AWS issuers', ['Issuer', 'Maximum TTL'], issuers, (one) => [one.id, counted(one.max_ttl, 'second')]),
    }),
  );
}
