// The frame of the console: log-in, navigation, search, session. Pages are loaded when opened.

import { address, go, link } from './lib/address.js';
import { setProofPrompt } from './lib/api.js';
import { loadHealth, staleNotice, verdict } from './lib/health.js';
import { Dialog, Icon } from './lib/layout.js';
import { followChanges, followEvents } from './lib/live.js';
import { EndsSoon, LogIn, LogOut } from './lib/login.js';
import { Waiting } from './lib/parts.js';
import { ROOT, endsSoon, session, setFactorDialog, stage, start, trouble, watch } from './lib/session.js';
import { h, html, render, signal, useEffect, useLayoutEffect, useRef, useState } from './lib/ui.js';

/** @typedef {(props: PageProps) => import('./lib/ui.js').Children} Page */

/**
 * A page with an `icon` is in the menu, if the user sees what it `needs`, or if it `isForWriters` and the user can add secrets
 * to a folder. `of` is the menu entry that a page belongs to.
 * @type {{name: string, title?: string, icon?: import('./lib/layout.js').IconName, needs?: keyof Session['sees'], isForWriters?: boolean, of?: string,
 *   load: () => Promise<Page>}[]}
 */
const PAGES = [
  { name: 'overview', title: 'Overview', icon: 'home', load: async () => (await import('./pages/overview.js')).Overview },
  { name: 'secrets', title: 'Secrets', icon: 'key', load: async () => (await import('./pages/secrets.js')).Secrets },
  { name: 'folder', of: 'secrets', load: async () => (await import('./pages/folder.js')).FolderPage },
  { name: 'compare', title: 'Compare folders', of: 'secrets', load: async () => (await import('./pages/compare.js')).Compare },
  { name: 'secret', of: 'secrets', load: async () => (await import('./pages/secret.js')).Secret },
  { name: 'identities', title: 'Identities', icon: 'users', needs: 'identities', load: async () => (await import('./pages/identities.js')).Identities },
  { name: 'identity', of: 'identities', load: async () => (await import('./pages/identities.js')).Identity },
  { name: 'requests', title: 'Access requests', icon: 'lock', needs: 'requests', load: async () => (await import('./pages/requests.js')).Requests },
  { name: 'request', title: 'Access request', of: 'requests', load: async () => (await import('./pages/requests.js')).Request },
  { name: 'policies', title: 'Policy', icon: 'policy', needs: 'policies', load: async () => (await import('./pages/policy.js')).Policies },
  { name: 'policy', of: 'policies', load: async () => (await import('./pages/policy.js')).Policy },
  { name: 'history', title: 'History', icon: 'clock', needs: 'policies', isForWriters: true, load: async () => (await import('./pages/history.js')).History },
  { name: 'audit', title: 'Audit', icon: 'audit', needs: 'audit', load: async () => (await import('./pages/audit.js')).Audit },
  { name: 'review', title: 'Access review', icon: 'check', needs: 'audit', load: async () => (await import('./pages/review.js')).Review },
  { name: 'cluster', title: 'Cluster', icon: 'cluster', needs: 'cluster', load: async () => (await import('./pages/cluster.js')).Cluster },
  { name: 'leases', title: 'Leases', icon: 'server', needs: 'leases', load: async () => (await import('./pages/leases.js')).Leases },
  { name: 'certificates', title: 'Certificates', icon: 'certificate', needs: 'certificates', load: async () => (await import('./pages/certificates.js')).Certificates },
  { name: 'authenticators', title: 'Authentication methods', icon: 'shield', needs: 'authenticators', load: async () => (await import('./pages/authenticators.js')).Authenticators },
  { name: 'ldap-sync', title: 'LDAP Sync', icon: 'sync', needs: 'ldap_sync', load: async () => (await import('./pages/ldap-sync.js')).Profiles },
  { name: 'ldap-profile', of: 'ldap-sync', load: async () => (await import('./pages/ldap-sync.js')).Profile },
  { name: 'ldap-setup', title: 'Set up LDAP', of: 'authenticators', load: async () => (await import('./forms/ldap-setup.js')).LdapSetup },
  { name: 'certificate', title: 'Certificate', of: 'certificates', load: async () => (await import('./pages/certificate.js')).CertificatePage },
  { name: 'new-certificate', title: 'Issue certificate', of: 'certificates', load: async () => (await import('./forms/new-certificate.js')).NewCertificate },
  { name: 'new-application', title: 'Add application', of: 'identities', load: async () => (await import('./pages/new-application.js')).NewApplication },
  { name: 'account', title: 'Account', load: async () => (await import('./pages/account.js')).Account },
  { name: 'cli-login', title: 'Command line login', load: async () => (await import('./pages/cli-login.js')).CliLogin },
  { name: 'invitation', title: 'Invitation', load: async () => (await import('./pages/invitation.js')).Invitation },
  { name: 'enable-monitoring', title: 'Enable monitoring', of: 'overview', load: async () => (await import('./forms/enable-monitoring.js')).EnableMonitoring },
  { name: 'new-secret', title: 'Create secret', of: 'secrets', load: async () => (await import('./pages/new-secret.js')).NewSecret },
  { name: 'import-secrets', title: 'Import secrets', of: 'secrets', load: async () => (await import('./pages/import-secrets.js')).ImportSecrets },
  { name: 'deleted', title: 'Recently deleted', of: 'secrets', load: async () => (await import('./pages/history.js')).Deleted },
];

const OPERATIONS = ['cluster', 'leases', 'certificates', 'authenticators', 'ldap-sync'];

/** @type {Map<string, Page>} */
const loaded = new Map();
const areKeysShown = signal(false);
const isMenuOpen = signal(false);

/** After an upgrade new files may not fit those that are loaded: takes all anew, but not again and again. */
async function reloadAfterUpgrade() {
  const page = await fetch(ROOT, { cache: 'no-store' }).then((answer) => (answer.ok ? answer.text() : '')).catch(() => '');
  const digest = import.meta.url.split('/').at(-2);
  const last = Number(sessionStorage.getItem('conclave.reloaded'));
  if (!page || page.includes(`/${digest}/`) || Date.now() - last < 60_000) return false;
  sessionStorage.setItem('conclave.reloaded', String(Date.now()));
  location.reload();
  return true;
}

/** The page of the address; focus moves to its heading. */
function Current() {
  const now = address.value;
  const known = PAGES.find((page) => page.name === now.page);
  const [failure, setFailure] = useState('');
  const [, setTurn] = useState(0);
  const page = loaded.get(now.page);
  useEffect(() => {
    setFailure('');
    if (!known || page) return;
    known.load().then(
      (found) => {
        loaded.set(known.name, found);
        setTurn((turn) => turn + 1);
      },
      async () => setFailure((await reloadAfterUpgrade()) ? '' : 'Failed to load this page. The server may have been upgraded or may be unreachable.'),
    );
  }, [now.page]);
  useLayoutEffect(() => {
    document.title = `${known ? (known.title ?? now.rest) : 'Not found'} - Conclave`;
    if (page) document.querySelector('main')?.querySelector('h1')?.focus({ preventScroll: true });
    isMenuOpen.value = false;
    scrollTo(0, 0);
    if (stage.value !== 'out') void loadHealth();
  }, [now.page, now.rest, page]);
  if (!known) {
    return html`<h1 tabindex="-1">Page not found</h1>
      <p><a href=${link('overview')}>Overview</a></p>`;
  }
  if (failure) {
    return html`<h1 tabindex="-1">${known.title ?? now.rest}</h1>
      <div class="trouble" role="alert"><p>${failure}</p><button type="button" onClick=${() => location.reload()}>Reload</button></div>`;
  }
  return page ? h(page, { address: now, key: `${now.page}/${now.rest}` }) : h(Waiting, { rows: 6 });
}

/** The search over all secrets. On their page it follows what one types. */
function Search() {
  const field = /** @type {{current: HTMLInputElement | null}} */ (useRef(null));
  const timer = useRef(0);
  const { page, query } = address.value;
  const search = page === 'secrets' ? (query.get('search') ?? '') : '';
  useEffect(() => {
    if (field.current && field.current !== document.activeElement) field.current.value = search;
  }, [search]);
  /** @param {Event} event */
  function find(event) {
    event.preventDefault();
    clearTimeout(timer.current);
    const isHere = address.value.page === 'secrets';
    if (field.current && (isHere || event.type === 'submit')) {
      const to = link('secrets', '', { search: field.current.value.trim() });
      if (to !== location.hash) go(to, isHere);
    }
  }
  /** @param {Event} event */
  function type(event) {
    clearTimeout(timer.current);
    timer.current = window.setTimeout(find, 250, event);
  }
  return html`<form role="search" onSubmit=${find}>
    ${h(Icon, { name: 'search' })}
    <input ref=${field} id="search" type="search" aria-label="Search all secrets" placeholder="Search all secrets ( / )" autocomplete="off" spellcheck=${false} onInput=${type} />
  </form>`;
}

const THEMES = { '': 'Theme: System', light: 'Theme: Light', dark: 'Theme: Dark' };

/** @param {string} theme */
function setTheme(theme) {
  if (theme) document.documentElement.dataset.theme = theme;
  else delete document.documentElement.dataset.theme;
}

function Theme() {
  const [theme, choose] = useState(() => localStorage.getItem('conclave.theme') ?? '');
  /** @param {{target: HTMLSelectElement}} event */
  function change({ target }) {
    localStorage.setItem('conclave.theme', target.value);
    setTheme(target.value);
    choose(target.value);
  }
  return html`<select aria-label="Theme" value=${theme} onChange=${change}>
    ${Object.entries(THEMES).map(([value, text]) => html`<option value=${value}>${text}</option>`)}
  </select>`;
}

function Navigation() {
  const here = PAGES.find((page) => page.name === address.value.page);
  const waiting = session.value?.requests_to_approve ?? 0;
  const count = waiting > 0 && html`<span class="tag warn count" title="Waiting for your approval">${waiting}</span>`;
  /** @param {typeof PAGES[0]} page */
  const item = ({ name, title, icon }) => html`<li>
    <a href=${link(name)} aria-current=${name === (here?.of ?? here?.name) ? 'page' : undefined}>${icon && h(Icon, { name: icon })}${title}${name === 'requests' && count}</a>
  </li>`;
  const isWriter = session.value?.folders?.some((folder) => folder.can_create);
  const offered = PAGES.filter(({ icon, needs, isForWriters }) => icon && (!needs || session.value?.sees[needs] || (isForWriters && isWriter)));
  const operations = offered.filter(({ name }) => OPERATIONS.includes(name));
  return html`<nav id="menu" class=${isMenuOpen.value ? 'sidebar open' : 'sidebar'} aria-label="Pages"><div>
    <ul>${offered.filter((page) => !operations.includes(page)).map(item)}</ul>
    ${operations.length > 0 && html`<h2 id="operations">Operations</h2><ul aria-labelledby="operations">${operations.map(item)}</ul>`}
    ${h(Theme, {})}
  </div></nav>`;
}

function Header() {
  const { tone, text } = verdict();
  return html`<header class="top">
    <button type="button" class="menu" aria-label="Menu" aria-controls="menu" aria-expanded=${isMenuOpen.value}
      onClick=${() => (isMenuOpen.value = !isMenuOpen.value)}>${h(Icon, { name: isMenuOpen.value ? 'close' : 'menu' })}</button>
    <a class="brand" href=${link('overview')}>Conclave</a>
    ${h(Search, {})}
    <a class=${`tag ${tone}`} href=${link('overview')}>${text}</a>
    <a class="who" href=${link('account')} title="Your account">${h(Icon, { name: 'user' })}${session.value?.login}</a>
    ${h(LogOut, {})}
  </header>`;
}

function StaleBanner() {
  const notice = staleNotice();
  return notice ? html`<p class="callout warn" role="status">${h(Icon, { name: 'warning' })} ${notice}</p>` : null;
}

function Keys() {
  const close = () => (areKeysShown.value = false);
  return h(
    Dialog,
    { label: 'Keyboard shortcuts', close },
    html`<h2>Keyboard shortcuts</h2>
      <dl class="facts">
        <dt><kbd>/</kbd></dt><dd>Search all secrets</dd>
        <dt><kbd>?</kbd></dt><dd>Show keyboard shortcuts</dd>
        <dt><kbd>Esc</kbd></dt><dd>Close a dialog</dd>
      </dl>
      <button type="button" onClick=${close}>Close</button>`,
  );
}

function App() {
  const now = stage.value;
  if (now === 'starting') return html`<header class="top"><span class="brand">Conclave</span></header>`;
  if (now === 'unreachable') {
    return html`<header class="top"><span class="brand">Conclave</span></header>
      <main class="alone">
        <h1>Login unavailable</h1>
        <div class="trouble" role="alert"><p>${trouble}</p><button type="button" onClick=${start}>Try again</button></div>
      </main>`;
  }
  if (now === 'out') {
    return html`<header class="top"><span class="brand">Conclave</span>${h(Theme, {})}</header>
      <main class="alone">${address.value.page === 'invitation' ? h(Current, {}) : h(LogIn, { isCover: false })}</main>`;
  }
  return html`<a class="skip" href="#main" onClick=${skip}>Skip to content</a>
    ${h(Header, {})}
    <div class="frame">
      ${h(Navigation, {})}
      <main id="main">${h(StaleBanner, {})}${h(Current, {})}</main>
    </div>
    ${areKeysShown.value && h(Keys, {})} ${now === 'in' && endsSoon.value > 0 && h(EndsSoon, {})}
    ${now === 'ended' && h(Dialog, { label: 'Your session has expired', isCover: true }, h(LogIn, { isCover: true }))}`;
}

/** @param {Event} event */
function skip(event) {
  event.preventDefault();
  document.querySelector('main')?.querySelector('h1')?.focus();
}

addEventListener('keydown', (event) => {
  const target = /** @type {HTMLElement} */ (event.target);
  const isTyping = target.matches?.('input, textarea, select') || event.ctrlKey || event.metaKey || event.altKey;
  if (isTyping || stage.value !== 'in' || document.querySelector('dialog[open]')) return;
  if (event.key === '/') {
    event.preventDefault();
    document.getElementById('search')?.focus();
  } else if (event.key === '?') {
    areKeysShown.value = true;
  }
});

setProofPrompt(async () => (await import('./forms/reauthentication.js')).askForProof());
setFactorDialog(async (...args) => (await import('./forms/second-factor.js')).askForFactor(...args));
setTheme(localStorage.getItem('conclave.theme') ?? '');
const root = /** @type {HTMLElement} */ (document.getElementById('app'));
root.replaceChildren();
render(h(App, {}), root);
watch();
void start();
void followChanges();
void followEvents();
