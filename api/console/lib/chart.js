// One figure of the cluster's history as a line, with the elections marked.

import { local } from './parts.js';
import { html } from './ui.js';

const MINUTE_MS = 60_000;
const [WIDTH, HEIGHT] = [1000, 100];

/** @param {{title: string, history: ClusterHistory, figure: (sample: Sample) => number}} props */
export function Chart({ title, history: { samples, elections }, figure }) {
  const start = Date.parse(samples[0].at);
  const end = Date.parse(samples[samples.length - 1].at) + MINUTE_MS;
  const most = Math.max(...samples.map(figure));
  const x = (/** @type {number} */ time) => (((time - start) / (end - start)) * WIDTH).toFixed(1);
  // A step for each minute, and a gap where the node did not run.
  const steps = samples.map((sample, at) => {
    const time = Date.parse(sample.at);
    const y = (HEIGHT - 3 - (figure(sample) / (most || 1)) * (HEIGHT - 6)).toFixed(1);
    const follows = at > 0 && time - Date.parse(samples[at - 1].at) === MINUTE_MS;
    return `${follows ? 'L' : 'M'}${x(time)} ${y}H${x(time + MINUTE_MS)}`;
  });
  const clock = (/** @type {number} */ time) => local(new Date(time).toISOString()).slice(11, 16);
  return html`<figure class="chart">
    <figcaption><strong>${title}</strong><span class="soft">max ${most.toLocaleString('en')}</span></figcaption>
    <svg viewBox=${`0 0 ${WIDTH} ${HEIGHT}`} preserveAspectRatio="none" role="img" aria-label=${`${title}: see the table below for the values`}>
      ${elections.map((one) => html`<path class="election" d=${`M${x(Date.parse(one.at))} 0V${HEIGHT}`}><title>${one.leader} elected at ${local(one.at)}</title></path>`)}
      <path d=${steps.join('')} />
    </svg>
    <div class="hint"><span>${clock(start)}</span><span>${clock(end)}</span></div>
  </figure>`;
}
