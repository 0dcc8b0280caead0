// The dialog that renames a secret or moves a folder, with a preview of who gains and loses access.

import { address, go } from '../lib/address.js';
import { changes, get, part, send, useAction, useLoaded, usePausedRefreshes } from '../lib/api.js';
import { GainsAndLosses } from '../lib/dry-run.js';
import { cleanPath, folderLink, isFolderPath, join, notice, parentOf, requireWriteAccess, undoIndex } from '../lib/folders.js';
import { Field, FormDialog, formError, useDebounced } from '../lib/form.js';
import { Command, Trouble, Waiting, counted, quoted, split } from '../lib/parts.js';
import { account } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

const route = () => `/moves/${part(account.value)}`;

/** @param {string} from @param {string} to @param {AbortSignal} [signal] @returns {Promise<MoveResult>} */
const dryRun = (from, to, signal) => get(route(), { method: 'POST', query: { dryRun: 'true' }, json: { from, to }, signal });

/** What the user has agreed to. Values may change meanwhile. @param {MoveResult} [result] */
const effect = (result) => JSON.stringify([result?.secrets.map(({ id }) => id), result?.access, result?.warnings]);

/** Afterward, it opens the folder of the destination. @param {{from: string, isFolder?: boolean, close: () => void}} props */
export function Move({ from: path, isFolder, close }) {
  const from = isFolder ? `${path}/` : path;
  const [typed, setTyped] = useState(path);
  // A bare name would otherwise take the secret out of its folder.
  const id = typed.includes('/') || !typed.trim() ? typed.trim() : join(parentOf(path), typed.trim());
  const entered = isFolder ? `${cleanPath(typed)}/` : id;
  const to = entered === from || !isFolderPath(entered.replace(/\/$/, '')) ? '' : entered;
  const settled = useDebounced(to);
  const preview = useLoaded(settled, async (signal) => {
    if (!settled) return { to: '' };
    if (parentOf(settled)) await requireWriteAccess(parentOf(settled), signal);
    return { to: settled, result: await dryRun(from, settled, signal) };
  });
  const isCurrent = to !== '' && settled === to && !preview.isBusy;
  const result = isCurrent && !preview.error && preview.data?.to === to ? preview.data.result : undefined;
  const error = isCurrent ? preview.error : undefined;
  // The page behind the dialog can learn of the move before the response arrives, and would show "not found".
  usePausedRefreshes();

  async function submit() {
    if (effect(await dryRun(from, to)) !== effect(result)) {
      preview.again();
      throw formError('The effect of the move has changed. Review the updated preview, and then try again.');
    }
    const response = await send(route(), { method: 'POST', json: { from, to } }).finally(() => {
      changes.policy.value += 1;
      changes.values.value += 1;
    });
    const { secrets, warnings } = /** @type {MoveResult} */ (await response.json());
    const target = isFolder ? to : split(secrets[0].id)[1];
    const text = isFolder ? `Moved ${counted(secrets.length, 'secret')} from ${from} to ${to}.` : `Renamed ${from} to ${target}.`;
    notice.value = { path: parentOf(target), text, warnings, index: undoIndex(response), origin: parentOf(from) };
    if (address.value.page === 'folder' && cleanPath(address.value.rest) === parentOf(target)) close();
    else go(folderLink(parentOf(target)));
  }
  function content() {
    if (!to) return html`<p class="soft">Enter another path, without empty, "." or ".." segments, to see who gains and loses access.</p>`;
    if (error) return [409, 422].includes(error.status) ? html`<p class="callout bad lines" role="alert">${error.message}</p>` : h(Trouble, { error, again: preview.again });
    if (!result) return h(Waiting, { rows: 2 });
    return html`<p role="status">This moves ${counted(result.secrets.length, 'secret')} to <code>${to}</code>, with all versions. Applications that use the old path must be updated.</p>
      ${result.warnings.map((warning) => html`<p class="callout warn">${warning}</p>`)}
      ${h(GainsAndLosses, { access: result.access, none: 'Nobody gains or loses access.' })}`;
  }
  const hint = isFolder ? 'Enter the full path. Subfolders move with it.' : 'To move the secret to another folder, change the path as well.';
  const footer = h(Command, { text: `conclave secret move ${quoted(from)} ${to ? quoted(to) : 'DESTINATION'}` });
  return h(
    FormDialog,
    { title: `${isFolder ? 'Move' : 'Rename'} ${from}`, text: isFolder ? 'Move' : 'Rename', staysOpen: true, action: useAction(), isReady: Boolean(result), footer, submit, close },
    h(Field, { label: isFolder ? 'New path' : 'New ID', hint, required: true, value: typed, onChange: setTyped }),
    html`<div class="preview" role="group" aria-label="Preview" aria-busy=${to && !result && !error ? 'true' : 'false'}><h2>Preview</h2>${content()}</div>`,
  );
}
