// The ways to log in: each authenticator service with its status, and a switch.

import { get, part, send, useAction, useLoaded } from '../lib/api.js';
import { Confirm } from '../lib/dialog.js';
import { ChangeButton, Command, Result, Tag, annotation, shown, soft, split, table } from '../lib/parts.js';
import { account, look, ways } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

/** @typedef {{name: string, description?: string, isEnabled: boolean, hasStatus: boolean}} Service */

/** Not by `/authenticators/ACCOUNT`, whose documents have passwords. @param {AbortSignal} signal @returns {Promise<Service[]>} */
async function services(signal) {
  /** @type {[Resource[], {enabled: string[]}]} */
  const [webservices, { enabled }] = await Promise.all([
    get(`/resources/${part(account.value)}/webservice`, { query: { under: 'conjur', words: 'authn' }, signal }),
    get('/authenticators', { signal }),
  ]);
  const byName = new Map(webservices.map((one) => [split(one.id)[1].slice('conjur/'.length), one]));
  return [...byName]
    .filter(([name]) => /^authn-[^/]+(\/(?!status$)[^/]+)?$/.test(name))
    .map(([name, one]) => ({ name, description: annotation(one, 'description'), isEnabled: enabled.includes(name), hasStatus: byName.has(`${name}/status`) }));
}

/** @param {string} name */
const pathOf = (name) => `/${name.split('/').map(part).join('/')}/${part(account.value)}`;

export function Authenticators() {
  const found = useLoaded('', services, ['policy']);
  /** @param {Service} service */
  const cells = (service) => [
    html`${service.name}<div class="soft">${service.description}</div>`,
    h(Tag, { tone: service.isEnabled ? 'good' : 'plain' }, service.isEnabled ? 'enabled' : 'disabled'),
    service.isEnabled && (service.hasStatus ? h(Status, service) : soft(html`needs <code>read</code> on the webservice <code>conjur/${service.name}/status</code>`)),
    h(Switch, { ...service, done: found.again }),
  ];
  const here = ways.value.map((way) => (way.type === 'password' ? 'password or API key' : `authn-${way.type}/${way.service}`));
  return html`<h1 tabindex="-1">Log-in ways</h1>
    <p>Programs can always log in with an API key. This console takes: ${here.join(', ')}.</p>
    <section>
      ${shown({
        from: found,
        show: (all) =>
          all.length
            ? table('Services', ['Service', 'State', 'Status', 'Switch'], all, cells, (one) => one.name)
            : html`<p role="status">There are no services that you may see. Policy declares one as a webservice such as <code>conjur/authn-ldap/corp</code>; seeing it needs <code>read</code>.</p>`,
      })}
    </section>
    ${h(Command, { text: 'conclave authenticator list' })}`;
}

/** @param {Service} props */
function Status({ name }) {
  const { data, error, again } = useLoaded(name, (signal) => get(`${pathOf(name)}/status`, { signal }), ['policy']);
  if (!error) return data ? h(Tag, { tone: 'good' }, 'works') : soft('checking');
  // The route words its reasons as Conjur does.
  const reason = error.message.replace(/^#<Errors::\S+: (.*)>$/s, '$1');
  return html`<p>${h(Tag, { tone: 'bad' }, 'fails')} ${reason}</p><button type="button" onClick=${again}>Check again</button>`;
}

/** @param {Service & {done: () => void}} props */
function Switch({ name, isEnabled, done }) {
  const action = useAction();
  const [isAsking, setAsking] = useState(false);
  const text = isEnabled ? 'Disable' : 'Enable';
  const toggle = () =>
    action.run(async () => {
      await send(pathOf(name), { method: 'PATCH', body: new URLSearchParams({ enabled: String(!isEnabled) }) });
      done();
      await look();
      const stays = isEnabled && (await get('/authenticators')).enabled.includes(name);
      return stays ? 'It stays enabled, by the configuration of the node or by another account.' : '';
    });
  const warning = isEnabled
    ? 'Nobody can log in by it afterwards, and its sessions in the console end.'
    : name.startsWith('authn-ldap') && 'Unless console.log_in says otherwise, this console then takes directory passwords only, and admin has none. Other sessions end.';
  return html`${h(ChangeButton, { action, text, onClick: warning ? () => setAsking(true) : toggle })}
    ${isAsking && h(Confirm, { title: `${text} ${name}?`, name, confirm: toggle, close: () => setAsking(false) }, warning)}
    ${h(Result, { of: action, needs: html`This needs <code>update</code> on the webservice <code>conjur/${name}</code>.` })}`;
}
