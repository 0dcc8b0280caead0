// Authenticator services: their status, a test login, and enabling or disabling them.

import { Refusal, get, part, send, useAction, useLoaded } from '../lib/api.js';
import { Confirm, Dialog } from '../lib/dialog.js';
import { SetupLink, useCanSetUp } from '../lib/ldap.js';
import { ChangeButton, Command, EmptyState, IdLink, PageHeader, Result, Tag, annotation, quoted, shown, soft, split, table } from '../lib/parts.js';
import { account, look, ways } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

/** @typedef {{name: string, description?: string, isEnabled: boolean, hasStatus: boolean, canUpdate: boolean}} Service */

/** Not by `/authenticators/ACCOUNT`, whose documents have passwords. @param {AbortSignal} signal @returns {Promise<Service[]>} */
async function services(signal) {
  /** @type {[Resource[], {enabled: string[]}]} */
  const [webservices, { enabled }] = await Promise.all([
    get(`/resources/${part(account.value)}/webservice`, { query: { under: 'conjur', words: 'authn', details: 'true' }, signal }),
    get('/authenticators', { signal }),
  ]);
  const byName = new Map(webservices.map((one) => [split(one.id)[1].slice('conjur/'.length), one]));
  return [...byName]
    .filter(([name]) => /^authn-[^/]+(\/(?!status$)[^/]+)?$/.test(name))
    .map(([name, one]) => ({
      name,
      description: annotation(one, 'description'),
      isEnabled: enabled.includes(name),
      hasStatus: byName.has(`${name}/status`),
      canUpdate: one.privileges?.includes('update') ?? false,
    }));
}

/** @param {string} name */
const pathOf = (name) => `/${name.split('/').map(part).join('/')}/${part(account.value)}`;
/** Lets the status routes test a service before it is enabled. */
const EVEN_IF_DISABLED = { allow_disabled: 'true' };
/** The types whose logins can be tested with a token. */
const TOKEN_TYPES = ['authn-azure', 'authn-gcp', 'authn-jwt', 'authn-oidc'];

/** The status route wraps its reasons in the name of a Ruby class, as Conjur does. @param {Refusal} error */
const reasonOf = (error) => error.message.replace(/^#<Errors::\S+: (.*)>$/s, '$1');

/** @param {string} name */
const isLdap = (name) => name.split('/')[0] === 'authn-ldap';

export function Authenticators() {
  const found = useLoaded('', services, ['policy']);
  /** @param {Service} service */
  const cells = (service) => [
    html`${service.name}<div class="soft">${service.description}</div>`,
    h(Tag, { tone: service.isEnabled ? 'good' : 'plain' }, service.isEnabled ? 'Enabled' : 'Disabled'),
    service.isEnabled && (service.hasStatus ? h(Status, service) : soft(html`Requires the <code>read</code> privilege on the webservice <code>conjur/${service.name}/status</code>`)),
    html`<div class="row-actions">
      ${(service.canUpdate || service.hasStatus) && h(Test, service)} ${service.canUpdate && h(Switch, { ...service, done: found.again })}
    </div>`,
  ];
  const canSetUp = useCanSetUp().data;
  const methods = ways.value.map((way) => (way.type === 'password' ? 'password or API key' : `authn-${way.type}/${way.service}`));
  const description = `API key authentication is always enabled for applications. Console login methods: ${methods.join(', ')}.`;
  const empty = h(
    EmptyState,
    { icon: 'shield', title: 'No authenticators found', action: canSetUp && h(SetupLink, {}) },
    canSetUp
      ? 'Connect a directory so that users can log in with their existing passwords. Other methods, such as OIDC and JWT, are declared in policy.'
      : 'You need the read privilege on an authenticator to view it.',
  );
  /** @type {(string | import('../lib/layout.js').Column<Service>)[]} */
  const columns = [{ name: 'Service', sort: (one) => one.name }, { name: 'State', sort: (one) => Number(one.isEnabled) }, 'Status', 'Actions'];
  return html`${h(PageHeader, { title: 'Authentication methods', description }, canSetUp && h(SetupLink, {}))}
    <section>${shown({ from: found, show: (all) => (all.length ? table('Services', columns, all, cells, (one) => one.name) : empty) })}</section>
    ${h(Command, { text: 'conclave authenticator list' })}`;
}

/** @param {{name: string}} props */
function Status({ name }) {
  const { data, error, again } = useLoaded(name, (signal) => get(`${pathOf(name)}/status`, { query: EVEN_IF_DISABLED, signal }), ['policy']);
  if (!error) return data ? h(Tag, { tone: 'good' }, 'OK') : soft('Checking…');
  return html`<p>${h(Tag, { tone: 'bad' }, 'Error')} ${reasonOf(error)}</p><button type="button" onClick=${again}>Check again</button>`;
}

/** Tests the configuration and a login, whether or not the service is enabled. @param {Service} props */
function Test({ name }) {
  const [isOpen, setOpen] = useState(false);
  const close = () => setOpen(false);
  const canTestLogin = isLdap(name) || TOKEN_TYPES.includes(name.split('/')[0]);
  return html`<button type="button" aria-label=${`Test ${name}`} onClick=${() => setOpen(true)}>Test</button>
    ${isOpen &&
    h(
      Dialog,
      { label: `Test ${name}`, close },
      html`<h2>Test ${name}</h2>
        <h3>Configuration</h3>
        <div role="status">${h(Status, { name })}</div>
        ${canTestLogin && h(TestLogin, { name })}
        <p class="buttons"><button type="button" onClick=${close}>Close</button></p>`,
    )}`;
}

/** @param {{name: string}} props */
function TestLogin({ name }) {
  const action = useAction();
  const [report, setReport] = useState(/** @type {LoginTest | null} */ (null));
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    const fields = [...new FormData(/** @type {HTMLFormElement} */ (event.currentTarget))].map(([key, value]) => [key, String(value)]);
    const body = new URLSearchParams(fields.filter(([, value]) => value));
    action.run(async () => {
      setReport(null);
      /** @type {LoginTest} */
      const result = await get(`${pathOf(name)}/status`, { method: 'POST', query: EVEN_IF_DISABLED, body, isReadOnly: true });
      setReport(result);
      return result.fits ? 'This login would succeed.' : 'This login would fail.';
    });
  }
  const inputs = isLdap(name)
    ? html`<label>Username <input name="login" required /></label>
        <label>Directory password <input name="password" type="password" autocomplete="new-password" required /></label>`
    : html`<label>Token <textarea name="jwt" rows="3" required></textarea></label>
        <label>Login name (if the token does not identify a role) <input name="login" /></label>`;
  const needs = html`This test requires <code>update</code> on <code>conjur/${name}</code>${!isLdap(name) && html` or <code>read</code> on <code>conjur/${name}/status</code>`}.`;
  return html`<h3>Login</h3>
    <form autocomplete="off" spellcheck=${false} onSubmit=${submit}>
      ${inputs}
      <p class="buttons"><button class="main" aria-disabled=${action.isBusy ? 'true' : undefined}>Test login</button></p>
    </form>
    ${h(Result, { of: action, needs })} ${report && h(Checks, report)}
    ${h(Command, { text: `conclave authenticator try ${quoted(name)} ${isLdap(name) ? '--login USER --password-file FILE' : '--token FILE'}` })}`;
}

/** @param {LoginTest} props */
function Checks({ role, steps }) {
  /** @param {LoginTest['steps'][0]} step */
  const cells = ({ check, fits, found, why }) => [
    check,
    html`${h(Tag, { tone: fits ? 'good' : 'bad' }, fits ? 'OK' : 'Error')} ${why}${found !== undefined && html`<div class="soft">${JSON.stringify(found)}</div>`}`,
  ];
  return html`${role && html`<p>Role: ${h(IdLink, { id: role })}</p>`}${table('Checks', ['Check', 'Result'], steps, cells)}`;
}

/** The first problem in the configuration of a service, or an empty string. @param {string} name */
async function findProblem(name) {
  try {
    await get(`${pathOf(name)}/status`, { query: EVEN_IF_DISABLED });
    return '';
  } catch (error) {
    // Without a connection or the privilege, the service cannot be enabled either.
    if (!(error instanceof Refusal) || error.status === 0 || error.status === 403) throw error;
    return reasonOf(error);
  }
}

/** @param {Service & {done: () => void}} props */
function Switch({ name, isEnabled, done }) {
  const action = useAction();
  const [question, setQuestion] = useState(/** @type {{enable: boolean, problem?: string} | null} */ (null));
  /** @param {boolean} enable */
  async function change(enable) {
    await send(pathOf(name), { method: 'PATCH', body: new URLSearchParams({ enabled: String(enable) }) });
    done();
    await look();
    const stays = !enable && (await get('/authenticators')).enabled.includes(name);
    return stays ? 'The authenticator is still enabled in the node configuration or in another account.' : '';
  }
  const checkAndEnable = () =>
    action.run(async () => {
      const problem = await findProblem(name);
      return problem || isLdap(name) ? setQuestion({ enable: true, problem }) : change(true);
    });
  const onClick = isEnabled ? () => setQuestion({ enable: false }) : checkAndEnable;
  return html`${h(ChangeButton, { action, text: isEnabled ? 'Disable' : 'Enable', onClick })}
    ${question && h(Question, { name, ...question, confirm: () => action.run(() => change(question.enable)), close: () => setQuestion(null) })}
    ${h(Result, { of: action, needs: html`You need the <code>update</code> privilege on the webservice <code>conjur/${name}</code>.` })}`;
}

/** @param {{name: string, enable: boolean, problem?: string, confirm: () => void, close: () => void}} props */
function Question({ name, enable, problem, confirm, close }) {
  if (!enable) return h(Confirm, { title: `Disable ${name}?`, name, text: 'Disable', confirm, close }, 'Users and hosts will no longer be able to log in with this authenticator, and its console sessions will be terminated.');
  return h(
    Confirm,
    { title: `Enable ${name}?`, name, text: problem ? 'Enable anyway' : 'Enable', confirm, close },
    problem && html`<strong>The status check failed:</strong> ${problem}<br /><br />`,
    isLdap(name) &&
      'Unless console.log_in is set, the console will accept only directory passwords, so the built-in admin user will be unable to log in. Existing sessions will expire, except those of roles that can update every enabled LDAP service. ',
    html`To undo this change, run <code>conclave authenticator disable -i ${quoted(name)}</code>.`,
  );
}
