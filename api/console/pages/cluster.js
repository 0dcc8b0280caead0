// The members of the cluster, and its last day as this node saw it.

import { get, useLoaded } from '../lib/api.js';
import { Chart } from '../lib/chart.js';
import { HealthSummary, Problem, currentProblems } from '../lib/health.js';
import { Card, Command, PageHeader, Tag, Time, shown, soft, table, useFirst } from '../lib/parts.js';
import { Topology, memberState } from '../lib/topology.js';
import { h, html } from '../lib/ui.js';

const NEEDS = html`To view the cluster, you need the <code>read</code> privilege on the webservice <code>conjur/cluster</code>. If there are
  several accounts, yours must also be listed in <code>api.cluster_accounts</code>.`;

/** @type {Record<string, (sample: Sample) => number>} */
const FIGURES = {
  'Maximum replication lag (entries)': (sample) => sample.lag_entries,
  'Unreachable members': (sample) => sample.silent_members,
  'Requests per minute': (sample) => sample.requests,
  'Server errors per minute': (sample) => sample.errors,
};

/** @type {import('../lib/layout.js').Column<Member>[]} */
const COLUMNS = [
  { name: 'Name', sort: (member) => member.name },
  { name: 'Role', sort: (member) => member.role },
  { name: 'State', sort: (member) => memberState(member).text },
  { name: 'Replication lag', sort: (member) => member.lag_entries ?? -1 },
  { name: 'Clock offset' },
  { name: 'Free disk space', sort: (member) => member.disk?.free_bytes ?? -1 },
  { name: 'Version' },
];

/** By the code of the problem. @type {Record<string, string>} */
const EDGE_PROBLEMS = {
  'edge-lagging': 'lagging',
  'edge-failing': 'failing',
  'edge-certificate-expiring': 'certificate expiring',
  'edge-seed-expired': 'seed expired',
};

export function Cluster() {
  const found = useLoaded('', async (signal) => {
    /** @type {ClusterMembers} */
    const cluster = await get('/cluster', { signal });
    /** @type {ClusterHistory} */
    const history = await get('/cluster/history', { signal });
    /** @type {ClusterStatus} */
    const status = await get('/cluster/status', { signal });
    return { cluster, history, status };
  }, ['cluster']);
  const description = 'Members, replication, background jobs and leader elections.';
  /** @param {{cluster: ClusterMembers, history: ClusterHistory, status: ClusterStatus}} data */
  const show = ({ cluster, history, status }) =>
    html`${h(Leadership, { cluster, history })}${h(Members, cluster)}${h(Edges, status)}${h(Upkeep, status)}${h(History, { history })}`;
  return html`${h(PageHeader, { title: 'Cluster', description })}
    ${h(HealthSummary, { describe: ({ health }) => (health.problems.length ? '' : 'No problems detected.') })}
    ${shown({ from: found, rows: 8, needs: NEEDS, show })}`;
}

/** @param {{cluster: ClusterMembers, history: ClusterHistory}} props */
function Leadership({ cluster, history }) {
  const { leader, term } = cluster;
  const election = history.elections.find((one) => one.term === term);
  const elected = election && html`, elected ${h(Time, { at: election.at, isRelative: true })}`;
  const status = leader
    ? html`${currentProblems() ? 'Leader' : 'Last known leader'}: ${leader} (term ${term})${elected}`
    : 'The cluster has no reachable leader. Followers continue to serve logins and reads for a limited time.';
  return h(Card, { title: 'Topology', actions: html`<span class="soft" role="status">${status}</span>` }, h(Topology, cluster));
}

/** @param {ClusterMembers} props */
function Members({ node, members }) {
  /** @param {Member} member */
  const cells = (member) => {
    const { contact, last_heard: at, disk, clock_ahead_ms: ahead } = member;
    const { tone, text } = memberState(member);
    const lastContact = at ? html`last contact ${h(Time, { at })}` : 'no contact since this node started';
    return [
      html`<strong>${member.name}</strong>${member.name === node && soft(' (this node)')}<div class="hint">${member.api_url}</div>`,
      html`${member.role}${member.site && html`<div class="hint">Site ${member.site}</div>`}`,
      html`${h(Tag, { tone }, text)}${contact !== 'heard' && html`<div class="hint">${lastContact}</div>`}`,
      member.lag_entries?.toLocaleString('en'),
      ahead !== null && `${ahead > 0 ? '+' : ''}${ahead} ms`,
      disk && `${(disk.free_bytes / 2 ** 30).toFixed(1)} GiB`,
      member.version,
    ];
  };
  const list = table('Members', COLUMNS, members, cells, (member) => member.name);
  return h(Card, { title: 'Members' }, list, h(Command, { text: 'conclave cluster status' }));
}

/** @param {ClusterStatus} props */
function Edges({ edges = [] }) {
  const { some, more } = useFirst(edges.toSorted((a, b) => b.problem_codes.length - a.problem_codes.length), 'edges');
  if (!edges.length) return null;
  /** @param {number} ms */
  const duration = (ms) => (ms < 10_000 ? `${ms} ms` : `${Math.floor(ms / 1000).toLocaleString('en')} s`);
  /** @param {ClusterEdge} edge */
  const cells = ({ host, names, phase, problem, problem_codes: codes, lag_ms: lag, certificate_expires_at: at, version }) => [
    html`<strong>${host}</strong><div class="hint">${names.join(', ')}</div>`,
    html`${phase}${codes.map((code) => html`${' '}${h(Tag, { tone: 'warn' }, EDGE_PROBLEMS[code] ?? code)}`)}
      ${problem && html`<div class="hint">The edge reports: ${problem}</div>`}`,
    phase === 'joined' && (lag === null ? 'unknown' : duration(lag)),
    at && h(Time, { at }),
    version,
  ];
  const list = table('Edges', ['Host', 'Phase', 'Lag', 'Certificate expiry', 'Version'], some, cells, (edge) => edge.host);
  return h(Card, { title: 'Edges' }, list, more, h(Command, { text: 'conclave edge list' }));
}

/** @param {ClusterStatus} props */
function Upkeep({ jobs = [], expiring = [], health: { advice = [] } }) {
  const failing = jobs.filter((job) => job.failing);
  /** @param {JobStatus} job */
  const cells = (job) => [
    job.name,
    job.member,
    job.suspended ? 'suspended' : h(Tag, { tone: job.failing ? 'warn' : 'good' }, job.failing ? 'failing' : 'ok'),
    job.last_success_at && h(Time, { at: job.last_success_at }),
    job.last_error_at && html`${job.last_error}<div class="hint">${h(Time, { at: job.last_error_at })}</div>`,
  ];
  const columns = ['Job', 'Member', 'State', 'Last success', 'Last error'];
  return h(Card, { title: 'Background jobs' }, html`
    ${failing.length ? table('Failing jobs', columns, failing, cells) : html`<p>No job is failing.</p>`}
    <details><summary>Show all jobs</summary>${table('Jobs', columns, jobs, cells)}</details>
    ${expiring.length > 0 && table('Certificates to replace', ['Certificate to replace', 'Expires'], expiring, (one) => [one.name, h(Time, { at: one.expires_at })])}
    ${advice.length > 0 && html`<h3>Advice</h3><ul>${advice.map((one) => h(Problem, one))}</ul>`}
    ${h(Command, { text: 'conclave cluster status --jobs' })}`);
}

/** @param {{history: ClusterHistory}} props */
function History({ history }) {
  const samples = useFirst(history.samples.toReversed(), 'minutes', 60);
  const elections = useFirst(history.elections.toReversed(), 'elections', 10);
  /** @param {Sample} sample */
  const cells = (sample) => [h(Time, { at: sample.at }), sample.leader ?? 'none', ...Object.values(FIGURES).map((figure) => figure(sample))];
  return html`<section>
    <h2>Last 24 hours</h2>
    <p class="soft">Recorded by ${history.node} since its last restart. Request counts include only this node. Dashed lines mark elections.</p>
    <div class="cards">${history.samples.length > 0 && Object.entries(FIGURES).map(([title, figure]) => h(Chart, { title, history, figure }))}</div>
    <details>
      <summary>View as table</summary>
      ${table('History', ['Time', 'Leader', ...Object.keys(FIGURES)], samples.some, cells)} ${samples.more}
    </details>
    <h3>Elections</h3>
    ${elections.some.length
      ? table('Elections', ['Time', 'New leader', 'Term'], elections.some, (one) => [h(Time, { at: one.at }), one.leader, one.term])
      : html`<p>No elections in this period.</p>`}
    ${elections.more} ${h(Command, { text: 'conclave cluster history' })}
  </section>`;
}
