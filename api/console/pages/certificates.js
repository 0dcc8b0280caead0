// Certificates from root to leaf: those of services, and the cluster's own.

import { NewCa } from '../forms/new-ca.js';
import { link } from '../lib/address.js';
import { get, part, useLoaded } from '../lib/api.js';
import { useAuthorities } from '../lib/authorities.js';
import { CertificateTable, Life, State, isRoot } from '../lib/certificates.js';
import { download } from '../lib/form.js';
import { Card, Command, EmptyState, Filters, Icon, PageHeader, Tag, counted, quoted, shown, soft } from '../lib/parts.js';
import { ROOT, account, session } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

const STATES = ['Ready', 'Expiring', 'Failed', 'Issuing', 'Superseded', 'Expired', 'Revoked'];
const IN_USE = 'Ready,Expiring,Failed,Issuing';
const EXPIRY_DAYS = [1, 7, 30, 90];

/** @param {PageProps} props */
export function Certificates({ address }) {
  const issue = session.value?.sees.creates &&
    html`<a class="button main" href=${link('new-certificate')}>${h(Icon, { name: 'plus' })}Issue certificate</a>`;
  return html`${h(PageHeader, { title: 'Certificates', description: 'TLS certificates for your services, and the CAs that issue them.' }, issue)}
    ${h(Issued, { address })} ${h(AuthoritiesCard, {})} ${session.value?.sees.cluster && h(OfCluster, {})}`;
}

/** @param {PageProps} props */
function Issued({ address }) {
  const [state, name, issuer, days, after] = ['state', 'name', 'issuer', 'days', 'after'].map((key) => address.query.get(key) ?? '');
  const found = useIssued({ state: state || IN_USE, name, issuer, ends_before: days && `P${days}D`, after });
  const flags = Object.entries({ name, issuer, state, 'expires-within': days && `${days}d` })
    .map(([flag, value]) => value && ` --${flag} ${quoted(value)}`);
  /** @param {CertificatePage} page */
  function show({ certificates, next }) {
    if (!certificates.length) {
      const advice = 'Issue a certificate, or ask for the read privilege on a CA or profile to view its certificates.';
      return html`<div role="status">${address.query.size
        ? h(EmptyState, { icon: 'search', title: 'No matching certificates.' }, 'Change or clear the filters.')
        : h(EmptyState, { icon: 'certificate', title: 'No certificates found.' }, advice)}</div>`;
    }
    return html`${h(CertificateTable, { label: 'Certificates', certificates })}
      ${(after || next) && html`<p class="pages">
        ${after && html`<a href=${link('certificates', '', { state, name, issuer, days })}>First page</a>`}
        ${next && html`<a href=${link('certificates', '', { state, name, issuer, days, after: next })}>Next</a>`}
        ${soft('Pages are ordered by expiry. Sorting applies only to this page.')}
      </p>`}`;
  }
  const filters = html`<label>Name contains <input name="name" /></label>
    <label>Issuer <input name="issuer" /></label>
    <label>State <select name="state"><option value="">In use</option>${STATES.map((one) => html`<option>${one}</option>`)}</select></label>
    <label>Expires <select name="days">
      <option value="">Any time</option>${EXPIRY_DAYS.map((one) => html`<option value=${one}>Within ${counted(one, 'day')}</option>`)}
    </select></label>`;
  return h(
    Card,
    { title: 'Issued certificates' },
    h(Filters, { address, again: found.again }, filters),
    shown({ from: found, rows: 5, show }),
    h(Command, { text: `conclave cert issued${flags.join('')}` }),
  );
}

function AuthoritiesCard() {
  const found = useAuthorities();
  const [isCreating, setCreating] = useState(false);
  const actions = found.data?.createsInRoot && html`<button onClick=${() => setCreating(true)}>Create CA</button>`;
  /** @param {{cas: Authority[]}} data */
  function show({ cas }) {
    if (!cas.length) return h(EmptyState, { icon: 'shield', title: 'No certificate authorities found.' }, 'A CA is required to issue certificates.');
    const pending = cas.filter((ca) => !ca.generations.length);
    return html`${pending.map((ca) => html`<p class="callout warn">The CA ${ca.name} has no certificate yet${ca.failure ? `: ${ca.failure}` : '.'}</p>`)}
      ${h(Authorities, { generations: cas.flatMap((ca) => ca.generations.map((one) => ({ ...one, ca }))), depth: 0 })}`;
  }
  const dialog = isCreating && h(NewCa, { close: () => setCreating(false) });
  return h(Card, { title: 'Certificate authorities', actions }, shown({ from: found, show }), dialog);
}

/** @param {Authority} ca */
function CaDownloads({ name, roots = [] }) {
  const path = `${ROOT}../ca/${part(account.value)}/${part(name)}`;
  const icon = h(Icon, { name: 'download' });
  const saveRoots = () => download(`${name}-ca.crt`, roots.join(''));
  return html`<p class="buttons">
    ${roots.length > 0 &&
    html`<button class="small" aria-label="Download root certificate of ${name}" onClick=${saveRoots}>${icon}Root certificate</button>`}
    <a class="button small" aria-label="Download chain of ${name}" href="${path}/chain" download="${name}-chain.pem">${icon}Chain</a>
    <a class="button small" aria-label="Download CRL of ${name}" href="${path}/crl" download="${name}.crl">${icon}CRL</a>
  </p>`;
}

/** @param {Record<string, string>} query @returns {import('../lib/api.js').Loaded<CertificatePage>} */
function useIssued(query) {
  const path = `/certificates/${part(account.value)}`;
  return useLoaded(JSON.stringify(query), (signal) => get(path, { query: { ...query, details: 'true' }, signal }), ['certificates', 'policy']);
}

/**
 * Chains that are equal down to this depth, merged into a tree.
 * @param {{generations: (Authority['generations'][0] & {ca: Authority})[], depth: number}} props
 * @returns {import('preact').VNode | null}
 */
function Authorities({ generations, depth }) {
  const groups = Map.groupBy(generations.filter((one) => one.chain[depth]), (one) => one.chain[depth].fingerprint);
  if (!groups.size) return null;
  return html`<ul class="chain">
    ${[...groups].map(([fingerprint, group]) => {
      const certificate = group[0].chain[depth];
      const signers = group.filter((one) => one.chain.length === depth + 1);
      const own = signers.at(-1);
      return html`<li key=${fingerprint}>
        <div class="certificate">
          <div><strong>${own?.ca.name}</strong> ${soft(own && `generation ${own.generation}`)}<div class="soft">${certificate.subject}</div></div>
          <div>${h(Life, { of: certificate })}</div>
          <div>${own?.ca.failure ? h(State, { state: 'Failed', reason: own.ca.failure }) : own && h(Tag, { tone: own.status === 'active' ? 'good' : 'plain' }, own.status)}</div>
        </div>
        ${own && !isRoot(own.ca.name) && signers.some((one) => one.status === 'active') && h(CaDownloads, own.ca)}
        ${own && !isRoot(own.ca.name) && h(Leaves, { issuer: own.ca.name, generations: signers.map((one) => one.generation) })}
        ${h(Authorities, { generations: group, depth: depth + 1 })}
      </li>`;
    })}
  </ul>`;
}

/** @param {{issuer: string, generations: number[]}} props */
function Leaves(props) {
  const [isOpen, setOpen] = useState(false);
  return html`<details onToggle=${(/** @type {ToggleEvent} */ event) => setOpen(event.newState === 'open')}>
    <summary>Certificates issued by ${props.issuer}</summary>
    ${isOpen && h(LeafTable, props)}
  </details>`;
}

/** @param {{issuer: string, generations: number[]}} props */
function LeafTable({ issuer, generations }) {
  return shown({
    from: useIssued({ issuer, state: IN_USE }),
    show: (page) => {
      const certificates = page.certificates.filter((one) => generations.includes(one.generation ?? 0));
      return html`${certificates.length > 0 && h(CertificateTable, { label: `Issued by ${issuer}, generation ${generations}`, certificates })}
        ${page.next ? html`<p><a href=${link('certificates', '', { issuer })}>View all certificates issued by ${issuer}</a></p>` : !certificates.length && html`<p>No active certificates found.</p>`}`;
    },
  });
}

function OfCluster() {
  /** @type {import('../lib/api.js').Loaded<{certificates: ClusterCertificate[]}>} */
  const found = useLoaded('', (signal) => get('/cluster/certificates', { signal }), ['cluster']);
  const all = found.data?.certificates ?? [];
  /** @param {ClusterCertificate} one */
  const issuerOf = (one) => all.find((other) => other !== one && `${other.name}, generation ${other.revision}` === one.issuer);
  /** @param {ClusterCertificate} [issuer] @returns {import('preact').VNode | null} */
  const below = (issuer) => {
    const here = all.filter((one) => issuerOf(one) === issuer);
    return here.length ? html`<ul class="chain">${here.map((one) => html`<li>${h(OwnCertificate, { of: one })}${below(one)}</li>`)}</ul>` : null;
  };
  return html`<section>
    <h2>Cluster certificates</h2>
    ${shown({ from: found, rows: 5, show: () => below() })} ${h(Command, { text: 'conclave cluster cert list' })}
  </section>`;
}

/** @param {{of: ClusterCertificate}} props */
function OwnCertificate({ of }) {
  const nodes = (/** @type {boolean} */ loaded) => of.consumers.filter((one) => one.loaded === loaded).map((one) => one.node).join(', ');
  return html`<div class="certificate">
    <div><strong>${of.name}</strong> ${soft(`generation ${of.revision}, ${of.usage}`)}<div class="soft">${of.names.join(', ') || of.subject.split(', ').at(-1)}</div></div>
    <div>${h(Life, { of })}</div>
    <div>
      ${h(State, of)}
      ${nodes(true) && html`<div class="soft">loaded by ${nodes(true)}</div>`}
      ${nodes(false) && of.state !== 'Superseded' && html`<div class="warn">not confirmed by ${nodes(false)}</div>`}
      ${of.state === 'Failed' && h(Command, { text: `conclave cluster cert renew ${quoted(of.name)} --config FILE` })}
    </div>
  </div>`;
}
