// Records of the audit trail and of the policy history: fetching and showing them.

import { Refusal, get, part } from './api.js';
import { IdLink, Tag, Time, plainId, soft, table } from './parts.js';
import { session } from './session.js';
import { h, html } from './ui.js';

/** What a role needs to read the trail. */
export const NEEDS = html`To view the audit log, you need the <code>read</code> privilege on the webservice <code>conjur/audit</code>.`;

export const GAPS = 'Results may be incomplete because some audit records have expired or were lost.';

/**
 * Searches the trail, the newest records first.
 * @param {string} about a full id, or nothing
 * @param {Record<string, string | number | undefined>} query @param {AbortSignal} [signal]
 * @returns {Promise<AuditPage>}
 */
export async function findRecords(about, query, signal) {
  // Asking would put a refusal into the trail with each look at a page.
  if (!session.value?.sees.audit) throw new Refusal(403, '', '', '');
  return get(about ? `/audit/entities/${part(about)}` : '/audit', { query: { ...query, paged: 'true' }, signal });
}

/** @param {AuditRecord} record @param {string} element @param {string} name */
export const field = (record, element, name) => record.sdata[`${element}@43868`]?.[name] ?? '';

/** Labels of common events, by event type and operation. @type {Record<string, string>} */
const ACTIONS = {
  'api-key: rotate': 'Rotate API key',
  'audit: list': 'Search audit log',
  'audit: watch': 'Watch for changes',
  'authn: authenticate': 'Authenticate',
  'authn: login': 'Log in',
  'authn: logout': 'Log out',
  'authn: validate-status': 'Test authenticator',
  'branch: list': 'List policies',
  'certificate: issue': 'Issue certificate',
  'certificate: list': 'List certificates',
  'certificate: list-cas': 'List CAs',
  'certificate: revoke': 'Revoke certificate',
  'check: check': 'Check permission',
  'cluster: show': 'View cluster',
  'fetch: fetch': 'Read secret',
  'identity-check: check': 'View own identity',
  'list: list': 'List resources',
  'members: list': 'List members',
  'memberships: list': 'List memberships',
  'password: change': 'Change password',
  'policy: read': 'View policy',
  'policy: validate': 'Preview policy',
  'resource: access': 'View access list',
  'resource: get': 'View resource',
  'role: get': 'View role',
  'update: update': 'Update secret',
};

/** @type {Record<string, string>} */
const POLICY_VERBS = { 'policy: add': 'Add', 'policy: change': 'Change', 'policy: remove': 'Remove' };
/** The first of these in the subject of a policy event is what was changed. */
const POLICY_OBJECTS = ['annotation', 'privilege', 'member', 'owner', 'role', 'resource'];

/** @param {AuditRecord} record */
function action(record) {
  const name = [record.msgid, field(record, 'action', 'operation')].filter(Boolean).join(': ');
  const object = POLICY_VERBS[name] && POLICY_OBJECTS.find((key) => field(record, 'subject', key));
  return object ? `${POLICY_VERBS[name]} ${object}` : (ACTIONS[name] ?? name);
}

/** @param {AuditRecord} record */
export const subjectId = (record) => field(record, 'subject', 'resource') || field(record, 'subject', 'role') || field(record, 'policy', 'id');

/** @param {AuditRecord} record */
function subject(record) {
  const about = record.sdata['subject@43868'] ?? {};
  const id = subjectId(record);
  const grantee = about.privilege && about.resource ? about.role : about.member;
  if (id && grantee) return html`${h(IdLink, { id })}<div class="soft">${about.privilege ?? 'member'}: ${h(IdLink, { id: grantee })}</div>`;
  return id ? h(IdLink, { id }) : html`<span class="soft list">${Object.entries(about).map((pair) => pair.join(': ')).join(', ')}</span>`;
}

/** @param {AuditRecord} record */
export function actor(record) {
  const id = field(record, 'auth', 'user');
  return id ? h(IdLink, { id }) : soft(field(record, 'client', 'ip') ? 'Unknown' : 'System');
}

/** @param {{records: AuditRecord[]}} props */
export function Records({ records }) {
  /** @param {AuditRecord} record */
  const cells = (record) => {
    const result = field(record, 'action', 'result');
    return [
      h(Time, { at: record.timestamp }),
      actor(record),
      html`${action(record)}${field(record, 'auth', 'authenticator') === 'console' && soft(' (console)')}`,
      subject(record),
      h(Tag, { tone: result === 'success' ? 'good' : 'bad' }, result || 'unknown'),
      html`<details>
        <summary>${field(record, 'client', 'ip') || 'Local'}</summary>
        <p>${record.message}</p>
        <pre>${JSON.stringify(record.sdata, null, 1)}</pre>
        <p class="soft">Event type: ${record.msgid}<br />Request ID: ${record.procid}</p>
      </details>`,
    ];
  };
  return table('Records', ['Time', 'Actor', 'Action', 'Resource', 'Result', 'Source IP'], records, cells, (record) => field(record, 'meta', 'number'));
}

/** @param {UndoEntry} props */
export function ChangeSummary({ summary, origin, policy, undoes, added, changed, removed, resources, resource_count: count }) {
  if (summary) return html`<div class="id">${summary}</div>`;
  const other = origin === 'api' ? 'API request' : 'System change';
  const cause = undoes ? `Undid change ${undoes}` : policy ? `Loaded ${plainId(policy)}` : other;
  const counts = Object.entries({ added, changed, removed }).flatMap(([verb, number]) => (number ? `${number} ${verb}` : []));
  return html`<div class="id">
    ${cause}${counts.length > 0 && `: ${counts.join(', ')}`}
    <div class="hint">${resources.map(plainId).join(', ')}${count > resources.length && ` and ${count - resources.length} more`}</div>
  </div>`;
}
