// Requests for temporary access: the list, a new one, and the decision about one.

import { Notice } from '../forms/notice.js';
import { go, link } from '../lib/address.js';
import { changes, get, part, useAction, useLoaded } from '../lib/api.js';
import { GainsAndLosses } from '../lib/dry-run.js';
import { notice } from '../lib/folders.js';
import { Field, FormDialog } from '../lib/form.js';
import { Card, ChangeButton, Command, EmptyState, IdLink, PAGE, PageHeader, Pages, Result, Tag, Time, counted, shown, split, table } from '../lib/parts.js';
import { account, look } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

const path = (rest = '') => `/requests/${part(account.value)}${rest}`;
/** @param {number} seconds */
function duration(seconds) {
  if (seconds % 86_400 === 0) return counted(seconds / 86_400, 'day');
  return seconds % 3600 ? counted(Math.ceil(seconds / 60), 'minute') : counted(seconds / 3600, 'hour');
}
/** Characters that reverse the direction of text could disguise a reason. @param {string} text */
const plain = (text) => text.replaceAll(/\p{Bidi_Control}/gu, '\uFFFD');
/** @param {AccessRequest} request */
const status = ({ status: text }) => h(Tag, { tone: text === 'pending' ? 'warn' : text === 'active' ? 'good' : 'plain' }, text);

/** @param {PageProps} props */
export function Requests({ address }) {
  const offset = Number(address.query.get('offset')) || 0;
  /** @type {import('../lib/api.js').Loaded<{requests: AccessRequest[], count: number, groups: RequestableGroup[]}>} */
  const found = useLoaded(`requests ${offset}`, (signal) => get(path(), { query: { all: 'true', limit: PAGE, offset }, signal }), ['policy']);
  const [isCreating, setCreating] = useState(false);
  const groups = found.data?.groups ?? [];
  /** @param {AccessRequest} one */
  const cells = (one) => [
    html`<a href=${link('request', one.id)}>${one.id}</a>`, status(one), split(one.member)[1], split(one.group)[1], duration(one.ttl), h(Time, { at: one.created_at, isRelative: true }),
  ];
  /** @param {{requests: AccessRequest[], count: number}} list */
  const show = ({ requests, count }) => (count
    ? [table('Requests', ['Request', 'Status', 'Member', 'Group', 'Duration', 'Created'], requests, cells, (one) => one.id),
      h(Pages, { offset, hasMore: offset + PAGE < count, to: (/** @type {number} */ next) => link('requests', '', { offset: next }) })]
    : h(EmptyState, { icon: 'clock', title: 'No requests yet.' }));
  const create = groups.length > 0 && html`<button type="button" class="main" onClick=${() => setCreating(true)}>Request access</button>`;
  return html`${h(PageHeader, { title: 'Access requests', description: 'Temporary memberships, and the requests for them.' }, create)}
    ${h(Card, { title: 'Requests', isWide: true }, shown({ from: found, show }))} ${h(Command, { text: 'conclave request list --all' })}
    ${isCreating && h(NewRequest, { groups, close: () => setCreating(false) })}`;
}

/** @param {{groups: RequestableGroup[], close: () => void}} props */
function NewRequest({ groups, close }) {
  const [id, setId] = useState(groups[0].group);
  const [minutes, setMinutes] = useState('60');
  const [reason, setReason] = useState('');
  const { max_ttl: max, approvals_required: approvals } = groups.find((one) => one.group === id) ?? groups[0];
  async function submit() {
    const body = JSON.stringify({ group: split(id)[1], ttl: Number(minutes) * 60, reason });
    go(link('request', (await get(path(), { method: 'POST', body })).id));
  }
  const options = Object.fromEntries(groups.map(({ group }) => [group, split(group)[1]]));
  return h(
    FormDialog,
    { title: 'Request access', text: 'Request', action: useAction(), submit, close },
    h(Field, { label: 'Group', options, value: id, onChange: setId, hint: `Requires ${counted(approvals, 'approval')}.` }),
    h(Field, { label: 'Duration in minutes', type: 'number', min: 1, required: true, value: minutes, onChange: setMinutes, hint: `At most ${duration(max)}.` }),
    h(Field, { label: 'Reason', required: true, value: reason, onChange: setReason }),
  );
}

/** The session has the number of requests in the menu. */
function refresh() {
  changes.policy.value += 1;
  void look().catch(() => null);
}

/** @param {{id: string, close: () => void}} props */
function Denial({ id, close }) {
  const [reason, setReason] = useState('');
  async function submit() {
    await get(path(`/${part(id)}/deny`), { method: 'POST', json: reason ? { reason } : undefined });
    notice.value = { path: '/request', text: 'The request was denied.', index: 0 };
    refresh();
  }
  return h(
    FormDialog,
    { title: 'Deny request', text: 'Deny request', action: useAction(), submit, close },
    h(Field, { label: 'Reason', value: reason, onChange: setReason, hint: 'Optional. The requester sees this text.' }),
  );
}

/** @param {NonNullable<AccessRequest['possible_approvers']>} approvers */
function approverNames({ users, groups, has_more: hasMore }) {
  const names = [...users.map((user) => split(user)[1]), ...groups.map((group) => `members of ${split(group)[1]}`)];
  return [...names, ...(hasMore ? ['others'] : [])].join(', ') || 'Nobody';
}

/** @param {PageProps} props */
export const Request = (props) => (props.address.rest ? h(Details, { id: props.address.rest }) : h(Requests, props));

/** @param {{id: string}} props */
function Details({ id }) {
  /** @type {import('../lib/api.js').Loaded<AccessRequest>} */
  const found = useLoaded(id, (signal) => get(path(`/${part(id)}`), { signal }), ['policy']);
  const action = useAction();
  const [isDenying, setDenying] = useState(false);
  const deny = html`<button type="button" key="deny" onClick=${() => setDenying(true)}>Deny</button>`;
  /** @param {string} text @param {string} verb */
  const offer = (text, verb) => h(ChangeButton, {
    action,
    text,
    key: verb,
    isMain: verb === 'approve',
    onClick: () => action.run(async () => {
      /** @type {{warnings?: string[]}} */
      const changed = await get(path(`/${part(id)}/${verb}`), { method: 'POST' });
      refresh();
      return changed.warnings?.join(' ') ?? '';
    }),
  });
  /** @param {string} label @param {import('../lib/ui.js').Children} value */
  const fact = (label, value) => value && html`<dt>${label}</dt><dd>${value}</dd>`;
  /** @param {string | null} at */
  const time = (at) => at && h(Time, { at });
  /** @param {AccessRequest} one */
  const show = (one) => html`${one.warnings.map((warning) => html`<p class="callout warn">${warning}</p>`)}
    ${h(Card, { title: 'Details', isWide: true }, html`<dl class="facts">
      ${fact('Status', status(one))}${fact('Member', split(one.member).join(' '))}${fact('Group', split(one.group)[1])}${fact('Duration', duration(one.ttl))}
      ${fact('Reason', plain(one.reason))}${fact('Granted by', one.granted_by && split(one.granted_by)[1])}
      ${fact('Approvals', !one.granted_by && [`${one.approvers.length} of ${one.approvals_required}`, ...one.approvers.map((role) => split(role)[1])].join(', '))}
      ${fact('Started', time(one.started_at))}${fact(one.closed_at ? 'Closed' : 'Expires', time(one.closed_at ?? one.expires_at))}
      ${fact('Closed by', one.closed_by && split(one.closed_by)[1])}${fact('Reason for denial', one.denial_reason && plain(one.denial_reason))}
      ${fact('Can approve', one.possible_approvers && approverNames(one.possible_approvers))}
    </dl>
    <p class="buttons">${one.can_decide ? [offer('Approve', 'approve'), deny] : one.can_end && offer(one.started_at ? 'End now' : 'Withdraw', 'end')}</p>
    ${h(Result, { of: action })}`)}
    ${one.access && h(Card, { title: 'Access that the member would gain', isWide: true }, h(GainsAndLosses, { access: one.access }))}
    ${one.fetched && h(Card, { title: 'Secrets fetched during the membership', isWide: true }, one.fetched.length
      ? html`<ul class="list">${one.fetched.map((variable) => html`<li>${h(IdLink, { id: variable })}</li>`)}</ul>`
      : html`<p>None.</p>`)}`;
  return html`${h(PageHeader, { title: `Request ${id}`, crumbs: [['Access requests', link('requests')]] })}${h(Notice, { path: '/request' })}
    <div class="cards">${shown({ from: found, show })}</div>
    ${isDenying && h(Denial, { id, close: () => setDenying(false) })}`;
}
