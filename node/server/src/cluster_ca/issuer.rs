//! Issues certificates with the keys in the cluster's state, and opens private keys.

use std::net::IpAddr;

use conclave_domain::model::cluster_ca::{
    BALANCER_PREFIX, CLUSTER_CA, CLUSTER_CERT, CSR_PREFIX, Certificate, CertificateKey,
    CertificateOrigin, EDGE_PREFIX, FOLLOWER_PREFIX, ROOT_CA,
};
use conclave_domain::model::feature_level;
use conclave_domain::model::records::{FIRST_NODE_ID, MemberRole};
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use conclave_storage::seal::Cipher;
use conclave_x509::to_pem;
use zeroize::Zeroizing;

use super::authority::{Authority, CertificateWithKey, cross_sign, make_request, make_root};
use super::check::{check_host, parse_chain, path_of_ca};
use super::error::{CertificateError, refused};
use super::import::{self, ImportedAuthority, ImportedCertificate};
pub use super::new_certificate::NewCertificate;
use super::node_names::choose_peer_name;
use super::plan::{self, CertificateStep, LeafRequirements, PREPARED_CA};
use super::template::{LeafNames, LeafRole, PEER_DOMAIN, Validity, ca_subject, peer_name};

/// The intermediates, by purpose: certificates of nodes, edge certificates, workloads.
const INTERMEDIATES: [&str; 3] = [CLUSTER_CA, "edge-ca", "workload-ca"];

/// The certificate of a load balancer cannot be revoked, so it must expire.
const BALANCER_DAYS_MAX: u16 = 365;

/// Whether a certificate for `name` would let its holder pose, to another machine, as the server `taken`.
fn is_same_server(taken: &str, name: &str) -> bool {
    if let (Ok(taken), Ok(address)) = (taken.parse::<IpAddr>(), name.parse::<IpAddr>()) {
        return taken.to_canonical() == address.to_canonical() && !address.is_loopback();
    }
    let [taken, name] = [taken, name].map(|one| one.trim_end_matches('.'));
    taken.eq_ignore_ascii_case(name) && !name.eq_ignore_ascii_case("localhost")
}

fn first_generation(name: &str) -> CertificateKey {
    CertificateKey { name: name.to_owned(), generation: 1 }
}

pub(crate) fn validity_of(certificate: &Certificate) -> Validity {
    Validity { not_before: certificate.not_before, not_after: certificate.not_after }
}

/// The authority of a new cluster and the first node's certificate, in the order of their
/// installation: the root first, the cluster certificate last.
///
/// # Errors
/// When a name is invalid in a certificate.
pub fn create_authority(
    cluster_id: &str,
    configured: &[String],
    hosts: &[String],
    now: Timestamp,
) -> Result<Vec<NewCertificate>, CertificateError> {
    let life = Validity::of_root(now);
    let root = make_root(cluster_id, 1, life)?;
    let mut certificates =
        vec![NewCertificate::authority(first_generation(ROOT_CA), None, root.clone(), life)];
    let life = Validity::of_intermediate(now);
    let signer = Authority::new(&root, &root.certificate_pem, now)?;
    for name in INTERMEDIATES {
        let issued = signer.make_intermediate(ca_subject(cluster_id, name, 1), "", life)?;
        certificates.push(NewCertificate::authority(
            first_generation(name),
            Some(first_generation(ROOT_CA)),
            issued,
            life,
        ));
    }
    let mut names = configured.to_vec();
    for host in hosts {
        if !names.contains(host) {
            names.push(host.clone());
        }
    }
    let life = Validity::of_leaf(now);
    let leaf = LeafNames {
        cluster_id,
        role: LeafRole::Voter,
        hosts: &names,
        peer_name: &peer_name(cluster_id),
    };
    let issued = Authority::new(&certificates[1].issued, &root.certificate_pem, now)?
        .make_leaf(&leaf, life)?;
    certificates.push(NewCertificate {
        key: first_generation(CLUSTER_CERT),
        origin: CertificateOrigin::Internal,
        issuer: Some(first_generation(CLUSTER_CA)),
        issued,
        life,
        names,
        configured: configured.to_vec(),
        nodes: Vec::new(),
        holders: vec![FIRST_NODE_ID],
    });
    Ok(certificates)
}

/// Issues certificates from the keys and names in the state.
pub struct ClusterIssuer<'a> {
    /// The cluster.
    pub cluster_id: &'a str,
    /// The state.
    pub state: &'a State,
    /// Opens the private keys.
    pub cipher: &'a Cipher,
    /// The current time.
    pub now: Timestamp,
}

impl ClusterIssuer<'_> {
    /// The certificate with its private key.
    ///
    /// # Errors
    /// When it is missing, or its key cannot be opened.
    pub fn open(&self, key: &CertificateKey) -> Result<CertificateWithKey, CertificateError> {
        let record = self.state.certificate_by_key(key);
        let record = record.ok_or_else(|| not_found(&key.to_string()))?;
        open(self.cipher, key, &record.certificate)
    }

    /// The certificates that a step installs.
    ///
    /// # Errors
    /// As [`Self::next_generation`].
    pub fn for_step(
        &self,
        step: &CertificateStep,
        configured: &[String],
    ) -> Result<Vec<NewCertificate>, CertificateError> {
        match step {
            CertificateStep::Issue { name, .. } => {
                Ok(vec![self.next_generation(name, configured)?])
            }
            CertificateStep::PublishRoot => Ok(vec![self.next_root()?]),
            CertificateStep::UseRoot(key) => self.use_root(key),
            CertificateStep::Retire(_) => Ok(Vec::new()),
        }
    }

    /// Issues the next generation of a leaf or an intermediate.
    ///
    /// # Errors
    /// When the signer's key cannot be opened or the signer has expired, or a name is invalid.
    pub fn next_generation(
        &self,
        name: &str,
        configured: &[String],
    ) -> Result<NewCertificate, CertificateError> {
        let (key, record) = self.state.newest_certificate(name).ok_or_else(|| not_found(name))?;
        let key = CertificateKey { generation: key.generation + 1, ..key.clone() };
        if record.certificate.issuer.as_ref().is_some_and(|issuer| issuer.name == ROOT_CA) {
            let root = self.active_root()?;
            return self.intermediate(key, root, &links_of(&record.certificate.chain_pem)?);
        }
        let requirements = self.requirements(name, &record.certificate, configured)?;
        self.leaf(key, requirements, record.certificate.nodes.clone())
    }

    /// Issues the next generation of a node certificate without one of its names.
    ///
    /// # Errors
    /// When the certificate does not have the name, or still needs it.
    pub fn without_name(
        &self,
        name: &str,
        host: &str,
        configured: &[String],
    ) -> Result<NewCertificate, CertificateError> {
        let found = self
            .state
            .newest_certificate(name)
            .filter(|_| name == CLUSTER_CERT || name.starts_with(FOLLOWER_PREFIX));
        let Some((key, record)) = found else {
            return refused(format!(
                "{name:?} is not a node certificate; use cluster or follower/GROUP"
            ));
        };
        let mut certificate = record.certificate.clone();
        let is_host = |known: &String| known.eq_ignore_ascii_case(host);
        if !certificate.names.iter().any(is_host) {
            return refused(format!(
                "{name} does not have the name {host:?}; its names are {}",
                certificate.names.join(", ")
            ));
        }
        certificate.configured_names.retain(|known| !is_host(known));
        let requirements = self.requirements(name, &certificate, configured)?;
        if requirements.configured.iter().any(is_host) {
            return refused(format!(
                "{host} is in tls.names; remove it from that setting on every voter, run \
                 conclave cluster config reload, and try again"
            ));
        }
        if requirements.names.iter().any(is_host) {
            return refused(format!(
                "{host} is the address of a member; remove that member, and join it again with another address"
            ));
        }
        if requirements.names.is_empty() {
            return refused(format!(
                "{host} is the only name of {name}, and a certificate needs at least one"
            ));
        }
        self.leaf(
            CertificateKey { generation: key.generation + 1, ..key.clone() },
            requirements,
            certificate.nodes,
        )
    }

    /// Earlier versions could store a name that the CA does not permit. It is not carried over.
    fn requirements(
        &self,
        name: &str,
        certificate: &Certificate,
        configured: &[String],
    ) -> Result<LeafRequirements, CertificateError> {
        let (_, ca) =
            self.state.newest_certificate(CLUSTER_CA).ok_or_else(|| not_found(CLUSTER_CA))?;
        let path = path_of_ca(&plan::roots_pem(self.state), &ca.certificate.chain_pem, self.now)?;
        let mut certificate = certificate.clone();
        certificate.configured_names.retain(|host| check_host(&path, host).is_ok());
        Ok(plan::leaf_requirements(self.state, name, &certificate, configured))
    }

    /// The certificate for a follower: none if the newest one of its group already lists the node
    /// and the names, else the next generation, which does.
    ///
    /// # Errors
    /// As [`Self::next_generation`].
    pub fn follower_certificate(
        &self,
        node: &str,
        group: &str,
        names: &[String],
    ) -> Result<Option<NewCertificate>, CertificateError> {
        let name = format!("{FOLLOWER_PREFIX}{group}");
        let before = self.state.newest_certificate(&name);
        let mut configured = vec![group.to_owned()];
        let mut nodes = Vec::new();
        let mut holders = Vec::new();
        if let Some((_, record)) = before {
            let certificate = &record.certificate;
            let is_promised = certificate.nodes.iter().any(|promised| promised == node);
            if is_promised && names.iter().all(|name| certificate.names.contains(name)) {
                return Ok(None);
            }
            nodes.clone_from(&certificate.nodes);
            configured.clone_from(&certificate.configured_names);
            holders.clone_from(&certificate.key_holders);
        }
        if !nodes.iter().any(|known| known == node) {
            nodes.push(node.to_owned());
        }
        for name in names {
            if !configured.contains(name) {
                configured.push(name.clone());
            }
        }
        let carried = before.map_or(&[][..], |(_, record)| record.certificate.names.as_slice());
        let mut all = configured.clone();
        all.extend(carried.iter().filter(|name| !configured.contains(name)).cloned());
        let generation = before.map_or(0, |(key, _)| key.generation) + 1;
        let requirements =
            LeafRequirements { names: all, configured, holders, role: LeafRole::Follower };
        self.leaf(CertificateKey { name, generation }, requirements, nodes).map(Some)
    }

    /// An imported certificate for the edge. It replaces the one of the same name.
    ///
    /// # Errors
    /// When the name is invalid, or another edge certificate has one of the host names.
    pub fn imported(
        &self,
        name: &str,
        imported: ImportedCertificate,
    ) -> Result<NewCertificate, CertificateError> {
        let refuse = |reason: String| Err(CertificateError::Refused(reason));
        let allowed = |byte: u8| {
            byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'.')
        };
        if name.is_empty() || name.len() > 63 || !name.bytes().all(allowed) {
            return refuse(format!(
                "invalid name {name:?}: use up to 63 characters of a-z, 0-9, . and -"
            ));
        }
        let name = format!("{EDGE_PREFIX}{name}");
        let others = self
            .state
            .certificates()
            .filter(|(key, _)| key.name.starts_with(EDGE_PREFIX) && key.name != name);
        for (key, record) in others {
            let existing = &record.certificate.names;
            if let Some(both) = imported.names.iter().find(|host| existing.contains(host)) {
                return refuse(format!(
                    "{both} is already in {}; remove that certificate first",
                    key.name
                ));
            }
        }
        let generation =
            self.state.newest_certificate(&name).map_or(0, |(key, _)| key.generation) + 1;
        Ok(NewCertificate {
            key: CertificateKey { name, generation },
            origin: CertificateOrigin::Imported,
            issuer: None,
            life: Validity { not_before: imported.not_before, not_after: imported.not_after },
            configured: imported.names.clone(),
            names: imported.names,
            issued: imported.issued,
            nodes: Vec::new(),
            holders: Vec::new(),
        })
    }

    /// Creates a signing request for an external authority. It replaces an earlier one.
    ///
    /// # Errors
    /// When it cannot be created.
    pub fn request(&self) -> Result<NewCertificate, CertificateError> {
        let issued = make_request(self.cluster_id, CLUSTER_CA)?;
        Ok(self.external(&request_name(), issued, Validity::of_leaf(self.now)))
    }

    /// Accepts the intermediate that an external authority signed for the request. It becomes
    /// active at once if its root is trusted already, else when all members trust that root.
    ///
    /// # Errors
    /// When there is no request, or the intermediate cannot sign for all names that nodes need.
    pub fn import_signed_authority(
        &self,
        chain_pem: &str,
        roots_pem: &str,
    ) -> Result<Vec<NewCertificate>, CertificateError> {
        let (issued, found) = self.signed_authority(chain_pem, roots_pem)?;
        let known = self.state.certificates().find(|(key, record)| {
            let body = |pem: &str| pem.split_whitespace().collect::<String>();
            key.name == ROOT_CA && body(&record.certificate.chain_pem) == body(&found.root_pem)
        });
        if let Some((root, _)) = known {
            let mut authority = self.external(CLUSTER_CA, issued, found.life);
            authority.issuer = Some(root.clone());
            return Ok(vec![authority]);
        }
        let root =
            CertificateWithKey { certificate_pem: found.root_pem, key_pem: Zeroizing::default() };
        Ok(vec![
            self.external(ROOT_CA, root, found.root_life),
            self.external(&request_name(), issued, found.life),
        ])
    }

    /// Validates as [`Self::import_signed_authority`] does, but only stores the chain for a later import.
    ///
    /// # Errors
    /// As [`Self::import_signed_authority`].
    pub fn prepare_signed_authority(
        &self,
        chain_pem: &str,
        roots_pem: &str,
    ) -> Result<NewCertificate, CertificateError> {
        let (_, found) = self.signed_authority(chain_pem, roots_pem)?;
        let certificate_pem = format!("{}{}", found.chain_pem, found.root_pem);
        let chain = CertificateWithKey { certificate_pem, key_pem: Zeroizing::default() };
        Ok(self.external(PREPARED_CA, chain, found.life))
    }

    fn signed_authority(
        &self,
        chain_pem: &str,
        roots_pem: &str,
    ) -> Result<(CertificateWithKey, ImportedAuthority), CertificateError> {
        let request = self.state.newest_certificate(&request_name());
        let (request_key, _) = request.ok_or_else(|| {
            let text = "there is no pending CSR; create one with conclave cluster cert request";
            CertificateError::Refused(text.to_owned())
        })?;
        let request = self.open(request_key)?;
        let found = import::check_authority(chain_pem, &request, roots_pem, self.now)?;
        if plan::has_exposed_key(self.state, &parse_chain(&found.chain_pem)?[0]) {
            return refused(
                "the CSR is from before conclave cluster keys rotate-all, so its key is exposed; have this \
                 certificate revoked, and create a new CSR with conclave cluster cert request",
            );
        }
        let issued = CertificateWithKey { certificate_pem: found.chain_pem.clone(), ..request };
        self.check_authority(&issued, &found.root_pem)?;
        Ok((issued, found))
    }

    /// Signs test certificates with the intermediate, to see whether clients would accept them.
    fn check_authority(
        &self,
        signer: &CertificateWithKey,
        root_pem: &str,
    ) -> Result<(), CertificateError> {
        let signer = Authority::new(signer, root_pem, self.now)?;
        for (key, record) in self.state.certificates() {
            let is_follower = key.name.starts_with(FOLLOWER_PREFIX);
            if key.name != CLUSTER_CERT && !is_follower {
                continue;
            }
            let role = if is_follower { LeafRole::Follower } else { LeafRole::Voter };
            self.sign_leaf(&signer, role, &record.certificate.names, Validity::of_leaf(self.now))?;
        }
        Ok(())
    }

    fn sign_leaf(
        &self,
        signer: &Authority,
        role: LeafRole,
        hosts: &[String],
        life: Validity,
    ) -> Result<CertificateWithKey, CertificateError> {
        let peer_name = choose_peer_name(self.state, self.cluster_id, signer.path())?;
        signer.make_leaf(
            &LeafNames { cluster_id: self.cluster_id, role, hosts, peer_name: &peer_name },
            life,
        )
    }

    fn external(&self, name: &str, issued: CertificateWithKey, life: Validity) -> NewCertificate {
        let generation =
            self.state.newest_certificate(name).map_or(0, |(key, _)| key.generation) + 1;
        let key = CertificateKey { name: name.to_owned(), generation };
        NewCertificate {
            origin: CertificateOrigin::Imported,
            ..NewCertificate::authority(key, None, issued, life)
        }
    }

    /// Issues a certificate for a node whose own one is not valid now. Only that node uses it, and it is
    /// not stored: it lets the node reach the others. If the cluster's CA is not valid either, the root signs a temporary one.
    ///
    /// # Errors
    /// As [`Self::next_generation`].
    pub fn stopgap(
        &self,
        role: MemberRole,
        node: &str,
    ) -> Result<CertificateWithKey, CertificateError> {
        let presented = plan::presented_as(self.state, role, node);
        let (key, record) = presented.ok_or_else(|| not_found(CLUSTER_CERT))?;
        let (ca_key, ca) =
            self.state.newest_certificate(CLUSTER_CA).ok_or_else(|| not_found(CLUSTER_CA))?;
        if ca.certificate.origin == CertificateOrigin::Imported
            || validity_of(&ca.certificate).contains(self.now)
        {
            let requirements = self.requirements(&key.name, &record.certificate, &[])?;
            return self.leaf(key.clone(), requirements, Vec::new()).map(|leaf| leaf.issued);
        }
        let links = links_of(&ca.certificate.chain_pem)?;
        let temporary = self.intermediate(ca_key.clone(), self.active_root()?, &links)?;
        let signer = Authority::new(&temporary.issued, &plan::roots_pem(self.state), self.now)?;
        let LeafRequirements { role, names, .. } =
            plan::leaf_requirements(self.state, &key.name, &record.certificate, &[]);
        self.sign_leaf(&signer, role, &names, Validity::of_leaf(self.now).capped_by(temporary.life))
    }

    /// Issues a certificate with which a recovered node can connect to the members of its former cluster, whose ID is
    /// `self.cluster_id`. It is not stored.
    pub(crate) fn for_former_cluster(
        &self,
        peer_name: &str,
    ) -> Result<CertificateWithKey, CertificateError> {
        let (_, authority, life) = self.leaf_signer()?;
        let (cluster_id, role) = (self.cluster_id, LeafRole::Follower);
        authority.make_leaf(&LeafNames { cluster_id, role, hosts: &[], peer_name }, life)
    }

    /// Issues the certificate of a seed, which has no name that clients use. It is not stored.
    ///
    /// # Errors
    /// As [`Self::next_generation`].
    pub fn for_seed(
        &self,
        role: MemberRole,
        expires_at: Timestamp,
    ) -> Result<CertificateWithKey, CertificateError> {
        let (_, authority, life) = self.leaf_signer()?;
        if self.state.feature_level() >= feature_level::REVOCATION {
            let life = Validity { not_after: expires_at, ..life };
            return self.sign_leaf(&authority, LeafRole::Seed, &[], life);
        }
        // A join with an earlier release yields no other certificate, so this one must last until the node has the state.
        let role = match role {
            MemberRole::Voter => LeafRole::Voter,
            MemberRole::Follower => LeafRole::Follower,
        };
        self.sign_leaf(&authority, role, &[], life)
    }

    /// Issues a certificate for the load balancer of a follower group, with the names that the group's seeds have
    /// specified. Its private key is returned separately, because the cluster does not keep it.
    pub(crate) fn for_balancer(
        &self,
        group: &str,
        days: u16,
    ) -> Result<(NewCertificate, Zeroizing<String>), CertificateError> {
        if !(1..=BALANCER_DAYS_MAX).contains(&days) {
            return refused(format!(
                "--days must be between 1 and {BALANCER_DAYS_MAX}, got {days}"
            ));
        }
        let name = format!("{FOLLOWER_PREFIX}{group}");
        let Some((_, record)) = self.state.newest_certificate(&name) else {
            return refused(format!(
                "there is no follower group {group:?}; `conclave cluster cert list` shows each group as follower/GROUP. After a restore, add the followers first"
            ));
        };
        let mut names = self.requirements(&name, &record.certificate, &[])?.configured;
        names.retain(|host| !host.to_ascii_lowercase().ends_with(PEER_DOMAIN));
        if names.is_empty() {
            return refused(format!(
                "{name} has no name for a load balancer; add one with `conclave cluster seed --names`"
            ));
        }
        let (_, authority, _) = self.leaf_signer()?;
        let life = Validity::of_days(self.now, days);
        let life = Validity { not_after: life.not_after.min(authority.path().not_after()), ..life };
        let mut issued = authority.make_server(self.cluster_id, &names, life)?;
        let key_pem = std::mem::take(&mut issued.key_pem);
        let stored = self.external(&format!("{BALANCER_PREFIX}{group}"), issued, life);
        Ok((NewCertificate { names, ..stored }, key_pem))
    }

    /// Issues a certificate for an edge, and returns its expiry. Neither members nor their clients accept it as that of
    /// a member: it is only for a server, and has no name that the cluster uses, except for those of the loopback.
    pub(crate) fn for_edge(
        &self,
        names: &[String],
    ) -> Result<(CertificateWithKey, Timestamp), CertificateError> {
        for name in names {
            if name.contains('*') || name.to_ascii_lowercase().ends_with(PEER_DOMAIN) {
                return refused(format!(
                    "an edge cannot have the name {name:?}; specify its own DNS name or address"
                ));
            }
            let mut certificates = self.state.certificates();
            let is_taken = |names: &[String]| names.iter().any(|taken| is_same_server(taken, name));
            if let Some((key, _)) =
                certificates.find(|(_, record)| is_taken(&record.certificate.names))
            {
                return refused(format!(
                    "the certificate {} is valid for {name}, so the edge could pose as the cluster; give it another name",
                    key.name
                ));
            }
        }
        let (_, authority, life) = self.leaf_signer()?;
        Ok((authority.make_server(self.cluster_id, names, life)?, life.not_after))
    }

    /// Creates a new root. All members must trust it before it signs anything.
    ///
    /// # Errors
    /// When it cannot be created.
    pub fn next_root(&self) -> Result<NewCertificate, CertificateError> {
        let newest = self.state.newest_certificate(ROOT_CA).map_or(0, |(key, _)| key.generation);
        let life = Validity::of_root(self.now);
        let root = make_root(self.cluster_id, newest + 1, life)?;
        let key = CertificateKey { name: ROOT_CA.to_owned(), generation: newest + 1 };
        Ok(NewCertificate::authority(key, None, root, life))
    }

    /// Issues all intermediates under that root. Their chains include a cross-certificate to the
    /// old root.
    ///
    /// # Errors
    /// As [`Self::next_generation`].
    pub fn use_root(&self, key: &CertificateKey) -> Result<Vec<NewCertificate>, CertificateError> {
        let is_ours = |key: &CertificateKey| {
            let record = self.state.certificate_by_key(key).ok_or_else(|| not_found(ROOT_CA))?;
            Ok::<_, CertificateError>(record.certificate.origin == CertificateOrigin::Internal)
        };
        if !is_ours(key)? {
            let (request_key, record) = self
                .state
                .newest_certificate(&request_name())
                .ok_or_else(|| not_found(CLUSTER_CA))?;
            let life = validity_of(&record.certificate);
            let mut authority = self.external(CLUSTER_CA, self.open(request_key)?, life);
            authority.issuer = Some(key.clone());
            return Ok(vec![authority]);
        }
        let older = self.active_root()?;
        let record = self.state.certificate_by_key(&older).ok_or_else(|| not_found(ROOT_CA))?;
        let mut life = Validity::of_root(self.now);
        // A member that returns later still trusts an expired root, and verifies the others through it.
        if self.now < record.certificate.not_after {
            life = life.capped_by(validity_of(&record.certificate));
        }
        let links = if is_ours(&older)? {
            cross_sign(&self.open(key)?, &self.open(&older)?, life)?
        } else {
            String::new()
        };
        let intermediates = INTERMEDIATES.iter().map(|name| {
            let generation =
                self.state.newest_certificate(name).map_or(0, |(key, _)| key.generation) + 1;
            let next = CertificateKey { name: (*name).to_owned(), generation };
            let next = self.intermediate(next, key.clone(), &links)?;
            // Clients that trust only the older root depend on the cross-certificate, unless that root is not valid.
            if !links.is_empty() && validity_of(&record.certificate).contains(self.now) {
                path_of_ca(&record.certificate.chain_pem, &next.issued.certificate_pem, self.now)?;
            }
            Ok(next)
        });
        intermediates.collect()
    }

    fn intermediate(
        &self,
        key: CertificateKey,
        root: CertificateKey,
        links_pem: &str,
    ) -> Result<NewCertificate, CertificateError> {
        let record = self.state.certificate_by_key(&root).ok_or_else(|| not_found(ROOT_CA))?;
        let life = Validity::of_intermediate(self.now).capped_by(validity_of(&record.certificate));
        let signer = Authority::new(&self.open(&root)?, &record.certificate.chain_pem, self.now)?;
        let issued = signer.make_intermediate(
            ca_subject(self.cluster_id, &key.name, key.generation),
            links_pem,
            life,
        )?;
        Ok(NewCertificate::authority(key, Some(root), issued, life))
    }

    fn leaf(
        &self,
        key: CertificateKey,
        mut requirements: LeafRequirements,
        nodes: Vec<String>,
    ) -> Result<NewCertificate, CertificateError> {
        plan::prefer_dns_name(&key.name, &nodes, &mut requirements.names);
        let (signer, authority, life) = self.leaf_signer()?;
        let issued = self.sign_leaf(&authority, requirements.role, &requirements.names, life)?;
        Ok(NewCertificate {
            key,
            origin: CertificateOrigin::Internal,
            issuer: Some(signer.clone()),
            issued,
            life,
            names: requirements.names,
            configured: requirements.configured,
            nodes,
            holders: requirements.holders,
        })
    }

    /// The CA that signs the certificates of nodes, and the validity of one that it signs now.
    fn leaf_signer(&self) -> Result<(&CertificateKey, Authority, Validity), CertificateError> {
        let (signer, _) =
            self.state.newest_certificate(CLUSTER_CA).ok_or_else(|| not_found(CLUSTER_CA))?;
        let authority =
            Authority::new(&self.open(signer)?, &plan::roots_pem(self.state), self.now)?;
        let life = Validity::of_leaf(self.now);
        let life = Validity { not_after: life.not_after.min(authority.path().not_after()), ..life };
        Ok((signer, authority, life))
    }

    /// The root that signed the current intermediates.
    fn active_root(&self) -> Result<CertificateKey, CertificateError> {
        plan::active_root(self.state).cloned().ok_or_else(|| not_found(ROOT_CA))
    }
}

/// Opens the private key of a certificate.
///
/// # Errors
/// When the key cannot be opened.
pub fn open(
    cipher: &Cipher,
    key: &CertificateKey,
    certificate: &Certificate,
) -> Result<CertificateWithKey, CertificateError> {
    let opened = cipher.open_labelled(&key.seal_label(), &certificate.key)?;
    let key_pem = String::from_utf8_lossy(opened.expose_secret()).into_owned();
    Ok(CertificateWithKey {
        certificate_pem: certificate.chain_pem.clone(),
        key_pem: Zeroizing::new(key_pem),
    })
}

/// The chain and the root of a prepared CA: PEM.
///
/// # Errors
/// When they cannot be read.
pub fn split_prepared(prepared: &Certificate) -> Result<(String, String), CertificateError> {
    let all = parse_chain(&prepared.chain_pem)?;
    let (chain, root) = all.split_at(all.len() - 1);
    Ok((to_pem(chain), to_pem(root)))
}

fn request_name() -> String {
    format!("{CSR_PREFIX}{CLUSTER_CA}")
}

/// The certificates after the first one in a chain: PEM.
fn links_of(chain_pem: &str) -> Result<String, CertificateError> {
    Ok(to_pem(&parse_chain(chain_pem)?[1..]))
}

fn not_found(what: &str) -> CertificateError {
    CertificateError::Refused(format!("the cluster has no certificate {what}"))
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::cluster_ca::{CertificateRecord, RenewalStatus};
    use conclave_domain::model::effect::{Effect, Row, RowKey};
    use conclave_domain::model::feature_level::NEWEST;
    use conclave_domain::model::records::ClusterMember;
    use conclave_storage::seal::{Keyring, RootKey};

    use super::*;
    use crate::cluster_ca::inventory::{ReportSnapshot, list_certificates};
    use crate::cluster_ca::{check, repair};

    const NOW: Timestamp = Timestamp(1_790_000_000_000);
    const DAY: i64 = 86_400_000;

    struct TestCluster {
        state: State,
        cipher: Cipher,
    }

    impl TestCluster {
        fn new() -> Self {
            let (root_key, keyring) = (RootKey::generate().unwrap(), Keyring::generate().unwrap());
            let mut cluster = Self {
                state: State::from_rows(vec![Row::Level(NEWEST)]),
                cipher: Cipher::new(&root_key, &keyring),
            };
            let names = ["secrets.example.com".to_owned()];
            let certificates =
                create_authority("c1", &names, &["n1.example.com".to_owned()], NOW).unwrap();
            cluster.install(&certificates);
            cluster.admit(1, "n1", MemberRole::Voter);
            cluster
        }

        fn install(&mut self, certificates: &[NewCertificate]) {
            for one in certificates {
                let (key, certificate) = one.seal(&self.cipher).unwrap();
                let (installed_at, condition) = (NOW, RenewalStatus::Ready);
                let record = CertificateRecord { certificate, installed_at, renewal: condition };
                self.state.apply(&Effect::put(Row::Certificate(key, record)));
            }
        }

        fn admit(&mut self, id: u64, name: &str, role: MemberRole) {
            let member = ClusterMember {
                name: name.to_owned(),
                role,
                node_key: [1; 32],
                peer_address: format!("{name}.example.com:7443"),
                api_url: format!("https://{name}.example.com:8443"),
            };
            self.state.apply(&Effect::put(Row::Member(id, member)));
        }

        fn issuer(&self, now: Timestamp) -> ClusterIssuer<'_> {
            ClusterIssuer { cluster_id: "c1", state: &self.state, cipher: &self.cipher, now }
        }

        fn assert_valid(&self, chain_pem: &str, names: &[&str], now: Timestamp) {
            check::verify_chain(&plan::roots_pem(&self.state), chain_pem, now).unwrap();
            let hosts: Vec<String> =
                parse_chain(chain_pem).unwrap()[0].alternative_names.hosts().collect();
            assert!(names.iter().all(|name| hosts.iter().any(|host| host == name)), "{hosts:?}");
        }
    }

    #[test]
    fn next_generation_covers_configured_names_and_all_voters() {
        let mut cluster = TestCluster::new();
        cluster.admit(7, "n2", MemberRole::Voter);
        let certificate = cluster
            .issuer(NOW)
            .next_generation(CLUSTER_CERT, &["lb2.example.com".to_owned()])
            .unwrap();
        let names = ["secrets.example.com", "lb2.example.com", "n1.example.com", "n2.example.com"];
        cluster.assert_valid(&certificate.issued.certificate_pem, &names, NOW);
        assert_eq!((certificate.key.generation, certificate.holders.as_slice()), (2, &[1, 7][..]));
        cluster.install(&[certificate]);
        let (key, _) = cluster.state.newest_certificate(CLUSTER_CERT).unwrap();
        let opened = cluster.issuer(NOW).open(key).unwrap();
        assert!(opened.key_pem.contains("PRIVATE KEY"));
        let next = cluster.issuer(NOW).next_generation("edge-ca", &[]).unwrap();
        assert_eq!(next.issuer, Some(first_generation(ROOT_CA)));
    }

    #[test]
    fn stopgap_certificate_is_valid_after_the_cluster_certificate_expired() {
        let cluster = TestCluster::new();
        let later = Timestamp(NOW.0 + 400 * DAY);
        let issued = cluster.issuer(later).stopgap(MemberRole::Voter, "n1").unwrap();
        cluster.assert_valid(&issued.certificate_pem, &["n1.example.com"], later);
    }

    #[test]
    fn repair_keeps_the_root_while_it_is_valid() {
        for (days, steps, root) in [(365, 0, 1), (5 * 365, 1, 1), (20 * 365, 2, 2), (-400, 2, 2)] {
            let (mut cluster, now) = (TestCluster::new(), Timestamp(NOW.0 + days * DAY));
            for _ in 0..steps {
                let step = repair::next_step(&cluster.state, now).unwrap();
                let certificates = cluster.issuer(now).for_step(&step, &[]).unwrap();
                cluster.install(&certificates);
            }
            assert_eq!(repair::next_step(&cluster.state, now), None, "{days}");
            assert_eq!(plan::active_root(&cluster.state).unwrap().generation, root);
            let leaf = cluster.issuer(now).next_generation(CLUSTER_CERT, &[]).unwrap();
            cluster.assert_valid(&leaf.issued.certificate_pem, &["n1.example.com"], now);
        }
    }

    #[test]
    fn followers_of_one_group_share_a_certificate() {
        let mut cluster = TestCluster::new();
        let ask = |cluster: &TestCluster, node: &str| {
            cluster.issuer(NOW).follower_certificate(node, "readers.example.com", &[]).unwrap()
        };
        let certificate = ask(&cluster, "f1").unwrap();
        cluster.assert_valid(&certificate.issued.certificate_pem, &["readers.example.com"], NOW);
        cluster.install(&[certificate]);
        assert!(ask(&cluster, "f1").is_none(), "the certificate lists f1 already");
        let certificate = ask(&cluster, "f2").unwrap();
        assert_eq!(
            (certificate.key.generation, certificate.nodes.as_slice()),
            (2, &["f1".to_owned(), "f2".to_owned()][..])
        );
    }

    #[test]
    fn common_name_of_a_follower_is_its_group_or_else_its_dns_name() {
        let cluster = TestCluster::new();
        for (group, names, expected) in [
            ("f1", &["10.0.0.1", "*.example.com", "f1.example.com"][..], "f1.example.com"),
            ("f1", &["10.0.0.1"][..], "f1"),
            ("readers", &["f1.example.com"][..], "readers"),
        ] {
            let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
            let new =
                cluster.issuer(NOW).follower_certificate("f1", group, &names).unwrap().unwrap();
            let chain = parse_chain(&new.issued.certificate_pem).unwrap();
            assert_eq!(chain[0].subject.common_name().as_deref(), Some(expected));
            cluster.assert_valid(&new.issued.certificate_pem, &[group], NOW);
        }
    }

    #[test]
    fn balancer_gets_the_names_of_its_group_but_cannot_pose_as_a_node() {
        let mut cluster = TestCluster::new();
        let (group, more) = ("readers.example.com", ["eu.example.com".to_owned(), peer_name("c2")]);
        let certificate = cluster.issuer(NOW).follower_certificate("f1", group, &more).unwrap();
        cluster.install(&[certificate.unwrap()]);
        cluster.admit(7, "f1", MemberRole::Follower);
        let (NewCertificate { issued, names, life, .. }, key_pem) =
            cluster.issuer(NOW).for_balancer(group, 90).unwrap();
        assert!(issued.key_pem.is_empty() && !key_pem.is_empty());
        assert_eq!(names, [group, "eu.example.com"]);
        cluster.assert_valid(&issued.certificate_pem, &[group, "eu.example.com"], NOW);
        let leaf = parse_chain(&issued.certificate_pem).unwrap().swap_remove(0);
        assert_eq!(leaf.alternative_names.names.len(), 2);
        assert_eq!((leaf.not_after, life.not_after.0), (life.not_after, NOW.0 + 90 * DAY));
        for (group, days) in [("other.example.com", 90), (group, 0), (group, 366)] {
            let refusal = cluster.issuer(NOW).for_balancer(group, days).map(drop);
            assert!(matches!(refusal, Err(CertificateError::Refused(_))), "{group}, {days}");
        }
    }

    #[test]
    fn certificate_of_a_balancer_is_due_before_its_expiry_and_under_a_new_root() {
        let mut cluster = TestCluster::new();
        let group = "readers.example.com";
        let certificate = cluster.issuer(NOW).follower_certificate("f1", group, &[]).unwrap();
        cluster.install(&[certificate.unwrap()]);
        let issue = |cluster: &mut TestCluster| {
            let (certificate, _) = cluster.issuer(NOW).for_balancer(group, 90).unwrap();
            cluster.install(&[certificate]);
        };
        let newest_state = |cluster: &TestCluster, days: i64| -> String {
            let now = Timestamp(NOW.0 + days * DAY);
            let all = list_certificates(&cluster.state, &ReportSnapshot::default(), now).unwrap();
            all.into_iter().rfind(|one| one.name.starts_with(BALANCER_PREFIX)).unwrap().state
        };
        issue(&mut cluster);
        for (days, state) in [(59, "Ready"), (61, "Expiring"), (91, "Expired")] {
            assert_eq!(newest_state(&cluster, days), state);
        }
        let root = cluster.issuer(NOW).next_root().unwrap();
        let key = root.key().clone();
        cluster.install(&[root]);
        let intermediates = cluster.issuer(NOW).use_root(&key).unwrap();
        cluster.install(&intermediates);
        assert_eq!(newest_state(&cluster, 0), "Expiring");
        issue(&mut cluster);
        assert_eq!(newest_state(&cluster, 0), "Ready");
    }

    /// An external root that signs requests.
    struct ExternalAuthority {
        params: rcgen::CertificateParams,
        key: rcgen::KeyPair,
        pem: String,
    }

    impl ExternalAuthority {
        fn new() -> Self {
            let mut params = rcgen::CertificateParams::default();
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            params.distinguished_name.push(rcgen::DnType::CommonName, "company root");
            let key = rcgen::KeyPair::generate().unwrap();
            let pem = params.self_signed(&key).unwrap().pem();
            Self { params, key, pem }
        }

        fn sign(&self, request: &str, change: impl Fn(&mut rcgen::CertificateParams)) -> String {
            let mut request = rcgen::CertificateSigningRequestParams::from_pem(request).unwrap();
            request.params.use_authority_key_identifier_extension = true;
            change(&mut request.params);
            let issuer = rcgen::Issuer::from_params(&self.params, &self.key);
            request.signed_by(&issuer).unwrap().pem()
        }
    }

    #[test]
    fn externally_signed_intermediate_is_installed_and_can_be_replaced() {
        let mut cluster = TestCluster::new();
        let authority = ExternalAuthority::new();
        let bring = |cluster: &TestCluster, chain: &str, roots: &str| {
            cluster
                .issuer(NOW)
                .import_signed_authority(chain, roots)
                .map_err(|error| error.to_string())
        };
        let unasked = bring(&cluster, &authority.pem, "").map(drop).unwrap_err();
        assert!(unasked.contains("there is no pending CSR"), "{unasked}");

        let csr = cluster.issuer(NOW).request().unwrap();
        let request = csr.issued.certificate_pem.clone();
        cluster.install(&[csr]);
        let signed = authority.sign(&request, |_| {});
        let other =
            authority.sign(&make_request("c1", CLUSTER_CA).unwrap().certificate_pem, |_| {});
        let no_ca = authority.sign(&request, |params| params.is_ca = rcgen::IsCa::ExplicitNoCa);
        let elsewhere = authority.sign(&request, |params| {
            let subtree = rcgen::GeneralSubtree::DnsName("elsewhere.org".to_owned());
            params.name_constraints = Some(rcgen::NameConstraints {
                permitted_subtrees: vec![subtree],
                excluded_subtrees: Vec::new(),
            });
        });
        for (chain, roots, reason) in [
            (&signed, "", "is missing: add"),
            (&other, &authority.pem, "none of these certificates matches the pending CSR"),
            (&no_ca, &authority.pem, "is not a CA"),
            (&elsewhere, &authority.pem, "for "),
        ] {
            let error = bring(&cluster, chain, roots).map(drop).unwrap_err();
            assert!(error.contains(reason), "{reason:?} expected: {error}");
        }

        let certificates = bring(&cluster, &signed, &authority.pem).unwrap();
        let names: Vec<_> =
            certificates.iter().map(|certificate| certificate.key.to_string()).collect();
        assert_eq!(names, ["root, generation 2", "request/cluster-ca, generation 2"]);
        cluster.install(&certificates);
        let certificates = cluster.issuer(NOW).use_root(certificates[0].key()).unwrap();
        assert_eq!(certificates.len(), 1);
        cluster.install(&certificates);
        let leaf = cluster.issuer(NOW).next_generation(CLUSTER_CERT, &[]).unwrap();
        check::verify_chain(&authority.pem, &leaf.issued.certificate_pem, NOW).unwrap();
        // Another request under the same root becomes active at once.
        let csr = cluster.issuer(NOW).request().unwrap();
        let signed = authority.sign(&csr.issued.certificate_pem, |_| {});
        cluster.install(&[csr]);
        let certificates = bring(&cluster, &signed, &authority.pem).unwrap();
        assert_eq!(certificates[0].key.to_string(), "cluster-ca, generation 3");
        assert_eq!(plan::fulfilled_request(&cluster.state), None);
        cluster.install(&certificates);
        assert_eq!(plan::fulfilled_request(&cluster.state).unwrap().name, request_name());

        let own = cluster.issuer(NOW).next_root().unwrap();
        let (key, pem) = (own.key.clone(), own.issued.certificate_pem.clone());
        cluster.install(&[own]);
        let certificates = cluster.issuer(NOW).use_root(&key).unwrap();
        assert_eq!(certificates.len(), INTERMEDIATES.len());
        cluster.install(&certificates);
        let leaf = cluster.issuer(NOW).next_generation(CLUSTER_CERT, &[]).unwrap();
        check::verify_chain(&pem, &leaf.issued.certificate_pem, NOW).unwrap();
    }

    #[test]
    fn waiting_import_is_abandoned_if_its_csr_is_replaced_or_removed() {
        struct Everybody;
        impl plan::LoadedByMembers for Everybody {
            fn trusts(&self, _: u64, _: &CertificateKey) -> bool {
                true
            }
            fn presents(&self, _: u64, _: &CertificateKey) -> bool {
                true
            }
        }
        let step = |cluster: &TestCluster, retention| {
            plan::next_step(&cluster.state, &[], &Everybody, NOW, retention)
        };
        for is_replaced in [true, false] {
            let (mut cluster, authority) = (TestCluster::new(), ExternalAuthority::new());
            let csr = cluster.issuer(NOW).request().unwrap();
            let signed = authority.sign(&csr.issued.certificate_pem, |_| {});
            let csr_key = csr.key.clone();
            cluster.install(&[csr]);
            let waiting =
                cluster.issuer(NOW).import_signed_authority(&signed, &authority.pem).unwrap();
            cluster.install(&waiting);
            assert_eq!(step(&cluster, NOW), Some(CertificateStep::UseRoot(waiting[0].key.clone())));
            if is_replaced {
                let csr = cluster.issuer(NOW).request().unwrap();
                cluster.install(&[csr]);
            } else {
                for key in [csr_key, waiting[1].key.clone()] {
                    cluster.state.apply(&Effect::Delete(RowKey::Certificate(key)));
                }
            }
            assert_eq!(step(&cluster, NOW), None);
            let root_is_due = Timestamp(NOW.0 + 9 * 365 * DAY);
            assert_eq!(step(&cluster, root_is_due), Some(CertificateStep::PublishRoot));
        }
    }

    #[test]
    fn certificates_under_a_new_root_are_valid_under_both_roots() {
        let mut cluster = TestCluster::new();
        let old = plan::roots_pem(&cluster.state);
        let root = cluster.issuer(NOW).next_root().unwrap();
        let new = root.issued.certificate_pem.clone();
        let key = root.key.clone();
        cluster.install(&[root]);
        let intermediates = cluster.issuer(NOW).use_root(&key).unwrap();
        assert_eq!(intermediates.len(), INTERMEDIATES.len());
        cluster.install(&intermediates);
        let leaf = cluster.issuer(NOW).next_generation(CLUSTER_CERT, &[]).unwrap();
        for roots in [&old, &new] {
            check::verify_chain(roots, &leaf.issued.certificate_pem, NOW).unwrap();
        }
        let renewed = cluster.issuer(NOW).next_generation(CLUSTER_CA, &[]).unwrap();
        assert_eq!(renewed.issuer, Some(key));
        assert_eq!(renewed.issued.certificate_pem.matches("BEGIN").count(), 2, "it leads on");
    }
}
