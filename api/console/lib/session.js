// Who is logged in, and how that begins and ends. The session itself is a cookie that scripts cannot read.

import { address, go, link } from './address.js';
import { signal } from './ui.js';

/**
 * @typedef {'starting' | 'unreachable' | 'out' | 'in' | 'ended'} Stage `ended`: the page is covered until
 *   somebody logs in again
 */

/** @type {import('@preact/signals').Signal<Stage>} */
export const stage = signal(/** @type {Stage} */ ('starting'));
/** The session, also while the page is covered. */
export const session = signal(/** @type {Session | null} */ (null));
export const account = signal('');
export const ways = signal(/** @type {Way[]} */ ([]));
/** Why the last attempt to log in or to reach the server failed. */
export const trouble = signal('');
/** Seconds left, once the page has to ask; otherwise 0. */
export const endsSoon = signal(0);

/** Null if this node accepts writes. Otherwise the URL of the voters, which is empty if it is unknown. */
export const voters = signal(/** @type {string | null} */ (null));

/** A follower that is further behind than this says so in its health, and must keep serving what it has. */
const REPLICATION_MS = 5000;
let lastChange = { index: '', until: 0 };

/** @param {string | null} index its log index @param {boolean} isReferred whether the voters have made it for a follower */
export function recordChange(index, isReferred) {
  lastChange = { index: index ?? '', until: isReferred ? Date.now() + REPLICATION_MS : Infinity };
}

/** The header with which any node shows the result of the last change from this page. @returns {Record<string, string>} */
export const afterLastChange = () => (lastChange.index && Date.now() < lastChange.until ? { 'X-Conclave-Index': lastChange.index } : {});

/** The current page at the voters. */
export function pageAtVoters() {
  const { page, rest, query } = address.value;
  return `${voters.value}/ui/${link(page, rest)}?${new URLSearchParams([...query, ['via', 'follower']])}`;
}

/** Leaves a read-only follower, unless another one has referred to it. */
export function goToVoters() {
  if (voters.value && !address.value.query.has('via')) location.assign(pageAtVoters());
}

/** What the last login on the page `cli-login` has yielded for the command line. */
export const loginCode = signal({ challenge: '', code: '', expiresAt: 0 });

/** The challenge of the command line that waits for this page, or an empty string. */
export function waitingChallenge() {
  const challenge = address.value.page === 'cli-login' && address.value.query.get('challenge');
  return challenge && /^[\w-]{42}[AEIMQUYcgkosw048]$/.test(challenge) ? challenge : '';
}

/** Whether there is any place where the user can add a secret. */
export const addsSecrets = () => Boolean(session.value?.sees.creates || session.value?.folders?.some((folder) => folder.can_create));

const WARNING_MS = 120_000;
/** A little less than the server allows. */
const LOGIN_CODE_MS = 270_000;

/** Requests that wait until somebody has logged in again. @type {(() => void)[]} */
let waiting = [];
let endsAt = Infinity;
let lastUse = 0;
/** Whether somebody knows of the end, which no use puts off any more. */
let isTold = false;
/** Pending while the session is being replaced on purpose. @type {Promise<void> | undefined} */
let replacement;
/** Tells a late response to an earlier session from one to the current session. */
export let loginCount = 0;
/** Passes the response of an OpenID provider to the tab that asked the user to authenticate again. */
export const PROVIDER_CHANNEL = 'conclave.provider';

/** Where the console is, also below a path of a proxy. */
export const ROOT = new URL('../../', import.meta.url).href;

export const HEADERS = { 'X-Conclave-Console': '1' };

/** Such a request does not prolong the session: nobody has done anything. */
export const REFRESH = { 'X-Conclave-Console': 'refresh' };

/** @type {FactorDialog} */
let askForFactor;

/** Sets the dialog for a second factor. It is built on this module. @param {FactorDialog} dialog */
export function setFactorDialog(dialog) {
  askForFactor = dialog;
}

/** Continues with a second factor if the server asks for one. @param {string} method @param {Record<string, unknown>} [body] */
export async function ask(method, body, own = HEADERS) {
  let response = await exchange(method, body, own);
  const { reauthenticate, enroll } = body ?? {};
  while (response.json.second_factor) {
    response = await askForFactor(response.json.second_factor, (second_factor) => exchange(method, { second_factor, reauthenticate }, own));
  }
  if (enroll && response.json.role) begin(response.json);
  return response;
}

/** @param {string} method @param {object | undefined} body @param {Record<string, string>} own @returns {Promise<SessionResponse>} */
async function exchange(method, body, own) {
  const common = { ...own, ...(voters.value && method !== 'DELETE' && afterLastChange()) };
  const headers = body ? { ...common, 'Content-Type': 'application/json', 'X-Conclave-Console-Url': ROOT } : common;
  const challenge = body && !('start' in body) ? waitingChallenge() : '';
  const answer = await fetch(`${ROOT}session`, { method, headers, body: body && JSON.stringify({ ...body, code_challenge: challenge || undefined }) });
  const json = await answer.json().catch(() => ({}));
  if ('takes_writes' in json) voters.value = json.takes_writes ? null : json.leader_url?.startsWith('https://') ? json.leader_url : '';
  if (json.login_code) loginCode.value = { challenge, code: json.login_code, expiresAt: Date.now() + LOGIN_CODE_MS };
  const reason = json.error?.message ?? answer.headers.get('x-conclave-reason') ?? `The server returned HTTP ${answer.status}.`;
  return { status: answer.status, json, reason };
}

/** @param {Session} found */
function begin(found) {
  if (session.value && session.value.role !== found.role) {
    // What stands on the page belongs to somebody else.
    stage.value = 'starting';
    location.reload();
    return;
  }
  loginCount += 1;
  session.value = found;
  account.value = found.account;
  ways.value = found.ways;
  trouble.value = '';
  isTold = false;
  keep(found.ends_in);
  stage.value = 'in';
  for (const resume of waiting.splice(0)) resume();
}

/** @param {number} seconds */
function keep(seconds) {
  endsAt = Date.now() + seconds * 1000;
  endsSoon.value = 0;
}

/** Takes the answer of an OpenID provider out of the address. */
function arrival() {
  const query = new URLSearchParams(location.search);
  if (!query.size) return null;
  const page = sessionStorage.getItem('conclave.page') ?? location.hash;
  sessionStorage.removeItem('conclave.page');
  go(location.pathname + page, true);
  return { code: query.get('code'), state: query.get('state'), error: query.get('error_description') ?? query.get('error') };
}

const arrived = arrival();

/** Finds out whether somebody is logged in. */
export async function start() {
  try {
    const { status, json, reason } = await ask('GET');
    if (status !== 200) throw new Error(reason);
    if (json.role && arrived) {
      const channel = new BroadcastChannel(PROVIDER_CHANNEL);
      channel.addEventListener('message', ({ data }) => data === arrived.state && close());
      channel.postMessage(arrived);
    }
    if (json.role) return begin(json);
    account.value = json.account;
    ways.value = json.ways;
    if (arrived?.code && stage.value === 'starting') await logIn({ code: arrived.code, state: arrived.state });
    else if (arrived?.error) trouble.value = `The identity provider returned an error: ${arrived.error}`;
    const unrecorded = sessionStorage.getItem('conclave.unrecorded');
    sessionStorage.removeItem('conclave.unrecorded');
    if (unrecorded) trouble.value = `You are logged out of this browser, but any copy of the session cookie remains valid until it expires. The session could not be revoked: ${unrecorded}`;
    if (!session.value) stage.value = 'out';
  } catch (error) {
    trouble.value = error instanceof TypeError ? 'The server cannot be reached.' : String(/** @type {Error} */ (error).message);
    stage.value = 'unreachable';
  }
}

/**
 * Logs in with a name and password, or with what a provider gave.
 * @param {{login: string, password: string, service?: string} | {code: string, state: string | null}} proof
 */
export async function logIn(proof) {
  trouble.value = '';
  try {
    const { status, json, reason } = await ask('POST', proof);
    if (status === 200) return begin(json);
    const hint = 'service' in proof ? ' This login method accepts only directory accounts, not local passwords or API keys.' : '';
    if (!status || (status === 401 && json.error)) trouble.value = reason;
    else if (status === 400 || status === 401) trouble.value = 'code' in proof ? 'Login failed. Ask an administrator to check the audit log.' : `Incorrect username or password.${hint}`;
    else if (status === 403) trouble.value = 'You need the authenticate privilege to use this login method.';
    else if (status === 429) trouble.value = 'Too many login attempts. Try again in a minute.';
    else trouble.value = `Login unavailable: ${reason}`;
  } catch {
    trouble.value = 'The server cannot be reached.';
  }
}

/** Runs a password change, which ends the session, and logs in again. @param {() => Promise<unknown>} change @param {string} password */
export async function replaceSession(change, password) {
  const done = change().then(() => logIn({ login: session.value?.login ?? '', password }));
  replacement = done.catch(() => {});
  await done.finally(() => (replacement = undefined));
}

/** Leaves for an OpenID provider, which comes back to this page. @param {string} service */
export async function goTo(service) {
  trouble.value = '';
  try {
    const { status, json, reason } = await ask('POST', { start: service });
    if (status !== 200) {
      trouble.value = reason;
      return;
    }
    if (stage.value === 'ended') {
      // This page keeps its forms, and is uncovered when one comes back to it.
      open(json.url, '_blank', 'noopener');
      return;
    }
    sessionStorage.setItem('conclave.page', location.hash);
    location.assign(json.url);
  } catch {
    trouble.value = 'The server cannot be reached.';
  }
}

/** Logs out; returns why that failed, if it did. */
export async function logOut() {
  try {
    const { status, json, reason } = await ask('DELETE');
    if (status !== 200) return reason;
    if (!json.is_recorded) sessionStorage.setItem('conclave.unrecorded', json.reason);
    stage.value = 'starting';
    history.replaceState(null, '', location.pathname);
    location.reload();
    return '';
  } catch {
    return 'The server cannot be reached.';
  }
}

/** Covers the page; resolves when somebody has logged in again. */
export function ended() {
  if (replacement) return replacement;
  if (stage.value === 'in') {
    endsSoon.value = 0;
    trouble.value = '';
    stage.value = 'ended';
    void look().catch(() => null);
  }
  return /** @type {Promise<void>} */ (new Promise((resume) => waiting.push(resume)));
}

/** Notes a request that counts as use. */
export function used() {
  lastUse = Date.now();
}

/** Asks the server how long the session still is, and what it sees now. */
export async function look() {
  const login = loginCount;
  const { status, json } = await ask('GET', undefined, REFRESH);
  if (status !== 200 || login !== loginCount) return;
  ways.value = json.ways;
  if (!json.role) return void ended();
  if (json.role !== session.value?.role) return begin(json);
  session.value = json;
  keep(json.ends_in);
  if (json.ends_in * 1000 <= WARNING_MS && !isTold) endsSoon.value = json.ends_in;
}

/** Puts the end off by use: any request will do. */
export async function stay() {
  used();
  await fetch(`${ROOT}api/whoami`, { headers: HEADERS }).catch(() => null);
  await look().catch(() => null);
  isTold = endsSoon.value > 0;
  endsSoon.value = 0;
}

/** Watches the clock, counts typing as use, and notices a log-in in another tab. */
export function watch() {
  setInterval(() => {
    if (stage.value !== 'in') return;
    const left = endsAt - Date.now();
    // Another tab may have prolonged it. If the server does not say so, it has ended.
    if (left <= 0) void look().catch(() => null).then(() => endsAt <= Date.now() && void ended());
    else if (left <= WARNING_MS && !endsSoon.value && !isTold) look().catch(() => null);
    else if (endsSoon.value) endsSoon.value = Math.ceil(left / 1000);
  }, 5000);
  addEventListener('focus', async () => {
    if (stage.value !== 'ended') return;
    const found = await ask('GET').catch(() => null);
    if (found?.json.role) begin(found.json);
  });
  addEventListener('input', () => {
    if (stage.value === 'in' && Date.now() - lastUse > 60_000) void stay();
  });
}
