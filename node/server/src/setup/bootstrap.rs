//! Creates a cluster: `conclave cluster init`. Generates the keys, the certificate authority and
//! the cluster certificate, starts a cluster of one node, and commits its first commands: that node
//! as a member, the feature level, the keyring, the certificates, and an account if requested.
//!
//! The first node's id is 1, the index of the first log entry. The id of every later member is the
//! index of the entry that admitted it, so no id is ever reused.

use std::time::Duration;

use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::command::Command;
use conclave_domain::model::keys::KeyCommand;
use conclave_domain::model::records::FIRST_NODE_ID;
use conclave_domain::model::recovery_set::RecoveryRecord;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::Clock;
use conclave_raft::NodeKey;
use conclave_storage::seal::{Cipher, Keyring, RootKey, Secret};
use conclave_storage::{Datadir, FailPoints};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::reinitialize::new_cluster_id;
use crate::admin::protocol::CreatedAccount;
use crate::cluster_ca::{issuer, plan};
use crate::config::Config;
use crate::data_dir::{NodeDir, NodeFile};
use crate::membership::members::{voter_in_log, voter_info};
use crate::membership::seed::SeedRole;
use crate::running_node::Core;
use crate::unseal;

/// How long the first election and the first commands may take.
const DEADLINE: Duration = Duration::from_secs(20);

/// The result of `cluster init`.
#[derive(Serialize, Deserialize)]
pub struct InitResult {
    /// The cluster.
    pub cluster_id: String,
    /// Id of this node.
    pub node_id: u64,
    /// Its name.
    pub name: String,
    /// PEM file with the root that clients trust.
    pub root_certificate: std::path::PathBuf,
    /// The account, if one was requested.
    pub account: Option<CreatedAccount>,
    /// The files with the recovery shares, if any were created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recovery_shares: Vec<std::path::PathBuf>,
}

impl InitResult {
    /// As text for people.
    pub fn to_text(&self, shares: Text, start_command: &str) -> Text {
        let Self { cluster_id, node_id, name, .. } = self;
        let text = Text::line(format_args!(
            "Created cluster {cluster_id}; this is node {node_id} ({name})."
        ))
        .then(format_args!("Root certificate for clients: {}", self.root_certificate.display()))
        .then(if self.recovery_shares.is_empty() {
            "Back up the key file, passphrase or HSM key separately from the data.".into()
        } else {
            shares
        })
        .then(format_args!("Start the node: {start_command}"));
        let Some(account) = &self.account else { return text };
        text.then(format_args!(
            "Account {}: log in as {} with this API key, which is shown only once:",
            account.account, account.login
        ))
        .then(Text::line(&account.api_key))
    }
}

/// Creates a cluster in the configured data directory. `passphrase` is set if a person typed it.
///
/// # Errors
/// When a node is set up there already, or a step fails. An interrupted setup can be run again.
pub async fn init(
    config: &Config,
    account: Option<&str>,
    passphrase: Option<Secret>,
    shares: Option<RecoveryRecord>,
) -> Result<InitResult, Failure> {
    let account = account.map(AccountName::new).transpose().context(Exit::Usage, "account")?;
    let data = &config.node.data;
    let folder = NodeDir::new(data);
    folder.ensure_not_set_up()?;
    folder.begin_setup()?;
    let datadir = Datadir::open(data, FailPoints::new()).context(Exit::Fault, "data directory")?;

    let now = SystemClock.now();
    let cluster_id = new_cluster_id()?;
    let (master, sealing) = unseal::create_master_key(config, passphrase).await?;
    let root_key = RootKey::generate().context(Exit::Fault, "root key")?;
    let (node_key, pkcs8) = NodeKey::generate().context(Exit::Fault, "node key")?;
    let hosts = plan::hosts(&config.api.url, &config.peer.advertise);
    let authority = issuer::create_authority(&cluster_id, &config.tls.names, &hosts, now)
        .context(Exit::Configuration, "tls.names")?;
    if let [root, .., own] = authority.as_slice() {
        let root_pem = &root.issued().certificate_pem;
        folder.write_keys((&master, &sealing), pkcs8, &root_key, root_pem, own.issued())?;
    }

    let node = NodeFile::new(
        cluster_id.clone(),
        FIRST_NODE_ID,
        config.node.name.clone(),
        SeedRole::Voter,
        Vec::new(),
    );
    let core = Core::start(config, &node, &datadir, &master, None).await?;
    let me = voter_info(config, node_key.public_key());
    let founding = async {
        core.raft.initialize(me.clone()).await.context(Exit::Failed, "first election")?;
        let member = voter_in_log(me);
        core.control.commit(Command::AdmitMember { token: None, member }).await?;
        // The leader would raise it too, but only after the first requests have been refused.
        let level = config.cluster.level_max;
        if level > 0 {
            core.control.commit(Command::RaiseLevel { level }).await?;
        }
        let keyring = Keyring::generate().context(Exit::Fault, "keyring")?;
        let wrapped = keyring.wrap(&root_key).context(Exit::Fault, "keyring")?;
        core.control.commit(Command::InstallKeyring { keyring: wrapped }).await?;
        let cipher = Cipher::new(&root_key, &keyring);
        let sealed = authority.iter().map(|certificate| certificate.seal(&cipher));
        let certificates = sealed.collect::<Result<_, _>>().context(Exit::Fault, "authority")?;
        core.control.commit(Command::InstallCertificates { certificates }).await?;
        if let Some(record) = shares {
            core.control.commit(Command::Keys(KeyCommand::ReplaceRecoverySet(record))).await?;
        }
        match account {
            None => Ok(None),
            Some(name) => create_account(&core.control, &cipher, name).await.map(Some),
        }
    };
    let account = timeout(DEADLINE, founding).await.unwrap_or_else(|_| {
        Err(Failure::new(
            Exit::Failed,
            format!("creating the cluster took longer than {DEADLINE:?}"),
        ))
    });
    core.stop().await;
    let account = account?;
    folder.write_node(&node)?;
    Ok(InitResult {
        cluster_id,
        node_id: FIRST_NODE_ID,
        name: config.node.name.clone(),
        root_certificate: folder.root_certificate(),
        account,
        recovery_shares: Vec::new(),
    })
}

/// Creates an account and returns its admin's API key, which is not stored in plaintext.
async fn create_account(
    control: &conclave_control::Control,
    cipher: &Cipher,
    name: AccountName,
) -> Result<CreatedAccount, Failure> {
    // Generating an RSA key takes about 100 ms and would block other tasks of this thread.
    let (command, key) = tokio::task::block_in_place(|| {
        conclave_api_core::credentials::api_keys::new_account(cipher, &name)
    })
    .context(Exit::Fault, "account")?;
    control.commit(command).await?;
    Ok(CreatedAccount {
        account: name.to_string(),
        login: "admin".to_owned(),
        api_key: key.to_string(),
    })
}
