// Tests of all pages on one node, with users who have many rights, few and none.

import { account, admin, certificatesIssued, load } from './cluster.mjs';
import { testPages } from './pages.mjs';
import { testPolicy } from './policy.mjs';
import { testSecret } from './secret.mjs';
import { testLogIn, testSession } from './session.mjs';
import { testStates } from './states.mjs';
import { inBrowser } from './support.mjs';

const id = 'shop';
const markup = '<img src=x onerror=alert(1)><b>bold</b>';
const described = `annotations: {description: "${markup}"}`;

const roles = await load(`
- !webservice {id: conjur/authn-jwt/ci, ${described}}
- !webservice {id: conjur/ldap-sync/corp, annotations: {ldap-sync/base_dn: "${markup}"}}
- !policy
  id: conjur/${id}/ca
  body:
  - !webservice
  - !webservice {id: web, annotations: {ca/dns: .${id}.example, ca/ttl: P20D}}
- !policy
  id: ${id}
  ${described}
  body:
  - !user nobody
  - !user {id: reader, ${described}}
  - !group "<u>team"
  - !grant {role: !group "<u>team", member: !user reader}
  - !variable {id: password, ${described}}
  - !variable "<u>odd</u> name?#%2F"
  - !variable unset
  - !variable bytes
  - !permit {role: !group "<u>team", privileges: [read], resource: !variable password}
  - !policy
    id: x-many
    body: [${Array.from({ length: 120 }, (_, at) => `!variable number-${at + 1}`).join(', ')}]
  - !policy
    id: web
    annotations: {certificate/profile: ${id}/web, certificate/names: www.${id}.example}
    body:
    - &files [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *files}
  - !host www
  - !grant {role: !group web/consumers, member: !host www}
- !permit {role: !policy ${id}, privileges: [issue], resource: !webservice conjur/${id}/ca/web}
`);
await certificatesIssued(1);

const people = { admin, nobody: roles[`nobody@${id}`], reader: roles[`reader@${id}`], account, id, markup };
const groups = [testLogIn, testStates, testPages, testSecret, testPolicy, testSession];
await inBrowser(...groups.map((tests) => (browser) => tests(browser, people)));
