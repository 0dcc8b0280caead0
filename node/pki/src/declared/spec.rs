//! What policy says about a CA, in a form that shows whether the present key still follows it.

use std::time::Duration;

use conclave_api_core::pki::port::CaError;
use conclave_domain::model::annotation;
use conclave_domain::model::pki::records::CaId;
use conclave_domain::rules::pki::policy::profile::{CaSettings, CertificateUsage, Profile};
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use serde_json::json;

use crate::error::failed;

/// Validity of certificates if neither the CA nor a profile limits it.
const LIFE_MAX: Duration = Duration::from_hours(24 * 825);

/// Where the key of a CA comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum KeyOrigin {
    /// The cluster makes it, and this root signs it.
    Cluster(CaId),
    /// The cluster makes it, and another CA signs it.
    Outside,
    /// Variables have it.
    Variables(Box<KeyVariables>),
}

/// The variables with the key of a CA.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyVariables {
    pub(super) key: ResourceId,
    pub(super) password: Option<ResourceId>,
    pub(super) chain: ResourceId,
}

/// What policy says about a CA.
#[derive(Debug, Clone)]
pub(crate) struct CaSpec {
    pub(crate) settings: CaSettings,
    pub(crate) origin: KeyOrigin,
    /// All that another key would have to be made for. Stored with the CA.
    pub(crate) text: String,
    /// The longest validity of a certificate.
    pub(crate) life_max: Duration,
}

impl CaSpec {
    /// Reads the annotations of a CA and the versions of its variables.
    pub(crate) fn read(state: &State, ca: &CaId) -> Result<Self, CaError> {
        let webservice = ca.resource().map_err(failed)?;
        let settings = CaSettings::read(state, ca)
            .ok_or_else(|| failed(format!("the CA {ca} does not exist")))?;
        let settings = settings.map_err(failed)?;
        let variable = |name: &str| {
            ResourceId::new(ca.account.clone(), ResourceKind::Variable, name).map_err(failed)
        };
        let newest = |id: &ResourceId| {
            let secret = state.secret(id)?;
            secret.versions.last_key_value().map(|(version, _)| version.0)
        };
        let origin = match (&settings.private_key, &settings.certificate_chain) {
            (Some(key), Some(chain)) => KeyOrigin::Variables(Box::new(KeyVariables {
                key: variable(key)?,
                password: settings.private_key_password.as_deref().map(variable).transpose()?,
                chain: variable(chain)?,
            })),
            _ if settings.is_signed_outside => KeyOrigin::Outside,
            _ if settings.has_own_root => KeyOrigin::Cluster(ca.own_root()),
            _ => KeyOrigin::Cluster(ca.shared_root()),
        };
        let text = match &origin {
            KeyOrigin::Variables(variables) => {
                let KeyVariables { key, password, chain } = &**variables;
                let all = [Some(key), password.as_ref(), Some(chain)];
                let all = all.map(|id| id.map(|id| (id.identifier().to_owned(), newest(id))));
                json!({ "variables": all })
            }
            KeyOrigin::Outside => json!({ "signed-by": "outside" }),
            KeyOrigin::Cluster(root) => {
                let root = state.service_cas().active_generation(root);
                let field = if settings.has_own_root { "own-root" } else { "root" };
                json!({
                    "key": settings.key.to_string(),
                    "names": settings.names,
                    field: root.map(|(number, _)| number),
                })
            }
        };
        let life_max = life_max(state, &webservice, &settings);
        Ok(Self { settings, origin, text: text.to_string(), life_max })
    }
}

fn life_max(state: &State, webservice: &ResourceId, settings: &CaSettings) -> Duration {
    let prefix = format!("{}/", webservice.identifier());
    let below = state.resources_with_prefix(webservice.account(), &prefix);
    let profiles = below.filter(|(id, _)| id.kind() == ResourceKind::Webservice);
    let lives = profiles.filter_map(|(id, _)| Some(Profile::read(state, id).ok()?.max_ttl));
    let longest = lives.max().unwrap_or(LIFE_MAX);
    settings.max_ttl.map_or(longest, |max| max.min(longest.max(max)))
}

/// Whether a CA has profiles with SPIFFE ids.
pub(crate) fn has_workloads(state: &State, ca: &CaId) -> bool {
    let prefix = format!("conjur/{}/ca/", ca.name);
    let mut profiles = state.resources_with_prefix(&ca.account, &prefix);
    profiles.any(|(id, _)| state.annotation(id, annotation::PROFILE_URI).is_some())
}

/// The names of a CA's valid profiles, each with the usage of its certificates.
pub(super) fn usages_of_profiles(state: &State, ca: &CaId) -> Vec<(String, CertificateUsage)> {
    let prefix = format!("conjur/{}/ca/", ca.name);
    let below = state.resources_with_prefix(&ca.account, &prefix).map(|(id, _)| id);
    let profiles = below.filter(|id| id.kind() == ResourceKind::Webservice);
    profiles
        .filter_map(|id| {
            Some((id.identifier()[prefix.len()..].to_owned(), Profile::read(state, id).ok()?.usage))
        })
        .collect()
}
