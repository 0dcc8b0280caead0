// Prints the event stream at a URL with npm's eventsource, as one JSON object per line.

import { createRequire } from 'node:module';
import { join } from 'node:path';

const [modules, url] = process.argv.slice(2);
const { EventSource } = createRequire(join(modules, 'main.cjs'))('eventsource');
const headers = JSON.parse(process.env.HEADERS);
const source = new EventSource(url, {
  fetch: (input, init) => fetch(input, { ...init, headers: { ...headers, ...init.headers } }),
});

for (const event of ['change', 'access-changed', 'progress', 'end']) {
  source.addEventListener(event, ({ lastEventId, data }) => {
    console.log(JSON.stringify({ event, id: lastEventId, data: JSON.parse(data) }));
    if (event === 'end') source.close();
  });
}
// The library would reconnect, and so hide a connection that was closed.
source.addEventListener('error', ({ message }) => {
  throw new Error(`the stream was interrupted: ${message}`);
});
