// One certificate: by its serial number, or the current one of `?policy=`.

import { EditNames, REASONS, Renew, Revoke } from '../forms/change-certificate.js';
import { link } from '../lib/address.js';
import { changes, get, part, send, useAction, useLoaded } from '../lib/api.js';
import { findResource, hasPrivilege } from '../lib/authorities.js';
import { Consumers, Life, State, explain, namesOf, titleOf, usageOf } from '../lib/certificates.js';
import { download } from '../lib/form.js';
import { Card, CodeBlock, CopyButton, EmptyState, PageHeader, table } from '../lib/layout.js';
import { Command, Icon, IdLink, Result, Time, quoted, shown, split } from '../lib/parts.js';
import { account } from '../lib/session.js';
import { h, html, useEffect, useState } from '../lib/ui.js';

/** @typedef {import('../lib/ui.js').Children} Children */

/** Issuance usually takes less time than a live update. */
const POLL_MS = 500;
const POLLS_MAX = 20;

/** Redeclaring a policy resets its owner, so only one with the default owner qualifies. @param {string} name @param {AbortSignal} signal */
async function findEditable(name, signal) {
  const policy = await findResource('policy', name, signal);
  if (!policy?.policy) return undefined;
  const [, branch] = split(policy.policy);
  const parent = await findResource('policy', branch, signal);
  return parent?.privileges?.includes('update') && policy.owner === (branch === 'root' ? parent.owner : parent.id) ? policy : undefined;
}

/** @param {PageProps['address']} address @param {AbortSignal} signal */
async function load({ rest, query }, signal) {
  const path = `/certificates/${part(account.value)}`;
  const policy = query.get('policy');
  /** @type {CertificateDetails[]} */
  const listed = policy ? (await get(path, { query: { policy }, signal })).certificates : [];
  // During an upgrade, an older node ignores the filter.
  let of = listed.find((one) => one.policy === policy);
  const serial = of?.serial_number ?? rest;
  if (serial) {
    const response = await send(`${path}/${part(serial)}`, { query: { issuer: of?.issuer ?? query.get('issuer') ?? '' }, also: [404], signal });
    of = response.ok ? await response.json() : undefined;
  }
  if (!of?.policy) return { of };
  const editable = of.state === 'Failed' ? await findEditable(of.policy, signal) : undefined;
  return { of, editable, readsKey: await hasPrivilege('execute', 'variable', `${of.policy}/tls.key`, signal) };
}

/** @param {PageProps} props */
export const CertificatePage = ({ address }) => h(Page, { address, key: String(address.query) });

/** @param {PageProps} props */
function Page({ address }) {
  const found = useLoaded('', (signal) => load(address, signal), ['certificates', 'policy']);
  const { of, editable, readsKey } = found.data ?? {};
  // A dialog keeps the certificate that it was opened for, even if that is renewed meanwhile.
  const [dialog, setDialog] = useState(/** @type {Children} */ (null));
  const [last, setLast] = useState(/** @type {{message: string, of: CertificateDetails} | undefined} */ (undefined));
  const isUnchanged = last && of?.policy && of.serial_number === last.of.serial_number && of.reason === last.of.reason;
  const isPending = of?.state === 'Issuing' || Boolean(isUnchanged);
  useEffect(() => {
    let polls = 0;
    const timer = isPending ? setInterval(() => ++polls <= POLLS_MAX && (changes.certificates.value += 1), POLL_MS) : undefined;
    return () => clearInterval(timer);
  }, [isPending, last]);

  /** @param {CertificateDetails} of */
  function actions(of) {
    /** @param {string} message */
    function done(message) {
      setLast({ message, of });
      found.again();
    }
    const props = { of, done, close: () => setDialog(null) };
    return html`${editable && html`<button onClick=${() => setDialog(h(EditNames, { ...props, policy: editable }))}>Edit names</button>`}
      ${of.can_renew && of.policy && html`<button onClick=${() => setDialog(h(Renew, props))}>Renew</button>`}
      ${of.can_revoke && html`<button class="danger" onClick=${() => setDialog(h(Revoke, props))}>Revoke</button>`}`;
  }

  function show() {
    if (!of) return h(EmptyState, { icon: 'certificate', title: 'Certificate not found' }, 'It does not exist or is not visible to you.');
    return html`${of.reason && html`<div class="callout bad" role="alert">
        <p><strong>The certificate cannot be ${of.serial_number ? 'renewed' : 'issued'}:</strong> ${explain(of.reason)}</p>
        <p>The declaration is saved. Issuance is retried every 30 seconds and after each policy change.</p>
      </div>`}
      ${of.warnings?.map((warning) => html`<p class="callout warn">${warning}</p>`)}
      <div class="cards">${h(Details, { of })}${of.certificate && html`${h(Files, { of, readsKey })}${h(Chain, { of })}`}</div>`;
  }

  const isNew = last && of && of.serial_number !== last.of.serial_number;
  const progress = isNew ? 'The new certificate is shown below.' : isPending && !of?.reason && 'Issuing a new certificate…';
  return html`${h(PageHeader, { title: of ? titleOf(of) : 'Certificate', crumbs: [['Certificates', link('certificates')]] }, of && actions(of))}
    <div role="status">${(last || progress) && html`<p class="callout">${last?.message} ${progress}</p>`}</div>
    ${shown({ from: found, rows: 8, show })} ${dialog}`;
}

/** @param {{of: CertificateDetails}} props */
function Details({ of }) {
  const { serial_number: serial, issuer, policy } = of;
  /** @param {string | null} [other] */
  const serialLink = (other) => other && html`<a href=${link('certificate', other)}><code>${other}</code></a>`;
  const facts = Object.entries({
    State: h(State, { state: of.state }),
    Revoked: of.revoked_at && html`${h(Time, { at: of.revoked_at })} (${REASONS[of.revocation_reason ?? 0]})`,
    Names: namesOf(of).join(', '),
    'Serial number': serial && html`<code>${serial}</code>${h(CopyButton, { text: serial, label: 'serial number' })}`,
    Issuer: issuer && html`<a href=${link('certificates', '', { issuer })}>${issuer}</a>`,
    Profile: of.profile,
    Usage: usageOf(of),
    'Valid from': of.not_before && h(Time, { at: of.not_before }),
    'Valid until': of.not_after && html`${h(Time, { at: of.not_after })}${!of.revoked_at && h(Life, { of })}`,
    Policy: policy && html`<a href=${link('policy', policy)}>${policy}</a>`,
    'Requested by': of.host && html`${h(IdLink, { id: of.host })}<div class="soft">To renew it, the client must request a new certificate.</div>`,
    Consumers: of.consumer_count === 0 ? 'None' : of.consumer_count && h(Consumers, { of, isOpen: true }),
    Replaces: serialLink(of.replaces),
    'Replaced by': serialLink(of.replaced_by),
  }).map(([name, value]) => value && html`<dt>${name}</dt><dd>${value}</dd>`);
  return h(Card, { title: 'Details' }, html`<dl class="facts">${facts}</dl>`);
}

/** @param {{of: CertificateDetails, readsKey?: boolean}} props */
function Files({ of: { certificate, chain = [], policy, version }, readsKey }) {
  const action = useAction();
  const [root, ...intermediates] = chain.map((one) => one.pem);
  // The version selects the key of this certificate, even after a renewal.
  const key = async () => (await send(`/secrets/${part(account.value)}/variable/${part(`${policy}/tls.key`)}`, { query: { version } })).blob();
  /** @param {string} name @param {string} label @param {string} hint @param {() => BlobPart | Promise<BlobPart>} content */
  const file = (name, label, hint, content) => html`<div class="file-row">
    <div><strong>${label}</strong><div class="soft">${hint}</div></div>
    <button aria-label="Download ${name}" onClick=${() => action.run(async () => download(name, await content()))}>
      ${h(Icon, { name: 'download' })}${name}
    </button>
  </div>`;
  return h(
    Card,
    { title: 'Downloads' },
    file('tls.crt', 'Certificate', 'Includes the intermediate CA certificates.', () => certificate + intermediates.toReversed().join('')),
    readsKey && file('tls.key', 'Private key', 'Every download is logged.', key),
    root && file('ca.crt', 'Root certificate', 'Add it to the trust stores of your clients.', () => root),
    h(Result, { of: action }),
    html`<details><summary>Show PEM</summary>${h(CodeBlock, { text: certificate ?? '', label: 'certificate PEM' })}</details>`,
    policy && readsKey && h(Command, { text: `conclave cert follow ${quoted(policy)} --dir tls` }),
  );
}

/** @param {{of: CertificateDetails}} props */
function Chain({ of: { chain } }) {
  if (!chain) return null;
  /** @param {ChainCertificate} one */
  const cells = (one) => [one.subject, html`<code>${one.fingerprint}</code>`, h(Life, { of: one })];
  return h(Card, { title: 'CA chain', isWide: true }, table('CA chain', ['Subject', 'SHA-256 fingerprint', 'Validity'], chain.toReversed(), cells));
}
