//! Settings of the client commands: from the environment, then `.conjurrc`, then `/etc/conjur.conf`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use conclave_common::exit::{Context, Exit, Failure};

use super::authn::{AuthnSettings, AuthnType};
use super::conjurrc::Conjurrc;
use crate::api::TrustedRoots;
use crate::environment::ClientEnvironment;
use crate::terminal::input;

/// Default names of the client's files in the home directory.
const CONJURRC: &str = ".conjurrc";
const NETRC: &str = ".netrc";
/// The settings for all users of this machine.
const SYSTEM_CONJURRC: &str = "/etc/conjur.conf";

/// The settings of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// The server's URL, without a slash at the end.
    pub appliance_url: String,
    /// The account.
    pub account: String,
    /// The trusted root certificates.
    pub roots: TrustedRoots,
    /// The file with saved logins. A service or container often has no home directory, and needs none.
    pub netrc: Option<PathBuf>,
    /// Where clients save logins: `file`, `keyring` or `none`.
    pub credential_storage: Option<String>,
    /// The authenticator to log in with.
    pub authn: AuthnSettings,
    /// File with a token for `authn-jwt`.
    pub jwt_file: Option<PathBuf>,
    /// The host that the token belongs to, if the token does not say it.
    pub jwt_host: Option<String>,
}

/// The path of `.conjurrc`.
///
/// # Errors
/// When neither `CONJURRC` nor `HOME` says where it is.
pub fn conjurrc_path(environment: &ClientEnvironment) -> Result<PathBuf, Failure> {
    environment
        .conjurrc
        .clone()
        .or_else(|| environment.home.as_ref().map(|home| home.join(CONJURRC)))
        .ok_or_else(|| {
            Failure::new(Exit::Configuration, "cannot find .conjurrc: set HOME or CONJURRC")
        })
}

/// Whether the environment or a file may name a server, even if the settings are incomplete.
pub fn is_client_configured() -> bool {
    let environment = ClientEnvironment::read();
    environment.appliance_url.is_some()
        || environment.conjurrc.is_some()
        || conjurrc_path(&environment).is_ok_and(|path| path.exists())
        || Path::new(SYSTEM_CONJURRC).exists()
}

impl Settings {
    /// The path of `.netrc`, for a command that cannot work without it.
    pub(crate) fn netrc_path(&self) -> Result<&Path, Failure> {
        self.netrc.as_deref().ok_or_else(|| {
            Failure::new(
                Exit::Configuration,
                "cannot find .netrc: set HOME or CONJUR_NETRC_PATH, or use CONJUR_AUTHN_LOGIN and \
                 CONJUR_AUTHN_API_KEY instead of a saved login",
            )
        })
    }

    /// The machine names in `.netrc` for this server and authenticator. The first is used for writing.
    pub fn own_machines(&self) -> Vec<String> {
        let mut machines = vec![self.authn.netrc_machine(&self.appliance_url)];
        if self.authn.kind == AuthnType::ApiKey {
            // Python clients use this name.
            machines.push(self.appliance_url.clone());
        }
        machines
    }

    /// All machine names in `.netrc` whose login can be used, the best match first.
    pub fn machines(&self) -> Vec<String> {
        let mut machines = self.own_machines();
        if self.authn.kind != AuthnType::ApiKey {
            machines.push(AuthnSettings::default().netrc_machine(&self.appliance_url));
            machines.push(self.appliance_url.clone());
        }
        machines
    }

    /// Loads the settings.
    ///
    /// # Errors
    /// When a file is invalid, or the URL or account is not set.
    pub fn load(environment: &ClientEnvironment) -> Result<Self, Failure> {
        let file = match conjurrc_path(environment) {
            Ok(path) => read_conjurrc(&path)?,
            Err(_) => Conjurrc::default(),
        };
        Self::with_conjurrc(environment, file)
    }

    /// The settings that apply if `.conjurrc` has these contents.
    pub(crate) fn with_conjurrc(
        environment: &ClientEnvironment,
        file: Conjurrc,
    ) -> Result<Self, Failure> {
        Self::merge(environment, file.with_fallback(read_conjurrc(Path::new(SYSTEM_CONJURRC))?))
    }

    fn merge(environment: &ClientEnvironment, file: Conjurrc) -> Result<Self, Failure> {
        let missing = |what: &str, variable: &str| {
            Failure::new(
                Exit::Configuration,
                format!(
                    "no {what} is configured; run `conclave init -u URL -a ACCOUNT`, or set {variable}"
                ),
            )
        };
        let mut appliance_url = environment
            .appliance_url
            .clone()
            .or(file.appliance_url)
            .ok_or_else(|| missing("server URL", "CONJUR_APPLIANCE_URL"))?;
        if !appliance_url.contains("://") {
            appliance_url.insert_str(0, "https://");
        }
        let account = environment
            .account
            .clone()
            .or(file.account)
            .ok_or_else(|| missing("account", "CONJUR_ACCOUNT"))?;
        let netrc = environment
            .netrc
            .clone()
            .or_else(|| file.netrc_path.map(PathBuf::from))
            .or_else(|| environment.home.as_ref().map(|home| home.join(NETRC)));
        let roots = match (&environment.cert_file, &environment.certificate, file.cert_file) {
            (Some(path), _, _) => TrustedRoots::File(path.clone()),
            (None, Some(text), _) => TrustedRoots::Text(text.clone()),
            (None, None, Some(path)) => TrustedRoots::File(path.into()),
            (None, None, None) => TrustedRoots::System,
        };
        let authn = AuthnSettings::new(
            environment.authn_type.clone().or(file.authn_type),
            environment.service_id.clone().or(file.service_id),
        )?;
        let is_by_jwt = authn.kind == AuthnType::Jwt;
        Ok(Self {
            appliance_url: appliance_url.trim_end_matches('/').to_owned(),
            account,
            roots,
            netrc,
            credential_storage: environment.credential_storage.clone().or(file.credential_storage),
            authn,
            jwt_file: (environment.jwt_file.clone())
                .or_else(|| file.jwt_file.map(PathBuf::from))
                .filter(|_| is_by_jwt),
            jwt_host: environment.jwt_host.clone().or(file.jwt_host),
        })
    }
}

pub(crate) fn read_conjurrc(path: &Path) -> Result<Conjurrc, Failure> {
    match std::fs::read(path) {
        Ok(bytes) => Conjurrc::parse(&input::decode_text(path, &bytes)?).map_err(|message| {
            Failure::new(Exit::Configuration, format!("{}: {message}", path.display()))
        }),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Conjurrc::default()),
        Err(error) => {
            Err(Failure::new(Exit::Configuration, format!("{}: {error}", path.display())))
        }
    }
}

/// Atomically replaces a file by one with mode 0600.
///
/// # Errors
/// When the directory is not writable.
pub fn replace_private_file(path: &Path, text: &[u8]) -> Result<(), Failure> {
    PrivateFile::open(path)?.replace(text)
}

/// A new version of a file, with mode 0600. Open it before a request whose response exists nowhere else.
pub struct PrivateFile {
    path: PathBuf,
    /// The file beside it that takes its place.
    temporary: PathBuf,
    file: File,
    /// Whether the text is on disk: it may exist nowhere else.
    is_written: bool,
}

impl PrivateFile {
    /// Creates the new version; the file itself is unchanged until [`PrivateFile::replace`].
    ///
    /// # Errors
    /// When the directory is not writable, or the path is a directory.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        Self::with_mode(path, 0o600)
    }

    /// As [`Self::open`], for a file that others may need to read.
    pub(crate) fn with_mode(path: &Path, mode: u32) -> Result<Self, Failure> {
        let mut name = path.file_name().unwrap_or_default().to_owned();
        name.push(format!(".{}.tmp", std::process::id()));
        let temporary = path.with_file_name(name);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(mode);
        let file = if path.is_dir() {
            Err(io::ErrorKind::IsADirectory.into())
        } else {
            options.open(&temporary)
        };
        let file = file.context(Exit::Configuration, path.display())?;
        Ok(Self { path: path.to_owned(), temporary, file, is_written: false })
    }

    /// Writes the text and puts the new version in place.
    ///
    /// # Errors
    /// When the disk is full. If the file cannot be replaced, the text is in another one, which the
    /// error names.
    pub fn replace(mut self, text: &[u8]) -> Result<(), Failure> {
        let written = self.file.write_all(text).and_then(|()| self.file.sync_all());
        written.context(Exit::Configuration, self.path.display())?;
        self.is_written = true;
        fs::rename(&self.temporary, &self.path).map_err(|error| {
            let (path, temporary) = (self.path.display(), self.temporary.display());
            let text = format!(
                "cannot replace {path}: {error}; the new contents were saved in {temporary}"
            );
            Failure::new(Exit::Configuration, text)
        })
    }
}

impl Drop for PrivateFile {
    fn drop(&mut self) {
        if !self.is_written {
            fs::remove_file(&self.temporary).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_new_version_of_a_private_file_leaves_the_old_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key");
        replace_private_file(&path, b"old").unwrap();
        drop(PrivateFile::open(&path).unwrap());
        assert_eq!(fs::read(&path).unwrap(), b"old");
        PrivateFile::open(&path).unwrap().replace(b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        assert!(PrivateFile::open(folder.path()).is_err());
    }

    #[test]
    fn text_that_cannot_replace_its_file_is_kept_beside_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key");
        let new = PrivateFile::open(&path).unwrap();
        fs::create_dir(&path).unwrap();
        let error = new.replace(b"only copy").unwrap_err().to_string();
        let kept = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
        let kept = kept.into_iter().find(|path| path.is_file()).unwrap();
        assert_eq!(fs::read(&kept).unwrap(), b"only copy");
        assert!(error.contains(kept.to_str().unwrap()), "{error}");
    }

    #[test]
    fn user_settings_override_system_settings() {
        let system =
            "account: everybody\nappliance_url: https://far\nnetrc_path: /etc/conjur.identity\n";
        let own = "conjur_url: near.example/\nauthn_type: ldap\nservice_id: corp\n";
        let file = Conjurrc::parse(own).unwrap().with_fallback(Conjurrc::parse(system).unwrap());
        let mut environment =
            ClientEnvironment { home: Some("/home/a".into()), ..ClientEnvironment::default() };
        let settings = Settings::merge(&environment, file.clone()).unwrap();
        assert_eq!(settings.appliance_url, "https://near.example");
        assert_eq!(settings.account, "everybody");
        assert_eq!(settings.netrc_path().unwrap(), Path::new("/etc/conjur.identity"));
        assert_eq!(settings.authn.netrc_machine("https://h"), "https://h/authn-ldap/corp");
        assert_eq!(settings.roots, TrustedRoots::System);
        environment.certificate = Some("PEM".to_owned());
        environment.authn_type = Some("authn".to_owned());
        environment.account = Some("mine".to_owned());
        let settings = Settings::merge(&environment, file).unwrap();
        assert_eq!((settings.account.as_str(), settings.authn), ("mine", AuthnSettings::default()));
        assert_eq!(settings.roots, TrustedRoots::Text("PEM".to_owned()));
    }
}
