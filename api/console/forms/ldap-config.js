// The fields of the LDAP wizard, and the settings and policy that follow from them.

import { get, part } from '../lib/api.js';
import { SETUP_ANNOTATION } from '../lib/ldap.js';
import { account } from '../lib/session.js';

/** @typedef {typeof INITIAL} Draft */
/** @typedef {{draft: Draft, update: (fields: Partial<Draft>) => void}} StepProps */

/** @type {Record<string, {label: string, bind: string, users?: string, groups?: string, fields: Record<string, string>}>} */
export const PRESETS = {
  ad: {
    label: 'Active Directory',
    bind: 'cn=conclave,cn=Users',
    fields: {
      attribute: 'sAMAccountName',
      userFilter: '(&(objectCategory=person)(objectClass=user)(!(userAccountControl:1.2.840.113556.1.4.803:=2)))',
      groupFilter: '(objectClass=group)',
      // A cn is unique only within its organizational unit.
      groupAttribute: 'sAMAccountName',
    },
  },
  openldap: {
    label: 'OpenLDAP',
    bind: 'cn=conclave',
    fields: {
      attribute: 'uid',
      userFilter: '(|(objectClass=inetOrgPerson)(objectClass=posixAccount))',
      groupFilter: '(|(objectClass=groupOfNames)(objectClass=groupOfUniqueNames)(objectClass=posixGroup))',
      groupAttribute: 'cn',
    },
  },
  freeipa: {
    label: 'FreeIPA',
    bind: 'uid=conclave,cn=sysaccounts,cn=etc',
    users: 'cn=users,cn=accounts,',
    groups: 'cn=groups,cn=accounts,',
    fields: {
      attribute: 'uid',
      userFilter: '(&(objectClass=posixAccount)(!(nsAccountLock=TRUE)))',
      groupFilter: '(objectClass=ipaUserGroup)',
      groupAttribute: 'cn',
    },
  },
};

/** No imported group has this name. */
export const NO_GROUP = '/';

export const INITIAL = {
  step: 0,
  preset: 'ad', name: 'corp', uri: '', baseDn: '', bindDn: '', bindPassword: '', caCert: '', domain: '',
  userBase: '', userFilter: '', attribute: '', groupBase: '', groupFilter: '', groupAttribute: '', schedule: 'PT1H',
  ...PRESETS.ad.fields,
  username: '', password: '', adminGroup: '', loginGroups: /** @type {string[]} */ ([]),
  /** The annotations of the incomplete setup that is being resumed. */
  stored: /** @type {Record<string, string> | undefined} */ (undefined),
  /** The last successful login test, with its request. */
  tested: /** @type {(LdapTestResult & {request: string}) | null} */ (null),
  /** How many tasks of the last step have succeeded; -1 before the first attempt. */
  completed: -1,
};

/** The annotation of a sync profile for each field. */
const SETTINGS = /** @type {const} */ ([
  ['uri', 'uri'], ['baseDn', 'base_dn'], ['bindDn', 'bind_dn'], ['userBase', 'user_base_dn'], ['userFilter', 'user_filter'],
  ['attribute', 'user_attribute_mapping/name'], ['groupBase', 'group_base_dn'], ['groupFilter', 'group_filter'],
  ['groupAttribute', 'group_attribute_mapping/name'],
]);

/** @param {Record<string, string>} stored */
export const fieldsOf = (stored) => ({
  ...Object.fromEntries(SETTINGS.map(([field, name]) => [field, stored[`ldap-sync/${name}`] ?? ''])),
  groupAttribute: stored['ldap-sync/group_attribute_mapping/name'] || 'cn',
  domain: stored['ldap-authn/domains'] ?? '',
  preset: Object.keys(PRESETS).find((key) => key === stored['console/preset']) ?? INITIAL.preset,
  stored,
});

/** @param {Draft} draft */
export function syncSettings(draft) {
  const settings = Object.fromEntries(SETTINGS.map(([field, name]) => [name, draft[field].trim()]));
  const { users = '', groups = '' } = PRESETS[draft.preset];
  settings.user_base_dn ||= users + settings.base_dn;
  settings.group_base_dn ||= groups + settings.base_dn;
  return settings;
}

/** A NetBIOS name is usually the first label of the DNS name, up to 15 characters. @param {Draft} draft */
export const domains = ({ domain, baseDn }) => domain.trim() || (/(?:^|,)\s*dc\s*=\s*([\w-]{1,15})/i.exec(baseDn)?.[1].toUpperCase() ?? '');

const BY_PRINCIPAL_NAME = '(userPrincipalName=%s)';

/** Login accepts exactly the users that sync imports. @param {Draft} draft @param {string} comparison */
const filterTemplate = ({ userFilter }, comparison) => `(&${userFilter.trim().replace(/^[^(].*/s, '($&)')}${comparison})`;

/** How the authenticator finds a user. @param {Draft} draft @returns {Record<string, string>} */
function loginSettings(draft) {
  const attribute = draft.attribute.trim();
  const isAd = draft.preset === 'ad';
  /** @type {Record<string, string>} */
  const settings = { filter_template: filterTemplate(draft, isAd ? `(|(${attribute}=%s)${BY_PRINCIPAL_NAME})` : `(${attribute}=%s)`) };
  // An update cannot remove the annotation, so it must follow the attribute.
  if (isAd || draft.stored?.['ldap-authn/login_attribute']) settings.login_attribute = attribute;
  if (isAd && domains(draft)) settings.domains = domains(draft);
  return settings;
}

/** A test has no authenticator yet that would interpret the domain in a username. @param {Draft} draft */
function testLogin(draft) {
  const isAd = draft.preset === 'ad';
  const { domain, user } = (/^(?<domain>[^\\]+)\\(?<user>.+)$/.exec(draft.username) ?? /^(?<user>.+)@(?<domain>.+)$/.exec(draft.username))?.groups ?? {};
  const username = isAd && domain && domains(draft).toUpperCase().split(' ').includes(domain.toUpperCase()) ? user : draft.username;
  const comparison = isAd && username.includes('@') ? BY_PRINCIPAL_NAME : `(${draft.attribute.trim()}=%s)`;
  return { filter_template: filterTemplate(draft, comparison), login_attribute: loginSettings(draft).login_attribute, username, password: draft.password };
}

/** @param {Draft} draft @param {'connection' | 'search' | 'login'} kind */
export function testRequest(draft, kind) {
  const { uri, base_dn, bind_dn, ...searches } = syncSettings(draft);
  return JSON.stringify({
    settings: { uri, base_dn, bind_dn, ...(kind !== 'connection' && searches) },
    bind_password: draft.bindPassword,
    tls_ca_cert: draft.caCert,
    search: kind !== 'connection',
    login: kind === 'login' ? testLogin(draft) : undefined,
  });
}

/** @param {string} name */
export const syncPath = (name) => `/ldap-sync/${part(account.value)}/${part(name)}`;

/** @param {string} name @param {string} body @param {AbortSignal} [signal] @returns {Promise<LdapTestResult>} */
export const runTest = (name, body, signal) => get(`${syncPath(name)}/test`, { method: 'POST', body, isReadOnly: true, signal });

/** The policies for login, for the sync profile, and for imported roles. @param {string} name */
export const branches = (name) => [`conjur/authn-ldap/${name}`, `conjur/ldap-sync/${name}`, `ldap-sync/${name}`];

/** The IDs and values of the variables in a policy. @param {Draft} draft @param {string} branch */
export const secrets = ({ bindPassword, caCert }, branch) =>
  [[`${branch}/bind-password`, bindPassword], [`${branch}/tls-ca-cert`, caCert]].filter(([, value]) => value.trim());

/** @param {string} id @param {{annotations?: Record<string, string>, body?: PolicyEdit[]}} [rest] @returns {PolicyEdit} */
const declare = (id, rest) => ({ op: 'declare', id, ...rest });
/** @param {string} role @param {string} member @returns {PolicyEdit} */
const grant = (role, member) => ({ op: 'grant', role, member });
/** @param {string} branch @param {Record<string, string>} annotations @param {string[]} ids */
const service = (branch, annotations, ids) =>
  declare(`policy:${branch}`, { body: [declare(`webservice:${branch}`, { annotations }), ...ids.map((id) => declare(id))] });
/** @param {string} prefix @param {Record<string, string>} settings */
const prefixed = (prefix, settings) => Object.fromEntries(Object.entries(settings).map(([name, value]) => [`${prefix}/${name}`, value]));

/** @param {Draft} draft @returns {PolicyEdit[]} */
export function editsBeforeSync(draft) {
  const [login, sync, branch] = branches(draft.name);
  const settings = syncSettings(draft);
  const { uri, bind_dn, user_base_dn: base_dn } = settings;
  const variables = (/** @type {string} */ parent) => secrets(draft, parent).map(([id]) => `variable:${id}`);
  const [users, admins] = [`group:${login}/users`, `group:${login}/admins`];
  // The wizard has no fields for these two. The load is an update, which also keeps all annotations that it does not name.
  const api_key_recheck = draft.stored?.['ldap-authn/api_key_recheck'] ?? 'PT5M';
  const removal = draft.stored?.['ldap-sync/removal'] ?? 'disable';
  const loginAnnotations = prefixed('ldap-authn', { uri, bind_dn, base_dn, branch, ...loginSettings(draft), api_key_recheck });
  const syncAnnotations = prefixed('ldap-sync', { ...settings, removal });
  const marks = { [SETUP_ANNOTATION]: 'incomplete', 'console/preset': draft.preset };
  return [
    service(login, loginAnnotations, [`webservice:${login}/status`, users, ...variables(login)]),
    service(sync, { ...syncAnnotations, ...marks }, [`variable:${sync}/runs`, ...variables(sync)]),
    declare(`policy:${branch}`),
    { op: 'permit', role: `policy:${sync}`, privileges: ['read', 'create', 'update'], resource: `policy:${branch}` },
    { op: 'permit', role: users, privileges: ['authenticate'], resource: `webservice:${login}` },
    ...(draft.adminGroup === NO_GROUP ? [] : [declare(admins), grant(users, admins), grant('user:admin', admins)]),
  ];
}

/** The imported groups do not exist earlier, and an earlier schedule would run without its secrets. @param {Draft} draft */
export function editsAfterSync({ name, schedule, adminGroup, loginGroups }) {
  const [login, sync, branch] = branches(name);
  return [
    service(sync, { [SETUP_ANNOTATION]: 'complete', ...(schedule && { 'ldap-sync/schedule': schedule }) }, []),
    ...loginGroups.map((group) => grant(`group:${login}/users`, `group:${branch}/${group}`)),
    ...(adminGroup === NO_GROUP ? [] : [grant(`group:${login}/admins`, `group:${branch}/${adminGroup}`)]),
  ];
}
