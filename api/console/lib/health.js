// The health verdict. The server determines it, so every page agrees with `conclave cluster status`.

import { link } from './address.js';
import { Refusal, asRefusal, get, refreshController } from './api.js';
import { Icon } from './layout.js';
import { pageAtVoters, session, voters } from './session.js';
import { h, html, signal } from './ui.js';

/** @typedef {{tone: 'good' | 'warn' | 'bad' | 'plain', text: string}} Verdict */

/** @type {Record<ClusterStatus['health']['status'], Verdict>} */
const VERDICTS = {
  healthy: { tone: 'good', text: 'Healthy' },
  warning: { tone: 'warn', text: 'Warning' },
  critical: { tone: 'bad', text: 'Critical' },
};
/** Pages that show the details of a problem, by its code. @type {Record<string, string>} */
const DETAILS = { certificate: link('certificates'), 'issuance-failing': link('certificates', '', { state: 'Failed' }) };
const [MAX_AGE_MS, SETTLING_MS, TIMEOUT_MS] = [20_000, 30_000, 10_000];

/** `cluster` is missing if the user may not view the cluster. */
const report = signal(/** @type {{node?: NodeHealth, cluster?: ClusterStatus, receivedAt?: Date, error?: Refusal}} */ ({}));
let requestedAt = 0;
let changedAt = 0;

/** A frozen server keeps its connections open, so only a timeout reveals it. @param {number} [waitMs] how long the server may wait */
export function timedController(waitMs = 0) {
  const controller = refreshController();
  setTimeout(() => controller.abort(new Refusal(0, 'unreachable', 'The server is not responding.', '')), waitMs + TIMEOUT_MS);
  return controller;
}

/** @param {ClusterStatus} [cluster] */
const problemCodes = (cluster) => cluster?.health.problems.map((problem) => problem.code).join() ?? '';

/** Whether the verdict is likely to change again soon, as during a failover. */
export const isSettling = () => Boolean(report.value.error) || Date.now() - changedAt < SETTLING_MS;

/** Loads the verdict, unless it is recent. @param {boolean} [isForced] */
export async function loadHealth(isForced = false) {
  const startedAt = Date.now();
  if (!isForced && startedAt - requestedAt < MAX_AGE_MS) return;
  requestedAt = startedAt;
  const { signal } = timedController();
  const known = report.value.cluster;
  // Every request for the status is audited, so it is repeated only after a change.
  const status = () => (isForced || !known ? get('/cluster/status', { signal }) : known);
  try {
    const [node, cluster] = await Promise.all([get('/health', { also: [502], signal }), session.value?.sees.cluster ? status() : undefined]);
    if (requestedAt !== startedAt) return;
    if (problemCodes(cluster) !== problemCodes(known)) changedAt = startedAt;
    report.value = { node, cluster, receivedAt: new Date() };
  } catch (error) {
    if (requestedAt === startedAt) report.value = { ...report.value, error: asRefusal(signal.reason ?? error) };
  }
}

/** @returns {Verdict} */
export function verdict() {
  const { node, cluster, error } = report.value;
  if (error) return { tone: 'bad', text: error.status === 0 ? 'Unreachable' : 'Unavailable' };
  if (cluster) return VERDICTS[cluster.health.status];
  if (!node) return { tone: 'plain', text: 'Checking' };
  // These labels describe only this node, and must not be mistaken for a verdict on the cluster.
  return node.ready && !node.degraded && node.writes?.ok ? { tone: 'good', text: 'Online' } : { tone: 'warn', text: 'Degraded' };
}

/** The cluster's problems, or undefined if they are not currently known. */
export const currentProblems = () => (report.value.error ? undefined : report.value.cluster?.health.problems);

/** Why the data on the page may be out of date, or an empty string. */
export function staleNotice() {
  const { node, cluster, receivedAt, error } = report.value;
  if (error) {
    const since = receivedAt ? ` The last successful check was at ${receivedAt.toTimeString().slice(0, 8)}.` : '';
    return `This page may be out of date because the server's health check failed.${since} The console retries automatically.`;
  }
  const isCutOff = node?.degraded || cluster?.leader === null;
  return isCutOff ? 'This node has no contact with a leader. This page may be out of date, and changes may fail.' : '';
}

/** The link for what a page cannot send to the voters by itself, or an empty string. An outage does not count, because it may end at any moment. */
export function writesRefused() {
  if (voters.value === null) return '';
  return html`<span>This follower is read-only. ${voters.value ? html`<a href=${pageAtVoters()}>Continue at ${voters.value}</a>` : 'No leader is available.'}</span>`;
}

/** The verdict with its problems. @param {{describe: (cluster: ClusterStatus) => import('./ui.js').Children}} props */
export function HealthSummary({ describe }) {
  const { cluster, error } = report.value;
  const { tone, text } = verdict();
  if (!session.value?.sees.cluster && (tone === 'good' || tone === 'plain')) return null;
  const degraded = tone === 'warn' && 'Some requests may fail. If this continues, contact your administrator.';
  const problems = currentProblems() ?? [];
  return html`<div class=${`health callout ${tone}`} role="group" aria-label="Health" aria-live="polite">
    <p>
      <strong class=${tone}>${h(Icon, { name: tone === 'good' ? 'shield' : tone === 'plain' ? 'clock' : 'warning' })} ${text}</strong>
      ${' '}${error?.message ?? (cluster ? describe(cluster) : degraded)}
    </p>
    ${problems.length > 0 && html`<ul>${problems.map((problem) => h(Problem, problem))}</ul>`}
  </div>`;
}

/** @param {string} text */
const withCode = (text) => text.split('`').map((piece, index) => (index % 2 ? html`<code>${piece}</code>` : piece));

/** @param {Omit<HealthProblem, 'severity'>} props */
export function Problem({ code, message, remedy }) {
  return html`<li>
    <strong>${withCode(message)}</strong> ${DETAILS[code] && html`<a href=${DETAILS[code]}>View details</a>`}
    <div class="soft">${withCode(remedy)}</div>
  </li>`;
}
