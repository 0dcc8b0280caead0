// The access review: each user and host, and the permits that it has not used.

import { link } from '../lib/address.js';
import { get, part, useLoaded } from '../lib/api.js';
import { toCsv } from '../lib/csv.js';
import { download } from '../lib/form.js';
import { Command, Filters, Icon, IdLink, PAGE, PageHeader, Pages, Tag, Time, counted, local, shown, soft, split, table, useFirst } from '../lib/parts.js';
import { NEEDS } from '../lib/records.js';
import { account } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

const DAYS = 90;
const DAY_SECONDS = 86_400;
/** @type {Record<ReviewedRole['state'], [string, 'good' | 'warn' | 'bad' | 'plain']>} */
const STATES = {
  active: ['active', 'good'],
  disabled: ['disabled', 'bad'],
  invited: ['invited', 'plain'],
  'invitation-expired': ['invitation expired', 'warn'],
  locked: ['locked', 'warn'],
};
const CSV_COLUMNS = ['Kind', 'Name', 'State', 'Source', 'Factors', 'Groups', 'Mapped groups', 'Created', 'Last login', 'Last request', 'Owned resources', 'Resource', 'Privileges', 'Granted to', 'Use'];

/** @param {string} term */
const words = (term) => term.replaceAll('-', ' ');
/** @param {string} id */
const short = (id) => (id.startsWith(`${account.value}:`) ? id.slice(account.value.length + 1) : id);
/** @param {ReviewedRole} role */
const source = ({ sources }) => sources.map(({ kind, name }) => `${words(kind)} ${name}`).join(', ') || 'local';
/** @param {ReviewedRole} role */
const permitsOf = (role) => [...role.unused_permits, ...role.unknown_permits];
/** @param {ReviewedPermit} permit */
const verdict = ({ reason }) => (reason ? `unknown (${words(reason)})` : 'unused');

/** @param {ReviewedRole} role */
function lastLogin({ last_login: at, may_have_later_login: isUncertain }) {
  if (at) return isUncertain ? `${at} or later` : at;
  return isUncertain ? 'unknown' : 'never';
}

/** The same rows as `conclave review --format csv`. @param {ReviewedRole} role */
function csvRows(role) {
  const groups = [role.groups, role.mapped_groups].map((ids) => ids.map(short).join(', '));
  const own = [...split(role.role), STATES[role.state][0], source(role), role.factors.join(', '), ...groups, role.created_at, lastLogin(role), role.last_request ?? '', role.owned_count];
  const permits = permitsOf(role).map((permit) => [short(permit.resource), permit.privileges.join(', '), short(permit.granted_to), verdict(permit)]);
  return (permits.length ? permits : [['', '', '', '']]).map((permit) => own.concat(permit));
}

/** All pages as one. @param {number} seconds @param {(page: ReviewPage) => void} report @param {AbortSignal} signal */
async function loadReview(seconds, report, signal) {
  /** @type {ReviewedRole[]} */
  const roles = [];
  /** @param {string} [cursor] @returns {Promise<ReviewPage>} */
  async function from(cursor) {
    /** @type {ReviewPage} */
    const page = await get(`/review/${part(account.value)}`, { query: { unused_for: String(seconds), cursor }, signal });
    roles.push(...page.roles);
    report(page);
    return page.next ? from(page.next) : { ...page, roles };
  }
  return from();
}

/** @param {PageProps} props */
export function Review({ address }) {
  const days = address.query.get('days') ?? String(DAYS);
  const search = address.query.get('words') ?? '';
  const offset = Number(address.query.get('offset')) || 0;
  const seconds = Math.round(Number(days) * DAY_SECONDS);
  const [progress, setProgress] = useState(/** @type {ReviewPage | undefined} */ (undefined));
  const found = useLoaded(days, (signal) => loadReview(seconds, setProgress, signal));
  const review = found.isBusy || found.error ? undefined : found.data;
  /** @param {string} format @param {(all: ReviewPage) => string} content */
  const exportButton = (format, content) => html`<button type="button" disabled=${!review}
    onClick=${() => review && download(`access-review-${new Date().toJSON().slice(0, 10)}.${format.toLowerCase()}`, content(review))}>
    ${h(Icon, { name: 'download' })}Export ${search && 'all roles '}as ${format}
  </button>`;

  /** @param {ReviewPage} all */
  function show({ since, complete_since: completeSince, late_members: lateMembers, roles }) {
    const matching = roles.filter((role) => short(role.role).toLowerCase().includes(search.toLowerCase()));
    const columns = ['Role', 'State', 'Source', 'Factors', 'Groups', 'Last login', 'Permits not used'];
    return html`<p>${counted(matching.length, 'role')}, with the permits that they have not used since ${local(since)}.</p>
      ${completeSince > since &&
      html`<p class="callout warn">The audit log is complete only since ${local(completeSince)}, so no permit is reported as unused. To review the time since then, enter a shorter period.</p>`}
      ${lateMembers > 0 &&
      html`<p class="callout warn">The audit records of ${counted(lateMembers, 'cluster member')} may not have arrived, so no permit is reported as unused.</p>`}
      ${matching.length > 0 && table('Access review', columns, matching.slice(offset, offset + PAGE), cells, (role) => role.role)}
      ${h(Pages, { offset, hasMore: offset + PAGE < matching.length, to: (to) => link('review', '', { days, words: search, offset: to }) })}`;
  }
  const isReading = found.isBusy && progress && progress.records_read < progress.record_count;
  return html`${h(
      PageHeader,
      { title: 'Access review', description: 'All users and applications, with their last login and the permits that they have not used.' },
      exportButton('CSV', ({ roles }) => toCsv([CSV_COLUMNS, ...roles.flatMap(csvRows)])),
      exportButton('JSON', ({ since, complete_since, late_members, roles }) => JSON.stringify({ since, complete_since, late_members, roles }, null, 2)),
    )}
    ${h(
      Filters,
      { address, again: found.again, text: 'Review' },
      html`<label>Unused for (days) <input name="days" type="number" min="0.00001" max="3650" step="any" placeholder=${DAYS} /></label><label>Role <input name="words" /></label>`,
    )}
    <p role="status">${isReading && `Reading audit records: ${progress.records_read.toLocaleString('en')} of ${progress.record_count.toLocaleString('en')}`}</p>
    <section>${shown({ from: found, rows: 10, needs: NEEDS, show })}</section>
    ${h(Command, { text: `conclave review --unused-for ${seconds % DAY_SECONDS ? `${seconds}s` : `${seconds / DAY_SECONDS}d`}` })}`;
}

/** @param {ReviewedRole} role */
function cells(role) {
  const [state, tone] = STATES[role.state];
  const login = role.last_login ? [h(Time, { at: role.last_login, isRelative: true }), role.may_have_later_login && ' or later'] : lastLogin(role);
  return [
    html`${h(IdLink, { id: role.role })}${role.owned_count > 0 && html`<div class="hint">Owns ${counted(role.owned_count, 'resource')}</div>`}`,
    h(Tag, { tone }, state),
    source(role),
    role.factors.join(', ') || soft('None'),
    h(Groups, { role }),
    [login, role.last_request && html`<div class="hint">Last request: ${h(Time, { at: role.last_request, isRelative: true })}</div>`],
    h(Permits, { role }),
  ];
}

/** @param {{role: ReviewedRole}} props */
function Groups({ role }) {
  const { some, more } = useFirst([...role.groups, ...role.mapped_groups], 'groups', 5);
  if (!some.length) return soft('None');
  return html`${some.map((id) => html`<div key=${id}>${h(IdLink, { id })}${role.mapped_groups.includes(id) && soft(' (mapped)')}</div>`)}${more}`;
}

/** @param {{role: ReviewedRole}} props */
function Permits({ role }) {
  const { some, more } = useFirst(permitsOf(role), 'permits', 5);
  if (!some.length) return soft('None');
  /** @param {ReviewedPermit} permit */
  const item = (permit) => html`<div>
    ${h(IdLink, { id: permit.resource })} ${h(Tag, { tone: permit.reason ? 'plain' : 'warn' }, verdict(permit))}
    <div class="hint">${permit.privileges.join(', ')}${permit.granted_to !== role.role && `, through ${short(permit.granted_to)}`}</div>
  </div>`;
  return html`${some.map(item)}${more}`;
}
