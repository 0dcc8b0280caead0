//! The parts of `conclave backup rehearse` that open the restored node's data.

use conclave_api_core::credentials::api_keys::open_api_key;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::access::rbac::admin_role;
use conclave_domain::model::records::Sealed;
use conclave_domain::rules::mfa;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, RoleId};
use conclave_storage::backup::BackupError;
use conclave_storage::seal::Secret;
use conclave_storage::{Datadir, FailPoints, StateStore};
use zeroize::Zeroizing;

use crate::backup_store::read_everything;
use crate::config::Config;
use crate::data_dir::NodeDir;
use crate::startup::master_key::open_master_key;

/// What a restored node contains.
pub struct Contents {
    /// The number of values that were decrypted: secrets with all their versions, API keys and private keys.
    pub values: usize,
    /// The number of accounts.
    pub accounts: usize,
    /// A role and its API key for each account in which some role may log in from any address.
    pub logins: Vec<(RoleId, Zeroizing<String>)>,
    /// The audit record after those that an incomplete backup lacks.
    pub audit_start: Option<u64>,
}

/// Decrypts every value of a stopped node. Blocks.
///
/// # Errors
/// When a row or a value is damaged.
pub fn examine(
    config: &Config,
    passphrase: &Secret,
    missing_audit_records: Option<u64>,
) -> Result<Contents, Failure> {
    const DAMAGED: &str = "the restored data is damaged";
    let folder = NodeDir::new(&config.node.data);
    let root_key = folder.root_key(&open_master_key(&config.unseal, &folder, Some(passphrase))?)?;
    let datadir = Datadir::open(&config.node.data, FailPoints::new());
    let datadir = datadir.context(Exit::Fault, "data directory")?;
    let store = StateStore::open(&datadir).context(Exit::Fault, "storage")?;
    let read =
        read_everything(&store, &root_key, missing_audit_records).map_err(BackupError::in_contents);
    let (cipher, values) = read.context(Exit::Failed, DAMAGED)?;
    let missing = store.survey_segments().context(Exit::Failed, DAMAGED)?;
    let audit_start = missing.last().map(|numbers| numbers.end);
    store.read(|view| {
        let mut contents = Contents { values, audit_start, accounts: 0, logins: Vec::new() };
        for (account, _) in view.state.accounts() {
            contents.accounts += 1;
            if let Some((role, sealed)) = unrestricted_login(view.state, account) {
                let key = open_api_key(&cipher, &role, &sealed).map_err(|_| {
                    Failure::new(Exit::Failed, format!("{DAMAGED}: the API key of {role}"))
                })?;
                contents.logins.push((role, key));
            }
        }
        Ok(contents)
    })
}

/// Prefers `admin`, which is often restricted to the addresses of operators.
fn unrestricted_login(state: &State, account: &AccountName) -> Option<(RoleId, Sealed)> {
    let admin = admin_role(account);
    let others = state.resources_after(None).map(|(id, _)| id).filter(|id| id.account() == account);
    std::iter::once(&admin).chain(others).find_map(|role| {
        let credential = state.credential(role)?;
        let can_log_in = credential.restricted_to.is_empty()
            && !credential.is_disabled()
            && !mfa::is_required(state, role.into());
        can_log_in.then(|| (role.clone(), credential.api_key.clone()))
    })
}
