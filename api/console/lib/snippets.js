// Example code that fetches a secret. Names are percent-encoded in URLs or quoted, so no language can interpret them.

import { isFolderPath, parentOf } from './folders.js';
import { download } from './form.js';
import { useSessionDetails } from './identity.js';
import { CodeBlock, quoted, shown } from './parts.js';
import { ROOT, account } from './session.js';
import { h, html, useState } from './ui.js';

/**
 * @typedef {{login: string, secret: string, name: string, ca: string, host: string, secrets: string[]}} Target `login` and `secret`
 *   are URLs, `name` is for Kubernetes, and `ca` is PEM
 */

const CA_FILE = 'conclave-ca.pem';
const KEY = 'CONJUR_AUTHN_API_KEY';

/** @param {string} text @param {number} width */
const indent = (text, width) => text.trimEnd().replace(/^/gm, ' '.repeat(width));

/** @param {string[]} segments */
function apiUrl(...segments) {
  const { href } = new URL(`../${segments.map(encodeURIComponent).join('/')}`, ROOT);
  return href.replace(/[!$'()*]/g, (character) => `%${character.charCodeAt(0).toString(16)}`);
}

/** `--from` passes the secrets of a folder that the host can read. Others need a file. @param {Target} target */
function run({ host, secrets }) {
  const settings = { APPLIANCE_URL: apiUrl().slice(0, -1), ACCOUNT: account.value, CERT_FILE: CA_FILE, AUTHN_LOGIN: `host/${host}` };
  const folders = [...new Set(secrets.map(parentOf))].filter(isFolderPath).map((path) => ` --from ${quoted(path)}`);
  const entries = secrets.filter((name) => !isFolderPath(parentOf(name)))
    .map((name) => quoted(`${name.toUpperCase().replace(/\W|^(?=\d)/g, '_')}: !var ${JSON.stringify(name.replaceAll('$', '$$$$'))}`));
  return [
    ...Object.entries(settings).map(([name, value]) => `export CONJUR_${name}=${quoted(value)}`),
    ...(entries.length ? [`printf '%s\\n' ${entries.join(' ')} > conclave-secrets.yml`] : []),
    `conclave run${folders.join('')}${entries.length ? ' -f conclave-secrets.yml' : ''} -- ./your-app`,
  ].join('\n');
}

/** Credentials go through standard input, where other processes cannot see them. @param {Target} target */
const curl = ({ login, secret }) => `token=$(printf %s "$${KEY}" |
  curl -fsS --cacert ${CA_FILE} -H 'Accept-Encoding: base64' --data-binary @- \\
    '${login}') &&
printf 'Authorization: Token token="%s"' "$token" |
  curl -fsS --cacert ${CA_FILE} -H @- \\
    '${secret}'`;

/** @param {Target} target */
const python = ({ login, secret }) => `import base64, os, ssl, sys
from urllib.request import Request, urlopen

LOGIN_URL = "${login}"
SECRET_URL = "${secret}"

tls = ssl.create_default_context(cafile="${CA_FILE}")
with urlopen(LOGIN_URL, os.environ["${KEY}"].encode(), context=tls) as response:
    token = base64.b64encode(response.read()).decode()
request = Request(SECRET_URL, headers={"Authorization": f'Token token="{token}"'})
with urlopen(request, context=tls) as response:
    sys.stdout.buffer.write(response.read())`;

/** @param {Target} target */
const go = ({ login, secret }) => `package main

import (
  "crypto/tls"
  "crypto/x509"
  "io"
  "log"
  "net/http"
  "os"
  "strings"
)

const loginURL = "${login}"
const secretURL = "${secret}"

func main() {
  roots := x509.NewCertPool()
  roots.AppendCertsFromPEM(must(os.ReadFile("${CA_FILE}")))
  client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
  send := func(method, url, body, header, value string) []byte {
    request := must(http.NewRequest(method, url, strings.NewReader(body)))
    request.Header.Set(header, value)
    response := must(client.Do(request))
    defer response.Body.Close()
    if response.StatusCode != http.StatusOK {
      log.Fatalf("%s: %s", url, response.Status)
    }
    return must(io.ReadAll(response.Body))
  }
  token := send("POST", loginURL, os.Getenv("${KEY}"), "Accept-Encoding", "base64")
  os.Stdout.Write(send("GET", secretURL, "", "Authorization", \`Token token="\`+string(token)+\`"\`))
}

func must[T any](value T, err error) T {
  if err != nil {
    log.Fatal(err)
  }
  return value
}`.replaceAll('  ', '\t');

/** @param {Target} target */
const kubernetes = (target) => `# Store the API key first:
#   printf %s "$${KEY}" | kubectl create secret generic ${target.name} --from-file=api-key=/dev/stdin
apiVersion: v1
kind: Pod
metadata:
  name: ${target.name}
spec:
  initContainers:
    - name: fetch-secret
      image: curlimages/curl:8.11.1
      workingDir: /secrets
      volumeMounts: [{name: secrets, mountPath: /secrets}]
      command:
        - sh
        - -ec
        - |
          printf %s "$CA_CERTIFICATES" > ${CA_FILE}
${indent(curl(target), 10)} -o value
      env:
        - name: ${KEY}
          valueFrom: {secretKeyRef: {name: ${target.name}, key: api-key}}
        - name: CA_CERTIFICATES
          value: |
${indent(target.ca, 12)}
  containers:
    - name: app
      image: YOUR_IMAGE # The secret is in /secrets/value.
      volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
  volumes:
    - {name: secrets, emptyDir: {medium: Memory}}`;

/** @type {Record<string, (target: Target) => string>} */
const LANGUAGES = { 'conclave run': run, curl, Python: python, Go: go, Kubernetes: kubernetes };

/** @param {{host: string, secrets: string[]}} props */
export function Snippets({ host, secrets: known }) {
  const [language, setLanguage] = useState('conclave run');
  const secrets = known.length ? known : ['FOLDER/SECRET_NAME'];
  const [secret] = secrets;
  const target = {
    host,
    secrets,
    login: apiUrl('authn', account.value, `host/${host}`, 'authenticate'),
    secret: apiUrl('secrets', account.value, 'variable', secret),
    name: ['app', ...(host.toLowerCase().slice(0, 59).match(/[a-z\d]+/g) ?? [])].join('-'),
  };
  const tabs = Object.keys(LANGUAGES).map((name) => html`<button type="button" aria-pressed=${name === language ? 'true' : 'false'}
    onClick=${() => setLanguage(name)}>${name}</button>`);
  return shown({
    from: useSessionDetails(),
    show: ({ ca_certificates: ca }) => html`
      <p>${language === 'conclave run' ? 'To start the application with its secrets in environment variables' : html`To fetch <code>${secret}</code>`},
        ${' '}set <code>${KEY}</code> to the API key and save the CA certificate in the working directory.</p>
      <p><button type="button" onClick=${() => download(CA_FILE, ca)}>Download ${CA_FILE}</button></p>
      <div class="tabs" role="group" aria-label="Language">${tabs}</div>
      ${h(CodeBlock, { text: LANGUAGES[language]({ ...target, ca }), label: `${language} example` })}
      <p class="hint">The application must be able to reach ${location.host}. If another CA issued the certificate for that address, use that CA instead.</p>`,
  });
}
