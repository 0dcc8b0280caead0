//! Seals the files of a data directory with another master key. A crash at any point leaves all of
//! them under one key.

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::seal::MasterKey;

use super::{NodeDir, SEAL_CONFIG_FILE, sync_dir, write_file};
use crate::unseal::sealing::SealConfig;

/// Where all sealed files are written anew, and the name of that directory once it is complete.
const REWRAP_STAGING_DIR: &str = "rewrap";
const REWRAP_COMPLETE_DIR: &str = "rewrapped";

impl NodeDir {
    /// Seals all sealed files with a new master key. After a crash at any point, either the old key
    /// opens all of them, or the new one does.
    ///
    /// # Errors
    /// When a file cannot be opened or written.
    pub fn reseal(
        &self,
        old: &MasterKey,
        new: &MasterKey,
        sealing: &SealConfig,
    ) -> Result<(), Failure> {
        self.reseal_in_steps(old, new, sealing, &mut || Ok(()))
    }

    /// `step` is called before each change on disk; tests simulate a crash there.
    fn reseal_in_steps(
        &self,
        old: &MasterKey,
        new: &MasterKey,
        sealing: &SealConfig,
        step: &mut dyn FnMut() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let stage = self.root.join(REWRAP_STAGING_DIR);
        self.remove_staged_files()?;
        step()?;
        std::fs::DirBuilder::new()
            .mode(0o700)
            .create(&stage)
            .context(Exit::Fault, stage.display())?;
        for (path, label) in self.sealed_files() {
            step()?;
            let sealed = std::fs::read(&path).context(Exit::Fault, path.display())?;
            let opened = old.open(label, &sealed).context(Exit::Fault, path.display())?;
            let sealed = new.seal(label, &opened).context(Exit::Fault, label)?;
            let staged = stage.join(file_name(&path));
            write_file(&staged, &sealed)?;
            // The file that this replaces is the only other copy.
            let written = std::fs::read(&staged).context(Exit::Fault, staged.display())?;
            let again = new.open(label, &written).context(Exit::Fault, staged.display())?;
            if !again.matches(opened.expose_secret()) {
                let text =
                    format!("{label} cannot be read back after sealing it; nothing was changed");
                return Err(Failure::new(Exit::Fault, text));
            }
        }
        step()?;
        let text = serde_json::to_vec_pretty(sealing).context(Exit::Failed, SEAL_CONFIG_FILE)?;
        write_file(&stage.join(SEAL_CONFIG_FILE), &text)?;
        sync_dir(&stage)?;
        step()?;
        // From here on the new master key is the valid one.
        let complete = self.root.join(REWRAP_COMPLETE_DIR);
        std::fs::rename(&stage, &complete).context(Exit::Fault, complete.display())?;
        sync_dir(&self.root)?;
        self.finish_resealing_in_steps(step)
    }

    /// Finishes a resealing that was interrupted: a complete set of new files is put in place, an
    /// incomplete one is deleted.
    ///
    /// # Errors
    /// When files cannot be written.
    pub fn finish_resealing(&self) -> Result<(), Failure> {
        self.remove_staged_files()?;
        self.finish_resealing_in_steps(&mut || Ok(()))
    }

    fn finish_resealing_in_steps(
        &self,
        step: &mut dyn FnMut() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let complete = self.root.join(REWRAP_COMPLETE_DIR);
        if !complete.exists() {
            return Ok(());
        }
        let mut paths: Vec<PathBuf> =
            self.sealed_files().into_iter().map(|(path, _)| path).collect();
        paths.push(self.root.join(SEAL_CONFIG_FILE));
        for path in paths {
            step()?;
            let sealed = complete.join(file_name(&path));
            match std::fs::rename(&sealed, &path) {
                // It was moved before the crash.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                renamed => renamed.context(Exit::Fault, path.display())?,
            }
        }
        sync_dir(&self.root.join("tls"))?;
        sync_dir(&self.root)?;
        step()?;
        std::fs::remove_dir(&complete).context(Exit::Fault, complete.display())?;
        sync_dir(&self.root)
    }

    fn remove_staged_files(&self) -> Result<(), Failure> {
        let stage = self.root.join(REWRAP_STAGING_DIR);
        match std::fs::remove_dir_all(&stage) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(error).context(Exit::Fault, stage.display())
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

fn file_name(path: &Path) -> &std::ffi::OsStr {
    path.file_name().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use conclave_raft::NodeKey;
    use conclave_storage::seal::{RootKey, Secret};
    use zeroize::Zeroizing;

    use super::*;
    use crate::cluster_ca::CertificateWithKey;
    use crate::data_dir::CERTIFICATE_HEADER;

    fn set_up(root: &Path, master: &MasterKey) -> NodeDir {
        let folder = NodeDir::new(root);
        let issued = CertificateWithKey {
            certificate_pem: CERTIFICATE_HEADER.to_owned(),
            key_pem: Zeroizing::default(),
        };
        let (_, pkcs8) = NodeKey::generate().unwrap();
        let root_key = RootKey::generate().unwrap();
        folder.write_keys((master, &SealConfig::by_key()), pkcs8, &root_key, "", &issued).unwrap();
        folder
    }

    fn opens(folder: &NodeDir, master: &MasterKey) -> bool {
        let opened = [
            folder.root_key(master).is_ok(),
            folder.node_key(master).is_ok(),
            folder.cluster_certificate(master).is_ok(),
        ];
        assert!(opened.iter().all(|one| *one == opened[0]), "only some of it opens: {opened:?}");
        opened[0]
    }

    #[test]
    fn crash_during_resealing_leaves_all_files_under_one_master_key() {
        let key = |byte| MasterKey::from_secret(&Secret::new(vec![byte; 32])).unwrap();
        let (old, new) = (key(1), key(2));
        let other =
            SealConfig::parse(r#"{"version":1,"way":{"by":"pkcs11","wrapped":"00"}}"#).unwrap();
        let mut outcomes = Vec::new();
        for end in 0.. {
            let dir = tempfile::tempdir().unwrap();
            let folder = set_up(dir.path(), &old);
            let mut steps = 0;
            let cut = folder.reseal_in_steps(&old, &new, &other, &mut || {
                steps += 1;
                let dies = steps > end;
                if dies { Err(Failure::new(Exit::Failed, "cut")) } else { Ok(()) }
            });
            // The next start.
            folder.finish_resealing().unwrap();
            assert_ne!(opens(&folder, &old), opens(&folder, &new), "after {end} steps");
            let is_new = opens(&folder, &new);
            assert_eq!(folder.seal_config().unwrap() == other, is_new, "after {end} steps");
            assert!(
                !dir.path().join(REWRAP_STAGING_DIR).exists()
                    && !dir.path().join(REWRAP_COMPLETE_DIR).exists()
            );
            outcomes.push(is_new);
            // An interrupted resealing can be repeated.
            if !is_new {
                folder.reseal(&old, &new, &other).unwrap();
                assert!(opens(&folder, &new));
            }
            if cut.is_ok() {
                break;
            }
        }
        // The old key up to the decisive step, the new one after it.
        assert!(outcomes.is_sorted() && !outcomes[0] && outcomes.len() > 10, "{outcomes:?}");
    }
}
