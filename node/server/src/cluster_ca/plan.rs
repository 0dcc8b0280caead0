//! Decides which certificates are due, from the state alone. Used by the leader's renewal job, by
//! nodes that load their certificate, and for issuing seeds.

use std::collections::BTreeSet;
use std::net::IpAddr;

use conclave_admin::names::is_valid_name;
pub use conclave_admin::names::is_valid_pattern;
use conclave_domain::model::cluster_ca::{
    CLUSTER_CA, CLUSTER_CERT, CSR_PREFIX, Certificate, CertificateKey, CertificateOrigin,
    CertificateRecord, FOLLOWER_PREFIX, ROOT_CA, RenewalStatus,
};
use conclave_domain::model::keys::Mark;
use conclave_domain::model::records::{ClusterMember, MemberRole};
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use conclave_x509::{Csr, file};

use super::retry::is_retry_due;
use super::template::LeafRole;

/// A signed CA, followed by its root, that waits for the operator to activate it. Its key stays with the CSR.
pub const PREPARED_CA: &str = "request/prepared-ca";

/// After this time a new root is used even if some members have not loaded it. They can still
/// verify certificates through the cross-certificate of the older root.
const ROOT_LOAD_DEADLINE_MS: i64 = 5 * 60_000;

/// The next step of certificate management.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertificateStep {
    /// Issue the next generation of a node certificate or an intermediate.
    Issue {
        /// Its name.
        name: String,
        /// The reason.
        reason: &'static str,
    },
    /// Publish a new root, for all members to load before it signs anything.
    PublishRoot,
    /// Issue all intermediates under this root.
    UseRoot(CertificateKey),
    /// Stop trusting this certificate.
    Retire(CertificateKey),
}

/// The certificates that members have reported as loaded.
pub trait LoadedByMembers {
    /// Whether the member trusts this root.
    fn trusts(&self, node: u64, root: &CertificateKey) -> bool;
    /// Whether the member presents this certificate.
    fn presents(&self, node: u64, certificate: &CertificateKey) -> bool;
}

/// The step that is due, if any. `configured` are the names in this node's configuration. A new root ends the trust in
/// the old one for good, so it is due by the `retention` time, which cannot jump.
pub fn next_step(
    state: &State,
    configured: &[String],
    acknowledged: &impl LoadedByMembers,
    now: Timestamp,
    retention: Timestamp,
) -> Option<CertificateStep> {
    let (newest_root, root) = state.newest_certificate(ROOT_CA)?;
    let in_rotation = state.certificates().filter(|(key, _)| key.name == ROOT_CA).count() > 1;
    if is_import_abandoned(state, now) {
        // The newest root cannot be retired, so it stays until the active one is replaced.
        let active = state.certificate_by_key(active_root(state)?)?;
        let is_due =
            renewal_reason(state, active, now, retention).is_some() && may_rotate_root(active);
        if is_due || root.renewal == RenewalStatus::Issuing {
            return Some(CertificateStep::PublishRoot);
        }
    } else if in_rotation {
        let cannot_finish = unused_root(state, now).is_none() && needs_new_root(state, now);
        if cannot_finish && root.renewal == RenewalStatus::Issuing {
            return Some(CertificateStep::PublishRoot);
        }
        if let Some(step) = rotation_step(state, newest_root, root, acknowledged, now) {
            return Some(step);
        }
    } else if renewal_reason(state, root, now, retention).is_some() && may_rotate_root(root) {
        return Some(CertificateStep::PublishRoot);
    }
    if let Some(done) = fulfilled_request(state) {
        return Some(CertificateStep::Retire(done));
    }
    if let Some((key, _)) = state.newest_certificate(PREPARED_CA)
        && prepared_import(state).is_none()
    {
        return Some(CertificateStep::Retire(key.clone()));
    }
    let issue =
        |key: &CertificateKey, reason| CertificateStep::Issue { name: key.name.clone(), reason };
    // Intermediates come first, because a node certificate needs a valid one.
    let (intermediates, leaves): (Vec<_>, Vec<_>) =
        issued_internally(state).partition(|(_, record)| is_intermediate(record));
    intermediates.into_iter().chain(leaves).find_map(|(key, record)| {
        // The backoff after such a failure would outlast the replacement of the signer.
        let cannot_sign = if is_intermediate(record) {
            active_root(state).is_some_and(|root| !is_valid_at(state, root, now))
        } else {
            is_ca_invalid(state, now)
        };
        if cannot_sign && record.renewal != RenewalStatus::Issuing {
            return None;
        }
        let is_early =
            record.renewal == RenewalStatus::Ready && now < record.certificate.not_before;
        let due =
            renewal_reason(state, record, now, now).or(is_early.then_some("it is not yet valid"));
        if is_intermediate(record) {
            return due.map(|reason| issue(key, reason));
        }
        let due = due.or_else(|| reissue_reason(state, key, record, configured, now));
        due.map(|reason| issue(key, reason))
    })
}

fn rotation_step(
    state: &State,
    newest: &CertificateKey,
    root: &CertificateRecord,
    acknowledged: &impl LoadedByMembers,
    now: Timestamp,
) -> Option<CertificateStep> {
    let members = || state.cluster_members().keys();
    let below = || state.certificates().filter(|(key, _)| key.name != ROOT_CA);
    let is_ours = root.certificate.origin == CertificateOrigin::Internal;
    if !below().any(|(_, record)| record.certificate.issuer.as_ref() == Some(newest)) {
        if prepared_root(state).is_some() || !is_valid_at(state, newest, now) {
            return None;
        }
        let everybody = members().all(|node| acknowledged.trusts(*node, newest));
        // There are no cross-certificates for external roots, so all members must have loaded them.
        let ours_alone = state
            .certificates()
            .filter(|(key, _)| key.name == ROOT_CA)
            .all(|(_, root)| root.certificate.origin == CertificateOrigin::Internal);
        // Waiting would only prolong the outage.
        let is_down = needs_new_root(state, now);
        let is_urgent = is_down || exposed_certificates(state).next().is_some();
        let is_late = (now.0 - root.installed_at.0).abs() >= ROOT_LOAD_DEADLINE_MS;
        let waited = if ours_alone { is_urgent || is_late } else { is_down && is_late };
        return (everybody || waited).then(|| CertificateStep::UseRoot(newest.clone()));
    }
    let mut spare = below().filter(|(key, record)| {
        let issuer = record.certificate.issuer.as_ref();
        !is_ours
            && key.name != CLUSTER_CA
            && is_intermediate(record)
            && issuer.is_some_and(|issuer| issuer != newest)
    });
    if let Some((key, _)) = spare.next() {
        return Some(CertificateStep::Retire(key.clone()));
    }
    // The old roots may go only when every certificate in use depends on the new one.
    let reissued = issued_internally(state)
        .filter(|(_, record)| !is_intermediate(record))
        .all(|(_, record)| is_of_newest_issuer(state, &record.certificate));
    let presented = members_behind(state, acknowledged).next().is_none();
    let oldest = state.certificates().map(|(key, _)| key).find(|key| key.name == ROOT_CA)?;
    (reissued && presented).then(|| CertificateStep::Retire(oldest.clone()))
}

/// The members that have not confirmed that they present their newest certificate.
pub fn members_behind<'a>(
    state: &'a State,
    acknowledged: &impl LoadedByMembers,
) -> impl Iterator<Item = &'a ClusterMember> {
    let behind = state.cluster_members().iter().filter(|(node, member)| {
        !presented_by(state, member).is_some_and(|(key, _)| acknowledged.presents(**node, key))
    });
    behind.map(|(_, member)| member)
}

/// Identifies the key of a certificate that the cluster has issued, because each one has a new key.
pub fn mark_of(record: &CertificateRecord) -> Option<Mark> {
    let Certificate { origin, chain_pem, .. } = &record.certificate;
    (*origin == CertificateOrigin::Internal).then(|| Mark::of(chain_pem.as_bytes()))
}

/// The certificates from before `keys rotate-all` that the cluster will replace without the operator.
pub fn exposed_certificates(state: &State) -> impl Iterator<Item = &CertificateKey> {
    let exposed = state.certificates().filter(|(_, record)| is_exposed(state, record));
    exposed.map(|(key, _)| key).filter(|key| prepared_root(state) != Some(key))
}

fn is_exposed(state: &State, record: &CertificateRecord) -> bool {
    state
        .compromise()
        .is_some_and(|latest| mark_of(record).is_some_and(|mark| latest.exposed.contains(&mark)))
}

/// The root that signed the cluster's CA.
pub fn active_root(state: &State) -> Option<&CertificateKey> {
    state.newest_certificate(CLUSTER_CA)?.1.certificate.issuer.as_ref()
}

/// A new root that waits for the operator to activate it. An external root cannot cross-sign it, so clients
/// must receive it first. The operator activates it by requesting the renewal of the external intermediate.
pub fn prepared_root(state: &State) -> Option<&CertificateKey> {
    let (key, root) = state.newest_certificate(ROOT_CA)?;
    let (_, ca) = state.newest_certificate(CLUSTER_CA)?;
    let leaves_external_ca = root.certificate.origin == CertificateOrigin::Internal
        && ca.certificate.origin == CertificateOrigin::Imported;
    (leaves_external_ca && ca.renewal == RenewalStatus::Ready).then_some(key)
}

/// The signed CA that waits for the operator to activate it, unless its CSR was replaced or fulfilled.
pub fn prepared_import(state: &State) -> Option<&Certificate> {
    let prepared = &state.newest_certificate(PREPARED_CA)?.1.certificate;
    let (_, request) = state.newest_certificate(&format!("{CSR_PREFIX}{CLUSTER_CA}"))?;
    let requested = Csr::read(request.certificate.chain_pem.as_bytes()).ok()?.public_key;
    let chain = file::certificates(prepared.chain_pem.as_bytes()).ok()?;
    (chain.first()?.public_key == requested && fulfilled_request(state).is_none())
        .then_some(prepared)
}

/// Whether the certificate exists, and is valid at that time.
pub fn is_valid_at(state: &State, key: &CertificateKey, now: Timestamp) -> bool {
    state.certificate_by_key(key).is_some_and(|record| {
        (record.certificate.not_before..record.certificate.not_after).contains(&now)
    })
}

/// Whether the cluster's CA or its root has expired or is not yet valid.
fn is_ca_invalid(state: &State, now: Timestamp) -> bool {
    let ca = state.newest_certificate(CLUSTER_CA).map(|(key, _)| key);
    ca.into_iter().chain(active_root(state)).any(|key| !is_valid_at(state, key, now))
}

/// Whether [`next_step`] may hold back a step, because the CA or the newest root is not valid.
pub fn has_invalid_signer(state: &State, now: Timestamp) -> bool {
    let newest_root = state.newest_certificate(ROOT_CA);
    is_ca_invalid(state, now) || newest_root.is_some_and(|(key, _)| !is_valid_at(state, key, now))
}

/// Whether the cluster has the key of this root, and the root is valid.
pub(super) fn can_sign_with(state: &State, root: &CertificateKey, now: Timestamp) -> bool {
    let origin = state.certificate_by_key(root).map(|record| record.certificate.origin);
    origin == Some(CertificateOrigin::Internal) && is_valid_at(state, root, now)
}

/// Whether the cluster's CA is not valid, and the cluster cannot issue another one under the same root.
pub fn needs_new_root(state: &State, now: Timestamp) -> bool {
    is_ca_invalid(state, now)
        && !active_root(state).is_some_and(|root| can_sign_with(state, root, now))
}

/// The newest root, if it is valid and has not signed the cluster's CA yet.
pub fn unused_root(state: &State, now: Timestamp) -> Option<&CertificateKey> {
    let (newest, _) = state.newest_certificate(ROOT_CA)?;
    let is_usable = is_valid_at(state, newest, now) && !is_import_abandoned(state, now);
    (active_root(state) != Some(newest) && is_usable).then_some(newest)
}

/// Whether the newest root was imported for a CA that was discarded, or became unusable, while it waited for the
/// members to trust that root.
pub(super) fn is_import_abandoned(state: &State, now: Timestamp) -> bool {
    let Some((newest, root)) = state.newest_certificate(ROOT_CA) else { return false };
    let is_waiting = || {
        let (key, request) = state.newest_certificate(&format!("{CSR_PREFIX}{CLUSTER_CA}"))?;
        let chain = file::certificates(request.certificate.chain_pem.as_bytes()).ok()?;
        Some(is_valid_at(state, key, now) && !has_exposed_key(state, chain.first()?))
    };
    root.certificate.origin == CertificateOrigin::Imported
        && active_root(state) != Some(newest)
        && is_waiting() != Some(true)
}

/// Whether the key of an imported certificate existed before `keys rotate-all`.
pub(super) fn has_exposed_key(state: &State, certificate: &conclave_x509::Certificate) -> bool {
    let mark = Mark::of(certificate.public_key.der());
    state.compromise().is_some_and(|latest| latest.exposed.contains(&mark))
}

/// External roots are replaced only on request.
fn may_rotate_root(root: &CertificateRecord) -> bool {
    root.certificate.origin == CertificateOrigin::Internal || root.renewal == RenewalStatus::Issuing
}

/// A signing request whose certificate is already the cluster's intermediate.
pub(super) fn fulfilled_request(state: &State) -> Option<CertificateKey> {
    let (key, request) = state.newest_certificate(&format!("{CSR_PREFIX}{CLUSTER_CA}"))?;
    let (_, signed) = state.newest_certificate(CLUSTER_CA)?;
    let (request, signed) = (&request.certificate.chain_pem, &signed.certificate.chain_pem);
    // The row holds the CSR, or the signed chain if that had to wait for its root to be trusted.
    let is_fulfilled = request == signed
        || Csr::read(request.as_bytes()).ok()?.public_key
            == file::certificates(signed.as_bytes()).ok()?.first()?.public_key;
    is_fulfilled.then(|| key.clone())
}

/// The certificates that the cluster itself signed, without its roots.
fn issued_internally(state: &State) -> impl Iterator<Item = (&CertificateKey, &CertificateRecord)> {
    state.certificates().filter(|(key, record)| {
        key.name != ROOT_CA && record.certificate.origin == CertificateOrigin::Internal
    })
}

/// Whether a root signed it directly.
fn is_intermediate(record: &CertificateRecord) -> bool {
    record.certificate.issuer.as_ref().is_some_and(|issuer| issuer.name == ROOT_CA)
}

fn is_of_newest_issuer(state: &State, certificate: &Certificate) -> bool {
    let Some(issuer) = &certificate.issuer else { return false };
    state.newest_certificate(&issuer.name).is_some_and(|(newest, _)| newest == issuer)
}

fn renewal_reason(
    state: &State,
    record: &CertificateRecord,
    now: Timestamp,
    aged_until: Timestamp,
) -> Option<&'static str> {
    match &record.renewal {
        RenewalStatus::Issuing => Some("renewal was requested"),
        RenewalStatus::Failed { retry_at, .. } if is_retry_due(*retry_at, now) => {
            Some("retrying a failed renewal")
        }
        RenewalStatus::Ready if is_exposed(state, record) => Some("its key was exposed"),
        RenewalStatus::Ready if aged_until >= record.certificate.renew_at => Some("renewal is due"),
        RenewalStatus::Failed { .. } | RenewalStatus::Ready => None,
    }
}

fn reissue_reason(
    state: &State,
    key: &CertificateKey,
    record: &CertificateRecord,
    configured: &[String],
    now: Timestamp,
) -> Option<&'static str> {
    if matches!(record.renewal, RenewalStatus::Failed { retry_at, .. } if !is_retry_due(retry_at, now))
    {
        return None;
    }
    let certificate = &record.certificate;
    if !is_of_newest_issuer(state, certificate) {
        return Some("its issuer was replaced");
    }
    let requirements = leaf_requirements(state, &key.name, certificate, configured);
    if requirements.names.iter().any(|name| !certificate.names.contains(name)) {
        return Some("a required name is missing");
    }
    (requirements.holders != certificate.key_holders)
        .then_some("the members that hold its key have changed")
}

/// What a leaf certificate must contain.
#[derive(Debug, PartialEq, Eq)]
pub struct LeafRequirements {
    /// All names, the common name first.
    pub names: Vec<String>,
    /// Those from the configuration.
    pub configured: Vec<String>,
    /// The ids of the members that present it.
    pub holders: Vec<u64>,
    /// Their role.
    pub role: LeafRole,
}

/// What the leaf of that name must contain now.
pub fn leaf_requirements(
    state: &State,
    name: &str,
    certificate: &Certificate,
    configured: &[String],
) -> LeafRequirements {
    let role = if name.starts_with(FOLLOWER_PREFIX) { LeafRole::Follower } else { LeafRole::Voter };
    // The leader's configuration has the load balancer of the voters, not those of follower groups.
    let added = if name == CLUSTER_CERT { configured } else { &[] };
    let holders: Vec<(&u64, &ClusterMember)> = state
        .cluster_members()
        .iter()
        .filter(|(_, member)| presented_by(state, member).is_some_and(|(key, _)| key.name == name))
        .collect();
    let hosts: BTreeSet<String> = holders
        .iter()
        .flat_map(|(_, member)| hosts(&member.api_url, &member.peer_address))
        .collect();
    // The first name becomes the common name. A leader without `tls.names` adds only its own hosts,
    // which must not change that.
    let configured = if added.iter().all(|name| hosts.contains(name)) {
        union(&certificate.configured_names, added)
    } else {
        union(added, &certificate.configured_names)
    };
    LeafRequirements {
        names: union(&configured, &hosts.into_iter().collect::<Vec<_>>()),
        configured,
        holders: holders.into_iter().map(|(id, _)| *id).collect(),
        role,
    }
}

/// A follower without a group has a certificate that is named after the node, which is rarely a name that clients use.
/// Moves its first fully qualified DNS name to the front, where it becomes the common name.
pub(super) fn prefer_dns_name(certificate: &str, nodes: &[String], names: &mut [String]) {
    let group = certificate.strip_prefix(FOLLOWER_PREFIX);
    let is_ungrouped = nodes.iter().any(|node| Some(node.as_str()) == group);
    let is_qualified = |name: &String| {
        name.contains('.') && !name.starts_with('*') && name.parse::<IpAddr>().is_err()
    };
    if is_ungrouped && let Some(position) = names.iter().position(is_qualified) {
        names[..=position].rotate_right(1);
    }
}

/// The certificate of a member: for a follower the one that lists it, if any, else the cluster
/// certificate.
pub fn presented_by<'a>(
    state: &'a State,
    member: &ClusterMember,
) -> Option<(&'a CertificateKey, &'a CertificateRecord)> {
    presented_as(state, member.role, &member.name)
}

/// As [`presented_by`], for a node that may not be a member yet.
pub fn presented_as<'a>(
    state: &'a State,
    role: MemberRole,
    node: &str,
) -> Option<(&'a CertificateKey, &'a CertificateRecord)> {
    let promised = |record: &CertificateRecord| {
        record.certificate.nodes.iter().any(|promised| promised == node)
    };
    let own = state
        .certificates()
        .filter(|(key, _)| role == MemberRole::Follower && key.name.starts_with(FOLLOWER_PREFIX))
        .filter(|(_, record)| promised(record))
        .last();
    own.or_else(|| state.newest_certificate(CLUSTER_CERT))
}

/// The trusted roots, oldest first: PEM.
pub fn roots_pem(state: &State) -> String {
    let roots = state.certificates().filter(|(key, _)| key.name == ROOT_CA);
    roots.map(|(_, record)| record.certificate.chain_pem.as_str()).collect()
}

/// The hosts in a member's addresses that are valid in a certificate.
pub fn hosts(api_url: &str, peer_address: &str) -> Vec<String> {
    let authority = api_url.split_once("://").map_or(api_url, |(_, rest)| rest);
    let authority = authority.split('/').next().unwrap_or_default();
    let names = [authority, peer_address].into_iter().map(host).filter(|name| is_valid_name(name));
    names.map(str::to_ascii_lowercase).collect()
}

fn host(address: &str) -> &str {
    let bare = match address.rsplit_once(':') {
        _ if address.parse::<IpAddr>().is_ok() => address,
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => address,
    };
    bare.trim_start_matches('[').trim_end_matches(']')
}

fn union(first: &[String], more: &[String]) -> Vec<String> {
    let mut names = first.to_vec();
    for name in more {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::effect::{Effect, Row, RowKey};
    use conclave_domain::model::feature_level::NEWEST;
    use conclave_domain::model::records::Sealed;

    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000);
    const LATER: Timestamp = Timestamp(2_000_000);

    fn key(name: &str, generation: u32) -> CertificateKey {
        CertificateKey { name: name.to_owned(), generation }
    }

    fn put(state: &mut State, key: CertificateKey, issuer: Option<CertificateKey>) {
        let is_leaf = key.name == CLUSTER_CERT || key.name.starts_with(FOLLOWER_PREFIX);
        let names = if is_leaf { vec!["lb".to_owned(), "n1".to_owned()] } else { Vec::new() };
        let certificate = Certificate {
            origin: CertificateOrigin::Internal,
            issuer,
            chain_pem: String::new(),
            key: Sealed(Vec::new()),
            configured_names: names.iter().take(1).cloned().collect(),
            names,
            nodes: Vec::new(),
            key_holders: if key.name == CLUSTER_CERT { vec![1] } else { Vec::new() },
            not_before: Timestamp(0),
            not_after: Timestamp(3_000_000),
            renew_at: LATER,
        };
        let record =
            CertificateRecord { certificate, installed_at: NOW, renewal: RenewalStatus::Ready };
        state.apply(&Effect::put(Row::Certificate(key, record)));
    }

    fn member(state: &mut State, id: u64, name: &str, role: MemberRole) {
        let member = ClusterMember {
            name: name.to_owned(),
            role,
            node_key: [1; 32],
            peer_address: format!("{name}:7443"),
            api_url: format!("https://{name}:8443"),
        };
        state.apply(&Effect::put(Row::Member(id, member)));
    }

    fn new_cluster() -> State {
        let mut state = State::from_rows(vec![Row::Level(NEWEST)]);
        put(&mut state, key(ROOT_CA, 1), None);
        put(&mut state, key(CLUSTER_CA, 1), Some(key(ROOT_CA, 1)));
        put(&mut state, key(CLUSTER_CERT, 1), Some(key(CLUSTER_CA, 1)));
        member(&mut state, 1, "n1", MemberRole::Voter);
        state
    }

    /// Answers every question with the same value.
    struct Always(bool);

    impl LoadedByMembers for Always {
        fn trusts(&self, _: u64, _: &CertificateKey) -> bool {
            self.0
        }
        fn presents(&self, _: u64, _: &CertificateKey) -> bool {
            self.0
        }
    }

    fn step(state: &State, now: Timestamp) -> Option<CertificateStep> {
        next_step(state, &["lb".to_owned()], &Always(true), now, now)
    }

    fn mark(state: &mut State, key: &CertificateKey, condition: RenewalStatus) {
        let record = CertificateRecord {
            renewal: condition,
            ..state.certificate_by_key(key).unwrap().clone()
        };
        state.apply(&Effect::put(Row::Certificate(key.clone(), record)));
    }

    /// Replaces generation 1 with generation 2.
    fn replace(state: &mut State, name: &str, issuer: CertificateKey) {
        state.apply(&Effect::Delete(RowKey::Certificate(key(name, 1))));
        put(state, key(name, 2), Some(issuer));
    }

    fn issue(name: &str, reason: &'static str) -> CertificateStep {
        CertificateStep::Issue { name: name.to_owned(), reason }
    }

    #[test]
    fn new_or_empty_cluster_has_no_step_due() {
        assert_eq!(step(&new_cluster(), NOW), None);
        assert_eq!(step(&State::new(), NOW), None);
    }

    #[test]
    fn added_or_replaced_voter_causes_a_new_cluster_certificate() {
        let mut state = new_cluster();
        member(&mut state, 5, "n2", MemberRole::Voter);
        assert_eq!(step(&state, NOW), Some(issue(CLUSTER_CERT, "a required name is missing")));
        let requirements = leaf_requirements(
            &state,
            CLUSTER_CERT,
            &state.newest_certificate(CLUSTER_CERT).unwrap().1.certificate,
            &["lb".to_owned(), "other".to_owned()],
        );
        assert_eq!(requirements.names, ["lb", "other", "n1", "n2"]);
        let renamed = ["other".to_owned()];
        let certificate = &state.newest_certificate(CLUSTER_CERT).unwrap().1.certificate;
        let requirements = super::leaf_requirements(&state, CLUSTER_CERT, certificate, &renamed);
        assert_eq!(requirements.names, ["other", "lb", "n1", "n2"]);
        assert_eq!(
            (requirements.holders.as_slice(), requirements.role),
            (&[1, 5][..], LeafRole::Voter)
        );

        let mut state = new_cluster();
        member(&mut state, 5, "n1", MemberRole::Voter);
        assert_eq!(
            step(&state, NOW),
            Some(issue(CLUSTER_CERT, "the members that hold its key have changed"))
        );
    }

    #[test]
    fn follower_presents_the_certificate_that_lists_it() {
        let mut state = new_cluster();
        let group = key("follower/readers", 1);
        put(&mut state, group.clone(), Some(key(CLUSTER_CA, 1)));
        let mut record = state.certificate_by_key(&group).unwrap().clone();
        record.certificate.nodes = vec!["f1".to_owned()];
        state.apply(&Effect::put(Row::Certificate(group.clone(), record)));
        let presents = |role, name| presented_as(&state, role, name).unwrap().0.name.clone();
        assert_eq!(presents(MemberRole::Follower, "f1"), group.name);
        assert_eq!(presents(MemberRole::Follower, "f2"), CLUSTER_CERT);
        assert_eq!(presents(MemberRole::Voter, "f1"), CLUSTER_CERT);
        member(&mut state, 9, "f1", MemberRole::Follower);
        assert_eq!(step(&state, NOW), Some(issue(&group.name, "a required name is missing")));
    }

    #[test]
    fn due_or_requested_certificates_are_renewed_and_failed_ones_wait() {
        let mut state = new_cluster();
        assert_eq!(step(&state, LATER), Some(CertificateStep::PublishRoot));
        mark(&mut state, &key(CLUSTER_CERT, 1), RenewalStatus::Issuing);
        assert_eq!(step(&state, NOW), Some(issue(CLUSTER_CERT, "renewal was requested")));
        let failed = |next_try| RenewalStatus::Failed {
            reason: String::new(),
            attempts: 1,
            retry_at: next_try,
        };
        mark(&mut state, &key(CLUSTER_CERT, 1), failed(LATER));
        member(&mut state, 5, "n2", MemberRole::Voter);
        assert_eq!(step(&state, NOW), None);
        mark(&mut state, &key(CLUSTER_CERT, 1), failed(NOW));
        assert_eq!(step(&state, NOW), Some(issue(CLUSTER_CERT, "retrying a failed renewal")));
    }

    #[test]
    fn root_rotation_publishes_then_uses_then_retires() {
        let mut state = new_cluster();
        mark(&mut state, &key(ROOT_CA, 1), RenewalStatus::Issuing);
        assert_eq!(step(&state, NOW), Some(CertificateStep::PublishRoot));
        put(&mut state, key(ROOT_CA, 2), None);
        assert_eq!(next_step(&state, &[], &Always(false), NOW, NOW), None);
        let waited = Timestamp(NOW.0 + ROOT_LOAD_DEADLINE_MS);
        assert_eq!(
            next_step(&state, &[], &Always(false), waited, waited),
            Some(CertificateStep::UseRoot(key(ROOT_CA, 2)))
        );
        assert_eq!(step(&state, NOW), Some(CertificateStep::UseRoot(key(ROOT_CA, 2))));
        replace(&mut state, CLUSTER_CA, key(ROOT_CA, 2));
        let followed = "its issuer was replaced";
        assert_eq!(step(&state, NOW), Some(issue(CLUSTER_CERT, followed)));
        replace(&mut state, CLUSTER_CERT, key(CLUSTER_CA, 2));
        assert_eq!(next_step(&state, &[], &Always(false), waited, waited), None);
        assert_eq!(step(&state, NOW), Some(CertificateStep::Retire(key(ROOT_CA, 1))));
    }

    #[test]
    fn expired_root_is_replaced_on_request_but_not_because_of_the_clocks() {
        let expired = Timestamp(4_000_000);
        for roots in [1, 2] {
            let mut state = new_cluster();
            put(&mut state, key(ROOT_CA, roots), None);
            assert!(needs_new_root(&state, expired) && !needs_new_root(&state, NOW));
            assert_eq!(next_step(&state, &[], &Always(true), expired, NOW), None);
            mark(&mut state, &key(ROOT_CA, roots), RenewalStatus::Issuing);
            let step = next_step(&state, &[], &Always(true), expired, NOW);
            assert_eq!(step, Some(CertificateStep::PublishRoot));
        }
    }

    #[test]
    fn hosts_returns_only_valid_certificate_names() {
        let cases = [
            ("https://n1.example.com:8443", "10.0.0.1:7443", &["n1.example.com", "10.0.0.1"][..]),
            ("https://[::1]:8443/api", "n2:7443", &["::1", "n2"]),
            ("https://0.0.0.0:8443", "N3", &["n3"]),
            ("https://spa ce", "", &[]),
        ];
        for (url, peer, expected) in cases {
            assert_eq!(hosts(url, peer), expected, "{url} {peer}");
        }
    }
}
