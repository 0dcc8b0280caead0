// Waits for changes on the server, so that pages reload their data. A hidden tab requests only its first cursor.

import { changes, get } from './api.js';
import { isSettling, loadHealth, timedController } from './health.js';
import { REFRESH, ROOT, look, stage } from './session.js';

/** Pages refresh at most this often. */
const INTERVAL_MS = 5000;
const RETRY_MS = 30_000;
const WAIT_SECONDS = 20;

/** @param {number} ms */
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** @param {string[]} topics */
async function refresh(topics) {
  for (const [topic, count] of Object.entries(changes)) if (topics.includes(topic)) count.value += 1;
  // This request has no timeout, and must not block the health check.
  if (topics.includes('policy') || topics.includes('cluster')) await Promise.race([look(), sleep(INTERVAL_MS)]);
  await loadHealth(isSettling() || topics.includes('cluster') || topics.includes('certificates'));
}

/** Follows the audit trail and the cluster, which the event stream does not cover, and notices outages and expired sessions. */
export async function followChanges() {
  let after = '';
  let hasFailed = false;
  let request = new AbortController();
  document.addEventListener('visibilitychange', () => document.hidden && request.abort());
  for (;;) {
    if ((document.hidden && (after || hasFailed)) || stage.value !== 'in') {
      await sleep(100);
      continue;
    }
    const wait = hasFailed || isSettling() ? 0 : WAIT_SECONDS;
    request = timedController(wait * 1000);
    try {
      /** @type {{cursor: string, topics: string[]}} */
      const { cursor, topics } = await get('/changes', { query: { after, wait }, signal: request.signal });
      await refresh(hasFailed ? Object.keys(changes) : topics);
      const isFirst = !after;
      [after, hasFailed] = [cursor, false];
      if (isFirst) continue;
    } catch {
      if (document.hidden && request.signal.aborted) continue;
      hasFailed = true;
      await loadHealth(true);
    }
    await sleep(INTERVAL_MS);
  }
}

/** Follows new values and policy changes. The stream is closed for a while after each, so that a busy cluster cannot flood the tab. */
export async function followEvents() {
  let request = new AbortController();
  let isFirst = true;
  document.addEventListener('visibilitychange', () => document.hidden && request.abort());
  for (;;) {
    while (document.hidden || stage.value !== 'in') await sleep(100);
    request = new AbortController();
    const response = await fetch(`${ROOT}api/events`, { headers: REFRESH, signal: request.signal }).catch(() => null);
    if (response?.ok && response.body) {
      // Values may have changed while the stream was closed.
      if (!isFirst) changes.values.value += 1;
      const message = await nextChange(response.body).catch(() => '');
      if (message) changes[/"event":"(?!secret-)|^event: ?access-changed/m.test(message) ? 'policy' : 'values'].value += 1;
    }
    isFirst = false;
    request.abort();
    await sleep(response?.ok ? INTERVAL_MS : RETRY_MS);
  }
}

/** The first message that reports a change, or nothing if the stream ends. @param {NonNullable<Response['body']>} body */
async function nextChange(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  for (let pending = '', chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const messages = (pending + chunk.value).split('\n\n');
    pending = messages.pop() ?? '';
    const change = messages.find((message) => /^event: ?(change|access-changed)$/m.test(message));
    if (change) return change;
  }
  return '';
}
