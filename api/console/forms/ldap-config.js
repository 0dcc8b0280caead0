// The fields of the LDAP wizard, and the settings and policy that follow from them.

import { get, part } from '../lib/api.js';
import { SETUP_ANNOTATION } from '../lib/ldap.js';
import { annotation } from '../lib/parts.js';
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
    },
  },
  openldap: {
    label: 'OpenLDAP',
    bind: 'cn=conclave',
    fields: {
      attribute: 'uid',
      userFilter: '(|(objectClass=inetOrgPerson)(objectClass=posixAccount))',
      groupFilter: '(|(objectClass=groupOfNames)(objectClass=groupOfUniqueNames)(objectClass=posixGroup))',
    },
  },
  freeipa: {
    label: 'FreeIPA',
    bind: 'uid=conclave,cn=sysaccounts,cn=etc',
    users: 'cn=users,cn=accounts,',
    groups: 'cn=groups,cn=accounts,',
    fields: { attribute: 'uid', userFilter: '(&(objectClass=posixAccount)(!(nsAccountLock=TRUE)))', groupFilter: '(objectClass=ipaUserGroup)' },
  },
};

/** No imported group has this name. */
export const NO_GROUP = '/';

export const INITIAL = {
  step: 0,
  preset: 'ad', name: 'corp', uri: '', baseDn: '', bindDn: '', bindPassword: '', caCert: '',
  userBase: '', userFilter: '', attribute: '', groupBase: '', groupFilter: '', schedule: 'PT1H',
  ...PRESETS.ad.fields,
  username: '', password: '', adminGroup: '', loginGroups: /** @type {string[]} */ ([]),
  /** The last successful login test, with its request. */
  tested: /** @type {(LdapTestResult & {request: string}) | null} */ (null),
  /** How many tasks of the last step have succeeded; -1 before the first attempt. */
  completed: -1,
};

/** The annotation of a sync profile for each field. */
const SETTINGS = /** @type {const} */ ([
  ['uri', 'uri'], ['baseDn', 'base_dn'], ['bindDn', 'bind_dn'], ['userBase', 'user_base_dn'], ['userFilter', 'user_filter'],
  ['attribute', 'user_attribute_mapping/name'], ['groupBase', 'group_base_dn'], ['groupFilter', 'group_filter'],
]);

/** @param {Resource} profile */
export const fieldsOf = (profile) => ({
  ...Object.fromEntries(SETTINGS.map(([field, name]) => [field, annotation(profile, `ldap-sync/${name}`) ?? ''])),
  preset: Object.keys(PRESETS).find((key) => key === annotation(profile, 'console/preset')) ?? INITIAL.preset,
});

/** @param {Draft} draft */
export function syncSettings(draft) {
  const settings = Object.fromEntries(SETTINGS.map(([field, name]) => [name, draft[field].trim()]));
  const { users = '', groups = '' } = PRESETS[draft.preset];
  settings.user_base_dn ||= users + settings.base_dn;
  settings.group_base_dn ||= groups + settings.base_dn;
  return settings;
}

/** Login accepts exactly the users that sync imports. @param {Draft} draft */
const filterTemplate = ({ userFilter, attribute }) => `(&${userFilter.trim().replace(/^[^(].*/s, '($&)')}(${attribute.trim()}=%s))`;

/** @param {Draft} draft @param {'connection' | 'search' | 'login'} kind */
export function testRequest(draft, kind) {
  const { uri, base_dn, bind_dn, ...searches } = syncSettings(draft);
  return JSON.stringify({
    settings: { uri, base_dn, bind_dn, ...(kind !== 'connection' && searches) },
    bind_password: draft.bindPassword,
    tls_ca_cert: draft.caCert,
    search: kind !== 'connection',
    login: kind === 'login' ? { filter_template: filterTemplate(draft), username: draft.username, password: draft.password } : undefined,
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
  const loginAnnotations = prefixed('ldap-authn', { uri, bind_dn, base_dn, branch, filter_template: filterTemplate(draft), api_key_recheck: 'PT5M' });
  const syncAnnotations = prefixed('ldap-sync', { ...settings, removal: 'disable' });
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
