// The first page: health, common tasks and recent activity. It requests only what the user may view.

import { link } from '../lib/address.js';
import { get, part, useLoaded } from '../lib/api.js';
import { CertificateTable } from '../lib/certificates.js';
import { HealthSummary } from '../lib/health.js';
import { Card, EmptyState, Icon, IdLink, PageHeader, Time, annotation, counted, shown, soft, split, table, useFirst } from '../lib/parts.js';
import { ChangeSummary, actor, findRecords } from '../lib/records.js';
import { account, addsSecrets, session } from '../lib/session.js';
import { h, html } from '../lib/ui.js';

const [ROWS, SECRET_ROWS] = [5, 10];
/** The syslog severity of the audit record of a failure. */
const FAILED = 4;
const TOTALS = /** @type {const} */ ([
  { kind: 'variable', title: 'Secrets', icon: 'key', href: link('secrets') },
  { kind: 'host', title: 'Hosts', icon: 'application', href: link('identities', 'host') },
  { kind: 'user', title: 'Users', icon: 'user', href: link('identities', 'user') },
  { kind: 'group', title: 'Groups', icon: 'users', href: link('identities', 'group') },
]);

export function Overview() {
  const sees = session.value?.sees;
  return html`${h(PageHeader, { title: 'Overview', description: `Account: ${account.value}` }, sees && h(QuickActions, sees))}
    ${h(HealthSummary, { describe: describeCluster })}
    ${h(WaitingRequests, {})}
    ${session.value?.login === 'admin' && !sees?.audit && !sees?.cluster && h(MonitoringHint, {})}
    ${sees?.root_policy && sees.creates ? h(Totals, {}) : [h(OwnFolders, {}), h(OwnSecrets, {})]}
    ${sees?.certificates && h(ExpiringCertificates, {})}
    ${sees?.audit && html`<div class="cards">${h(RecentFailures, {})}${h(RecentChanges, {})}</div>`}`;
}

/** @param {Session['sees']} props */
function QuickActions({ creates, certificates }) {
  /** @param {string} page @param {import('../lib/layout.js').IconName} name @param {string} text */
  const action = (page, name, text, style = '') => html`<a class=${`button ${style}`} href=${link(page)}>${h(Icon, { name })}${text}</a>`;
  if (!addsSecrets()) return null;
  return html`${action('new-secret', 'plus', 'Create secret', 'main')}
    ${action('import-secrets', 'upload', 'Import secrets')}
    ${creates && action('new-application', 'application', 'Add application')}
    ${creates && certificates && action('new-certificate', 'certificate', 'Issue certificate')}`;
}

function WaitingRequests() {
  const count = session.value?.requests_to_approve;
  return count ? html`<p class="callout warn"><a href=${link('requests')}>${counted(count, 'access request')}</a> ${count === 1 ? 'is' : 'are'} waiting for your approval.</p>` : null;
}

function MonitoringHint() {
  return html`<p class="callout">
    The Audit and Cluster pages are not enabled for this account. <a href=${link('enable-monitoring')}>Enable monitoring</a>
  </p>`;
}

/** @param {ClusterStatus} cluster */
function describeCluster({ leader, members, active_site: site }) {
  const voters = members.filter((member) => member.votes || member.site).length;
  const name = members.find((member) => member.id === leader)?.name ?? 'none';
  return html`<span>${counted(voters, 'voter')} · ${counted(members.length - voters, 'follower')} · Leader: ${name}${site && ` · Active site: ${site}`}</span>
    <a href=${link('cluster')}>View cluster</a>`;
}

/** @param {string} kind @param {import('../lib/api.js').Options} options */
const getResources = (kind, options) => get(`/resources/${part(account.value)}/${kind}`, options);

function Totals() {
  const totals = useLoaded('', async (signal) => {
    /** @type {number[]} */
    const counts = [];
    // One at a time, because the server limits concurrent scans.
    for (const { kind } of TOTALS) counts.push((await getResources(kind, { query: { count: 'true' }, signal })).count);
    return counts;
  }, ['policy']);
  /** @param {number[]} counts */
  const tiles = (counts) => html`<ul class="totals" aria-label="Totals">
    ${TOTALS.map(({ title, icon, href }, index) => html`<li>
      <a href=${href}>${h(Icon, { name: icon })} ${title} <strong>${counts[index].toLocaleString('en')}</strong></a>
    </li>`)}
  </ul>`;
  return shown({ from: totals, show: (counts) => (counts[0] ? tiles(counts) : h(FirstSteps, {})) });
}

function FirstSteps() {
  /** @param {string} page @param {string} title @param {string} text */
  const step = (page, title, text) => html`<li><a href=${link(page)}>${title}</a><p class="soft">${text}</p></li>`;
  return h(Card, { title: 'Get started' }, html`<ol class="first-steps">
    ${step('new-secret', 'Store your first secret', 'Enter a value, generate one, or upload a file.')}
    ${step('new-application', 'Connect an application', 'Create an identity and an API key, and select the secrets that it can read.')}
    ${step('ldap-setup', 'Connect your directory', 'Let your team log in with Active Directory, OpenLDAP or FreeIPA.')}
  </ol>`);
}

function OwnFolders() {
  const { some, more } = useFirst(session.value?.folders ?? [], 'folders', 12);
  const items = some.map(({ path }) => html`<li key=${path}><a href=${link('folder', path)}>${h(Icon, { name: 'folder' })}${path}/</a></li>`);
  return some.length ? h(Card, { title: 'Your folders' }, html`<ul class="folders">${items}</ul>`, more) : null;
}

function OwnSecrets() {
  /** @type {import('../lib/api.js').Loaded<Resource[]>} */
  const secrets = useLoaded('', (signal) => getResources('variable', { query: { limit: SECRET_ROWS + 1 }, signal }), ['policy']);
  /** @param {Resource} secret */
  const cells = (secret) => {
    const name = split(secret.id)[1];
    const version = secret.secrets?.at(-1)?.version ?? soft('no value');
    return [html`<a href=${link('secret', name)}>${name}</a>`, annotation(secret, 'description'), version];
  };
  const advice = addsSecrets()
    ? 'Create a secret or import a .env file to get started.'
    : `Secrets that you can access appear here. To request access, send your username (${session.value?.login}) to the secret's owner.`;
  /** @param {Resource[]} found */
  const show = (found) =>
    found.length
      ? table('Your secrets', ['Name', 'Description', 'Version'], found.slice(0, SECRET_ROWS), cells, (secret) => secret.id)
      : h(EmptyState, { icon: 'key', title: 'No secrets yet' }, advice);
  const actions = secrets.data?.[SECRET_ROWS] && html`<a href=${link('secrets')}>View all secrets</a>`;
  return h(Card, { title: 'Your secrets', actions }, shown({ from: secrets, show }));
}

/** @param {string} text */
const nothingToReport = (text) => html`<p class="soft">${h(Icon, { name: 'check' })} ${text}</p>`;

function ExpiringCertificates() {
  const query = { ends_before: 'P30D', state: 'Ready,Expiring,Failed', details: 'true', limit: ROWS };
  const expiring = useLoaded('', (signal) => get(`/certificates/${part(account.value)}`, { query, signal }), ['certificates']);
  /** @param {CertificatePage} page */
  const show = ({ certificates, next }) =>
    certificates.length
      ? html`${h(CertificateTable, { label: 'Certificates', certificates })}
          ${next && html`<p class="hint">Only the certificates that expire first are shown.</p>`}`
      : nothingToReport('No expiring certificates found.');
  const actions = html`<a href=${link('certificates')}>View all certificates</a>`;
  return h(Card, { title: 'Certificates expiring within 30 days', actions }, shown({ from: expiring, rows: 1, show }));
}

/** @typedef {import('../lib/ui.js').Children} Children */

/** @param {[what: Children, who: Children, when: string][]} items */
const feed = (items) => html`<ul class="feed">
  ${items.slice(0, ROWS).map(([what, who, at]) => html`<li>${what}<div class="hint">${who} · ${h(Time, { at, isRelative: true })}</div></li>`)}
</ul>`;

function RecentFailures() {
  const failures = useLoaded('', (signal) => findRecords('', { severity: FAILED, limit: ROWS }, signal), ['audit']);
  /** @param {AuditPage} page */
  const show = ({ records }) => (records.length ? feed(records.map((one) => [one.message, actor(one), one.timestamp])) : nothingToReport('No recent failures.'));
  const actions = html`<a href=${link('audit')}>View audit log</a>`;
  return h(Card, { title: 'Recent failures', actions }, shown({ from: failures, show }));
}

function RecentChanges() {
  const changes = useLoaded('', (signal) => get(`/undo/${part(account.value)}`, { query: { all: 'true', limit: ROWS }, signal }), ['policy', 'values']);
  /** @param {{entries: UndoEntry[]}} page */
  const show = ({ entries }) =>
    entries.length
      ? feed(entries.map((entry) => [h(ChangeSummary, entry), entry.actor ? h(IdLink, { id: entry.actor }) : 'System', entry.at]))
      : nothingToReport('No recent changes.');
  return h(Card, { title: 'Recent changes', actions: html`<a href=${link('history')}>View history</a>` }, shown({ from: changes, show }));
}
