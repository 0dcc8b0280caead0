// The members of the cluster, and its last day as this node saw it.

import { get, useLoaded } from '../lib/api.js';
import { Chart } from '../lib/chart.js';
import { memberProblem } from '../lib/health.js';
import { Command, Tag, Time, shown, soft, table, useFirst } from '../lib/parts.js';
import { h, html } from '../lib/ui.js';

const NEEDS = html`Seeing the cluster needs the privilege <code>read</code> on the webservice <code>conjur/cluster</code>. With several accounts, the setting <code>api.cluster_accounts</code> must name yours.`;

/** @type {Record<string, (sample: Sample) => number>} */
const FIGURES = {
  'Largest lag in log entries': (sample) => sample.lag_entries,
  'Silent members': (sample) => sample.silent_members,
  'Requests a minute': (sample) => sample.requests,
  'Server errors a minute': (sample) => sample.errors,
};

export function Cluster() {
  const found = useLoaded('', async (signal) => {
    /** @type {ClusterMembers} */
    const cluster = await get('/cluster', { signal });
    /** @type {ClusterHistory} */
    const history = await get('/cluster/history', { signal });
    return { cluster, history };
  }, ['cluster']);
  return html`<h1 tabindex="-1">Cluster</h1>
    ${shown({ from: found, rows: 8, needs: NEEDS, show: ({ cluster, history }) => html`${h(Members, cluster)}${h(History, { history })}` })}`;
}

/** @param {ClusterMembers} props */
function Members({ node, leader, term, members }) {
  /** @param {Member} member */
  const cells = (member) => {
    const { contact, last_heard: at, disk, clock_ahead_ms: ahead } = member;
    const problem = memberProblem(member);
    return [
      html`<strong>${member.name}</strong>${member.name === node && soft(' this node')}<div class="soft">${member.api_url}</div>`,
      member.role,
      html`${contact === 'unknown' ? h(Tag, { tone: 'plain' }, 'unknown') : h(Tag, { tone: problem ? 'bad' : 'good' }, problem || 'healthy')}
        ${contact !== 'heard' && html`<div class="soft">${at ? html`last heard ${h(Time, { at })}` : 'not heard since this node started'}</div>`}`,
      member.lag_entries?.toLocaleString('en'),
      ahead !== null && `${ahead > 0 ? '+' : ''}${ahead} ms`,
      disk && `${(disk.free_bytes / 2 ** 30).toFixed(1)} GiB`,
      member.version,
    ];
  };
  return html`<section>
    <h2>Members</h2>
    <p role="status">${leader ? `${leader} leads in term ${term}.` : 'No leader answers. Followers still serve log-ins and secrets; nothing can be changed.'}</p>
    ${table('Members', ['Name', 'Role', 'State', 'Entries behind', 'Clock', 'Free disk', 'Version'], members, cells)}
    ${h(Command, { text: 'conclave cluster members --config FILE' })}
  </section>`;
}

/** @param {{history: ClusterHistory}} props */
function History({ history }) {
  const samples = useFirst(history.samples.toReversed(), 'minutes', 60);
  const elections = useFirst(history.elections.toReversed(), 'elections', 10);
  /** @param {Sample} sample */
  const cells = (sample) => [h(Time, { at: sample.at }), sample.leader ?? 'none', ...Object.values(FIGURES).map((figure) => figure(sample))];
  return html`<section>
    <h2>The last day</h2>
    <p class="soft">As ${history.node} saw it since it started, with its own requests. Dashed lines are elections.</p>
    <div class="cards">${history.samples.length > 0 && Object.entries(FIGURES).map(([title, figure]) => h(Chart, { title, history, figure }))}</div>
    <details>
      <summary>As a table</summary>
      ${table('History', ['Minute', 'Leader', ...Object.keys(FIGURES)], samples.some, cells)} ${samples.more}
    </details>
    <h3>Elections</h3>
    ${elections.some.length
      ? table('Elections', ['When', 'New leader', 'Term'], elections.some, (one) => [h(Time, { at: one.at }), one.leader, one.term])
      : html`<p>None in this time.</p>`}
    ${elections.more} ${h(Command, { text: 'conclave cluster history' })}
  </section>`;
}
