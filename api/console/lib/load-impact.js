// What a policy load deletes and restores.

import { counted, plainId, useFirst } from './parts.js';
import { h, html } from './ui.js';

/** @param {LoadImpact['restored_access'][0]} access */
function accessText({ role, resource, privileges, removed_by: change }) {
  const what = privileges.length ? `${privileges.join(', ')} on` : 'membership in';
  return `${plainId(role)}: ${what} ${plainId(resource)}${change ? ` (removed by change ${change})` : ''}`;
}

/** @param {{impact?: LoadImpact, isDone?: boolean}} props */
export function Impact({ impact, isDone }) {
  if (!impact) return null;
  const [were, was] = isDone ? ['that were', 'that was'] : ['to be', 'to be'];
  return html`<div class="callout warn">
    ${h(Section, { title: `Roles ${were} deleted`, lines: impact.deleted_roles.map(plainId) })}
    ${h(Section, { title: `Secrets ${were} deleted`, lines: impact.deleted_secrets.map(plainId) })}
    ${h(Section, { title: `Access ${was} removed`, lines: impact.removed_access.map(accessText) })}
    ${h(Section, { title: `Deleted roles ${were} restored`, lines: impact.restored_roles.map(plainId) })}
    ${h(Section, { title: `Revoked access ${was} restored`, lines: impact.restored_access.map(accessText) })}
    ${impact.unlisted > 0 && html`<p>Not listed: ${counted(impact.unlisted, 'more item')}.</p>`}
    ${impact.is_incomplete && html`<p>The history of this policy is incomplete, so other revoked access may be restored.</p>`}
  </div>`;
}

/** @param {{title: string, lines: string[]}} props */
function Section({ title, lines }) {
  const { some, more } = useFirst(lines, 'items', 8);
  if (!lines.length) return null;
  return html`<p><strong>${title}</strong></p><ul class="list" aria-label=${title}>${some.map((line) => html`<li>${line}</li>`)}</ul>${more}`;
}
