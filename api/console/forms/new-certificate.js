// Issues a certificate by declaring it in policy. A session never submits a CSR.

import { go, link } from '../lib/address.js';
import { get, part, useAction, useLoaded } from '../lib/api.js';
import { hasPrivilege, useAuthorities } from '../lib/authorities.js';
import { Field, NOTHING_PICKED, Picker, Submit, useDraft } from '../lib/form.js';
import { EmptyState, PageHeader, Result, Trouble, counted, shown, split } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { account } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';
import { NewCa } from './new-ca.js';

/** @typedef {CertificateProfile & {path: string, webservice: string}} Profile */

const FILES = ['tls.crt', 'tls.key', 'ca.crt'];
const DAY_S = 86_400;
const BRANCHES_MAX = 20;

/** @param {number} seconds */
const duration = (seconds) => (seconds % DAY_S ? counted(seconds / 60, 'minute') : counted(seconds / DAY_S, 'day'));

export function NewCertificate() {
  const description = 'Conclave generates the private key, stores it as a secret, and renews the certificate automatically.';
  return html`${h(PageHeader, { title: 'Issue certificate', description, crumbs: [['Certificates', link('certificates')]] })}
    ${shown({
      from: useAuthorities(),
      show({ cas, createsInRoot }) {
        const profiles = cas.flatMap(({ name, profiles = [] }) =>
          profiles.map((one) => ({ ...one, path: `${name}/${one.name}`, webservice: `conjur/${name}/ca/${one.name}` })));
        return profiles.length ? h(Form, { profiles, createsInRoot }) : h(NoProfile, { createsInRoot });
      },
    })}`;
}

/** @param {{createsInRoot: boolean}} props */
function NoProfile({ createsInRoot }) {
  const [isOpen, setOpen] = useState(createsInRoot);
  const action = createsInRoot && html`<button class="main" onClick=${() => setOpen(true)}>Create CA</button>`;
  const reason = 'To issue a certificate, you first need a certificate authority (CA) with a profile.';
  const advice = createsInRoot ? reason : 'Ask an administrator to grant your policy the issue privilege on a CA profile.';
  return html`<section>${h(EmptyState, { icon: 'certificate', title: 'No certificate profiles available', action }, advice)}</section>
    ${isOpen && h(NewCa, { reason, close: () => setOpen(false) })}`;
}

/**
 * The policies that can already use a profile, and the branch to suggest for a new certificate.
 * @param {string} webservice @param {boolean} createsInRoot @param {AbortSignal} signal
 */
async function loadPermitted(webservice, createsInRoot, signal) {
  const query = { permitted_roles: 'true', privilege: 'issue' };
  /** @type {string[]} */
  const roles = await get(`/resources/${part(account.value)}/webservice/${part(webservice)}`, { query, signal });
  const policies = roles.map(split).flatMap(([kind, name]) => (kind === 'policy' ? [name] : []));
  const candidates = createsInRoot ? [] : policies.sort((a, b) => a.length - b.length).slice(0, BRANCHES_MAX);
  for (const branch of candidates) if (await hasPrivilege('create', 'policy', branch, signal)) return { policies, branch };
  return { policies, branch: 'certificates' };
}

/** @param {string} policy @param {Record<string, string>} annotations @param {string} consumer @returns {PolicyEdit} */
function declaration(policy, annotations, consumer) {
  const role = `group:${policy}/consumers`;
  /** @type {PolicyEdit[]} */
  const body = [{ op: 'declare', id: role }];
  for (const file of FILES) {
    const id = `variable:${policy}/${file}`;
    body.push({ op: 'declare', id }, { op: 'permit', role, privileges: ['read', 'execute'], resource: id });
  }
  if (consumer) body.push({ op: 'grant', role, member: consumer });
  return { op: 'declare', id: `policy:${policy}`, annotations, body };
}

/** @param {{profiles: Profile[], createsInRoot: boolean}} props */
function Form({ profiles, createsInRoot }) {
  const [draft, update, discard] = useDraft('new-certificate', { profile: '', names: '', days: '', policy: '', consumer: NOTHING_PICKED });
  const { path, webservice, ...profile } = profiles.find((one) => one.path === draft.profile) ?? profiles[0];
  const permitted = useLoaded(webservice, (signal) => loadPermitted(webservice, createsInRoot, signal));
  const names = draft.names.match(/[^\s,]+/g) ?? [];
  const suggestion = `${permitted.data?.branch ?? 'certificates'}/${names[0]?.replace('*', 'wildcard').replace(/[:/]+/g, '-') ?? 'NAME'}`;
  const policy = draft.policy.trim() || suggestion;

  /** @type {Record<string, string>} */
  const annotations = { 'certificate/profile': path, 'certificate/names': names.join(' ') };
  if (draft.days) annotations['certificate/ttl'] = `P${Number(draft.days)}D`;
  const edits = [declaration(policy, annotations, draft.consumer.id)];
  if (!permitted.data?.policies.some((above) => `${policy}/`.startsWith(`${above}/`))) {
    edits.push({ op: 'permit', role: `policy:${policy}`, privileges: ['issue'], resource: `webservice:${webservice}` });
  }
  const isComplete = names.length > 0 && permitted.data && !permitted.isBusy && (draft.consumer.id || !draft.consumer.text);
  const change = usePolicyChange(isComplete ? edits : []);
  // Issuing would overwrite existing variables.
  const taken = [`policy:${policy}`, ...FILES.map((file) => `variable:${policy}/${file}`)]
    .find((id) => change.isReady && !change.created.includes(`${account.value}:${id}`));
  const page = link('certificate', '', { policy });
  const action = useAction();
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(async () => {
      await change.apply();
      discard();
      go(page);
    });
  }

  /** @param {'profile' | 'names' | 'days' | 'policy'} key @param {string} label @param {string} hint @param {object} props */
  const field = (key, label, hint, props) => h(Field, { label, hint, value: draft[key], onChange: (text) => update({ [key]: text }), ...props });
  const allowed = profile.allowed_names.map((name) => name.replace(/^\./, 'subdomains of ')).join(', ') || 'none';
  const options = Object.fromEntries(profiles.map((one) => [one.path, one.path]));
  const limits = `The default is ${duration(profile.ttl)}, and the maximum is ${duration(profile.max_ttl)}.`;
  return html`<section class="form-layout">
    <form class="form" onSubmit=${submit}>
      ${field('profile', 'CA and profile', `Allowed names: ${allowed}.`, { value: path, options })}
      ${field('names', 'Names', 'Enter DNS names, IP addresses or a SPIFFE ID, separated by spaces.', { required: true })}
      ${field('days', 'TTL in days (optional)', limits, { type: 'number', min: 1, max: Math.ceil(profile.max_ttl / DAY_S) })}
      ${field('policy', 'Policy ID (optional)', 'The certificate and its key are stored in this new policy.', { placeholder: suggestion })}
      ${h(Picker, {
        label: 'Grant access to (optional)',
        kinds: ['host', 'layer', 'group'],
        required: false,
        value: draft.consumer,
        onChange: (consumer) => update({ consumer }),
      })}
      ${permitted.error && h(Trouble, { error: permitted.error, again: permitted.again })}
      ${taken && html`<p class="callout warn" role="alert">
        The ${taken.replace(':', ' ')} already exists. <a href=${page}>Check for its certificate</a>, or enter another policy ID.
      </p>`}
      ${h(Result, { of: action })}
      <p class="buttons">
        ${h(Submit, { action, text: 'Issue certificate', isReady: change.isReady && !taken })}
        <a class="button" href=${link('certificates')} onClick=${discard}>Cancel</a>
      </p>
    </form>
    ${h(ChangePreview, { change })}
  </section>`;
}
