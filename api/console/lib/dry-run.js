// The result of a policy dry run.

import { parentOf } from './folders.js';
import { IdLink, Tag, counted, soft, split, table, useFirst } from './parts.js';
import { h, html, useState } from './ui.js';

const NO_CHANGES = 'No access changes, other than the ownership of created or deleted resources.';

/** What must still be the same when the policy is applied. @param {DryRun | null} result */
export const consequences = (result) =>
  JSON.stringify([result?.access, result?.impact, ...[result?.created, result?.deleted].map((list) => list?.items.map((item) => item.identifier))]);

/** @param {{access: AccessChanges, label?: string, none?: string}} props `none`: the text if nothing changes */
export function GainsAndLosses({ access: { changes, hidden_resources: hidden, hidden_roles: hiddenRoles, is_truncated: isTruncated }, label = 'Access changes', none = NO_CHANGES }) {
  const groups = [...Map.groupBy(changes, ({ role, before, after }) => JSON.stringify([role, before, after])).values()];
  const { some, more } = useFirst(groups.toSorted(([a], [b]) => a.role.localeCompare(b.role)), 'changes', 20);
  /** @param {'warn' | 'bad'} tone @param {string} verb @param {string[]} these @param {string[]} others */
  const difference = (tone, verb, these, others) => {
    const only = others.includes('*') ? [] : these.filter((one) => !others.includes(one));
    return only.length > 0 && html`<div>${h(Tag, { tone }, verb)} ${only.includes('*') ? 'ownership' : only.join(', ')}</div>`;
  };
  /** @param {AccessChanges['changes']} same the same change for one role on several resources */
  function cells(same) {
    const [{ role, before, after }] = same;
    return [
      h(IdLink, { id: role }),
      html`${difference('warn', 'gains', after, before)}${difference('bad', 'loses', before, after)}`,
      h(Resources, { ids: same.map((change) => change.resource) }),
      after.includes('*') ? 'All' : after.join(', ') || soft('None'),
    ];
  }
  return html`${changes.length > 0 && table(label, ['Role', 'Change', 'Resource', 'Resulting privileges'], some, cells)} ${more}
    ${!changes.length && !hidden && !hiddenRoles && !isTruncated && html`<p>${none}</p>`}
    ${hidden > 0 && html`<p class="warn">Access also changes on ${counted(hidden, 'resource')} that you are not permitted to view.</p>`}
    ${hiddenRoles > 0 && html`<p class="warn">Access also changes for ${counted(hiddenRoles, 'role')} that you are not permitted to view.</p>`}
    ${isTruncated && html`<p class="warn">This list is truncated because there are too many changes.</p>`}`;
}

/** Secrets by folder, and other resources by kind. Each folder permit is listed by itself. @param {{ids: string[]}} props */
function Resources({ ids }) {
  const groups = Map.groupBy(ids, (id) => {
    const [kind, name] = split(id);
    if (kind === 'variable') return parentOf(name) ? `secrets in ${parentOf(name)}/` : 'top-level secrets';
    return kind === 'folder' ? id : `${kind.replace(/y$/, 'ie').replace('_', ' ')}s`;
  });
  const { some, more } = useFirst([...groups], 'groups', 5);
  return html`${some.map(([label, members]) => (members.length > 1 ? h(Group, { label, ids: members }) : html`<div>${h(IdLink, { id: members[0] })}</div>`))}${more}`;
}

/** @param {{label: string, ids: string[]}} props */
function Group({ label, ids }) {
  const [isOpen, setOpen] = useState(false);
  return html`<details onToggle=${(/** @type {{target: HTMLDetailsElement}} */ { target }) => setOpen(target.open)}>
    <summary>${ids.length.toLocaleString('en')} ${label}</summary>
    ${isOpen && html`<ul class="list">${ids.map((id) => html`<li>${h(IdLink, { id })}</li>`)}</ul>`}
  </details>`;
}
