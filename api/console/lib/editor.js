// The editor of a policy. A text is loaded only after its dry run, and only if nobody has loaded another since.

import { link } from './address.js';
import { Refusal, get, part, send, useAction, useLoaded } from './api.js';
import { CodeArea } from './code-area.js';
import { Confirm } from './dialog.js';
import { Diff } from './diff.js';
import { GainsAndLosses, consequences } from './dry-run.js';
import { Field, useDraft } from './form.js';
import { Impact } from './load-impact.js';
import { ChangeButton, Command, IdLink, Result, counted, quoted, split, useFirst } from './parts.js';
import { account } from './session.js';
import { h, html, useRef, useState } from './ui.js';

/** By their verbs on the command line. @type {Record<string, {method: string, needs: string, label: string, hint: string}>} */
const MODES = {
  load: { method: 'POST', needs: 'create', label: 'Add', hint: 'Creates new resources and grants. To delete by removing lines, use Replace.' },
  update: { method: 'PATCH', needs: 'update', label: 'Update', hint: 'Also applies changed attributes, !delete, !revoke and !deny.' },
  replace: { method: 'PUT', needs: 'update', label: 'Replace', hint: 'Also deletes everything that this policy declared and the text omits.' },
};
/** A policy with more resources, annotations and permissions is opened only on request, because browsers edit long texts slowly. */
const ROWS_AT_FIRST = 3000;

/** The server's warnings refer to the command line. @param {string} warning */
const reword = (warning) =>
  warning.replace('append mode', 'Add mode').replace(/run `conclave policy update`.*/s, 'select the Update load mode. If a parent policy declared the record, edit that policy instead.');

/** @param {string} before @param {string} after */
function omitsLines(before, after) {
  const lines = after.split('\n');
  let position = 0;
  return before.split('\n').some((line) => line !== '' && (position = lines.indexOf(line, position) + 1) === 0);
}

/** The text to start from. If it is not available, the editor starts empty. @param {string} path @param {number} version */
function useCurrentPolicy(path, version) {
  const [limit, setLimit] = useState(/** @type {number | undefined} */ (ROWS_AT_FIRST));
  /** @param {AbortSignal} signal */
  async function load(signal) {
    const request = (/** @type {number | undefined} */ rows) => send(path, { query: { editable: 'true', limit: rows }, also: [400], signal });
    try {
      let response = await request(limit);
      // The server is configured with a lower limit.
      if (!response.ok) response = await request(undefined);
      return { version, text: (await response.text()).replace(/^---( \[\])?\n/, '') };
    } catch (error) {
      if (error instanceof Refusal) return { version, text: '', error };
      throw error;
    }
  }
  const { data, again } = useLoaded(`${version} ${limit}`, load, ['policy']);
  /** @param {Refusal} error */
  function explain({ isForRights, message }) {
    if (isForRights) return 'Only an owner can view the current policy. Enter the statements that you want to load.';
    const isLarge = limit && message.startsWith('CONJ00164E');
    return html`${isLarge ? 'This policy is large, so the editor starts empty.' : `The current policy is not shown. ${message}`}${' '}
      <button type="button" class="small" onClick=${isLarge ? () => setLimit(undefined) : again}>Open current policy</button>`;
  }
  return { text: data?.text ?? '', isLoading: data?.version !== version, notice: data?.error && explain(data.error) };
}

/** @param {{name: string, versions: PolicyVersion[], privileges: string[], reload: () => void}} props */
export function Editor({ name, versions, privileges, reload }) {
  const path = `/policies/${part(account.value)}/policy/${part(name)}`;
  const [applied, setApplied] = useState(/** @type {{version: number, created: DryRun['created'], impact?: LoadImpact} | null} */ (null));
  const newest = versions.at(-1);
  const version = Math.max(newest?.version ?? 0, applied?.version ?? 0);
  const current = useCurrentPolicy(path, version);
  const modes = Object.keys(MODES).filter((mode) => privileges.includes(MODES[mode].needs));
  // `base` is the newest version that the author has seen.
  const [draft, update, discard] = useDraft(`policy ${name}`, { text: current.text, mode: modes[0], base: version, isEdited: false });
  const { text, mode, base, isEdited } = draft;
  const [tried, setTried] = useState(/** @type {typeof draft & {result: DryRun} | null} */ (null));
  const [isAsking, setAsking] = useState(false);
  const area = /** @type {{current: HTMLTextAreaElement | null}} */ (useRef(null));
  const action = useAction();
  const hasConflict = base < version;
  const result = tried?.text === text && tried.mode === mode && tried.base === version ? tried.result : null;
  const deleted = result?.deleted?.items.length ?? 0;
  const restores = mode === 'replace' && Boolean(result?.impact?.restored_access.length);

  /** @param {string} edited */
  const edit = (edited) => update({ text: edited, base, isEdited: true });
  /** @param {import('./api.js').Options} options */
  const request = (options) => get(path, { method: MODES[mode].method, body: text, ...options });

  async function dryRun() {
    /** @type {DryRun} */
    const response = await request({ query: { dryRun: 'true', access: 'true' }, also: [422] });
    for (const error of response.errors ?? []) {
      if (error.message.includes('may not contain deletion')) error.message = 'To use !delete, !revoke or !deny, select the Update load mode.';
    }
    response.warnings = response.warnings?.map(reword);
    setTried({ ...draft, result: response });
    return response;
  }
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(async () => void (await dryRun()));
  }
  const apply = () =>
    action.run(async () => {
      // The expected version covers this policy alone, and others decide about access too.
      if (consequences(await dryRun()) !== consequences(result)) {
        return 'The policy was not applied because its effect has changed since the dry run. Review the updated results above.';
      }
      /** @type {PolicyLoaded} */
      const loaded = await request({ query: { expected_version: base } }).finally(reload);
      discard();
      setTried(null);
      setApplied({ version: loaded.version, created: result?.created, impact: loaded.impact ?? result?.impact });
      area.current?.focus();
      const keys = Object.keys(loaded.created_roles).length ? 'To get an API key for a new user or host, open its page and rotate the key.' : '';
      return [`Applied as version ${loaded.version}.`, ...(loaded.warnings ?? []).map(reword), keys].join(' ');
    });

  return html`<form class="form" onSubmit=${submit}>
      <p class="soft">To change or remove a statement that was loaded into a parent or nested policy, edit that policy.
        ${' '}To grant access to every secret under a path, use <code>resource: !folder PATH</code> in a <code>!permit</code>.</p>
      ${current.notice && !isEdited && html`<p class="callout">${current.notice}</p>`}
      ${h(CodeArea, {
        label: 'Policy text',
        value: text,
        onChange: edit,
        area,
        placeholder: current.isLoading ? 'Loading…' : '- !variable db/password',
        isReadOnly: action.isBusy || (current.isLoading && !isEdited),
        error: result?.errors?.[0] ?? result?.error,
      })}
      ${h(Field, {
        label: 'Load mode',
        class: 'load-mode',
        value: mode,
        onChange: (chosen) => update({ mode: chosen }),
        options: Object.fromEntries(modes.map((key) => [key, MODES[key].label])),
        hint: MODES[mode].hint,
      })}
      <div class="actions">
        ${!hasConflict && h(ChangeButton, { action, text: 'Dry run', isMain: !result?.access })}
        ${(isEdited || newest) &&
        html`<button type="button" onClick=${() => (newest && !isEdited ? edit(newest.policy_text) : discard())}>
          ${isEdited ? 'Discard changes' : `Start from version ${newest?.version}`}
        </button>`}
      </div>
      ${hasConflict && newest &&
      html`<div class="callout warn">
        <p role="alert">${h(IdLink, { id: newest.role })} applied version ${version} while you were editing. Compare that version (-) with your draft (+):</p>
        ${h(Diff, { label: 'Conflicting changes', before: newest.policy_text, after: text })}
        <button type="button" onClick=${() => update({ base: version })}>Continue with my draft</button>
      </div>`}
    </form>
    <header aria-live="polite">${result?.access && html`<h3>Dry run results</h3>`}</header>
    ${result?.access && omitsLines(current.text, text) &&
    html`<p class="callout warn">
      Your text omits lines of the current policy. They remain in effect unless their removal is listed below.
      ${mode === 'replace' ? ' Replace does not remove statements that were loaded into a parent policy.' : ' To remove them, use the Replace mode.'}
    </p>`}
    ${result &&
    h(DryRunResult, { name, result }, h(ChangeButton, { action, text: 'Apply', isMain: true, onClick: deleted || restores ? () => setAsking(true) : apply }))}
    ${isAsking &&
    h(
      Confirm,
      { title: deleted ? `Delete ${counted(deleted, 'resource')}?` : 'Restore revoked access?', name, text: deleted ? 'Delete' : 'Restore', confirm: apply, close: () => setAsking(false) },
      deleted > 0 && 'The secret values and API keys of these resources will be deleted. ',
      restores && 'Access that had been removed will be restored, because the text declares it. ',
      'Unless undo is disabled, you can revert this on the History page for a limited time.',
    )}
    ${h(Result, {
      of: action,
      needs: html`You need the <code>${MODES[mode].needs}</code> privilege on this policy. To replace a policy, you also need it on all nested policies.`,
    })}
    ${!tried && h(Impact, { impact: applied?.impact, isDone: true })}
    ${!tried && h(Items, { title: 'Created', list: applied?.created })}
    ${h(Command, { text: `conclave policy ${mode} -b ${quoted(name)} -f FILE --dry-run` })}`;
}

/** @param {{name: string, result: DryRun, children?: import('./ui.js').Children}} props `children`: the button that applies it */
function DryRunResult({ name, result: { access, created, updated, deleted, warnings, impact, parent_branch: parent }, children }) {
  if (!access) return null;
  const isUnchanged = ![created, updated?.after, deleted].some((list) => list?.items.length);
  const isBlocked = Boolean(parent && deleted?.items.length);
  const hasAccessChanges = access.changes.length > 0 || access.hidden_resources > 0 || access.hidden_roles > 0;
  return html`${parent && !isUnchanged &&
    html`<p class="callout ${isBlocked ? 'bad' : 'warn'}" role="alert">
      This text declares only the policy <code>${name}</code> itself. Loading it here would create a nested copy
      ${isBlocked && ' and delete the resources listed below'}. Load it into <a href=${link('policy', parent)}>${parent}</a> in Update mode,
      ${' '}or keep only the statements in its <code>body</code>.
    </p>`}
    ${warnings?.map((warning) => html`<p class="callout warn" role="alert">${warning}</p>`)}
    ${h(Impact, { impact })}
    ${isUnchanged && !hasAccessChanges ? html`<p>No changes to the resources that you can view.</p>` : h(GainsAndLosses, { access })}
    ${h(Items, { title: 'To be deleted', list: deleted })} ${h(Items, { title: 'To be created', list: created, exists: false })}
    ${h(Items, { title: 'To be updated', list: updated?.after })} ${!isBlocked && html`<p class="buttons">${children}</p>`}`;
}

/** @param {{title: string, list: DryRun['created'], exists?: boolean}} props */
function Items({ title, list, exists = true }) {
  const { some, more } = useFirst(list?.items ?? [], 'resources');
  if (!list?.items.length) return null;
  return html`<h3>${title}: ${list.items.length}</h3>
    <ul class="list" aria-label=${title}>${some.map(({ identifier: id }) => html`<li>${exists ? h(IdLink, { id }) : split(id).join(' ')}</li>`)}</ul>
    ${more}`;
}
