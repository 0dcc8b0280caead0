//! Starts OpenLDAP with users and passwords: as the backend of Conclave's `authn-ldap`, and alone with simple binds,
//! which is the upper limit for logins through Conclave.

use std::fmt::Write;
use std::net::SocketAddr;
use std::path::Path;

use tokio::net::TcpStream;

use super::process::{self, ServerProcess, free_ports};
use super::running::{BenchConfig, PasswordHash, RunningServer, wait_ready};
use crate::error::BenchError;
use crate::load::Client;
use crate::util::scratch::ScratchDir;
use crate::util::tls::{self, SERVER_NAME, TlsFiles};
use crate::wire::{Endpoint, Protocol, Request};

const NAME: &str = "slapd";
/// The webservice's name.
pub(crate) const SERVICE: &str = "bench";
const BASE: &str = "dc=bench,dc=example";
/// The password of all users.
pub(super) const PASSWORD: &str = "bench-Secret1!";
const TEAM_SIZE: usize = 50;

/// A running directory.
pub(crate) struct LdapServer {
    /// Its process.
    pub(super) daemon: ServerProcess,
    /// Its authority's certificate.
    pub(crate) ca_pem: String,
    port: u16,
    endpoint: Endpoint,
}

impl LdapServer {
    /// Starts it with users `u0`, `u1`, ... and LDAPS.
    pub(super) async fn start(
        people: usize,
        hash: PasswordHash,
        scratch: &ScratchDir,
    ) -> Result<Self, BenchError> {
        Self::with_entries(&users_ldif(people, &hash_password(hash)?), scratch).await
    }

    /// As [`Self::start`], with each user in a team and in a group of everyone.
    pub(crate) async fn with_groups(
        people: usize,
        scratch: &ScratchDir,
    ) -> Result<Self, BenchError> {
        let mut entries = users_ldif(people, PASSWORD) + &group_ldif("everyone", 0..people);
        for first in (0..people).step_by(TEAM_SIZE) {
            entries.push_str(&group_ldif(
                &format!("team{first}"),
                first..people.min(first + TEAM_SIZE),
            ));
        }
        Self::with_entries(&entries, scratch).await
    }

    async fn with_entries(entries: &str, scratch: &ScratchDir) -> Result<Self, BenchError> {
        let program = conclave_toolbox::program("slapd")?;
        let folder = scratch.subdirectory(NAME)?;
        let material = TlsFiles::create(&folder)?;
        let [port] = free_ports()?;
        let write = |name: &str, text: &str| {
            let path = folder.join(name);
            std::fs::write(&path, text).map_err(BenchError::path("write", &path))
        };
        let data = folder.join("data");
        std::fs::create_dir(&data).map_err(BenchError::path("make", &data))?;
        write("slapd.conf", &configuration(&conclave_toolbox::slapd_preamble()?, &folder))?;
        write("people.ldif", entries)?;
        let path = program.to_string_lossy();
        let (conf, ldif) = (folder.join("slapd.conf"), folder.join("people.ldif"));
        let (conf, ldif) = (conf.to_string_lossy(), ldif.to_string_lossy());
        process::command_output(&path, &["-T", "add", "-q", "-f", &conf, "-l", &ldif])
            .ok_or_else(|| BenchError::Usage("slapadd could not load the users".to_owned()))?;
        let uri = format!("ldaps://127.0.0.1:{port}");
        let arguments = ["-d", "0", "-f", &conf, "-h", &uri].map(str::to_owned);
        let mut daemons = vec![ServerProcess::start(NAME, &folder, &program, &arguments)?];
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        wait_ready(&mut daemons, async || TcpStream::connect(address).await.is_ok()).await?;
        let authority = std::fs::read_to_string(&material.ca)
            .map_err(BenchError::path("read", &material.ca))?;
        let name = SERVER_NAME.to_owned();
        let endpoint = Endpoint { address, name, tls: tls::client_config(&material.ca)? };
        let daemon = daemons.swap_remove(0);
        Ok(Self { daemon, ca_pem: authority, port, endpoint })
    }

    /// A profile of LDAP Sync that searches this server anonymously, and its branch.
    pub(crate) fn sync_policy(&self) -> String {
        let port = self.port;
        format!(
            "- !policy
  id: conjur/ldap-sync/{SERVICE}
  body:
  - !webservice
    annotations:
      ldap-sync/uri: ldaps://{SERVER_NAME}:{port}
      ldap-sync/base_dn: {BASE}
  - !variable tls-ca-cert
  - !variable runs
- !policy
  id: ldap-sync/{SERVICE}
  owner: !policy conjur/ldap-sync/{SERVICE}
"
        )
    }

    /// The webservice that uses this server, with `u0` as search user, and a group that may log in.
    pub(super) fn service_policy(&self) -> String {
        let port = self.port;
        format!(
            "- !policy
  id: conjur/authn-ldap/{SERVICE}
  body:
  - !webservice
    annotations:
      ldap-authn/uri: ldaps://{SERVER_NAME}:{port}
      ldap-authn/base_dn: {BASE}
      ldap-authn/bind_dn: cn=u0,{BASE}
  - !variable bind-password
  - !variable tls-ca-cert
  - !group people
  - !permit
    role: !group people
    privileges: [read, authenticate]
    resource: !webservice
"
        )
    }
}

/// Some of the users, as members of that group.
pub(super) fn users_policy(numbers: std::ops::Range<usize>) -> String {
    let (mut users, mut members) = (String::new(), String::new());
    for number in numbers {
        // Writing to a string cannot fail.
        let _ = writeln!(users, "- !user u{number}");
        let _ = writeln!(members, "  - !user u{number}");
    }
    format!(
        "{users}- !grant\n  role: !group conjur/authn-ldap/{SERVICE}/people\n  members:\n{members}"
    )
}

/// The LDAP server alone; each client binds as its own users.
pub(super) async fn start(
    setting: BenchConfig,
    scratch: &ScratchDir,
) -> Result<RunningServer, BenchError> {
    let people = setting.hosts.max(setting.clients);
    let directory = LdapServer::start(people, setting.hash, scratch).await?;
    let binds = (0..people).map(|person| Request::bind(&format!("cn=u{person},{BASE}"), PASSWORD));
    let clients = Client::distribute(&directory.endpoint, Protocol::Ldap, binds, setting.clients);
    Ok(RunningServer {
        name: NAME,
        version: version(),
        setup: match setting.hash {
            PasswordHash::Ssha => {
                "simple binds on kept TLS connections, passwords by SSHA: a ceiling"
            }
            PasswordHash::Argon2 => {
                "simple binds on kept TLS connections, passwords by Argon2: a ceiling"
            }
        },
        processes: vec![directory.daemon.pid()],
        backends: Vec::new(),
        clients,
        fsync_counter: None,
        cluster: None,
        daemons: vec![directory.daemon],
    })
}

fn version() -> String {
    let output = conclave_toolbox::program("slapd")
        .ok()
        .and_then(|program| std::process::Command::new(program).arg("-VV").output().ok());
    let text = String::from_utf8_lossy(&output.map_or_default(|output| output.stderr)).into_owned();
    let mut words = text.split_whitespace().skip_while(|word| *word != "slapd");
    words.nth(1).unwrap_or_default().to_owned()
}

/// The password as hashed by slappasswd.
fn hash_password(hash: PasswordHash) -> Result<String, BenchError> {
    let scheme = match hash {
        PasswordHash::Ssha => "{SSHA}",
        PasswordHash::Argon2 => "{ARGON2}",
    };
    let module_path = format!("module-path={}", conclave_toolbox::slapd_modules()?.display());
    let modules = ["-T", "passwd", "-o", &module_path, "-o", "module-load=argon2.so"];
    let arguments = [&modules[..], &["-n", "-h", scheme, "-s", PASSWORD]].concat();
    process::command_output(&conclave_toolbox::program("slapd")?.to_string_lossy(), &arguments)
        .ok_or_else(|| BenchError::Usage(format!("slappasswd does not support {scheme}")))
}

fn configuration(preamble: &str, folder: &Path) -> String {
    let here = folder.display();
    format!(
        "{preamble}moduleload argon2\nsizelimit unlimited\n\
         TLSCACertificateFile {here}/ca.pem\nTLSCertificateFile {here}/server.pem\n\
         TLSCertificateKeyFile {here}/server.key\n\
         database mdb\nsuffix \"{BASE}\"\ndirectory {here}/data\nmaxsize 1073741824\nindex objectClass,uid eq\n\
         access to attrs=userPassword by anonymous auth by * none\naccess to * by * read\n"
    )
}

fn users_ldif(people: usize, password: &str) -> String {
    let mut text = format!(
        "dn: {BASE}\nobjectClass: dcObject\nobjectClass: organization\no: bench\ndc: bench\n\n"
    );
    for person in 0..people {
        let _ = write!(
            text,
            "dn: cn=u{person},{BASE}\nobjectClass: inetOrgPerson\nobjectClass: posixAccount\n\
             cn: u{person}\nsn: x\nuid: u{person}\nuidNumber: 1000\ngidNumber: 1000\n\
             homeDirectory: /\nuserPassword: {password}\n\n"
        );
    }
    text
}

fn group_ldif(name: &str, members: std::ops::Range<usize>) -> String {
    let mut text = format!("dn: cn={name},{BASE}\nobjectClass: groupOfNames\ncn: {name}\n");
    text.extend(members.map(|person| format!("member: cn=u{person},{BASE}\n")));
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ldif_has_one_entry_per_user() {
        let text = users_ldif(3, "{SSHA}x");
        assert_eq!(text.matches("\nuid: u2\n").count(), 1);
        assert_eq!(text.matches("userPassword: {SSHA}x\n").count(), 3);
        assert_eq!(users_policy(1..3).matches("- !user u2\n").count(), 2);
    }
}
