// Records of the audit trail: fetching and showing them.

import { Refusal, get, part } from './api.js';
import { IdLink, Tag, Time, soft, table } from './parts.js';
import { session } from './session.js';
import { h, html } from './ui.js';

/** What a role needs to read the trail. */
export const NEEDS = html`Reading the audit trail needs the privilege <code>read</code> on the webservice <code>conjur/audit</code>.`;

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

/** @param {AuditRecord} record */
function subject(record) {
  const about = record.sdata['subject@43868'] ?? {};
  const id = about.resource ?? about.role ?? field(record, 'policy', 'id');
  return id ? h(IdLink, { id }) : soft(Object.entries(about).map((pair) => pair.join(' ')).join(', '));
}

/** @param {AuditRecord} record */
export function actor(record) {
  const id = field(record, 'auth', 'user');
  return id ? h(IdLink, { id }) : soft(field(record, 'client', 'ip') ? 'not known' : 'the cluster');
}

/** @param {{records: AuditRecord[]}} props */
export function Records({ records }) {
  /** @param {AuditRecord} record */
  const cells = (record) => {
    const result = field(record, 'action', 'result');
    return [
      h(Time, { at: record.timestamp }),
      actor(record),
      html`${[...new Set([field(record, 'action', 'operation'), record.msgid])].join(' ')}${field(record, 'auth', 'authenticator') === 'console' && soft(' in the console')}`,
      subject(record),
      h(Tag, { tone: result === 'success' ? 'good' : 'bad' }, result || 'unknown'),
      html`<details>
        <summary>${field(record, 'client', 'ip') || 'on the node'}</summary>
        <p>${record.message}</p>
        <pre>${JSON.stringify(record.sdata, null, 1)}</pre>
        <p class="soft">Request ${record.procid}</p>
      </details>`,
    ];
  };
  return table('Records', ['When', 'Who', 'Did', 'About', 'Result', 'From'], records, cells, (record) => field(record, 'meta', 'number'));
}
