//! Runs an OpenLDAP server with one user, over TLS. Installs the Debian package if it is missing.

use std::fs::File;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::process::Child;
use tokio::time::{Instant, sleep};

use crate::process::ca::CertificateAuthority;
use crate::process::command::{HarnessError, child_command, run_command};

/// The base DN of all entries.
pub const BASE: &str = "dc=drill,dc=test";
/// The DN for searches.
pub const BIND_DN: &str = "cn=searcher,dc=drill,dc=test";
/// The password for searches.
pub const BIND_PASSWORD: &str = "searcher-Secret1!";
/// The user's login name.
pub const USER: &str = "carol";
/// The user's password.
pub const USER_PASSWORD: &str = "carol-Secret1!";
/// How long the server may take to listen.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// How often that is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// A running LDAP server, which stops on drop.
#[derive(Debug)]
pub struct LdapServer {
    _process: Child,
    _folder: tempfile::TempDir,
    ca: CertificateAuthority,
    listen: SocketAddr,
}

impl LdapServer {
    /// Starts it in that namespace, if any, and waits until it listens.
    ///
    /// # Errors
    /// When slapd is missing or cannot be started.
    pub async fn start(listen: SocketAddr, namespace: Option<&str>) -> Result<Self, HarnessError> {
        let program = conclave_toolbox::program("slapd")?;
        let authority = CertificateAuthority::create("directory's authority")?;
        let address = format!("subjectAltName=IP:{}", listen.ip());
        let leaf = authority.issue("directory", &[&address, "extendedKeyUsage=serverAuth"])?;
        let folder = tempfile::tempdir()?;
        let file = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
        let (config, entries, data, log) = (file("conf"), file("ldif"), file("data"), file("log"));
        std::fs::create_dir(&data)?;
        std::fs::write(
            &config,
            configuration(
                &conclave_toolbox::slapd_preamble()?,
                &data,
                &leaf.certificate,
                &leaf.key,
            ),
        )?;
        std::fs::write(&entries, user_ldif())?;
        let shown = program.to_string_lossy();
        run_command(&[&*shown, "-T", "add", "-q", "-f", &config, "-l", &entries])?;
        let output = File::create(&log)?;
        let process = child_command(&program, namespace)
            .args(["-d", "0", "-f", &config, "-h", &format!("ldaps://{listen}")])
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()?;
        let directory = Self { _process: process, _folder: folder, ca: authority, listen };
        let start = Instant::now();
        while let Err(error) = TcpStream::connect(listen).await {
            if start.elapsed() > START_TIMEOUT {
                let log_text = std::fs::read_to_string(&log).unwrap_or_default();
                return Err(HarnessError(format!("slapd: {error}; its log: {}", log_text.trim())));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(directory)
    }

    /// Its URL.
    pub fn url(&self) -> String {
        format!("ldaps://{}", self.listen)
    }

    /// The certificate of the issuing CA, as PEM.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn authority(&self) -> Result<String, HarnessError> {
        self.ca.pem()
    }
}

fn configuration(preamble: &str, data: &str, certificate: &Path, key: &Path) -> String {
    let (certificate, key) = (certificate.display(), key.display());
    format!(
        "{preamble}\
         TLSCertificateFile {certificate}\nTLSCertificateKeyFile {key}\n\
         database mdb\nsuffix \"{BASE}\"\ndirectory {data}\nmaxsize 16777216\nindex objectClass,uid eq\n\
         access to attrs=userPassword by anonymous auth by * none\n\
         access to * by dn.exact=\"{BIND_DN}\" read by anonymous auth by * none\n"
    )
}

fn user_ldif() -> String {
    format!(
        "dn: {BASE}\nobjectClass: dcObject\nobjectClass: organization\no: drill\ndc: drill\n\n\
         dn: {BIND_DN}\nobjectClass: simpleSecurityObject\nobjectClass: organizationalRole\n\
         cn: searcher\nuserPassword: {BIND_PASSWORD}\n\n\
         dn: cn={USER},{BASE}\nobjectClass: inetOrgPerson\nobjectClass: posixAccount\n\
         cn: {USER}\nsn: x\nuid: {USER}\nuidNumber: 1000\ngidNumber: 1000\n\
         homeDirectory: /\nuserPassword: {USER_PASSWORD}\n\n"
    )
}
