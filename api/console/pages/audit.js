// The audit trail: who did what, with filters, and an export of what they find.

import { link } from '../lib/address.js';
import { Refusal, useLoaded } from '../lib/api.js';
import { toCsv } from '../lib/csv.js';
import { download } from '../lib/form.js';
import { Card, Command, EmptyState, Filters, Icon, PAGE, PageHeader, counted, local, quoted, shown } from '../lib/parts.js';
import { GAPS, NEEDS, Records, field, findRecords, subjectId } from '../lib/records.js';
import { account } from '../lib/session.js';
import { h, html, useEffect, useRef, useState } from '../lib/ui.js';

/** How often a search that finds nothing goes on by itself. */
const REQUESTS_MAX = 10;
/** Suggestions; the field accepts other types too. */
const EVENT_TYPES = ['authn', 'fetch', 'update', 'policy', 'password', 'api-key', 'list', 'check', 'certificate', 'cluster', 'audit'];
/** `name` is also a value of `--since`. */
const RANGES = [
  { name: '', label: 'All time', hours: 0 },
  { name: '1h', label: 'Last hour', hours: 1 },
  { name: '24h', label: 'Last 24 hours', hours: 24 },
  { name: '7d', label: 'Last 7 days', hours: 7 * 24 },
  { name: '30d', label: 'Last 30 days', hours: 30 * 24 },
];

/** @type {Record<string, (record: AuditRecord) => string>} */
const CSV_COLUMNS = {
  Time: (record) => record.timestamp,
  Actor: (record) => field(record, 'auth', 'user'),
  'Event type': (record) => record.msgid,
  Operation: (record) => field(record, 'action', 'operation'),
  Resource: subjectId,
  Result: (record) => field(record, 'action', 'result'),
  'Source IP': (record) => field(record, 'client', 'ip'),
  'Request ID': (record) => record.procid,
  Message: (record) => record.message,
};

/** @type {{label: string, extension: string, write: (records: AuditRecord[]) => string}[]} */
const FORMATS = [
  {
    label: 'CSV',
    extension: 'csv',
    write: (records) => toCsv([Object.keys(CSV_COLUMNS), ...records.map((record) => Object.values(CSV_COLUMNS).map((cell) => cell(record)))]),
  },
  { label: 'JSON Lines', extension: 'jsonl', write: (records) => records.map((record) => `${JSON.stringify(record)}\n`).join('') },
];

/** The selected preset, unless explicit times override it. @param {URLSearchParams} query */
const rangeOf = (query) => (query.has('since') || query.has('until') ? undefined : RANGES.find(({ name }) => name === (query.get('range') ?? '')));

/** The filters in the address, as parameters of the route. @param {URLSearchParams} query */
function filters(query) {
  const text = (/** @type {string} */ name) => query.get(name) ?? '';
  const [since, until] = ['since', 'until'].map((name) => new Date(text(name)).toJSON() ?? text(name));
  const hours = rangeOf(query)?.hours;
  return {
    user: text('user'),
    subject: text('about'),
    msgid: text('sort'),
    result: text('failed') && 'failure',
    words: text('words'),
    hide_page_views: text('views') ? '' : 'true',
    since: hours ? new Date(Date.now() - hours * 3_600_000).toJSON() : since,
    until,
  };
}

/** @param {PageProps} props */
export function Audit({ address }) {
  const { query } = address;
  const about = query.get('about') ?? '';
  const before = Number(query.get('before')) || undefined;
  const [isLive, setLive] = useState(true);
  const mayBeLive = !before && !query.has('until');
  const searched = useRef('');
  /** @param {AbortSignal} signal */
  async function search(signal) {
    let page = await findRecords('', { ...filters(query), before, limit: PAGE }, signal);
    // Older records do not change, so a refresh keeps what was found among them.
    if (!page.records.length && searched.current === `?${query}` && found.data) return found.data;
    for (let turn = 1; turn < REQUESTS_MAX && page.next && !page.records.length; turn += 1) {
      page = { has_gaps: page.has_gaps, ...(await findRecords('', { ...filters(query), before: page.next, limit: PAGE }, signal)) };
    }
    searched.current = `?${query}`;
    return page;
  }
  /** @type {import('../lib/api.js').Loaded<AuditPage>} */
  const found = useLoaded(String(query), search, isLive && mayBeLive ? ['audit'] : []);
  /** @param {Record<string, string | number>} changes */
  const linkWith = (changes) => link('audit', '', { ...Object.fromEntries(query), before: 0, ...changes });

  /** @param {typeof RANGES[0]} range */
  const tab = (range) =>
    html`<a href=${linkWith({ range: range.name, since: '', until: '' })} aria-current=${range === rangeOf(query) ? 'true' : undefined}>${range.label}</a>`;
  /** @param {AuditPage} page */
  function show({ records, next, has_gaps: hasGaps, searched_back_to: since }) {
    const title = next ? `No matching events since ${local(since)}.` : 'No matching events.';
    return html`${hasGaps && html`<p class="callout warn">${GAPS}</p>`}
      ${records.length
        ? h(Records, { records })
        : html`<div role="status">${h(EmptyState, { icon: 'audit', title }, `Try a longer time range or fewer filters.${/^[^:]*[^:/]$/.test(about) ? ` For everything in a folder, enter ${about}/.` : ''}`)}</div>`}
      <p class="pages">
        ${before && html`<a class="button" href=${linkWith({})}>Newest</a>`}
        ${next && html`<a class="button" href=${linkWith({ before: next })}>${records.length ? 'Older' : 'Search older events'}</a>`}
      </p>`;
  }

  const header = h(PageHeader, { title: 'Audit', description: 'Logins, secret access and changes in this account.' }, found.data && h(Export, { query }));
  if (found.error?.isForRights) return [header, shown({ from: found, needs: NEEDS, show })];
  return html`${header}
    <nav class="tabs" aria-label="Time range">${RANGES.map(tab)}</nav>
    ${h(
      Filters,
      { address, again: found.again },
      html`<input type="hidden" name="range" />
        <div class="audit-filters">
          <label>Search <input name="words" placeholder="Text or IP address" /></label>
          <label>Actor <input name="user" placeholder="alice or host/web" /></label>
          <label>Resource <input name="about" placeholder="app/db/url or app/db/" /></label>
          <label>Event type <input name="sort" list="event-types" placeholder="All events" /></label>
          <label>Since <input name="since" type="datetime-local" /></label>
          <label>Until <input name="until" type="datetime-local" /></label>
        </div>
        <datalist id="event-types">${EVENT_TYPES.map((type) => html`<option value=${type}></option>`)}</datalist>
        <label class="check"><input type="checkbox" name="failed" value="1" /> Failures only</label>
        <label class="check"><input type="checkbox" name="views" value="1" /> Include console page views</label>`,
    )}
    ${h(
      Card,
      {
        title: 'Events',
        actions: [
          /(^|:)(user|host):/.test(about) && html`<a class="button small" href=${linkWith({ user: about, about: '' })}>Show actions by this role</a>`,
          mayBeLive && html`<label class="check"><input type="checkbox" checked=${isLive} onChange=${() => setLive(!isLive)} /> Live updates</label>`,
        ],
      },
      shown({ from: found, rows: 12, show }),
    )}
    ${h(Command, { text: command(query) })}`;
}

/** The command that finds the same events. @param {URLSearchParams} query */
function command(query) {
  const { msgid: type, words: search, hide_page_views: hidesViews, since, ...others } = filters(query);
  const options = Object.entries({ ...others, type, search, since: rangeOf(query)?.name ?? since })
    .filter(([, value]) => value)
    .map(([name, value]) => ` --${name}${value.startsWith('-') ? '=' : ' '}${quoted(value)}`);
  return `conclave audit query${options.join('')}${hidesViews && ' --hide-page-views'} --limit 0`;
}

/** Saves all events that match the filters. @param {{query: URLSearchParams}} props */
function Export({ query }) {
  const [said, say] = useState('');
  const stop = /** @type {{current: AbortController | null}} */ (useRef(null));
  useEffect(() => () => stop.current?.abort(), []);

  /** @param {typeof FORMATS[0]} format */
  async function run({ extension, write }) {
    const control = new AbortController();
    stop.current = control;
    const filter = filters(query);
    /** @type {AuditRecord[]} */
    const records = [];
    let hasGaps = false;
    let before;
    say('Exporting…');
    try {
      do {
        const page = await findRecords('', { ...filter, before }, control.signal);
        records.push(...page.records);
        hasGaps ||= Boolean(page.has_gaps);
        before = page.next ?? undefined;
        say(`Retrieved ${counted(records.length, 'event')}…`);
      } while (before);
      download(`audit-${account.value}-${new Date().toISOString().slice(0, 10)}.${extension}`, write(records));
      say(`Exported ${counted(records.length, 'event')}. ${hasGaps ? GAPS : ''}`);
    } catch (error) {
      say(control.signal.aborted ? 'Export canceled.' : `Export failed. ${error instanceof Refusal ? error.message : ''}`);
    }
    stop.current = null;
  }

  // The same buttons cancel, so that they keep the focus.
  const buttons = FORMATS.map((format) => html`<button type="button" onClick=${() => (stop.current ? stop.current.abort() : run(format))}>
    ${stop.current ? 'Cancel export' : [h(Icon, { name: 'download' }), `Export as ${format.label}`]}
  </button>`);
  return html`${buttons}<span role="status">${said}</span>`;
}
