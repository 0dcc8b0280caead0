// An OpenID provider (npm's oidc-provider) for tests. It has the default settings, except that it accepts every user
// name and has a client for device codes. Arguments: the directory of its packages, the directory of its certificate,
// its port, the client secret, the redirect URI, and further clients as JSON. Vault's callback path is also allowed at
// the address of the redirect URI.

import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const [modules, work, port, secret, back, ...clients] = process.argv.slice(2);
const entry = join(modules, 'oidc-provider', 'lib', 'index.js');
const { default: Provider } = await import(pathToFileURL(entry));

const provider = new Provider(`https://localhost:${port}`, {
  clients: [{
    client_id: 'conclave',
    client_secret: secret,
    redirect_uris: [back, new URL('/oidc/callback', back).href],
  }, {
    client_id: 'terminal',
    application_type: 'native',
    token_endpoint_auth_method: 'none',
    grant_types: ['urn:ietf:params:oauth:grant-type:device_code'],
    response_types: [],
    redirect_uris: [],
  }, ...clients.map((client) => JSON.parse(client))],
  features: { deviceFlow: { enabled: true } },
  claims: { openid: ['sub'], profile: ['preferred_username'], email: ['email'] },
  cookies: { keys: ['of a test'] },
  async findAccount(_context, id) {
    return {
      accountId: id,
      async claims() { return { sub: id, preferred_username: id, email: `${id}@example.com` }; },
    };
  },
});

const tls = { key: readFileSync(join(work, 'server.key')), cert: readFileSync(join(work, 'server.pem')) };
createServer(tls, provider.callback()).listen(Number(port), '127.0.0.1', () => {
  console.log('listening');
});
