//! A real Samba server from the distribution's packages, as an Active Directory domain controller.
//!
//! It needs root privileges, because its ports and the paths of its modules are fixed.

use std::fs;
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use conclave_toolbox::{installed, program};
use ldap3::{LdapConnAsync, LdapConnSettings};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::Instant;

use crate::harness::pki::create_ca_and_server;

pub(crate) const ADMIN: &str = "CN=Administrator,CN=Users,DC=example,DC=org";
pub(crate) const ADMIN_PASSWORD: &str = "Root-Secret-4711";

const TLS_PORT: u16 = 636;

/// Longest time that Samba may take to provision the domain and start.
const START_TIME_MAX: Duration = Duration::from_secs(170);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs in a private mount namespace. Its arguments are the unpacked `usr` and the administrator's password.
const SCRIPT: &str = r#"
mount --no-mtab -t overlay -o "ro,lowerdir=/usr:$1" overlay /usr
chmod 600 key.pem
config="--configfile=$PWD/smb.conf"
/usr/bin/samba-tool domain provision "$config" --realm=EXAMPLE.ORG --domain=EXAMPLE \
    --server-role=dc --dns-backend=NONE --host-name=dc1 --adminpass="$2"
/usr/bin/samba-tool domain passwordsettings set "$config" --account-lockout-threshold=3
exec /usr/sbin/samba "$config" --foreground --no-process-group --debug-stdout --model=single
"#;

/// A running domain controller for `DC=example,DC=org`, stopped on drop.
pub(crate) struct Samba {
    pub(crate) url: String,
    pub(crate) ca_pem: String,
    tls: Arc<ClientConfig>,
    server: Child,
    dir: tempfile::TempDir,
    _reservation: UdpSocket,
}

impl Drop for Samba {
    fn drop(&mut self) {
        // This ends every process in its PID namespace.
        let _gone = self.server.kill();
        let _status = self.server.wait();
    }
}

/// Finds a loopback address with free LDAP ports. The socket keeps other tests from choosing it.
fn reserve_address() -> UdpSocket {
    let reserve = |host: u8| {
        let address = Ipv4Addr::new(127, 38, 9, host);
        let reservation = UdpSocket::bind((address, TLS_PORT)).ok()?;
        let is_free = |port: u16| TcpListener::bind((address, port)).is_ok();
        [389, TLS_PORT, 3268, 3269].into_iter().all(is_free).then_some(reservation)
    };
    let Some(reservation) = (1..=254).find_map(reserve) else {
        panic!("the LDAP ports are in use on every address of 127.38.9.0/24");
    };
    reservation
}

fn smb_conf(dir: &Path, address: &str) -> String {
    let dir = dir.display();
    format!(
        "[global]
         server role = active directory domain controller
         server services = ldap
         realm = EXAMPLE.ORG
         workgroup = EXAMPLE
         netbios name = DC1
         interfaces = {address}/8
         bind interfaces only = yes
         tls cafile = {dir}/ca.pem
         tls certfile = {dir}/cert.pem
         tls keyfile = {dir}/key.pem
         private dir = {dir}/private
         binddns dir = {dir}/dns
         ncalrpc dir = {dir}/ncalrpc
         cache directory = {dir}/state
         lock directory = {dir}/state
         pid directory = {dir}/state
         state directory = {dir}/state
         winbindd socket directory = {dir}/winbindd
         log file = {dir}/samba.log
         vfs objects = dfs_samba4 acl_xattr xattr_tdb
         xattr_tdb:file = {dir}/xattr.tdb
         [sysvol]
         path = {dir}/sysvol
         [netlogon]
         path = {dir}/sysvol/example.org/scripts\n"
    )
}

impl Samba {
    /// Provisions a domain that locks an account after three wrong passwords, and serves it.
    #[expect(clippy::disallowed_methods, reason = "polling without a pause would occupy a core")]
    pub(crate) fn start() -> Self {
        installed("servers/usr/sbin/samba").unwrap();
        let dir = tempfile::tempdir().unwrap();
        let at = dir.path();
        assert_eq!(at.metadata().unwrap().uid(), 0, "Samba needs root privileges");
        let reservation = reserve_address();
        let endpoint = reservation.local_addr().unwrap();
        let address = endpoint.ip().to_string();
        let (ca, certificate, key) = create_ca_and_server(&[address.as_str()]);
        fs::write(at.join("ca.pem"), ca.pem()).unwrap();
        fs::write(at.join("cert.pem"), certificate.pem()).unwrap();
        fs::write(at.join("key.pem"), key.serialize_pem()).unwrap();
        fs::write(at.join("smb.conf"), smb_conf(at, &address)).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(ca.der().clone()).unwrap();
        let tls = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let log = fs::File::create(at.join("log")).unwrap();
        let server = Command::new(program("unshare").unwrap())
            .args(["--mount", "--pid", "--kill-child", "sh", "-ec", SCRIPT, "sh"])
            .arg(installed("servers/usr").unwrap())
            .arg(ADMIN_PASSWORD)
            .current_dir(at)
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        let mut samba = Self {
            url: format!("ldaps://{endpoint}"),
            ca_pem: ca.pem(),
            tls: Arc::new(tls),
            server,
            dir,
            _reservation: reservation,
        };
        let began = Instant::now();
        while TcpStream::connect(endpoint).is_err() {
            let is_running = samba.server.try_wait().unwrap().is_none();
            assert!(is_running && began.elapsed() < START_TIME_MAX, "samba: {}", samba.log());
            std::thread::sleep(POLL_INTERVAL);
        }
        samba
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    /// A connection with write access and with TLS, which setting `unicodePwd` requires.
    pub(crate) async fn connect_as_admin(&self) -> ldap3::Ldap {
        let settings = LdapConnSettings::new().set_config(Arc::clone(&self.tls));
        let (connection, mut ldap) =
            LdapConnAsync::with_settings(settings, &self.url).await.unwrap();
        ldap3::drive!(connection);
        ldap.simple_bind(ADMIN, ADMIN_PASSWORD).await.unwrap().success().unwrap();
        ldap
    }
}
