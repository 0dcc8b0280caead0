// Previews and applies the policy behind a form. The server generates the YAML, with the code that the command line uses.

import { Refusal, asRefusal, changes, get, part, send, useLoaded } from './api.js';
import { GainsAndLosses, consequences } from './dry-run.js';
import { undoIndex } from './folders.js';
import { formError, useDebounced } from './form.js';
import { CodeBlock, Command, Tag, Trouble, Waiting, quoted, split, useFirst } from './parts.js';
import { account } from './session.js';
import { h, html } from './ui.js';

/** @typedef {import('./api.js').Options} Options */
/** @typedef {{branch: string, mode: 'load' | 'update', policy: string}} Load */
/** @typedef {PolicyLoaded & {undoIndex: number}} Applied `undoIndex` is 0 if the load has removed nothing, or cannot be undone */
/** @typedef {ReturnType<typeof usePolicyChange>} PolicyChange */

const KIND = '(user|host|group|layer|policy|variable|folder|webservice|host_factory):';

/** A replacer for JSON that adds the account to the IDs of an edit. @this {object} @param {string} key @param {string} value */
function qualify(key, value) {
  if (!('op' in this) || !['id', 'role', 'member', 'resource'].includes(key)) return value;
  const hasAccount = !new RegExp(`^${KIND}`).test(value) || (value.startsWith(`${account.value}:`) && new RegExp(`^${KIND}${KIND}`).test(value));
  return hasAccount ? value : `${account.value}:${value}`;
}

/** @param {PolicyEdit[]} edits @param {string} [branch] @param {AbortSignal} [signal] @returns {Promise<Load[]>} */
export const generateLoads = (edits, branch, signal) => requestLoads(JSON.stringify({ edits, branch }, qualify), signal);

/** @param {string} body @param {AbortSignal} [signal] */
const requestLoads = (body, signal) => get(`/policy-edits/${part(account.value)}`, { method: 'POST', body, isReadOnly: true, signal });

/** @param {Load} load @param {Options} [options] @returns {[path: string, options: Options]} */
const loadRequest = ({ branch, mode, policy }, options) =>
  [`/policies/${part(account.value)}/policy/${part(branch)}`, { method: mode === 'load' ? 'POST' : 'PATCH', body: policy, ...options }];

/** @param {Load} load @param {Options} [options] */
export const sendLoad = (load, options) => get(...loadRequest(load, options));

/** @param {Load} load @param {Options} [options] @returns {Promise<Applied>} */
async function applyLoad(load, options) {
  const response = await send(...loadRequest(load, options));
  return { ...(await response.json()), undoIndex: undoIndex(response) };
}

/** @param {Load} load @param {AbortSignal} [signal] @returns {Promise<DryRun>} */
async function dryRun(load, signal) {
  /** @type {DryRun} */
  const result = await sendLoad(load, { query: { dryRun: 'true', access: 'true' }, also: [422], signal }).catch((error) => {
    if (!(error instanceof Refusal && error.isForRights)) throw error;
    throw formError(`This change requires the ${load.mode === 'load' ? 'create' : 'update'} privilege on policy "${load.branch}".`);
  });
  const error = result.errors?.[0] ?? result.error;
  if (error) throw formError(error.message);
  return result;
}

/**
 * Keeps a dry run of the edits up to date.
 * @param {PolicyEdit[]} edits empty while the form is incomplete
 * @param {{isUpdate?: boolean, branch?: string}} [options] `isUpdate` also changes the annotations of existing records
 */
export function usePolicyChange(edits, { isUpdate = false, branch } = {}) {
  const wanted = edits.length ? JSON.stringify({ edits, branch }, qualify) : '';
  const body = useDebounced(wanted);
  const preview = useLoaded(`${isUpdate} ${body}`, async (signal) => {
    /** @type {Load[]} */
    const loads = body ? await requestLoads(body, signal) : [];
    if (isUpdate) for (const load of loads) load.mode = 'update';
    return { body, loads: await Promise.all(loads.map(async (load) => ({ ...load, result: await dryRun(load, signal) }))) };
  });
  const isCurrent = wanted !== '' && body === wanted && !preview.isBusy;
  const isReady = isCurrent && preview.data?.body === wanted && !preview.error;
  const loads = (wanted && preview.data?.loads) || [];

  /** @param {Options} [options] @returns {Promise<Applied[]>} */
  async function apply(options) {
    if (!isReady) throw preview.error ?? formError('The preview is not ready yet. Review it, and then try again.');
    for (const load of loads) {
      if (consequences(await dryRun(load)) === consequences(load.result)) continue;
      preview.again();
      throw formError('The effect of this change no longer matches the preview. Review the updated preview, and then try again.');
    }
    /** @type {Applied[]} */
    const responses = [];
    try {
      for (const load of loads) responses.push(await applyLoad(load, options));
      return responses;
    } catch (thrown) {
      const error = asRefusal(thrown);
      const applied = loads.slice(0, responses.length).map((load) => load.branch);
      if (applied.length) error.message += ` The change was applied only to these policies: ${applied.join(', ')}. Try again to complete it.`;
      if (applied.length || error.isUnknown) preview.again();
      throw error;
    } finally {
      changes.policy.value += 1;
    }
  }

  const created = isReady ? loads.flatMap((load) => load.result.created?.items.map((item) => item.identifier) ?? []) : [];
  return { isEmpty: !wanted, isReady, loads, created, error: isCurrent ? preview.error : undefined, refresh: preview.again, apply };
}

/** @param {{change: PolicyChange}} props */
export function ChangePreview({ change: { isEmpty, isReady, loads, error, refresh } }) {
  const content = () => {
    if (isEmpty) return html`<p class="soft">Complete the form to see who gains or loses access.</p>`;
    if (error) return error.status === 422 ? html`<p class="callout bad">${error.message}</p>` : h(Trouble, { error, again: refresh });
    return loads.length ? loads.map((load) => h(LoadPreview, load)) : h(Waiting, { rows: 2 });
  };
  return html`<div class="preview" role="group" aria-label="Preview" aria-live="polite" aria-busy=${isEmpty || isReady || error ? 'false' : 'true'}>
    <h2>Preview</h2>
    ${content()}
  </div>`;
}

/** @param {Load & {result: DryRun}} props */
function LoadPreview({ branch, mode, policy, result }) {
  /** @param {'good' | 'bad'} tone @param {string} verb @param {DryRun['created']} list */
  const items = (tone, verb, list) => list?.items.map((item) => html`<li>${h(Tag, { tone }, verb)} ${split(item.identifier).join(' ')}</li>`) ?? [];
  const { some, more } = useFirst([...items('bad', 'Deletes', result.deleted), ...items('good', 'Creates', result.created)], 'resources', 8);
  return html`${result.warnings?.map((warning) => html`<p class="callout warn">${warning}</p>`)}
    <ul class="list">${some}</ul>
    ${more} ${result.access && h(GainsAndLosses, { access: result.access, label: `Access changes in ${branch}` })}
    <details>
      <summary>YAML for policy ${branch}</summary>
      ${h(CodeBlock, { text: policy, label: `YAML for policy ${branch}` })}
      ${h(Command, { text: `conclave policy ${mode} -b ${quoted(branch)} -f FILE` })}
    </details>`;
}
