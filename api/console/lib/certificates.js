// Certificates as rows: their life, their state, and who uses them.

import { link } from './address.js';
import { IdLink, Tag, Time, counted, local, relative, table } from './parts.js';
import { h, html } from './ui.js';

/** @type {Record<string, 'good' | 'warn' | 'bad' | 'plain'>} */
const TONES = { Ready: 'good', Expiring: 'warn', Failed: 'bad', Expired: 'bad', Revoked: 'bad' };

/** The server words this failure as Vault's clients expect it. @param {string} reason */
export const explain = (reason) => reason.replace(/alternate name (.+) not allowed by this role:/, 'alternative name $1 is not allowed by profile');

/** @param {{state: string, reason?: string | null}} props */
export function State({ state, reason }) {
  return html`${h(Tag, { tone: TONES[state] ?? 'plain' }, state)}${reason && html`<div>${explain(reason)}</div>`}`;
}

/** The policy that declares a certificate, if there is one. @param {Certificate} certificate */
const policyOf = ({ policy, consumer_count: count }) => policy ?? (count === undefined ? undefined : 'Declared in a policy that you are not permitted to view');

/** @param {string} [ca] */
export const isRoot = (ca = '') => /(^|:)root$/.test(ca);

/** @param {Certificate} certificate */
export const namesOf = ({ names = [] }) => names.map((name) => name.replace(/^(dns|ip|uri):/i, ''));

/** @param {Certificate} one */
export const titleOf = (one) => namesOf(one)[0] ?? one.policy ?? `CA ${one.profile}`;

/** @param {Certificate} certificate */
export const usageOf = ({ issuer, usage }) => (isRoot(issuer) ? 'CA' : usage === 'both' ? 'client and server' : usage);

/** The link to a declared certificate follows its renewals. @param {Certificate} certificate */
const pageOf = ({ policy, serial_number: serial, issuer }) =>
  policy ? link('certificate', '', { policy }) : link('certificate', serial ?? '', { issuer });

/** @type {(string | import('./layout.js').Column<Certificate>)[]} */
const COLUMNS = [
  { name: 'Names', sort: titleOf },
  { name: 'Issuer', sort: (one) => `${one.issuer}/${one.profile}` },
  'Usage',
  { name: 'Validity', sort: (one) => one.not_after ?? '' },
  { name: 'State', sort: (one) => one.state },
  'Consumers',
];

/** @param {{label: string, certificates: Certificate[]}} props */
export function CertificateTable({ label, certificates }) {
  /** @param {Certificate} one */
  const cells = (one) => [
    html`<a href=${pageOf(one)}>${titleOf(one)}</a>${namesOf(one).slice(1).map((name) => html`<div>${name}</div>`)}
      <div class="soft">${one.serial_number && policyOf(one)}</div>`,
    html`${one.issuer}<div class="soft">${one.profile}</div>`,
    usageOf(one),
    h(Life, { of: one }),
    h(State, one),
    h(Consumers, { of: one }),
  ];
  return table(label, COLUMNS, certificates, cells, (one) => one.serial_number ?? one.policy);
}

/** The remaining lifetime, as a bar. @param {{of: {not_before?: string, not_after?: string, renew_at?: string}}} props */
export function Life({ of: { not_before: from, not_after: to, renew_at: renewal } }) {
  if (!from || !to) return html`<span class="soft">not issued yet</span>`;
  const [start, end] = [Date.parse(from), Date.parse(to)];
  const over = Math.min(100, Math.max(0, ((Date.now() - start) / (end - start)) * 100));
  return html`<div title=${`${local(from)} to ${local(to)}`}>${Date.parse(to) < Date.now() ? 'expired' : 'expires'} ${h(Time, { at: to, isRelative: true })}</div>
    <svg class=${over > 83 ? 'life late' : 'life'} viewBox="0 0 100 4" preserveAspectRatio="none" aria-hidden="true">
      <rect width="100" height="4" /><rect class="over" width=${(100 - over).toFixed(1)} height="4" />
    </svg>
    ${renewal && html`<div class="soft">${Date.parse(renewal) < Date.now() ? 'renewal due' : `renews ${relative(renewal)}`}</div>`}`;
}

/** @param {{of: Certificate, isOpen?: boolean}} props @returns {import('preact').VNode<any> | null} */
export function Consumers({ of: { consumers = [], consumer_count: count = consumers.length, behind_count: behindCount, host }, isOpen }) {
  if (!count) return host ? h(IdLink, { id: host }) : null;
  // During an upgrade, an older node responds without the counts.
  const behind = behindCount ?? consumers.filter((one) => one.is_behind).length;
  const warning = behind > 0 && html` ${h(Tag, { tone: 'warn' }, `${behind} outdated`)}`;
  if (!consumers.length) return html`${counted(count, 'consumer')}${warning}<div class="soft">You need access to <code>tls.key</code> to list consumers.</div>`;
  const fetched = consumers.filter((one) => one.fetched_at).length;
  return html`<details open=${isOpen}>
    <summary>Fetched by ${fetched} of ${count}${warning}</summary>
    <ul>
      ${consumers.map(
        (one) => html`<li>${h(IdLink, { id: one.role })}: ${one.fetched_at ? h(Time, { at: one.fetched_at, isRelative: true }) : 'not fetched'}${one.is_behind && ', outdated'}</li>`,
      )}
    </ul>
  </details>`;
}
