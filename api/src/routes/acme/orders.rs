//! `new-order` and `order/{id}`.

use std::time::Duration;

use conclave_api_core::acme::problem::{malformed, problem, unauthorized};
use conclave_api_core::error::ApiError;
use conclave_api_core::pki::rules::Grant;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::{parse_iso8601, whole_seconds};
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::acme::records::{
    AcmeAuthorization, AcmeId, AcmeIdentifier, AcmeOrder, AuthorizationStatus, OrderStatus,
};
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::model::pki::records::{CertificateId, Serial};
use conclave_domain::types::time::Timestamp;
use http::StatusCode;
use serde::Deserialize;
use serde_json::json;

use super::documents::{document, order as order_document, order_response, order_url};
use super::grants::{challenges_for, check};
use super::renewal::{find_by_text, text_of, window};
use super::signed::{add_event, propose, random_id, take_from_account};
use crate::acme::urls::Directory;

/// How long an order is open.
const ORDER_LIFE: Duration = Duration::from_hours(24);
/// Most orders of a host in a time, and most certificates with the same names in a day.
const ORDERS_MAX: usize = 300;
const ORDERS_WINDOW: Duration = Duration::from_hours(3);
const SAME_NAMES_MAX: usize = 20;
const SAME_NAMES_WINDOW: Duration = Duration::from_hours(24);

#[derive(Deserialize)]
struct Identifier {
    r#type: String,
    value: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewOrder {
    identifiers: Vec<Identifier>,
    not_before: Option<String>,
    not_after: Option<String>,
    replaces: Option<String>,
}

fn read_names(sent: Vec<Identifier>) -> Result<(Vec<AcmeIdentifier>, Vec<SubjectName>), ApiError> {
    let (mut identifiers, mut names) = (Vec::new(), Vec::new());
    for Identifier { r#type: kind, value } in sent {
        if !matches!(kind.as_str(), "dns" | "ip") {
            let text = format!("identifiers of type {kind:?} are not supported");
            return Err(problem(400, "unsupportedIdentifier", text));
        }
        let identifier = AcmeIdentifier { is_address: kind == "ip", value };
        let name = identifier.name().ok_or_else(|| {
            let text = format!("{:?} is not a valid name for a certificate", identifier.value);
            problem(400, "rejectedIdentifier", text)
        })?;
        if !names.contains(&name) {
            names.push(name);
            identifiers.push(identifier);
        }
    }
    if names.is_empty() {
        return Err(malformed("the order has no identifiers"));
    }
    Ok((identifiers, names))
}

/// Refuses a host that orders too much.
fn check_limits(call: &mut RequestContext, order: &AcmeOrder) -> Result<(), ApiError> {
    let now = call.now;
    let limited = |detail: String, oldest: Timestamp, window: Duration| {
        let end = oldest.seconds() + i64::try_from(window.as_secs()).unwrap_or(i64::MAX);
        ApiError::Acme {
            status: StatusCode::TOO_MANY_REQUESTS,
            kind: "rateLimited",
            detail,
            retry_after: Some(u64::try_from(end - now.seconds()).unwrap_or(1).max(1)),
            location: None,
        }
    };
    call.with_unauthenticated_view(|view| {
        let acme = view.state.service_cas().acme();
        let recent: Vec<Timestamp> = acme
            .orders_since(&order.host, now.before(ORDERS_WINDOW))
            .map(|(_, one)| one.created_at)
            .collect();
        if recent.len() >= ORDERS_MAX {
            let hours = ORDERS_WINDOW.as_secs() / 3600;
            let text = format!(
                "{} has reached the limit of {ORDERS_MAX} orders in {hours} hours; try again later",
                order.host
            );
            return Err(limited(text, recent[0], ORDERS_WINDOW));
        }
        let names = |order: &AcmeOrder| {
            let all = order.identifiers.iter().filter_map(AcmeIdentifier::name);
            all.collect::<std::collections::BTreeSet<_>>()
        };
        let wanted = names(order);
        let same: Vec<Timestamp> = acme
            .orders_since(&order.host, now.before(SAME_NAMES_WINDOW))
            .filter(|(_, one)| one.certificate.is_some() && names(one) == wanted)
            .map(|(_, one)| one.created_at)
            .collect();
        if same.len() >= SAME_NAMES_MAX {
            let text = format!(
                "{} has reached the limit of {SAME_NAMES_MAX} certificates per day for this \
                 set of names; try again later",
                order.host
            );
            return Err(limited(text, same[0], SAME_NAMES_WINDOW));
        }
        Ok(())
    })
}

/// The certificate that an order replaces, and whether it is due. One that is unknown, as after a
/// restore, or of another host must not keep a client from renewing.
fn find_replaced(
    call: &mut RequestContext,
    directory: &Directory,
    host: &conclave_domain::types::id::RoleId,
    names: &[SubjectName],
    text: &str,
) -> Result<Option<(Serial, bool)>, ApiError> {
    let now = call.now;
    call.with_unauthenticated_view(|view| {
        let Some((id, record)) = find_by_text(view, &directory.ca, text)? else { return Ok(None) };
        let is_own = record.requested_by.as_ref() == Some(host);
        if is_own && !names.iter().any(|name| record.names.contains(&name.to_string())) {
            return Err(malformed(
                "the order has no name in common with the certificate that it replaces",
            ));
        }
        Ok(is_own.then(|| (id.serial, window(view.state, &id.ca, &record, now).0 <= now)))
    })
}

/// Refuses an expiry that the certificate could not have (RFC 8555, section 7.4).
pub(super) fn check_not_after(
    call: &mut RequestContext,
    directory: &Directory,
    grant: &Grant,
    not_after: Timestamp,
) -> Result<(), ApiError> {
    let of_ca = call.with_unauthenticated_view(|view| {
        Ok(view
            .state
            .service_cas()
            .active_generation(&directory.ca)
            .map(|(_, one)| one.material.not_after))
    })?;
    let latest = of_ca.into_iter().fold(call.now.after(grant.max_ttl()), Timestamp::min);
    if call.now < not_after && not_after <= latest {
        return Ok(());
    }
    Err(malformed(format!(
        "notAfter must be in the future and no later than {}, got {}",
        whole_seconds(latest),
        whole_seconds(not_after)
    )))
}

/// The orders of an account that are not invalid (RFC 8555, section 7.1.2.1).
pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (request, id, account) = take_from_account(call)?;
    if call.params.login.as_deref() != Some(id.id.as_str()) {
        return Err(unauthorized("the request was signed by a different account"));
    }
    let now = call.now;
    let urls: Vec<String> = call.with_view(|view, _| {
        let all = view.state.service_cas().acme().orders_since(&account.host, Timestamp(i64::MIN));
        let own = all
            .filter(|(_, order)| order.owner == id.id && order.status(now) != OrderStatus::Invalid);
        Ok(own.map(|(id, _)| order_url(&request.directory, &id.id)).collect())
    })?;
    Ok(document(&json!({ "orders": urls })))
}

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (request, id, account) = take_from_account(call)?;
    let directory = &request.directory;
    add_event(
        call,
        &account.host,
        "order",
        &directory.ca.to_string(),
        "ordered a certificate from",
    );
    let wanted: NewOrder = request.document(call)?;
    if wanted.not_before.is_some() {
        return Err(malformed(
            "notBefore is not supported; certificates are valid as soon as they are issued",
        ));
    }
    let not_after = wanted.not_after.as_deref().map(|text| {
        let parsed = parse_iso8601(text);
        parsed.ok_or_else(|| {
            malformed(format!("notAfter must be an RFC 3339 timestamp, got {text:?}"))
        })
    });
    let not_after = not_after.transpose()?;
    let (identifiers, names) = read_names(wanted.identifiers)?;
    let grant = check(call, directory, &account.host, &names)?;
    if let Some(not_after) = not_after {
        check_not_after(call, directory, &grant, not_after)?;
    }
    let replaced = wanted.replaces.as_deref();
    let replaced = replaced.map(|text| find_replaced(call, directory, &account.host, &names, text));
    let replaced = replaced.transpose()?.flatten();
    let now = call.now;
    let mut authorizations = Vec::new();
    for name in &names {
        let is_granted = grant.profile.challenges.is_empty();
        if !is_granted && challenges_for(name, &grant.profile.challenges).is_empty() {
            let text = format!(
                "the profile does not enable a challenge type that can validate {}",
                name.value()
            );
            return Err(problem(400, "rejectedIdentifier", text));
        }
        authorizations.push(AcmeAuthorization {
            status: if is_granted {
                AuthorizationStatus::Valid
            } else {
                AuthorizationStatus::Pending
            },
            token: random_id()?,
            challenge: None,
            error: None,
            changed_at: now,
        });
    }
    let order = AcmeOrder {
        owner: id.id,
        host: account.host.clone(),
        ca: directory.ca.clone(),
        profile: directory.profile.clone(),
        identifiers,
        authorizations,
        expires_at: now.after(ORDER_LIFE),
        not_after,
        replaces: replaced.map(|(serial, _)| serial),
        certificate: None,
        created_at: now,
    };
    // Renewals at the time that the server suggests are always taken.
    if !replaced.is_some_and(|(_, is_due)| is_due) {
        check_limits(call, &order)?;
    }
    let order_id = AcmeId { account: directory.account().clone(), id: random_id()? };
    let command =
        AcmeCommand::Order { id: order_id.clone(), order: order.clone(), nonce: request.nonce };
    propose(call, &account.host, command).await?;
    let document =
        order_document(directory, &order_id.id, &order, replaced.and(wanted.replaces), now);
    Ok(order_response(directory, &order_id.id, &document, StatusCode::CREATED))
}

/// The order in the path, which must be the account's own.
pub(super) async fn find_order(
    call: &mut RequestContext,
    owner: &AcmeId,
) -> Result<(AcmeId, AcmeOrder), ApiError> {
    let id = call.params.login.clone().unwrap_or_default();
    let id = AcmeId { account: owner.account.clone(), id };
    // The step before may have gone to another node, and clients take an answer about an order for final.
    let is_final = call.with_unauthenticated_view(|view| {
        Ok(view
            .state
            .service_cas()
            .acme()
            .order(&id)
            .is_some_and(|order| order.certificate.is_some()))
    })?;
    if !is_final && !call.is_view_confirmed() {
        call.barrier_across_election().await?;
    }
    let order = call.with_unauthenticated_view(|view| {
        view.state.service_cas().acme().order(&id).cloned().ok_or(ApiError::NOT_FOUND)
    })?;
    if order.owner == owner.id {
        Ok((id, order))
    } else {
        Err(unauthorized("the order belongs to another account"))
    }
}

/// The text by which a client knows the certificate that an order replaces.
pub(super) fn replaces_text(
    call: &mut RequestContext,
    order: &AcmeOrder,
) -> Result<Option<String>, ApiError> {
    let Some(serial) = order.replaces else { return Ok(None) };
    let id = CertificateId { ca: order.ca.clone(), serial };
    call.with_unauthenticated_view(|view| text_of(view, &id))
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (request, owner, _) = take_from_account(call)?;
    let (id, order) = find_order(call, &owner).await?;
    let replaces = replaces_text(call, &order)?;
    let document = order_document(&request.directory, &id.id, &order, replaces, call.now);
    Ok(order_response(&request.directory, &id.id, &document, StatusCode::OK))
}
