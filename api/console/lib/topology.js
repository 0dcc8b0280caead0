// The cluster as a diagram: the leader, between the standbys and the followers to which it replicates.
// With sites, the active site takes the place of the leader, and the passive site that of the standbys.

import { currentProblems } from './health.js';
import { Icon, Tag, soft } from './parts.js';
import { h, html } from './ui.js';

/** The table of members lists the rest. */
const GROUP_MAX = 6;
const UNREACHABLE = ['member-unreachable', 'member-down', 'member-stopped', 'member-unresponsive', 'peer-port-blocked'];

/** @param {Member} member @returns {import('./health.js').Verdict} */
export function memberState({ name, contact, unhealthy_reason: reason }) {
  const problems = currentProblems()?.filter((problem) => problem.member === name);
  if (!problems) return { tone: 'plain', text: 'unknown' };
  if (contact === 'silent' || problems.some(({ code }) => UNREACHABLE.includes(code))) return { tone: 'bad', text: 'unreachable' };
  if (contact === 'unknown') return { tone: 'plain', text: 'unknown' };
  return reason || problems.length ? { tone: 'warn', text: reason ? 'not ready' : 'warning' } : { tone: 'good', text: 'healthy' };
}

/** @param {ClusterMembers} props */
export function Topology({ node, members, active_site: active }) {
  const leader = members.find((member) => member.role === 'leader');
  /** @param {Member['role']} role @param {string} title @param {string} description @param {string} [site] */
  function group(role, title, description, site) {
    const all = members.filter((member) => (site ? member.site === site : member.role === role));
    const rank = (/** @type {Member} */ member) => Number(memberState(member).tone === 'good');
    const visible = all.length > GROUP_MAX ? all.toSorted((a, b) => rank(a) - rank(b)).slice(0, GROUP_MAX) : all;
    return html`<div class=${role}>
      <div><h3>${title}${visible.length < all.length && ` (${visible.length} of ${all.length})`}</h3><p class="hint">${description}</p></div>
      <div class=${site ? 'nodes site' : 'nodes'}>
        <ul aria-label=${title}>
          ${visible.map((member) => h(Node, { member, isLocal: member.name === node, key: member.name }))}
          ${!all.length && html`<li class="vacant soft">No ${title.toLowerCase()}</li>`}
        </ul>
        ${leader && role !== 'leader' && h(Links, { members: visible })}
      </div>
    </div>`;
  }
  const passive = members.find(({ site }) => site && site !== active)?.site;
  const state = members.some(({ site, role }) => site === passive && role !== 'passive') ? 'becoming ' : '';
  const voters = passive
    ? [
        group('leader', `Site ${active} (${state}active)`, 'Elects the leader and commits writes', active),
        group('standby', `Site ${passive} (${state}passive)`, 'Serves reads and can be promoted', passive),
      ]
    : [group('leader', 'Leader', 'Commits and replicates writes'), group('standby', 'Standbys', 'Vote and can become the leader')];
  return html`<div class="topology" role="group" aria-label="Cluster diagram">
    ${voters} ${group('follower', 'Followers', 'Serve logins and reads')}
  </div>`;
}

/** @param {{member: Member, isLocal: boolean}} props */
function Node({ member, isLocal }) {
  const { tone, text } = memberState(member);
  const leads = member.role === 'leader';
  return html`<li class=${leads ? `${tone} leads` : tone}>
    ${h(Icon, { name: 'server' })}
    <div>
      <div><strong>${member.name}</strong>${isLocal && soft(' (this node)')}</div>
      ${h(Tag, { tone }, text)}${leads && member.site && soft(' leader')}
    </div>
  </li>`;
}

/** One curve from the leader to each member. The rows have equal heights, so nothing is measured. @param {{members: Member[]}} props */
function Links({ members }) {
  const curves = members.map((member, index) => {
    const y = ((index + 0.5) / members.length) * 100;
    return html`<path class=${memberState(member).tone} d=${`M0 50C50 50 50 ${y} 100 ${y}`} />`;
  });
  return html`<svg class="links" viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">${curves}</svg>`;
}
