//! A certificate authority for tests, created with openssl.

use std::path::{Path, PathBuf};

use crate::process::command::{HarnessError, run_command};

/// Every certificate has a key of its own.
const NEW_KEY: [&str; 7] =
    ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "30"];

/// Files with a certificate and its key. They are deleted with the authority.
#[derive(Debug, Clone)]
pub struct CertificateWithKey {
    /// The certificate, as PEM.
    pub certificate: PathBuf,
    /// Its key, as PEM.
    pub key: PathBuf,
}

/// A certificate authority with its files.
#[derive(Debug)]
pub struct CertificateAuthority {
    folder: tempfile::TempDir,
    root: CertificateWithKey,
}

impl CertificateAuthority {
    /// Creates an authority with that common name.
    ///
    /// # Errors
    /// When openssl cannot be installed or fails.
    pub fn create(name: &str) -> Result<Self, HarnessError> {
        let folder = tempfile::tempdir()?;
        let own = certificate_files(&folder, "authority");
        create_certificate(name, &own, &[], &["keyUsage=critical,keyCertSign"])?;
        Ok(Self { folder, root: own })
    }

    /// Its own certificate, as PEM.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn pem(&self) -> Result<String, HarnessError> {
        Ok(std::fs::read_to_string(&self.root.certificate)?)
    }

    /// Issues a certificate with that common name and those extensions.
    ///
    /// # Errors
    /// When openssl fails.
    pub fn issue(
        &self,
        name: &str,
        extensions: &[&str],
    ) -> Result<CertificateWithKey, HarnessError> {
        let issued = certificate_files(&self.folder, name);
        let (certificate, key) = (path_string(&self.root.certificate), path_string(&self.root.key));
        let by = ["-CA", &certificate, "-CAkey", &key];
        let mut all = vec!["basicConstraints=critical,CA:FALSE"];
        all.extend(extensions);
        create_certificate(name, &issued, &by, &all)?;
        Ok(issued)
    }
}

fn certificate_files(folder: &tempfile::TempDir, name: &str) -> CertificateWithKey {
    let file = |ending: &str| folder.path().join(format!("{name}.{ending}"));
    CertificateWithKey { certificate: file("pem"), key: file("key") }
}

fn path_string(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

fn create_certificate(
    name: &str,
    into: &CertificateWithKey,
    by: &[&str],
    extensions: &[&str],
) -> Result<(), HarnessError> {
    let (program, subject) =
        (path_string(&conclave_toolbox::program("openssl")?), format!("/CN={name}"));
    let (certificate, key) = (path_string(&into.certificate), path_string(&into.key));
    let mut command = vec![program.as_str(), "req", "-x509"];
    command.extend(by);
    command.extend(NEW_KEY);
    command.extend(["-subj", &subject, "-keyout", &key, "-out", &certificate]);
    command.extend(extensions.iter().flat_map(|extension| ["-addext", *extension]));
    run_command(&command).map(drop)
}
