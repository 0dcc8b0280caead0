//! What policy says about a CA and its profiles, as annotations of their webservices, and which
//! certificates that allows.

use std::time::Duration;

use ipnet::IpNet;

use super::annotations::{Annotations, invalid};
use crate::model::annotation;
use crate::model::annotation::value::{HOST, dns_pattern, is_uri_pattern, network};
use crate::model::outcome::reason::{self, Reason};
pub use crate::model::pki::kinds::{CertificateUsage, ChallengeType, KeyType};
use crate::model::pki::names::{SubjectName, covers_dns};
use crate::model::pki::records::CaId;
pub use crate::model::pki::records::{RESERVED_CAS, ROOT};
use crate::state::State;
use crate::types::id::{ResourceId, ResourceKind, RoleId};

/// The annotation of a host with its own names.
pub const OWN_NAMES: &str = annotation::CA_HOST_NAMES;

/// Validity of certificates if a profile does not set it.
const TTL: Duration = Duration::from_hours(24 * 90);
/// Validity of certificates for workloads.
const WORKLOAD_TTL: Duration = Duration::from_hours(1);
/// Longest validity if a CA or profile does not set it: what Apple's clients accept at most.
pub const TTL_MAX: Duration = Duration::from_hours(24 * 825);
/// The default of `ca/keep`.
pub const KEPT: Duration = Duration::from_hours(24 * 30);
/// How often bundles should be fetched, unless a CA says otherwise.
pub const REFRESH_HINT: Duration = Duration::from_mins(5);

/// The settings of a CA that a policy declares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaSettings {
    /// The kind of its key.
    pub key: KeyType,
    /// The domains that it may sign for; empty for all.
    pub names: Vec<String>,
    /// Longest validity of a certificate.
    pub max_ttl: Option<Duration>,
    /// The variables with its key, the key's password, and its chain, if the cluster has not made them.
    pub private_key: Option<String>,
    /// See `private_key`.
    pub private_key_password: Option<String>,
    /// See `private_key`.
    pub certificate_chain: Option<String>,
    /// Whether another CA signs its certificate.
    pub is_signed_outside: bool,
    /// Whether it has a root of its own instead of the account's.
    pub has_own_root: bool,
    /// The URL at which clients find its revocation lists, if certificates shall name one.
    pub public_url: Option<String>,
    /// How long expired certificates stay in the inventory, and how long its keys outlive its declaration.
    pub keep: Duration,
    /// How often other trust domains should fetch its bundle, and so how long a new root waits.
    pub refresh_hint: Duration,
}

/// What may be asked of a CA.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Profile {
    /// What certificates may be used for.
    pub usage: CertificateUsage,
    /// Patterns of DNS names.
    pub dns: Vec<String>,
    /// IP addresses.
    pub ip: Vec<IpNet>,
    /// URIs; `*` at the end stands for anything, `{host}` for the id of the host.
    pub uri: Vec<String>,
    /// Whether wildcard names are allowed.
    pub wildcards: bool,
    /// Validity if the request does not say.
    pub ttl: Duration,
    /// Longest validity.
    pub max_ttl: Duration,
    /// The allowed kinds of keys; empty for all but Ed25519.
    pub keys: Vec<KeyType>,
    /// What ACME clients have to prove; empty for nothing.
    pub challenges: Vec<ChallengeType>,
    /// Whether hosts get only names that they have in [`OWN_NAMES`], too.
    pub own_names: bool,
}

impl CaSettings {
    /// Reads the annotations of a CA's webservice; `None` if no policy declares the CA.
    ///
    /// The error names the annotation, its value and the remedy.
    pub fn read(state: &State, ca: &CaId) -> Option<Result<Self, Reason>> {
        let webservice =
            ca.resource().ok().filter(|id| !ca.is_reserved() && state.resource(id).is_some())?;
        Some(Annotations::of(state, &webservice).parse(Self::parse))
    }

    /// Whether a root of the cluster signs it.
    pub fn is_signed_by_cluster(&self) -> bool {
        self.private_key.is_none() && !self.is_signed_outside
    }

    pub(super) fn parse(found: &Annotations<'_>) -> Result<Self, Reason> {
        let variable = |name: &str| found.text(name).map(str::to_owned);
        let keys = found.each(annotation::CA_KEY, reason::specify_ca_key, KeyType::parse)?;
        if let Some(KeyType::Ed25519) = keys.first() {
            return Err(invalid(annotation::CA_KEY, "ed25519", reason::specify_ca_key()));
        }
        let settings = Self {
            key: keys.first().copied().unwrap_or(KeyType::EcP256),
            names: found.each(annotation::CA_NAMES, reason::specify_domain, dns_pattern)?,
            max_ttl: found.duration(annotation::CA_MAX_TTL)?,
            private_key: variable(annotation::CA_PRIVATE_KEY),
            private_key_password: variable(annotation::CA_PRIVATE_KEY_PASSWORD),
            certificate_chain: variable(annotation::CA_CERTIFICATE_CHAIN),
            is_signed_outside: match found.text(annotation::CA_SIGNED_BY) {
                None => false,
                Some("outside") => true,
                Some(text) => {
                    return Err(invalid(annotation::CA_SIGNED_BY, text, reason::specify_signer()));
                }
            },
            has_own_root: match found
                .text(annotation::CA_ROOT)
                .filter(|_| found.has_current_rules())
            {
                None | Some("shared") => false,
                Some("own") => true,
                Some(text) => {
                    return Err(invalid(annotation::CA_ROOT, text, reason::specify_root()));
                }
            },
            public_url: match found.text(annotation::CA_PUBLIC_URL) {
                Some(text) if !text.starts_with("http://") => {
                    return Err(invalid(annotation::CA_PUBLIC_URL, text, reason::specify_url()));
                }
                url => url.map(|url| url.trim_end_matches('/').to_owned()),
            },
            keep: found.duration(annotation::CA_KEEP)?.unwrap_or(KEPT),
            refresh_hint: found.duration(annotation::CA_REFRESH_HINT)?.unwrap_or(REFRESH_HINT),
        };
        if settings.has_own_root && !settings.is_signed_by_cluster() {
            let remedy = reason::remove_own_root();
            return Err(invalid(annotation::CA_ROOT, "own", remedy));
        }
        let missing = match (&settings.private_key, &settings.certificate_chain) {
            (Some(_), None) => annotation::CA_CERTIFICATE_CHAIN,
            (None, Some(_)) => annotation::CA_PRIVATE_KEY,
            _ => return Ok(settings),
        };
        Err(reason::ca_variable_missing(missing))
    }

    /// Whether the CA may sign for a name.
    pub fn allows(&self, name: &SubjectName) -> bool {
        let SubjectName::Dns(dns) = name else {
            return self.names.is_empty() || matches!(name, SubjectName::Uri(_));
        };
        // As in name constraints, a domain covers what is below it.
        self.names.is_empty()
            || self.names.iter().any(|domain| {
                let bare = domain.strip_prefix('.').unwrap_or(domain);
                (bare == dns && !domain.starts_with('.')) || covers_dns(&format!(".{bare}"), dns)
            })
    }
}

impl Profile {
    /// Reads the annotations of a profile's webservice.
    ///
    /// # Errors
    /// A reason that names the annotation, its value and the remedy.
    pub fn read(state: &State, webservice: &ResourceId) -> Result<Self, Reason> {
        Annotations::of(state, webservice).parse(Self::parse)
    }

    pub(super) fn parse(found: &Annotations<'_>) -> Result<Self, Reason> {
        let usage = found.choice(
            annotation::PROFILE_USAGE,
            reason::specify_usage,
            CertificateUsage::parse,
        )?;
        let challenge = |word: &str| {
            ChallengeType::ALL
                .into_iter()
                .find(|known| known.name() == word)
                .map(Some)
                .or((word == "none").then_some(None))
        };
        let challenges =
            found.each(annotation::PROFILE_CHALLENGE, reason::specify_challenges, challenge)?;
        let dns = found.each(annotation::PROFILE_DNS, reason::specify_domain, dns_pattern)?;
        let ip = found.each(annotation::PROFILE_IP, reason::specify_networks, network)?;
        let uri = found.each(annotation::PROFILE_URI, reason::specify_spiffe_id, |word| {
            is_uri_pattern(word).then(|| word.to_owned())
        })?;
        let is_for_workloads = dns.is_empty() && ip.is_empty() && !uri.is_empty();
        let max_ttl = found.duration(annotation::PROFILE_MAX_TTL)?.unwrap_or(TTL_MAX);
        let usual = if is_for_workloads { WORKLOAD_TTL } else { TTL };
        // The X509-SVID standard requires both usages.
        let is_svid = is_for_workloads && found.has_current_rules();
        Ok(Self {
            usage: usage.unwrap_or(if is_svid {
                CertificateUsage::Both
            } else {
                CertificateUsage::Server
            }),
            dns,
            ip,
            uri,
            wildcards: found.flag(annotation::PROFILE_WILDCARDS)?,
            ttl: found.duration(annotation::PROFILE_TTL)?.unwrap_or(usual).min(max_ttl),
            max_ttl,
            keys: found.each(annotation::PROFILE_KEYS, reason::specify_keys, KeyType::parse)?,
            challenges: challenges.into_iter().flatten().collect(),
            own_names: found.flag(annotation::PROFILE_OWN_NAMES)?,
        })
    }

    /// Whether a host may get a name. `own` are the names in its annotation, if it has one.
    pub fn allows(&self, name: &SubjectName, host: Option<&RoleId>, own: Option<&str>) -> bool {
        let is_own = || {
            let own = own.unwrap_or_default();
            let mut words = own.split([' ', ',', '\n', '\t']).filter(|word| !word.is_empty());
            words.any(|word| match name {
                // Two SPIFFE ids that differ in case are two workloads.
                SubjectName::Uri(uri) => word == uri,
                SubjectName::Dns(_) | SubjectName::Address(_) => {
                    word.eq_ignore_ascii_case(&name.value())
                }
            })
        };
        self.covers(name, host) && (!self.own_names || is_own())
    }

    /// As [`Profile::allows`], whatever the host's own names are.
    pub fn covers(&self, name: &SubjectName, host: Option<&RoleId>) -> bool {
        match name {
            SubjectName::Dns(dns) => {
                let is_covered = self.dns.iter().any(|pattern| covers_dns(pattern, dns));
                is_covered && (self.wildcards || !dns.starts_with("*."))
            }
            SubjectName::Address(address) => self.ip.iter().any(|range| range.contains(address)),
            SubjectName::Uri(uri) => {
                let patterns = self.uri.iter().filter_map(|pattern| with_host(pattern, host));
                patterns.into_iter().any(|pattern| match pattern.strip_suffix('*') {
                    Some(start) => uri.len() > start.len() && uri.starts_with(start),
                    None => *uri == pattern,
                })
            }
        }
    }

    /// The one SPIFFE id that a host has by this profile.
    ///
    /// # Errors
    /// A text that says why there is not exactly one.
    pub fn spiffe_id(&self, host: &RoleId, own: Option<&str>) -> Result<String, String> {
        let words = own.unwrap_or_default().split([' ', ',', '\n', '\t']).map(str::to_owned);
        let exact = self.uri.iter().filter(|pattern| !pattern.ends_with('*'));
        let exact = exact.filter_map(|pattern| with_host(pattern, Some(host)));
        let mut ids: Vec<String> = exact.chain(words).collect();
        ids.retain(|id| {
            let name = SubjectName::Uri(id.clone());
            name.is_valid() && self.allows(&name, Some(host), own)
        });
        ids.sort_unstable();
        ids.dedup();
        match ids.len() {
            1 => Ok(ids.remove(0)),
            0 => Err(
                "the profile allows no SPIFFE ID for this host: set ca/uri, and the host's ca/names \
                      if the profile has ca/own-names"
                    .to_owned(),
            ),
            count => Err(format!("the profile must allow one SPIFFE ID for this host, not {count}")),
        }
    }

    /// Whether certificates may have such a key.
    pub fn allows_key(&self, key: KeyType) -> bool {
        match key {
            KeyType::Ed25519 => self.keys.contains(&key),
            _ if self.keys.is_empty() => true,
            KeyType::Rsa(bits) => self
                .keys
                .iter()
                .any(|known| matches!(known, KeyType::Rsa(bits_min) if bits >= *bits_min)),
            KeyType::EcP256 | KeyType::EcP384 | KeyType::EcP521 => self.keys.contains(&key),
        }
    }
}

fn with_host(pattern: &str, host: Option<&RoleId>) -> Option<String> {
    if !pattern.contains(HOST) {
        return Some(pattern.to_owned());
    }
    // An id that is no valid path gets no name at all.
    let id = Some(host?.identifier()).filter(|id| !id.contains('*'))?;
    let uri = pattern.replace(HOST, id);
    let whole = uri.strip_suffix("/*").unwrap_or(&uri);
    SubjectName::Uri(whole.to_owned()).is_valid().then_some(uri)
}

/// The common name and the names that Conjur gives a host; the common name is left out when it is too
/// long.
///
/// # Errors
/// When the host's id gives no valid name.
pub fn conjur_names(
    ca: &CaId,
    host: &RoleId,
) -> Result<(Option<String>, Vec<SubjectName>), Reason> {
    if host.kind() != ResourceKind::Host {
        return Err(reason::hosts_only());
    }
    let (account, issuer, id) = (&ca.account, &ca.name, host.identifier());
    let common_name = format!("{account}:{issuer}:host:{id}");
    let last = id.rsplit('/').next().unwrap_or(id).to_ascii_lowercase();
    let names = [
        SubjectName::Dns(last),
        SubjectName::Uri(format!("spiffe://conjur/{account}/{issuer}/host/{id}")),
    ];
    let is_wildcard =
        |name: &SubjectName| matches!(name, SubjectName::Dns(dns) if dns.contains('*'));
    let names: Vec<SubjectName> =
        names.into_iter().filter(|name| name.is_valid() && !is_wildcard(name)).collect();
    if names.is_empty() {
        return Err(reason::host_without_name(host));
    }
    let fits = common_name.chars().count() <= COMMON_NAME_CHARS_MAX;
    Ok((fits.then_some(common_name), names))
}

/// Longest common name of a subject.
pub const COMMON_NAME_CHARS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn profile(annotations: &[(&'static str, &'static str)]) -> Result<Profile, Reason> {
        Profile::parse(&Annotations::new(annotations.to_vec(), true))
    }

    fn host(id: &str) -> RoleId {
        format!("acme:host:{id}").parse().unwrap_or_else(|error| panic!("{error}"))
    }

    fn dns(name: &str) -> SubjectName {
        SubjectName::Dns(name.to_owned())
    }

    fn uri(name: &str) -> SubjectName {
        SubjectName::Uri(name.to_owned())
    }

    #[test]
    fn errors_name_the_annotation_its_value_and_the_remedy() {
        for (name, value, text) in [
            ("ca/usage", "web", "server, client or both"),
            ("ca/ttl", "90d", "such as P90D"),
            ("ca/ttl", "PT0S", "such as P90D"),
            ("ca/dns", "*.corp.example", ".example.com for all its"),
            ("ca/ip", "10.0.0", "10.0.0.0/8"),
            ("ca/uri", "https://x", "SPIFFE ID"),
            ("ca/wildcards", "yes", "true or false"),
            ("ca/keys", "ec-p512", "ec-p384"),
            ("ca/challenge", "email", "tls-alpn-01"),
        ] {
            let error = profile(&[(name, value)]).unwrap_err().to_string();
            assert!(
                error.contains(name) && error.contains(value) && error.contains(text),
                "{error}"
            );
        }
        let half = CaSettings::parse(&Annotations::new(vec![("ca/private-key", "ca/key")], true))
            .unwrap_err();
        assert_eq!(half, reason::ca_variable_missing("ca/certificate-chain"));
    }

    #[test]
    fn hosts_get_the_names_that_their_profile_and_their_own_annotation_allow() {
        let (web, found) = (
            host("app/web"),
            profile(&[
                ("ca/dns", "db.corp.example .svc.example"),
                ("ca/ip", "10.0.0.0/8"),
                ("ca/uri", "spiffe://corp.example/{host} spiffe://corp.example/all/*"),
            ]),
        );
        let found = found.unwrap();
        let allows = |name: SubjectName| found.allows(&name, Some(&web), None);
        assert!(allows(dns("db.corp.example")) && allows(dns("a.b.svc.example")));
        assert!(!allows(dns("corp.example")) && !allows(dns("*.svc.example")));
        assert!(allows(SubjectName::Address([10, 1, 2, 3].into())));
        assert!(!allows(SubjectName::Address([11, 1, 2, 3].into())));
        assert!(allows(uri("spiffe://corp.example/app/web")));
        assert!(
            !allows(uri("spiffe://corp.example/app/db"))
                && !allows(uri("spiffe://corp.example/all/"))
        );
        assert!(allows(uri("spiffe://corp.example/all/x")));
        let own = Profile { own_names: true, ..found };
        assert!(!own.allows(&dns("db.corp.example"), Some(&web), None));
        assert!(own.allows(&dns("db.corp.example"), Some(&web), Some("x DB.corp.example")));
    }

    #[test]
    fn tokens_need_a_profile_that_gives_exactly_one_id() {
        let web = host("app/web");
        let one = profile(&[("ca/uri", "spiffe://corp.example/{host}")]).unwrap();
        assert_eq!(one.spiffe_id(&web, None).as_deref(), Ok("spiffe://corp.example/app/web"));
        assert_eq!(one.ttl, WORKLOAD_TTL);
        let any = profile(&[("ca/uri", "spiffe://corp.example/*")]).unwrap();
        assert!(any.spiffe_id(&web, None).unwrap_err().contains("no SPIFFE ID"));
        let own = any.spiffe_id(&web, Some("db.corp.example spiffe://corp.example/x"));
        assert_eq!(own.as_deref(), Ok("spiffe://corp.example/x"));
        let two = any.spiffe_id(&web, Some("spiffe://corp.example/x spiffe://corp.example/y"));
        assert!(two.unwrap_err().contains("for this host, not 2"));
        assert!(one.spiffe_id(&host("a b"), None).is_err());
    }

    #[test]
    fn conjur_names_come_from_the_id_and_leave_out_what_is_no_name() {
        let ca = CaId { account: host("x").account().clone(), name: "mutual".to_owned() };
        let (common_name, names) = conjur_names(&ca, &host("app/Bacon")).unwrap();
        assert_eq!(common_name.as_deref(), Some("acme:mutual:host:app/Bacon"));
        assert_eq!(names, [dns("bacon"), uri("spiffe://conjur/acme/mutual/host/app/Bacon")]);
        assert!(conjur_names(&ca, &host(&"a/".repeat(40))).is_err());
        assert_eq!(conjur_names(&ca, &host(&format!("{}x", "a/".repeat(40)))).unwrap().0, None);
        let (_, names) = conjur_names(&ca, &host("app/*")).unwrap_or_default();
        assert_eq!(names, []);
        assert!(conjur_names(&ca, &host("a b")).is_err());
    }

    #[test]
    fn constrained_ca_signs_only_for_its_domains() {
        let settings =
            CaSettings::parse(&Annotations::new(vec![("ca/names", "corp.example")], true)).unwrap();
        assert!(settings.allows(&dns("corp.example")) && settings.allows(&dns("a.corp.example")));
        assert!(!settings.allows(&dns("bacon")) && settings.allows(&uri("spiffe://x/a")));
        assert!(!settings.allows(&SubjectName::Address([10, 0, 0, 1].into())));
    }
}
