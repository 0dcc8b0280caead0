//! `authorization/{order}/{place}` and `challenge/{order}/{place}/{type}`. A proof is looked for while the
//! client waits, so that no node has to remember it.

use conclave_api_core::acme::problem::malformed;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::feature_level;
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::acme::records::{
    AcmeAuthorization, AcmeId, AcmeOrder, AuthorizationStatus, ChallengeError, OrderStatus,
};
use conclave_domain::rules::pki::policy::profile::{ChallengeType, Profile};
use serde::Deserialize;

use super::documents::{
    authorization as authorization_document, challenge, document, offered, with_up,
};
use super::grants::challenges_for;
use super::orders::find_order;
use super::signed::{SignedRequest, add_event, propose, take_from_account};
use crate::acme::validation::{Proof, Validator};

#[derive(Deserialize, Default)]
#[serde(default)]
struct Change {
    status: Option<String>,
}

/// The place of a name in its order.
fn place(call: &RequestContext, order: &AcmeOrder) -> Result<usize, ApiError> {
    let place = call.params.r#type.as_deref().and_then(|text| text.parse().ok());
    place.filter(|place| *place < order.authorizations.len()).ok_or(ApiError::NOT_FOUND)
}

/// The challenges that the profile has now.
fn challenges(
    call: &mut RequestContext,
    order: &AcmeOrder,
    place: usize,
) -> Result<Vec<ChallengeType>, ApiError> {
    let Ok(webservice) = order.ca.profile_resource(&order.profile) else { return Ok(Vec::new()) };
    let profile =
        call.with_unauthenticated_view(|view| Ok(Profile::read(view.state, &webservice).ok()))?;
    let name = order.identifiers[place].name();
    Ok(profile
        .zip(name)
        .map_or(Vec::new(), |(profile, name)| challenges_for(&name, &profile.challenges)))
}

async fn set(
    call: &mut RequestContext,
    request: &SignedRequest,
    id: &AcmeId,
    order: &mut AcmeOrder,
    place: usize,
    authorization: AcmeAuthorization,
) -> Result<(), ApiError> {
    let command = AcmeCommand::Authorize {
        id: id.clone(),
        place: u16::try_from(place).unwrap_or(u16::MAX),
        authorization: authorization.clone(),
        nonce: request.nonce,
    };
    let host = order.host.clone();
    propose(call, &host, command).await?;
    order.authorizations[place] = authorization;
    Ok(())
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (request, owner, account) = take_from_account(call)?;
    let (id, mut order) = find_order(call, &owner).await?;
    let place = place(call, &order)?;
    if !request.payload.is_empty() {
        let change: Change = request.document(call)?;
        if change.status.as_deref() != Some("deactivated") {
            return Err(malformed("the authorization status can only be changed to deactivated"));
        }
        let level = call.with_view(|view, _| Ok(view.state.feature_level()))?;
        if order.certificate.is_some() && level < feature_level::CERTIFICATE_RULES {
            return Err(ApiError::unavailable(
                "some cluster members do not support this operation yet; upgrade all members",
            ));
        }
        let subject = request.directory.ca.to_string();
        add_event(
            call,
            &account.host,
            "deactivate",
            &subject,
            "deactivated an ACME authorization with",
        );
        let authorization = AcmeAuthorization {
            status: AuthorizationStatus::Deactivated,
            changed_at: call.now,
            ..order.authorizations[place].clone()
        };
        set(call, &request, &id, &mut order, place, authorization).await?;
    }
    let challenges = challenges(call, &order, place)?;
    let at = (id.id.as_str(), place);
    let shown = authorization_document(&request.directory, at, &order, &challenges, call.now);
    Ok(document(&shown))
}

pub(crate) async fn answer_challenge(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (request, owner, account) = take_from_account(call)?;
    let (id, mut order) = find_order(call, &owner).await?;
    let place = place(call, &order)?;
    let kind = call.params.service.as_deref();
    let kind = ChallengeType::ALL.into_iter().find(|known| Some(known.name()) == kind);
    let kind = kind.ok_or(ApiError::NOT_FOUND)?;
    let authorization = order.authorizations[place].clone();
    let of_profile = challenges(call, &order, place)?;
    if !offered(&authorization, &order.identifiers[place], &of_profile).contains(&kind) {
        return Err(ApiError::NOT_FOUND);
    }
    // An empty payload only reads.
    let is_open = authorization.status == AuthorizationStatus::Pending
        && order.status(call.now) == OrderStatus::Pending;
    if is_open && !request.payload.is_empty() {
        let subject = request.directory.ca.to_string();
        add_event(call, &account.host, "prove", &subject, "completed an ACME challenge with");
        let name = order.identifiers[place].name().ok_or(ApiError::NOT_FOUND)?;
        let validator = Validator {
            outbound: call.services.lookups.clone(),
            dns_server: call.services.settings().dns_server,
        };
        let proof = Proof {
            name: &name,
            challenge: kind,
            token: &authorization.token,
            thumbprint: &account.thumbprint,
        };
        let result = validator.check(&proof).await;
        let error = result.err().map(|error| {
            tracing::info!(request_id = %call.request_id, name = %name, reason = error.detail, "acme.proof");
            ChallengeError { kind: error.kind.to_owned(), detail: error.detail }
        });
        let status = match error {
            None => AuthorizationStatus::Valid,
            Some(_) => AuthorizationStatus::Invalid,
        };
        let (challenge, changed_at) = (Some(kind), call.services.clock.now());
        let authorization =
            AcmeAuthorization { status, challenge, error, changed_at, ..authorization };
        set(call, &request, &id, &mut order, place, authorization).await?;
    }
    let directory = &request.directory;
    let shown = challenge(directory, (&id.id, place), &order.authorizations[place], kind);
    let up = directory.url(&format!("authorization/{}/{place}", id.id));
    Ok(with_up(document(&shown), &up))
}
