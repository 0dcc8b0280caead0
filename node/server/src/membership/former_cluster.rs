//! What a recovered node remembers of its former cluster, in order to fence the other members.

use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::digest::{hex, sha256, unhex_vec};
use conclave_domain::types::time::Timestamp;
use conclave_raft::NodeKey;
use conclave_raft::node::resume::Moment;
use conclave_storage::seal::{MasterKey, Secret};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::cluster_ca::CertificateWithKey;

const LABEL: &str = "the key of the former cluster's certificate";

/// `former-cluster.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FormerCluster {
    pub(crate) cluster_id: String,
    /// The name that its members expect in a peer's certificate.
    pub(crate) peer_name: String,
    /// Only earlier releases read it.
    pub(crate) recovered_at: Timestamp,
    /// The same moment by a clock that nobody can set. Earlier releases did not save it.
    #[serde(default)]
    pub(crate) recovered_in: Option<Boot>,
    /// The last index of its log that this node had applied. Earlier releases did not save it.
    #[serde(default)]
    pub(crate) applied: u64,
    /// The members that are not known to be fenced.
    pub(crate) members: Vec<FormerMember>,
    /// For when this cluster has a root that the members do not know. Earlier releases did not save it.
    #[serde(default)]
    pub(crate) certificate: Option<FormerCertificate>,
    /// Why it has refused to be fenced. Its members then get no further notice.
    #[serde(default)]
    pub(crate) refusal: Option<String>,
}

/// What this node presented and trusted before the recovery.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FormerCertificate {
    pub(crate) roots_pem: String,
    chain_pem: String,
    /// In hexadecimal.
    sealed_key: String,
}

impl FormerCertificate {
    pub(crate) fn seal(
        node_key: &NodeKey,
        roots_pem: String,
        own: CertificateWithKey,
    ) -> Result<Self, Failure> {
        let key = Secret::new(own.key_pem.as_bytes().to_vec());
        let sealed = sealing_key(node_key)?.seal(LABEL, &key).context(Exit::Fault, LABEL)?;
        Ok(Self { roots_pem, chain_pem: own.certificate_pem, sealed_key: hex(&sealed) })
    }

    pub(crate) fn open(&self, node_key: &NodeKey) -> Result<CertificateWithKey, Failure> {
        let sealed = unhex_vec(&self.sealed_key).unwrap_or_default();
        let key = sealing_key(node_key)?.open(LABEL, &sealed).context(Exit::Fault, LABEL)?;
        let key_pem = str::from_utf8(key.expose_secret()).context(Exit::Fault, LABEL)?.to_owned();
        Ok(CertificateWithKey { certificate_pem: self.chain_pem.clone(), key_pem: key_pem.into() })
    }
}

/// Derived from the node key, which is never replaced, unlike the master key. Ed25519 signatures are deterministic, and
/// this one never leaves the node.
fn sealing_key(node_key: &NodeKey) -> Result<MasterKey, Failure> {
    let signature = Zeroizing::new(node_key.sign(LABEL.as_bytes()));
    MasterKey::from_secret(&Secret::new(sha256(&*signature).to_vec())).context(Exit::Fault, LABEL)
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormerMember {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) peer_address: String,
    /// Earlier releases did not save it.
    #[serde(default)]
    pub(crate) node_key: Option<[u8; 32]>,
}

/// A boot of a machine, and a time after it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Boot {
    id: String,
    uptime: Duration,
}

impl From<Moment> for Boot {
    fn from(moment: Moment) -> Self {
        Self { id: moment.boot_id, uptime: moment.uptime }
    }
}

impl FormerCluster {
    /// The time since the recovery, unless the machine was rebooted. The wall clock cannot stand in: the old cluster
    /// refuses a real recovery if this is too short, and is fenced by a copy if it is too long.
    pub(crate) fn age(&self, now: &Boot) -> Option<Duration> {
        let then = self.recovered_in.as_ref().filter(|then| then.id == now.id)?;
        Some(now.uptime.saturating_sub(then.uptime))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_opens_with_the_node_key_alone() {
        let [own, other] = [(); 2].map(|()| NodeKey::generate().unwrap().0);
        let issued = CertificateWithKey {
            certificate_pem: "chain".to_owned(),
            key_pem: "private".to_owned().into(),
        };
        let kept = FormerCertificate::seal(&own, String::new(), issued).unwrap();
        assert_eq!(*kept.open(&own).unwrap().key_pem, "private");
        assert!(kept.open(&other).is_err());
    }

    #[test]
    fn age_is_unknown_after_a_reboot() {
        let seconds = Duration::from_secs;
        let boot = |id: &str, uptime| Boot { id: id.to_owned(), uptime: seconds(uptime) };
        let former = FormerCluster {
            cluster_id: String::new(),
            peer_name: String::new(),
            recovered_at: Timestamp(1_000_000),
            recovered_in: Some(boot("first", 100)),
            applied: 0,
            members: Vec::new(),
            certificate: None,
            refusal: None,
        };
        assert_eq!(former.age(&boot("first", 160)), Some(seconds(60)));
        assert_eq!(former.age(&boot("second", 9000)), None);
    }
}
