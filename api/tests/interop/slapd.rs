//! A real OpenLDAP server from the distribution's package, with users and groups.

use std::collections::HashSet;
use std::fs;
use std::io::Write as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use conclave_toolbox::{program, slapd_preamble};
use ldap3::{LdapConnAsync, Mod};
use tokio::net::TcpSocket;
use tokio::time::Instant;

use crate::harness::pki::create_ca_and_server;

pub(crate) const SEARCHER_PASSWORD: &str = "searcher-4711";

/// Longest time that slapd may take to start.
const START_TIME_MAX: Duration = Duration::from_secs(20);

/// Users with a number instead of a name of their own, groups, and users in each group.
pub(crate) const NUMBERED_USERS: usize = 2000;
pub(crate) const GROUP_COUNT: usize = 300;
const MEMBERS_PER_GROUP: usize = 20;

/// A running slapd, stopped on drop.
pub(crate) struct Slapd {
    dir: tempfile::TempDir,
    server: Child,
    pub(crate) plain_port: u16,
    pub(crate) tls_port: u16,
    pub(crate) ca_pem: String,
    _reservations: [TcpSocket; 2],
}

impl Drop for Slapd {
    fn drop(&mut self) {
        self.signal("CONT");
        let _gone = self.server.kill();
        let _status = self.server.wait();
    }
}

/// A socket that is bound but does not listen. It keeps its port from everyone but a server that reuses addresses.
fn reserve_port() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    socket
}

/// The directory as LDIF: users with special characters in their names, users who may not log in,
/// and numbered ones.
fn people_ldif() -> String {
    let mut text = "dn: dc=example,dc=org\nobjectClass: dcObject\nobjectClass: organization\n\
                    o: Example\ndc: example\n\n\
                    dn: ou=people,dc=example,dc=org\nobjectClass: organizationalUnit\nou: people\n\n\
                    dn: ou=others,dc=example,dc=org\nobjectClass: organizationalUnit\nou: others\n\n\
                    dn: cn=searcher,dc=example,dc=org\nobjectClass: simpleSecurityObject\n\
                    objectClass: organizationalRole\ncn: searcher\nuserPassword: searcher-4711\n\n"
        .to_owned();
    let mut person = |name: &str, unit: &str, uid: &str, extra: &str| {
        // In base64, since names may contain any character.
        let dn = format!("cn={name},ou={unit},dc=example,dc=org");
        let entry = format!(
            "dn:: {}\nobjectClass: inetOrgPerson\nobjectClass: posixAccount\ncn:: {}\nsn: x\n\
             uid:: {}\nuidNumber: 1000\ngidNumber: 1000\nhomeDirectory: /\n{extra}\n",
            base64(&dn),
            base64(&name.replace('\\', "")),
            base64(uid),
        );
        text.push_str(&entry);
    };
    let password = |text: &str| format!("userPassword: {text}\n");
    for name in ["alice", "bob", "admin", "unentitled", "fenced"] {
        person(name, "people", name, &password(&format!("{name}-Secret1!")));
    }
    person(
        "locked",
        "people",
        "locked",
        &(password("locked-Secret1!") + "employeeType: disabled\n"),
    );
    person("keyless", "people", "keyless", "");
    person("twin one", "people", "twin", &password("twin-Secret1!"));
    person("twin two", "others", "twin", &password("twin-Secret1!"));
    person("Star * and (bracket)", "people", "star*", &password("star-Secret1!"));
    person("Doe\\, Jane \\+ \\\"Q\\\"", "people", "jane.doe", &password("jane-Secret1!"));
    person("Zoë Ümlaut", "people", "zoë", &password("zoe-Secret1!"));
    for at in 0..NUMBERED_USERS {
        person(&format!("many {at}"), "people", &format!("many{at}"), &password("many-Secret1!"));
    }
    append_groups_ldif(&mut text);
    text
}

/// Groups that contain users and, in a cycle, each other. Some have the names of users.
fn append_groups_ldif(text: &mut String) {
    text.push_str(
        "dn: ou=groups,dc=example,dc=org\nobjectClass: organizationalUnit\nou: groups\n\n",
    );
    let name = |at: usize| match at % GROUP_COUNT {
        0 => "alice".to_owned(),
        at => format!("group {at}"),
    };
    for at in 0..GROUP_COUNT {
        let (name, next) = (name(at), name(at + 1));
        text.extend([format!(
            "dn: cn={name},ou=groups,dc=example,dc=org\nobjectClass: groupOfNames\n\
             objectClass: extensibleObject\ncn: {name}\nuid: {name}\n\
             member: cn={next},ou=groups,dc=example,dc=org\n"
        )]);
        for person in 0..MEMBERS_PER_GROUP {
            let person = (at * 7 + person) % NUMBERED_USERS;
            text.extend([format!("member: cn=many {person},ou=people,dc=example,dc=org\n")]);
        }
        text.push('\n');
    }
}

/// The attributes of a new entry, each with one value.
pub(crate) fn attribute_sets(pairs: &[(&str, &str)]) -> Vec<(String, HashSet<String>)> {
    pairs.iter().map(|&(name, value)| (name.to_owned(), [value.to_owned()].into())).collect()
}

fn base64(text: &str) -> String {
    use base64::Engine;
    base64::engine::general_purpose::STANDARD.encode(text)
}

impl Slapd {
    /// With all users and groups of the tests.
    pub(crate) fn start() -> Self {
        Self::with_ldif(&people_ldif())
    }

    /// With the entries of an LDIF text.
    pub(crate) fn with_ldif(ldif: &str) -> Self {
        Self::with_config(ldif, "", "stats")
    }

    /// With more lines for the database, which precede its access rules.
    pub(crate) fn with_config(ldif: &str, more: &str, log_level: &str) -> Self {
        let preamble = slapd_preamble().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let at = dir.path();
        let path = |name: &str| at.join(name).display().to_string();
        let (ca, certificate, key) = create_ca_and_server(&["localhost"]);
        fs::write(at.join("ca.pem"), ca.pem()).unwrap();
        fs::write(at.join("cert.pem"), certificate.pem()).unwrap();
        fs::write(at.join("key.pem"), key.serialize_pem()).unwrap();
        fs::create_dir(at.join("data")).unwrap();
        // The attributes with which FreeIPA and 389 Directory Server lock an account.
        let names = "krbLoginFailedCount krbLastFailedAuth krbLastAdminUnlock krbPwdPolicyReference krbPwdMaxFailure \
                     krbPwdLockoutDuration accountUnlockTime passwordRetryCount";
        let types = names.split(' ').enumerate().map(|(number, name)| {
            format!("attributetype ( 1.1.9.{number} NAME '{name}' SUP name )\n")
        });
        let lockout_schema = types.collect::<Vec<_>>().concat();
        let config = format!(
            "{preamble}{lockout_schema}moduleload ppolicy\n\
             attributetype ( 1.3.6.1.4.1.24552.500.1.1.1.13 NAME 'sshPublicKey' EQUALITY octetStringMatch \
             SYNTAX 1.3.6.1.4.1.1466.115.121.1.40 )\n\
             pidfile {}\n\
             TLSCACertificateFile {}\nTLSCertificateFile {}\nTLSCertificateKeyFile {}\n\
             disallow bind_anon\n\
             database mdb\nsuffix \"dc=example,dc=org\"\nrootdn \"cn=root,dc=example,dc=org\"\n\
             rootpw root-4711\n\
             directory {}\nmaxsize 67108864\nindex objectClass,uid eq\n{more}\
             limits dn.exact=\"cn=searcher,dc=example,dc=org\" size.soft=100 size.hard=100 size.prtotal=unlimited\n\
             access to attrs=userPassword by anonymous auth by * none\n\
             access to * by dn.exact=\"cn=searcher,dc=example,dc=org\" read by anonymous auth by * none\n\
             overlay ppolicy\n",
            path("slapd.pid"),
            path("ca.pem"),
            path("cert.pem"),
            path("key.pem"),
            path("data"),
        );
        fs::write(at.join("slapd.conf"), config).unwrap();
        let mut add = Command::new(program("slapadd").unwrap())
            .args(["-q", "-f", &path("slapd.conf")])
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        add.stdin.take().unwrap().write_all(ldif.as_bytes()).unwrap();
        assert!(add.wait().unwrap().success(), "slapadd");
        let reservations = [reserve_port(), reserve_port()];
        let [plain_port, tls_port] =
            reservations.each_ref().map(|one| one.local_addr().unwrap().port());
        let urls = format!("ldap://127.0.0.1:{plain_port} ldaps://127.0.0.1:{tls_port}");
        let log = fs::File::create(at.join("log")).unwrap();
        let server = Command::new(program("slapd").unwrap())
            .args(["-d", log_level, "-f", &path("slapd.conf"), "-h", &urls])
            .stderr(log)
            .stdout(Stdio::null())
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        let slapd = Self {
            server,
            plain_port,
            tls_port,
            ca_pem: ca.pem(),
            dir,
            _reservations: reservations,
        };
        let began = Instant::now();
        while std::net::TcpStream::connect(("127.0.0.1", tls_port)).is_err() {
            assert!(began.elapsed() < START_TIME_MAX, "slapd: {}", slapd.log());
            std::thread::yield_now();
        }
        slapd
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    /// How often the search user has logged in.
    pub(crate) fn searcher_bind_count(&self) -> usize {
        self.log().matches("BIND dn=\"cn=searcher,dc=example,dc=org\" method=").count()
    }

    /// Sends it a signal; after `STOP` it waits until the process has stopped.
    pub(crate) fn signal(&self, name: &str) {
        // The shell's built-in `kill`, since the program is not installed everywhere.
        let kill = format!("kill -{name} {}", self.server.id());
        let _sent = Command::new("sh").args(["-c", &kill]).status();
        // Its threads stop one after the other and keep answering until then.
        let end = Instant::now() + START_TIME_MAX;
        while name == "STOP" && !self.has_stopped() {
            assert!(Instant::now() < end, "slapd did not stop in time");
            std::thread::yield_now();
        }
    }

    /// Whether all of its threads are stopped.
    fn has_stopped(&self) -> bool {
        let threads = fs::read_dir(format!("/proc/{}/task", self.server.id())).unwrap();
        let is_stopped = |thread: fs::DirEntry| {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            stat.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with('T'))
        };
        threads.map(Result::unwrap).all(is_stopped)
    }

    /// Checks the number of numbered users and of groups in the directory.
    pub(crate) fn assert_entry_counts(&self, people: usize, groups: usize) {
        let config = self.dir.path().join("slapd.conf");
        let output =
            Command::new(program("slapcat").unwrap()).arg("-f").arg(config).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let count = |start: &str| text.lines().filter(|line| line.starts_with(start)).count();
        assert_eq!(count("uid: many"), people);
        assert_eq!(count("objectClass: groupOfNames"), groups);
    }

    /// A connection with write access.
    pub(crate) async fn connect_as_root(&self) -> ldap3::Ldap {
        let url = format!("ldap://127.0.0.1:{}", self.plain_port);
        let (connection, mut ldap) = LdapConnAsync::new(&url).await.unwrap();
        ldap3::drive!(connection);
        let bound = ldap.simple_bind("cn=root,dc=example,dc=org", "root-4711").await.unwrap();
        bound.success().unwrap();
        ldap
    }

    /// Marks the password of an entry as reset by an administrator, under a policy that requires a change.
    pub(crate) async fn mark_password_reset(&self, dn: &str) {
        let mut root = self.connect_as_root().await;
        let policy = "cn=passwords,dc=example,dc=org";
        let mut attributes = attribute_sets(&[
            ("cn", "passwords"),
            ("pwdAttribute", "userPassword"),
            ("pwdMustChange", "TRUE"),
        ]);
        attributes.push((
            "objectClass".to_owned(),
            ["organizationalRole".to_owned(), "pwdPolicy".to_owned()].into(),
        ));
        root.add(policy, attributes).await.unwrap().success().unwrap();
        let changes = vec![
            Mod::Replace("pwdPolicySubentry", HashSet::from([policy])),
            Mod::Replace("pwdReset", HashSet::from(["TRUE"])),
        ];
        root.modify(dn, changes).await.unwrap().success().unwrap();
    }

    pub(crate) fn start_tls_url(&self) -> String {
        format!("ldap://localhost:{}", self.plain_port)
    }

    pub(crate) fn tls_url(&self) -> String {
        format!("ldaps://localhost:{}", self.tls_port)
    }
}
