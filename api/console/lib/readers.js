// The distinct roles that read a secret recently, according to the audit log.

import { useLoaded } from './api.js';
import { toCsv } from './csv.js';
import { download } from './form.js';
import { Icon, IdLink, PAGE, Time, counted, local, shown, split, table, useFirst } from './parts.js';
import { GAPS, NEEDS, field, findRecords } from './records.js';
import { h, html, useRef, useState } from './ui.js';

const DAYS = 7;
/** Limits the load that opening a page puts on the server. The user can continue the search. */
const REQUESTS_AT_FIRST = 5;

/** @typedef {{id: string, count: number, lastRead: string, ip: string}} Reader */

/** @param {string} secret @param {number} requestsMax @param {AbortSignal} signal */
async function findReaders(secret, requestsMax, signal) {
  const query = { msgid: 'fetch', result: 'success', since: new Date(Date.now() - DAYS * 86_400_000).toJSON() };
  /** @type {Map<string, Reader>} */
  const readers = new Map();
  let [requests, hasGaps] = [0, false];
  /** @type {AuditPage | undefined} */
  let page;
  do {
    page = await findRecords(secret, { ...query, before: page?.next ?? undefined }, signal);
    hasGaps ||= Boolean(page.has_gaps);
    for (const record of page.records) {
      const id = field(record, 'auth', 'user');
      const known = readers.get(id);
      const latest = known && known.lastRead > record.timestamp ? known : { lastRead: record.timestamp, ip: field(record, 'client', 'ip') };
      readers.set(id, { ...latest, id, count: (known?.count ?? 0) + 1 });
    }
  } while (page.next && ++requests < requestsMax);
  return { readers: [...readers.values()], hasGaps, isPaged: requests > 0, isPartial: Boolean(page.next), searchedTo: page.searched_back_to };
}

/** @param {{id: string}} props the full ID of a secret */
export function Readers({ id }) {
  const [requestsMax, setRequestsMax] = useState(REQUESTS_AT_FIRST);
  // Only a search that takes a single request is cheap enough to repeat automatically.
  const isLive = useRef(true);
  const found = useLoaded(`${requestsMax} ${id}`, (signal) => findReaders(id, requestsMax, signal), isLive.current ? ['audit'] : []);
  if (found.data?.isPaged) isLive.current = false;
  const { some, more } = useFirst(found.data?.readers ?? [], 'readers', PAGE);
  /** @type {import('./layout.js').Column<Reader>[]} */
  const columns = [
    { name: 'Reader', sort: (reader) => reader.id },
    { name: 'Reads', sort: (reader) => reader.count },
    { name: 'Last read', sort: (reader) => reader.lastRead },
    { name: 'Last source IP' },
  ];
  const names = columns.map(({ name }) => name);
  /** @param {Reader} reader */
  const cells = (reader) => [h(IdLink, { id: reader.id }), reader.count.toLocaleString('en'), h(Time, { at: reader.lastRead }), reader.ip];

  /** @param {NonNullable<typeof found.data>} result */
  function show({ readers, hasGaps, isPartial, searchedTo }) {
    function exportCsv() {
      const rows = readers.map((reader) => [...split(reader.id), reader.count, reader.lastRead, reader.ip, reader.id]);
      const name = `readers-${split(id)[1].replace(/[^\w-]+/g, '-')}${isPartial || hasGaps ? '-incomplete' : ''}.csv`;
      download(name, toCsv([['Kind', ...names, 'ID'], ...rows]));
    }
    const period = isPartial ? `since ${local(searchedTo)}` : `in the last ${DAYS} days`;
    return html`<p role="status">${found.isBusy && !isLive.current ? 'Searching…' : `${readers.length ? counted(readers.length, 'reader') : 'No readers'} ${period}.`}</p>
      ${hasGaps && html`<p class="callout warn">${GAPS}</p>`}
      ${isPartial &&
      html`<p class="callout warn">This list may be incomplete because older events have not been searched.${' '}
        <button type="button" class="small" onClick=${() => setRequestsMax(Infinity)}>Search all ${DAYS} days</button>
      </p>`}
      ${readers.length > 0 && table('Readers', more ? names : columns, some, cells, (reader) => reader.id)} ${more}
      <p class="buttons">
        ${readers.length > 0 && html`<button type="button" onClick=${exportCsv}>${h(Icon, { name: 'download' })}Export as CSV</button>`}
        <button type="button" onClick=${found.again}>${h(Icon, { name: 'sync' })}Refresh</button>
      </p>`;
  }
  return shown({ from: found, needs: NEEDS, show });
}
