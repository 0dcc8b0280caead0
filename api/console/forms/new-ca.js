// Declares a CA with its own root and one profile.

import { useAction } from '../lib/api.js';
import { Field, FormDialog, useDraft } from '../lib/form.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { h, html } from '../lib/ui.js';

const RESERVED = ['agent', 'auth', 'connect', 'root', 'sys'];

/** @param {{reason?: string, close: () => void}} props */
export function NewCa({ reason, close }) {
  const [draft, update, discard] = useDraft('new-ca', { domains: '', name: 'internal', profile: 'web' });
  const [name, profile] = [draft.name.trim(), draft.profile.trim()];
  const domains = (draft.domains.match(/[^\s,]+/g) ?? []).map((domain) => domain.replace(/^\*?\./, ''));
  const id = `conjur/${name}/ca`;
  /** @type {PolicyEdit[]} */
  const body = [
    { op: 'declare', id: `webservice:${id}`, annotations: { 'ca/root': 'own' } },
    { op: 'declare', id: `webservice:${id}/${profile}`, annotations: { 'ca/dns': domains.map((one) => `${one} .${one}`).join(' ') } },
  ];
  const change = usePolicyChange(name && profile && domains.length ? [{ op: 'declare', id: `policy:${id}`, body }] : []);
  const problem =
    (RESERVED.includes(name) && `The name "${name}" is reserved. Enter another name.`) ||
    (/[^\w.-]/.test(name + profile) && 'CA and profile names can contain only letters, digits, periods, hyphens and underscores.') ||
    (change.isReady && !change.created.some((one) => one.endsWith(`:webservice:${id}`)) && `The CA "${name}" already exists. Enter another name.`);
  /** @param {keyof typeof draft} key @param {string} label @param {string} hint */
  const field = (key, label, hint) => h(Field, { label, hint, required: true, value: draft[key], onChange: (text) => update({ [key]: text }) });
  const submit = () => change.apply().then(() => void discard());
  return h(
    FormDialog,
    { title: 'Create certificate authority', text: 'Create CA', action: useAction(), isReady: change.isReady && !problem, submit, close },
    reason && html`<p>${reason}</p>`,
    field('domains', 'Allowed domains', 'For example, corp.example. Subdomains are included. Separate domains with spaces.'),
    html`<div class="form-row">
      ${field('name', 'CA name', 'The cluster generates a dedicated root for this CA.')}
      ${field('profile', 'Profile name', 'A profile defines which certificates a CA can issue.')}
    </div>`,
    problem ? html`<p class="callout bad" role="alert">${problem}</p>` : h(ChangePreview, { change }),
  );
}
