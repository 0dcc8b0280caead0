//! `GET /ca/{account}`: the CAs of an account that the caller may see, each generation with its chain from
//! the root down.

use std::collections::BTreeSet;

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::chain::Chain;
use conclave_api_core::pki::crls::distribution_point_warning;
use conclave_api_core::pki::rules::is_guardian;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::certificates::{Authorities, Authority, CertificateProfile, Generation};
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::model::pki::records::{CaId, GenerationStatus};
use conclave_domain::rules::pki::policy::profile::{CaSettings, Profile};
use conclave_domain::rules::pki::policy::review;
use conclave_domain::rules::pki::policy::trust::{declared_cas, deletion_time, trusted_roots};
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceKind;
use conclave_domain::types::time::Timestamp;

pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (account, now, user) = (call.account()?.clone(), call.now, call.user());
    call.add_audit_event(
        "certificate",
        "list-cas",
        vec![("account".into(), account.to_string())],
        format!("{user} listed the CAs of {account}"),
        format!("{user} failed to list the CAs of {account}"),
    );
    let cas = call.with_view(|view, caller| {
        let state = view.state;
        let with_keys = state.service_cas().cas_in(&account).map(|(id, _)| id.clone());
        let all: BTreeSet<CaId> = with_keys.chain(declared_cas(state, &account)).collect();
        let visible = all.iter().filter(|id| is_visible(state, caller.as_subject(), id));
        Ok(visible.map(|id| document(state, caller.as_subject(), id, now)).collect())
    })?;
    Ok(ApiResponse::json(&Authorities { cas }))
}

fn document(state: &State, subject: Subject<'_>, id: &CaId, now: Timestamp) -> Authority {
    let failure = state.service_cas().ca(id).and_then(|ca| ca.failure.as_ref());
    let mistakes = review::mistakes_of_ca(state, id).into_iter();
    let visible = mistakes.filter(|(webservice, _)| rbac::is_visible(state, subject, webservice));
    Authority {
        name: id.name.clone(),
        failure: failure.map(|failure| failure.reason.clone()),
        warnings: visible
            .map(|(_, mistake)| mistake)
            .chain(distribution_point_warning(state, id))
            .collect(),
        keys_deleted_at: deletion_time(state, id).map(whole_seconds),
        profiles: profiles(state, subject, id),
        roots: trusted_roots(state, id, now),
        generations: generations(state, id, now),
    }
}

/// Whether a role sees the CA's webservice or that of a profile. The root policy stands in for the
/// webservice of a CA that is no longer declared.
fn is_visible(state: &State, subject: Subject<'_>, ca: &CaId) -> bool {
    let Ok(webservice) = ca.resource() else { return false };
    if state.resource(&webservice).is_none() {
        return is_guardian(state, subject, ca);
    }
    let prefix = format!("{}/", webservice.identifier());
    let profiles = state.resources_with_prefix(&ca.account, &prefix).map(|(id, _)| id);
    let mut ids = profiles.filter(|id| id.kind() == ResourceKind::Webservice).chain([&webservice]);
    ids.any(|id| rbac::is_visible(state, subject, id))
}

fn generations(state: &State, ca: &CaId, now: Timestamp) -> Vec<Generation> {
    let documents = state.service_cas().generations(ca).map(|(number, generation)| {
        let status = match generation.status {
            GenerationStatus::Published => "published",
            GenerationStatus::Active => "active",
            GenerationStatus::Retired { .. } => "retired",
        };
        let chain = Chain::new(&generation.material, now).describe();
        Generation { chain, generation: number, status: status.to_owned() }
    });
    documents.collect()
}

fn profiles(state: &State, subject: Subject<'_>, ca: &CaId) -> Vec<CertificateProfile> {
    let (Ok(webservice), Some(Ok(settings))) = (ca.resource(), CaSettings::read(state, ca)) else {
        return Vec::new();
    };
    let prefix = format!("{}/", webservice.identifier());
    let ids = state.resources_with_prefix(&ca.account, &prefix).map(|(id, _)| id);
    let visible = ids
        .filter(|id| id.kind() == ResourceKind::Webservice && rbac::is_visible(state, subject, id));
    let documents = visible.filter_map(|id| {
        let profile = Profile::read(state, id).ok()?;
        let max_ttl = settings.max_ttl.map_or(profile.max_ttl, |max| max.min(profile.max_ttl));
        let ranges = profile.ip.iter().map(ToString::to_string).collect();
        Some(CertificateProfile {
            name: id.identifier().strip_prefix(&prefix)?.to_owned(),
            allowed_names: [profile.dns, ranges, profile.uri].concat(),
            ttl: profile.ttl.min(max_ttl).as_secs(),
            max_ttl: max_ttl.as_secs(),
        })
    });
    documents.collect()
}
