// Dialogs that renew, revoke or correct a certificate.

import { part, send, useAction } from '../lib/api.js';
import { Field, FormDialog, useDraft } from '../lib/form.js';
import { annotation, split } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { account } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

/** @typedef {{of: CertificateDetails, done: (message: string) => void, close: () => void}} Props */

/** By their code in RFC 5280. @type {Record<string, string>} */
export const REASONS = {
  0: 'Unspecified',
  1: 'Key compromise',
  3: 'Affiliation changed',
  4: 'Superseded',
  5: 'Cessation of operation',
  9: 'Privilege withdrawn',
};

/** @param {string} path @param {URLSearchParams} [body] */
const post = (path, body) => send(`/certificates/${part(account.value)}/${path}`, { method: 'POST', body });

/** @param {Props} props */
export function Renew({ of, done, close }) {
  const submit = () => post(`${part(of.policy ?? '')}/renew`).then(() => done('Renewal requested.'));
  return h(
    FormDialog,
    { title: 'Renew certificate', text: 'Renew certificate', action: useAction(), submit, close },
    html`<p>Conclave issues a new certificate with a new private key. The current certificate stays valid until it expires.</p>`,
  );
}

/** @param {Props} props */
export function Revoke({ of, done, close }) {
  const [reason, setReason] = useState('0');
  async function submit() {
    await post(`${part(of.serial_number ?? '')}/revoke`, new URLSearchParams({ reason, issuer: of.issuer ?? '' }));
    done(`Revoked certificate ${of.serial_number}.`);
  }
  return h(
    FormDialog,
    { title: 'Revoke certificate', text: 'Revoke certificate', isDanger: true, action: useAction(), submit, close },
    html`<p>Certificate <code>${of.serial_number}</code> will be added to the certificate revocation list (CRL). This cannot be undone.</p>`,
    of.policy !== undefined && html`<p class="callout warn">
      This certificate is declared in a policy, so Conclave replaces it automatically. To prevent this, first select Delete policy on the page of that policy.
    </p>`,
    h(Field, { label: 'Reason', options: REASONS, value: reason, onChange: setReason }),
  );
}

/** @param {Props & {policy: Resource}} props */
export function EditNames({ policy, done, close }) {
  const current = annotation(policy, 'certificate/names') ?? '';
  const [draft, update, discard] = useDraft(`names ${policy.id}`, { names: current });
  const names = draft.names.trim();
  const change = usePolicyChange(
    names && names !== current ? [{ op: 'declare', id: policy.id, annotations: { 'certificate/names': names } }] : [],
    { isUpdate: true, branch: split(policy.policy ?? '')[1] },
  );
  async function submit() {
    await change.apply();
    discard();
    done('Names updated.');
  }
  const hint = 'Separate names with spaces. Conclave issues a new certificate when you save.';
  return h(
    FormDialog,
    { title: 'Edit names', text: 'Save', action: useAction(), isReady: change.isReady, submit, close },
    h(Field, { label: 'Names', hint, required: true, value: draft.names, onChange: (text) => update({ names: text }) }),
    h(ChangePreview, { change }),
  );
}
