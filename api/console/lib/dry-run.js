// The result of a policy dry run.

import { IdLink, PAGE, Tag, counted, soft, table, useFirst } from './parts.js';
import { h, html } from './ui.js';

/** What must still be the same when the policy is applied. @param {DryRun | null} result */
export const consequences = (result) =>
  JSON.stringify([result?.access, ...[result?.created, result?.deleted].map((list) => list?.items.map((item) => item.identifier))]);

/** @param {{access: AccessChanges, label?: string}} props */
export function GainsAndLosses({ access: { changes, hidden_resources: hidden, hidden_roles: hiddenRoles, is_truncated: isTruncated }, label = 'Access changes' }) {
  const { some, more } = useFirst(changes, 'changes', PAGE);
  /** @param {'warn' | 'bad'} tone @param {string} verb @param {string[]} these @param {string[]} others */
  const difference = (tone, verb, these, others) => {
    const only = others.includes('*') ? [] : these.filter((one) => !others.includes(one));
    return only.length > 0 && html`<div>${h(Tag, { tone }, verb)} ${only.includes('*') ? 'ownership' : only.join(', ')}</div>`;
  };
  /** @param {AccessChanges['changes'][0]} change */
  const cells = ({ role, resource, before, after }) => [
    h(IdLink, { id: role }),
    html`${difference('warn', 'gains', after, before)}${difference('bad', 'loses', before, after)}`,
    h(IdLink, { id: resource }),
    after.includes('*') ? 'All' : after.join(', ') || soft('None'),
  ];
  return html`${changes.length > 0 && table(label, ['Role', 'Change', 'Resource', 'Resulting privileges'], some, cells)} ${more}
    ${!changes.length && !hidden && !hiddenRoles && !isTruncated && html`<p>No access changes, other than the ownership of created or deleted resources.</p>`}
    ${hidden > 0 && html`<p class="warn">Access also changes on ${counted(hidden, 'resource')} that you are not permitted to view.</p>`}
    ${hiddenRoles > 0 && html`<p class="warn">Access also changes for ${counted(hiddenRoles, 'role')} that you are not permitted to view.</p>`}
    ${isTruncated && html`<p class="warn">This list is truncated because there are too many changes.</p>`}`;
}
