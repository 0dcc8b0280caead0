//! The node's own files in its data directory: its identity (`node.json`), keys and certificates.
//! Private keys are sealed with the master key. The files of the stores are in the storage crate.
//!
//! ```text
//! node.json          who this node is, and the members it knew when it joined
//! unfinished         only during setup: everything here may be deleted
//! addresses          known addresses of voters, one per line, for when no current one answers
//! retention-time     below feature level 15: the retention time, in milliseconds since 1970
//! recovering         only while the node becomes the first of a new cluster: its cluster id
//! former-cluster.json  after a recovery: the old members that have yet to be fenced
//! backup-store       the path of this node's marker file in a backup store that is a directory
//! node.key           Ed25519 key, sealed          root.key            cluster's root key, sealed
//! unseal.json        how the master key is unsealed; if missing, it is in a file
//! rewrap, rewrapped  only while all sealed files are being sealed with a new master key
//! tls/root.pem       trusted roots                tls/cluster.pem     this node's certificate
//! tls/cluster.key    that certificate with its key, sealed: one file, so that both change at once
//! ```

pub mod disk_space;
pub mod owner;
mod resealing;

use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::recovery_set::RecoverySet;
use conclave_domain::types::digest::unhex;
use conclave_domain::types::time::Timestamp;
use conclave_raft::NodeKey;
use conclave_storage::StorageError;
use conclave_storage::seal::{MasterKey, RootKey, Secret};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::cluster_ca::CertificateWithKey;
use crate::membership::former_cluster::FormerCluster;
use crate::membership::members::KnownMemberRecord;
use crate::membership::rehearsal_id::is_rehearsal;
use crate::membership::seed::SeedRole;
use crate::unseal::sealing::{SealConfig, SealConfigError};

/// The version of `node.json` that this program writes; others are refused.
const NODE_VERSION: u32 = 1;
/// The version in a rehearsal. Releases that do not know of rehearsals refuse it.
const REHEARSAL_NODE_VERSION: u32 = 2;
/// Marks a directory whose setup is not finished.
const SETUP_MARKER: &str = "unfinished";
/// Marks a directory whose node is becoming the first of a new cluster.
const RECOVERY_MARKER: &str = "recovering";
/// Belongs to the file system, if the directory is the root of a volume.
const LOST_AND_FOUND: &str = "lost+found";
/// Labels of the sealed files.
const NODE_KEY_LABEL: &str = "node key";
const CLUSTER_KEY_LABEL: &str = "cluster certificate and key";
/// Says how the directory is sealed.
const SEAL_CONFIG_FILE: &str = "unseal.json";
/// Addresses of voters.
const ADDRESSES_FILE: &str = "addresses";
/// The current voters, for a node that cannot read its state.
const VOTERS_FILE: &str = "voters.json";
/// The voters of the site that the last promotion has replaced.
const OLD_VOTERS_FILE: &str = "old-voters.json";
const RETENTION_TIME_FILE: &str = "retention-time";
const FORMER_CLUSTER_FILE: &str = "former-cluster.json";
/// Where the certificates begin in the sealed file.
const CERTIFICATE_HEADER: &str = "-----BEGIN CERTIFICATE-----";

/// `node.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeFile {
    version: u32,
    /// The cluster, 32 hex digits.
    pub cluster_id: String,
    /// This node's id.
    pub node_id: u64,
    /// Its name.
    pub name: String,
    /// Its role.
    pub role: SeedRole,
    /// The members when it joined: it trusts these until it has the log.
    pub known_members: Vec<KnownMemberRecord>,
    /// The ID of its host, if it is an edge. Releases without edges refuse this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edge: Option<String>,
}

impl NodeFile {
    /// The file of a new node.
    pub fn new(
        cluster_id: String,
        node_id: u64,
        name: String,
        role: SeedRole,
        known_members: Vec<KnownMemberRecord>,
    ) -> Self {
        Self {
            version: Self::version_in(&cluster_id),
            cluster_id,
            node_id,
            name,
            role,
            known_members,
            edge: None,
        }
    }

    /// The file of an edge, which has no node ID and knows no members.
    pub fn of_edge(cluster_id: String, name: String, host: String) -> Self {
        Self { edge: Some(host), ..Self::new(cluster_id, 0, name, SeedRole::Follower, Vec::new()) }
    }

    /// Whether its cluster is a rehearsal.
    pub fn is_rehearsal(&self) -> bool {
        is_rehearsal(&self.cluster_id)
    }

    fn version_in(cluster_id: &str) -> u32 {
        if is_rehearsal(cluster_id) { REHEARSAL_NODE_VERSION } else { NODE_VERSION }
    }
}

/// The data directory of a node, and the node's own files in it.
#[derive(Debug, Clone)]
pub struct NodeDir {
    root: PathBuf,
}

impl NodeDir {
    /// The directory at `root`. Nothing is read or created.
    pub fn new(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    /// Its path.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// PEM file with the roots that clients need to trust.
    pub fn root_certificate(&self) -> PathBuf {
        self.tls_path("root.pem")
    }

    /// Whether a node has been set up here.
    pub fn is_set_up(&self) -> bool {
        self.node_json().exists()
    }

    /// Refuses a directory that already contains a node.
    ///
    /// # Errors
    /// With what to do.
    pub fn ensure_not_set_up(&self) -> Result<(), Failure> {
        if !self.is_set_up() {
            return Ok(());
        }
        let data = self.root.display();
        let text =
            format!("{data} already contains a node; set node.data to a different directory");
        Err(Failure::new(Exit::Configuration, text))
    }

    /// Reads `node.json` of a member or an edge, whichever the configuration describes.
    pub(crate) fn read_identity(&self, name: &str, is_edge: bool) -> Result<NodeFile, Failure> {
        let (node, data) = (self.read_node_file(name, is_edge)?, self.root.display());
        let text = match (&node.edge, is_edge) {
            (Some(_), true) | (None, false) => return Ok(node),
            (Some(_), false) => {
                format!("{data} belongs to an edge, but this needs the data of a member")
            }
            (None, true) => format!(
                "{data} belongs to a member; remove the section [edge], or correct node.data"
            ),
        };
        Err(Failure::new(Exit::Configuration, text))
    }

    /// Reads `node.json` of a member. `name` is the configured name of the node.
    ///
    /// # Errors
    /// When it is missing, damaged, of another version, or of a node with another name.
    pub fn read_node(&self, name: &str) -> Result<NodeFile, Failure> {
        self.read_identity(name, false)
    }

    fn read_node_file(&self, name: &str, is_edge: bool) -> Result<NodeFile, Failure> {
        let path = self.node_json();
        let text = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                let data = self.root.display();
                let text = if is_edge {
                    format!("{data} is not set up; run `conclave edge join`")
                } else if self.root.join(SETUP_MARKER).exists() {
                    format!(
                        "{data} was not set up completely: run the same command again (`conclave \
                         cluster init`, `conclave cluster join` or `conclave backup restore`)"
                    )
                } else {
                    format!(
                        "{data} is not set up; run `conclave cluster join` if its cluster exists, or \
                         `conclave cluster init` to create a new one"
                    )
                };
                return Err(Failure::new(Exit::Configuration, text));
            }
            other => other.context(Exit::Fault, path.display())?,
        };
        let node: NodeFile = serde_json::from_str(&text).map_err(|error| damaged(&path, &error))?;
        let supported = NodeFile::version_in(&node.cluster_id);
        if node.version != supported {
            return Err(Failure::new(
                Exit::Fault,
                format!(
                    "{} has version {}, but this binary supports {supported}; start a newer \
                     version",
                    path.display(),
                    node.version
                ),
            ));
        }
        if node.name != name {
            let text = format!(
                "the data directory belongs to node {:?}, but node.name is {name:?}; correct \
                 node.data",
                node.name
            );
            return Err(Failure::new(Exit::Configuration, text));
        }
        Ok(node)
    }

    /// Writes `node.json`, the last step of setting up a node.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn write_node(&self, node: &NodeFile) -> Result<(), Failure> {
        let text = serde_json::to_vec_pretty(node).context(Exit::Failed, "node.json")?;
        // Everything else must be durable before the file that marks a complete node.
        sync_dir(&self.root.join("tls"))?;
        sync_dir(&self.root)?;
        write_file(&self.node_json(), &text)?;
        sync_dir(&self.root)?;
        self.clear_setup_marker();
        Ok(())
    }

    /// Known addresses of voters, the newest last; empty if none were saved.
    pub fn voter_addresses(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.root.join(ADDRESSES_FILE)).unwrap_or_default();
        text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect()
    }

    /// Saves the known addresses of voters.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn write_voter_addresses(&self, addresses: &[String]) -> Result<(), Failure> {
        replace_file(&self.root.join(ADDRESSES_FILE), addresses.join("\n").as_bytes())
    }

    /// The voters as this node last knew them, or else as they were when it joined.
    pub(crate) fn voters(&self, node: &NodeFile) -> Vec<KnownMemberRecord> {
        let mut members = self.saved_voters().unwrap_or_else(|| node.known_members.clone());
        members.retain(|member| member.role == SeedRole::Voter);
        members
    }

    pub(crate) fn saved_voters(&self) -> Option<Vec<KnownMemberRecord>> {
        self.read_members(VOTERS_FILE)
    }

    pub(crate) fn write_voters(&self, voters: &[KnownMemberRecord]) -> Result<(), Failure> {
        self.write_members(VOTERS_FILE, voters)
    }

    pub(crate) fn voters_before_promotion(&self) -> Vec<KnownMemberRecord> {
        self.read_members(OLD_VOTERS_FILE).unwrap_or_default()
    }

    pub(crate) fn write_voters_before_promotion(
        &self,
        voters: &[KnownMemberRecord],
    ) -> Result<(), Failure> {
        self.write_members(OLD_VOTERS_FILE, voters)
    }

    fn read_members(&self, name: &str) -> Option<Vec<KnownMemberRecord>> {
        serde_json::from_slice(&std::fs::read(self.root.join(name)).ok()?).ok()
    }

    fn write_members(&self, name: &str, members: &[KnownMemberRecord]) -> Result<(), Failure> {
        let bytes = serde_json::to_vec_pretty(members).context(Exit::Fault, name)?;
        replace_file(&self.root.join(name), &bytes)
    }

    /// The retention time that was saved while the state had none.
    pub(crate) fn retention_time(&self) -> Result<Option<Timestamp>, Failure> {
        let path = self.root.join(RETENTION_TIME_FILE);
        let text = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            text => text.context(Exit::Configuration, path.display())?,
        };
        let action =
            format_args!("{} is damaged; check the clocks, and then delete it", path.display());
        text.trim().parse().map(|ms| Some(Timestamp(ms))).context(Exit::Configuration, action)
    }

    pub(crate) fn save_retention_time(&self, time: Timestamp) -> Result<(), Failure> {
        replace_file(&self.root.join(RETENTION_TIME_FILE), format!("{}\n", time.0).as_bytes())
    }

    /// Marks that this node leaves its cluster to become the first of a new one, which cannot be
    /// undone. Returns the id of the new cluster: `cluster_id`, or that of an interrupted attempt.
    ///
    /// # Errors
    /// When the mark cannot be written, or an existing one is invalid.
    pub fn begin_recovery(&self, cluster_id: &str) -> Result<String, Failure> {
        if let Some(begun) = self.pending_recovery()? {
            return Ok(begun);
        }
        replace_file(&self.root.join(RECOVERY_MARKER), cluster_id.as_bytes())?;
        sync_dir(&self.root)?;
        Ok(cluster_id.to_owned())
    }

    /// The new cluster of an interrupted recovery, if any.
    ///
    /// # Errors
    /// When the mark cannot be read or is invalid.
    pub fn pending_recovery(&self) -> Result<Option<String>, Failure> {
        let path = self.root.join(RECOVERY_MARKER);
        match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Ok(id) if unhex::<16>(&id).is_some() => Ok(Some(id)),
            Ok(_) => Err(Failure::new(
                Exit::Fault,
                format!("{} does not contain a cluster ID", path.display()),
            )),
            Err(error) => Err(error).context(Exit::Fault, path.display()),
        }
    }

    /// Refuses to run a node whose recovery is not finished.
    ///
    /// # Errors
    /// With what to do.
    pub fn ensure_not_recovering(&self) -> Result<(), Failure> {
        if self.pending_recovery()?.is_none() {
            return Ok(());
        }
        let text = format!(
            "{} is being moved to a new cluster, and `conclave cluster recover` was interrupted: \
             run it again",
            self.root.display()
        );
        Err(Failure::new(Exit::Configuration, text))
    }

    /// Makes this node the first of a new cluster, the last step of a recovery.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn finish_recovery(&self, node: &NodeFile) -> Result<(), Failure> {
        let text = serde_json::to_vec_pretty(node).context(Exit::Failed, "node.json")?;
        replace_file(&self.node_json(), &text)?;
        sync_dir(&self.root)?;
        self.clear_recovery_marker()
    }

    /// Removes the mark of a recovery that is complete.
    ///
    /// # Errors
    /// When it cannot be removed.
    pub fn clear_recovery_marker(&self) -> Result<(), Failure> {
        let path = self.root.join(RECOVERY_MARKER);
        std::fs::remove_file(&path).context(Exit::Fault, path.display())?;
        sync_dir(&self.root)
    }

    /// The cluster that this node was recovered from, while some of its members have yet to be fenced.
    pub(crate) fn former_cluster(&self) -> Result<Option<FormerCluster>, Failure> {
        let path = self.root.join(FORMER_CLUSTER_FILE);
        match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            read => serde_json::from_slice(&read.context(Exit::Fault, path.display())?)
                .context(Exit::Fault, path.display()),
        }
    }

    /// Saves the former cluster, or removes its file if no member is left.
    pub(crate) fn save_former_cluster(&self, former: &FormerCluster) -> Result<(), Failure> {
        let path = self.root.join(FORMER_CLUSTER_FILE);
        if !former.members.is_empty() {
            replace_file(
                &path,
                &serde_json::to_vec_pretty(former).context(Exit::Failed, FORMER_CLUSTER_FILE)?,
            )?;
        } else if path.exists() {
            std::fs::remove_file(&path).context(Exit::Fault, path.display())?;
        }
        sync_dir(&self.root)
    }

    /// Deletes the addresses of all other nodes, so that this one contacts none of them.
    pub(crate) fn forget_other_nodes(&self) -> Result<(), Failure> {
        for path in [FORMER_CLUSTER_FILE, ADDRESSES_FILE, VOTERS_FILE, OLD_VOTERS_FILE]
            .map(|name| self.root.join(name))
        {
            if path.exists() {
                std::fs::remove_file(&path).context(Exit::Fault, path.display())?;
            }
        }
        sync_dir(&self.root)
    }

    /// Prepares an empty directory, or one whose setup was interrupted, for a new node.
    ///
    /// # Errors
    /// When the directory is in use, for example by a node that has lost its `node.json`.
    pub fn begin_setup(&self) -> Result<(), Failure> {
        let data = self.root.display();
        if self.root.join(SETUP_MARKER).exists() {
            return self.remove_partial_setup();
        } else if self.root.join("node.key").exists() {
            let text = format!(
                "{data} contains a node, but its node.json is missing; restore that file from a \
                 backup, or set node.data to a different directory"
            );
            return Err(Failure::new(Exit::Configuration, text));
        } else if !self.is_empty() {
            let text = format!(
                "{data} is not empty and contains no node; set node.data to a different directory"
            );
            return Err(Failure::new(Exit::Configuration, text));
        }
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.root)
            .context(Exit::Configuration, self.root.display())?;
        write_file(&self.root.join(SETUP_MARKER), b"")?;
        sync_dir(&self.root)
    }

    /// Deletes what an interrupted setup has left, except its marker, so that this can be
    /// interrupted too.
    fn remove_partial_setup(&self) -> Result<(), Failure> {
        for entry in
            std::fs::read_dir(&self.root).context(Exit::Configuration, self.root.display())?
        {
            let entry = entry.context(Exit::Configuration, self.root.display())?;
            if entry.file_name() == SETUP_MARKER || entry.file_name() == LOST_AND_FOUND {
                continue;
            }
            let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
            let path = entry.path();
            let removed = if is_folder {
                std::fs::remove_dir_all(&path)
            } else {
                std::fs::remove_file(&path)
            };
            removed.context(Exit::Configuration, path.display())?;
        }
        sync_dir(&self.root)
    }

    /// Removes the marker of a setup; it is left over if the node crashed right after the setup.
    pub fn clear_setup_marker(&self) {
        match std::fs::remove_file(self.root.join(SETUP_MARKER)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                tracing::warn!(%error, "node.setup: cannot remove the marker of an unfinished setup");
            }
            Ok(()) | Err(_) => {}
        }
    }

    /// Writes the keys and certificates of a new node.
    ///
    /// # Errors
    /// When they cannot be sealed or written.
    pub fn write_keys(
        &self,
        (master, sealing): (&MasterKey, &SealConfig),
        node_key_pkcs8: Vec<u8>,
        root_key: &RootKey,
        root_pem: &str,
        cluster: &CertificateWithKey,
    ) -> Result<(), Failure> {
        let sealed = master
            .seal(NODE_KEY_LABEL, &Secret::new(node_key_pkcs8))
            .context(Exit::Fault, "node key")?;
        write_file(&self.root.join("node.key"), &sealed)?;
        let sealed = root_key.wrap(master).context(Exit::Fault, "root key")?;
        write_file(&self.root.join("root.key"), &sealed)?;
        let sealing = serde_json::to_vec_pretty(sealing).context(Exit::Failed, SEAL_CONFIG_FILE)?;
        write_file(&self.root.join(SEAL_CONFIG_FILE), &sealing)?;
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(self.root.join("tls"))
            .context(Exit::Fault, "tls directory")?;
        self.replace_certificates(master, root_pem, cluster)
    }

    /// Replaces the trusted roots and this node's certificate. Each file changes atomically, the
    /// roots first, since the certificate depends on them.
    ///
    /// # Errors
    /// When they cannot be sealed or written.
    pub fn replace_certificates(
        &self,
        master: &MasterKey,
        roots_pem: &str,
        cluster: &CertificateWithKey,
    ) -> Result<(), Failure> {
        let both = Zeroizing::new([cluster.key_pem.as_str(), &cluster.certificate_pem].concat());
        let sealed = master
            .seal(CLUSTER_KEY_LABEL, &Secret::new(both.as_bytes().to_vec()))
            .context(Exit::Fault, CLUSTER_KEY_LABEL)?;
        replace_file(&self.tls_path("root.pem"), roots_pem.as_bytes())?;
        replace_file(&self.tls_path("cluster.key"), &sealed)?;
        replace_file(&self.tls_path("cluster.pem"), cluster.certificate_pem.as_bytes())?;
        sync_dir(&self.root.join("tls"))
    }

    /// The node's own key.
    ///
    /// # Errors
    /// When it is missing, or sealed with another master key.
    pub fn node_key(&self, master: &MasterKey) -> Result<NodeKey, Failure> {
        let path = self.root.join("node.key");
        let sealed = std::fs::read(&path).context(Exit::Fault, path.display())?;
        let opened = master.open(NODE_KEY_LABEL, &sealed).context(Exit::Fault, path.display())?;
        NodeKey::from_pkcs8(opened.expose_secret()).context(Exit::Fault, path.display())
    }

    /// The cluster's root key.
    ///
    /// # Errors
    /// When it is missing, or sealed with another master key.
    pub fn root_key(&self, master: &MasterKey) -> Result<RootKey, Failure> {
        let path = self.root.join("root.key");
        let wrapped = std::fs::read(&path).context(Exit::Fault, path.display())?;
        RootKey::unwrap(&wrapped, master).context(Exit::Fault, path.display())
    }

    /// How the directory is sealed.
    ///
    /// # Errors
    /// When `unseal.json` is damaged, or of another version.
    pub fn seal_config(&self) -> Result<SealConfig, Failure> {
        let path = self.root.join(SEAL_CONFIG_FILE);
        match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(SealConfig::by_key()),
            read => {
                let text = read.context(Exit::Fault, path.display())?;
                SealConfig::parse(&text).map_err(|error| match error {
                    SealConfigError::Damaged(detail) => damaged(&path, &detail),
                    SealConfigError::Version(_) => {
                        Failure::new(Exit::Fault, format!("{}: {error}", path.display()))
                    }
                })
            }
        }
    }

    /// The recovery shares that can unseal this node.
    ///
    /// # Errors
    /// When there are none.
    pub fn recovery_set(&self) -> Result<RecoverySet, Failure> {
        self.seal_config()?.recovery_set().ok_or_else(|| {
            let text = "no recovery shares cover this node; they do so only once it has run and \
                        reached a leader after `conclave cluster keys recovery create`";
            Failure::new(Exit::Refused, text)
        })
    }

    /// Replaces `unseal.json` with another description of the same master key.
    pub(crate) fn replace_seal_config(&self, sealing: &SealConfig) -> Result<(), Failure> {
        let text = serde_json::to_vec_pretty(sealing).context(Exit::Failed, SEAL_CONFIG_FILE)?;
        replace_file(&self.root.join(SEAL_CONFIG_FILE), &text)?;
        sync_dir(&self.root)
    }

    /// Checks that a master key belongs to this directory.
    ///
    /// # Errors
    /// When it does not; the text says what to do.
    pub fn check_master_key(&self, master: &MasterKey, by: &str) -> Result<(), Failure> {
        let Err(error) = self.root_key(master) else { return Ok(()) };
        let hint = match by {
            "passphrase" => "; the passphrase is incorrect for this node",
            "pkcs11" => "; the HSM or HSM key is not the one that sealed this node",
            _ => "",
        };
        Err(Failure::new(error.exit, format!("{}{hint}", error.message)))
    }

    /// All files that are sealed with the master key, and their labels.
    fn sealed_files(&self) -> [(PathBuf, &'static str); 3] {
        [
            (self.root.join("node.key"), NODE_KEY_LABEL),
            (self.root.join("root.key"), RootKey::LABEL),
            (self.tls_path("cluster.key"), CLUSTER_KEY_LABEL),
        ]
    }

    /// The trusted roots, PEM.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn root_pem(&self) -> Result<String, Failure> {
        let path = self.root_certificate();
        std::fs::read_to_string(&path).context(Exit::Fault, path.display())
    }

    /// This node's certificate, with its key.
    ///
    /// # Errors
    /// When it is missing, or sealed with another master key.
    pub fn cluster_certificate(&self, master: &MasterKey) -> Result<CertificateWithKey, Failure> {
        let path = self.tls_path("cluster.key");
        let sealed = std::fs::read(&path).context(Exit::Fault, path.display())?;
        let opened =
            master.open(CLUSTER_KEY_LABEL, &sealed).context(Exit::Fault, path.display())?;
        let both =
            std::str::from_utf8(opened.expose_secret()).context(Exit::Fault, path.display())?;
        let start = both.find(CERTIFICATE_HEADER).ok_or_else(|| {
            Failure::new(Exit::Fault, format!("{} contains no certificate", path.display()))
        })?;
        let (key_pem, certificate_pem) = both.split_at(start);
        Ok(CertificateWithKey {
            certificate_pem: certificate_pem.to_owned(),
            key_pem: Zeroizing::new(key_pem.to_owned()),
        })
    }

    fn is_empty(&self) -> bool {
        let mut entries = std::fs::read_dir(&self.root).into_iter().flatten();
        entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == LOST_AND_FOUND))
    }

    fn node_json(&self) -> PathBuf {
        self.root.join("node.json")
    }

    fn tls_path(&self, name: &str) -> PathBuf {
        self.root.join("tls").join(name)
    }
}

/// Writes a private file durably. It may overwrite the file of an interrupted setup; `node.json` is
/// written last and marks a complete node.
fn write_file(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let write = || -> std::io::Result<()> {
        let mut file = std::fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(path)?;
        file.write_all(bytes)?;
        file.sync_all()
    };
    write().context(Exit::Fault, path.display())
}

/// Replaces a private file atomically.
pub(crate) fn replace_file(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let beside = path.with_extension("new");
    write_file(&beside, bytes)?;
    std::fs::rename(&beside, path).context(Exit::Fault, path.display())
}

fn sync_dir(path: &Path) -> Result<(), Failure> {
    std::fs::File::open(path)
        .and_then(|folder| folder.sync_all())
        .context(Exit::Fault, path.display())
}

/// The failure for a file that cannot be read: what is wrong with it, and what to do.
fn damaged(path: &Path, detail: &dyn std::fmt::Display) -> Failure {
    let what = path.display().to_string();
    Failure::new(Exit::Fault, StorageError::corrupt(what, detail.to_string()).with_remedy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_node_json_or_unseal_json_is_refused_with_a_hint() {
        let dir = tempfile::tempdir().unwrap();
        let folder = NodeDir::new(dir.path());
        let damaged = [folder.node_json(), dir.path().join(SEAL_CONFIG_FILE)];
        for path in &damaged {
            std::fs::write(path, "{\"version\"z 1}").unwrap();
        }
        let refused = [folder.read_node("n1").err(), folder.seal_config().err()];
        for (refusal, path) in refused.into_iter().zip(damaged) {
            let text = refusal.unwrap().to_string();
            let file = path.file_name().unwrap().to_str().unwrap();
            assert!(text.contains(file) && text.contains("is damaged"), "{text}");
            assert!(text.contains("cluster seed --replace"), "{text}");
        }
    }
}
