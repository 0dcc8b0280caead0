// Requests to the public API, with the rights of the session.

import { queryString } from './address.js';
import { HEADERS, REFRESH, ROOT, afterLastChange, ended, loginCount, recordChange, used, voters } from './session.js';
import { signal, useEffect, useRef, useState } from './ui.js';

/** An answer other than yes, or none at all (status 0). */
export class Refusal extends Error {
  /** @param {number} status @param {string} code @param {string} message @param {string} requestId */
  constructor(status, code, message, requestId) {
    super(message);
    this.status = status;
    this.code = code;
    this.requestId = requestId;
    /** Whether a change may have been made all the same. */
    this.isUnknown = false;
  }

  /** Whether a missing right can be the reason: what one may not see looks absent. */
  get isForRights() {
    return this.status === 403 || (this.status === 404 && this.code !== '');
  }
}

/**
 * @typedef {object} Options
 * @property {string} [method]
 * @property {import('./address.js').Query} [query]
 * @property {string | URLSearchParams | Blob | BufferSource} [body]
 * @property {unknown} [json] sent as the body, in JSON format
 * @property {Record<string, string>} [headers]
 * @property {string} [accept]
 * @property {AbortSignal} [signal]
 * @property {number[]} [also] further statuses that are answers
 * @property {boolean} [isReadOnly] the request changes nothing, although its method is not GET
 */

/** @typedef {'audit' | 'certificates' | 'cluster' | 'leases' | 'policy' | 'values'} Topic */

/** How often each topic has changed since the page was loaded. @type {Record<Topic, {value: number}>} */
export const changes = { audit: signal(0), certificates: signal(0), cluster: signal(0), leases: signal(0), policy: signal(0), values: signal(0) };

/** Signals of requests that nobody has asked for. @type {WeakSet<AbortSignal>} */
const refreshes = new WeakSet();
/** While this is not zero, no page reloads its data by itself. */
const pauses = signal(0);
/** The headers with the proof of reauthentication, until it expires. @type {Record<string, string> | undefined} */
let proof;
/** @type {() => Promise<{headers: Record<string, string>, expiresIn: number}>} */
let askForProof;

/** Sets the dialog that asks the user to authenticate again. It is built on this module. @param {typeof askForProof} prompt */
export function setProofPrompt(prompt) {
  askForProof = prompt;
}

/** Controls requests that do not prolong the session. */
export function refreshController() {
  const controller = new AbortController();
  refreshes.add(controller.signal);
  return controller;
}

/** An id as a part of a path. @param {string} id */
export const part = encodeURIComponent;

/**
 * Sends a request. A read waits while the page is covered; a write is sent again only if it was refused by a follower or for lack of a valid proof.
 * @param {string} path @param {Options} [options]
 */
export async function send(path, options = {}) {
  const { method = 'GET', query = {}, json, accept, signal, also = [], isReadOnly } = options;
  const body = json === undefined ? options.body : JSON.stringify(json);
  const url = `api${path}${queryString(query)}`;
  const isRefresh = signal !== undefined && refreshes.has(signal);
  const isChange = method !== 'GET' && !query.dryRun && !isReadOnly;
  /** @type {Record<string, string>} */
  const headers = { ...(isRefresh ? REFRESH : HEADERS), ...options.headers };
  if (accept) headers.Accept = accept;
  if (body !== undefined && !(body instanceof URLSearchParams)) {
    headers['Content-Type'] ??= json === undefined ? 'application/octet-stream' : 'application/json';
  }
  for (;;) {
    const login = loginCount;
    const sentProof = isChange && proof;
    /** @type {RequestInit} */
    const request = { method, headers: { ...headers, ...sentProof, ...afterLastChange() }, body, signal, cache: 'no-store' };
    let answer, referral;
    try {
      answer = await fetch(ROOT + url, request);
      referral = answer.headers.get('x-conclave-referral');
      if (referral) answer = (await sendToVoters(answer, url, request, referral)) ?? answer;
      // An answer that breaks off is no answer.
      await answer.clone().arrayBuffer();
    } catch (error) {
      if (signal?.aborted) throw error;
      const [code, message] = referral ? ['referral_failed', 'The voters are unavailable, or this browser does not trust their certificate.'] : ['unreachable', 'The server cannot be reached.'];
      throw Object.assign(new Refusal(0, code, message, ''), { isUnknown: isChange });
    }
    if (referral && answer.status === 401) throw new Refusal(401, 'referral_failed', 'The voters did not accept this session.', answer.headers.get('x-request-id') ?? '');
    if (answer.status === 401) {
      const back = login === loginCount && ended();
      if (method !== 'GET') throw new Refusal(401, 'ended', 'Your session expired, so nothing was changed. Try again.', '');
      await back;
      continue;
    }
    if (!isRefresh) used();
    if (isChange && answer.ok) recordChange(answer.headers.get('x-conclave-index'), Boolean(referral));
    if (answer.ok || also.includes(answer.status)) return answer;
    const error = Object.assign(await refusal(answer), { isUnknown: isChange && answer.status >= 500 && answer.status !== 507 });
    if (error.code !== 'reauthentication_required') throw error;
    // An outdated proof is refused even where none is needed, so try without it before asking.
    if (sentProof) proof = undefined;
    else await reauthenticate();
  }
}

/**
 * Repeats a write that a follower has refused, unless it knows no leader.
 * @param {Response} refused @param {string} url @param {RequestInit} request @param {string} referral
 */
function sendToVoters(refused, url, request, referral) {
  const leader = refused.headers.get('x-conclave-leader');
  voters.value = leader?.startsWith('https://') ? leader.replace(/\/$/, '') : '';
  const headers = { ...request.headers, 'X-Conclave-Referral': referral };
  return voters.value ? fetch(`${voters.value}/ui/${url}`, { ...request, headers, credentials: 'omit', redirect: 'error' }) : undefined;
}

async function reauthenticate() {
  const { headers, expiresIn } = await askForProof();
  proof = headers;
  setTimeout(() => proof === headers && (proof = undefined), expiresIn * 1000);
}

/** @param {Response} answer */
async function refusal(answer) {
  const { status, headers } = answer;
  const text = await answer.text();
  const type = headers.get('content-type') ?? '';
  const json = text && type.includes('json') ? JSON.parse(text) : {};
  const said = json.error?.message ?? json.error ?? json.message ?? (type.startsWith('text/plain') && text);
  const reason = said || headers.get('x-conclave-reason') || `The server returned HTTP ${status}.`;
  return new Refusal(status, json.error?.code ?? (text ? 'other' : ''), String(reason), headers.get('x-request-id') ?? '');
}

/** Any other error is a fault of the console. @param {unknown} error */
export function asRefusal(error) {
  if (error instanceof Refusal) return error;
  console.error(error);
  return new Refusal(0, 'console', 'The console could not process the response.', '');
}

/** @param {string} path @param {Options} [options] @returns {Promise<any>} */
export async function get(path, options) {
  const answer = await send(path, options);
  // A proxy answers with some of the statuses in `also`, too.
  if (!answer.ok && !answer.headers.get('content-type')?.includes('json')) throw await refusal(answer);
  return answer.json();
}

/**
 * What a part of a page shows. A refresh keeps the old data.
 * @template T
 * @typedef {{data?: T, error?: Refusal, isBusy: boolean, again: () => void}} Loaded
 */

/**
 * Loads data, and again when the key or one of the topics changes.
 * @template T
 * @param {string} key @param {(signal: AbortSignal) => Promise<T>} load @param {Topic[]} [topics]
 * @returns {Loaded<T>}
 */
export function useLoaded(key, load, topics = []) {
  const [turn, setTurn] = useState(0);
  const [state, setState] = useState(/** @type {{key?: string, data?: T, error?: Refusal, isBusy: boolean}} */ ({ isBusy: true }));
  const asked = useRef('');
  const seen = useRef('');
  const changed = topics.map((topic) => changes[topic].value).join();
  // A change waits for the load that runs, or a slow one would never end.
  if ((!pauses.value && !state.isBusy) || !asked.current) seen.current = changed;
  useEffect(() => {
    const stop = asked.current === `${turn} ${key}` ? refreshController() : new AbortController();
    asked.current = `${turn} ${key}`;
    setState((old) => ({ ...old, isBusy: true }));
    load(stop.signal).then(
      (data) => stop.signal.aborted || setState({ key, data, isBusy: false }),
      (thrown) => {
        if (stop.signal.aborted) return;
        const error = asRefusal(thrown);
        // Forms stand among the data, and must outlive an outage.
        setState((old) => ({ key, data: old.key === key && !error.isForRights ? old.data : undefined, error, isBusy: false }));
      },
    );
    return () => stop.abort();
  }, [key, turn, seen.current]);
  return { ...state, again: () => setTurn((last) => last + 1) };
}

/** Postpones refreshes for as long as the calling component is shown. */
export function usePausedRefreshes() {
  useEffect(() => {
    pauses.value += 1;
    return () => {
      pauses.value -= 1;
    };
  }, []);
}

/**
 * What a button does, one thing at a time.
 * @typedef {{run: (work: () => Promise<string | void>) => Promise<void>, isBusy: boolean, said: string, error?: Refusal}} Action
 */

/** The work returns what to tell afterwards. @returns {Action} */
export function useAction() {
  const [state, setState] = useState(/** @type {Omit<Action, 'run'>} */ ({ isBusy: false, said: '' }));
  /** @type {Action['run']} */
  async function run(work) {
    if (state.isBusy) return;
    setState({ isBusy: true, said: '' });
    try {
      setState({ isBusy: false, said: (await work()) ?? '' });
    } catch (error) {
      setState({ isBusy: false, said: '', error: asRefusal(error) });
    }
  }
  return { ...state, run };
}
