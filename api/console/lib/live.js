// Waits for changes on the server, so that pages load again what they show. A hidden tab asks only for its first cursor.

import { changes, get, refreshController } from './api.js';
import { loadHealth } from './health.js';
import { look, stage } from './session.js';

/** Pages refresh at most this often. */
const INTERVAL_MS = 5000;

/** @param {number} ms */
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

export async function followChanges() {
  let after = '';
  let hasFailed = false;
  let stop = refreshController();
  document.addEventListener('visibilitychange', () => document.hidden && stop.abort());
  for (;;) {
    if ((document.hidden && (after || hasFailed)) || stage.value !== 'in') {
      await sleep(100);
      continue;
    }
    stop = refreshController();
    try {
      /** @type {{cursor: string, topics: string[]}} */
      const { cursor, topics } = await get('/changes', { query: { after, wait: hasFailed ? 0 : undefined }, signal: stop.signal });
      // After an outage, what could not be loaded gets another try.
      const isAll = hasFailed;
      for (const [topic, count] of Object.entries(changes)) if (isAll || topics.includes(topic)) count.value += 1;
      if (isAll || topics.includes('policy') || topics.includes('cluster')) await look();
      await loadHealth(isAll || topics.includes('cluster'));
      const isFirst = !after;
      [after, hasFailed] = [cursor, false];
      if (isFirst) continue;
    } catch {
      if (stop.signal.aborted) continue;
      hasFailed = true;
      await loadHealth(true);
    }
    await sleep(INTERVAL_MS);
  }
}
