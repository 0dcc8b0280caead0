//! `order/{id}/finalize`: issues the certificate for a signing request with the names of the order.

use std::collections::BTreeSet;

use conclave_api_core::acme::problem::{problem, unauthorized};
use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::{CaError, IssueOrder, KeySource, Lifetime};
use conclave_api_core::pki::rules;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::base64;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::pki::acme::command::COMPLETED;
use conclave_domain::model::pki::acme::records::{AcmeIdentifier, OrderStatus};
use conclave_domain::model::pki::issuance::Protocol;
use conclave_domain::model::pki::names::SubjectName;
use conclave_x509::Csr;
use http::StatusCode;
use serde::Deserialize;

use super::documents::{order as order_document, order_response};
use super::grants::check;
use super::orders::{check_not_after, find_order, replaces_text};
use super::signed::{add_event, caller_of, rejected, take_from_account};

#[derive(Deserialize)]
struct Finalization {
    csr: String,
}

fn bad_csr(detail: impl Into<String>) -> ApiError {
    problem(400, "badCSR", detail)
}

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (request, owner, account) = take_from_account(call)?;
    let directory = request.directory.clone();
    add_event(
        call,
        &account.host,
        "sign",
        &directory.ca.to_string(),
        "obtained a certificate from",
    );
    let (id, mut order) = find_order(call, &owner).await?;
    match order.status(call.now) {
        // The answer to an earlier attempt was lost.
        OrderStatus::Valid => {
            let replaces = replaces_text(call, &order)?;
            let document = order_document(&directory, &id.id, &order, replaces, call.now);
            return Ok(order_response(&directory, &id.id, &document, StatusCode::OK));
        }
        OrderStatus::Ready => {}
        OrderStatus::Pending => {
            return Err(problem(
                403,
                "orderNotReady",
                "the order has pending authorizations; complete their challenges first",
            ));
        }
        OrderStatus::Invalid => {
            return Err(problem(
                403,
                "orderNotReady",
                "the order has expired or is invalid; create a new order",
            ));
        }
    }
    let sent: Finalization = request.document(call)?;
    let der =
        base64::decode_url(&sent.csr).ok_or_else(|| bad_csr("the CSR is not valid base64url"))?;
    let asked = Csr::read(&der).map_err(|error| bad_csr(error.to_string()))?;
    if asked.asks_for_ca {
        return Err(bad_csr(rules::NO_CA));
    }
    let mut names: BTreeSet<SubjectName> = asked.alternative_names.names.iter().cloned().collect();
    let wanted_common_name = asked.subject.common_name();
    names
        .extend(wanted_common_name.as_deref().map(SubjectName::host).filter(SubjectName::is_valid));
    let ordered: BTreeSet<SubjectName> =
        order.identifiers.iter().filter_map(AcmeIdentifier::name).collect();
    if names != ordered || !asked.alternative_names.others.is_empty() {
        return Err(bad_csr("the names in the CSR do not match the order's identifiers"));
    }
    let names: Vec<SubjectName> = ordered.into_iter().collect();
    let grant = check(call, &directory, &account.host, &names)?;
    if !grant.profile.allows_key(asked.key_type) {
        return Err(bad_csr(format!("the profile does not allow keys of type {}", asked.key_type)));
    }
    if let Some(not_after) = order.not_after {
        check_not_after(call, &directory, &grant, not_after)?;
    }
    let common_name = rules::common_name(wanted_common_name.as_deref(), &names);
    if common_name.is_none() && wanted_common_name.is_some() {
        call.warn(
            "the common name was omitted because it is not a host name of at most 64 \
             characters",
        );
    }
    call.warn_of_omissions(&asked, grant.profile.usage);
    let caller = caller_of(call, &account.host);
    call.check_certificate_quota(&directory.ca)?;
    let signer = call.certificate_issuer().await?;
    let issued = signer.issue(
        caller,
        IssueOrder {
            ca: directory.ca.clone(),
            protocol: Some(Protocol::Acme),
            profile: directory.profile.clone(),
            common_name,
            names,
            usage: Some(grant.profile.usage),
            subject_only_name: None,
            key: KeySource::Client(Box::new(asked)),
            lifetime: grant.lifetime(order.not_after.map(Lifetime::Until), call.now),
            replaces: order.replaces,
            order: Some((id.clone(), request.nonce)),
        },
    );
    let issued = issued.await;
    if let Err(CaError::Rejected(Rejection::Exists { what, .. })) = &issued
        && what == COMPLETED
    {
        // An earlier attempt of the client went through meanwhile.
        call.barrier_across_election().await?;
        let (_, order) = find_order(call, &owner).await?;
        let replaces = replaces_text(call, &order)?;
        let document = order_document(&directory, &id.id, &order, replaces, call.now);
        return Ok(order_response(&directory, &id.id, &document, StatusCode::OK));
    }
    let issued = issued.map_err(|error| match error {
        CaError::Rejected(Rejection::Invalid(reason)) => bad_csr(reason.to_string()),
        CaError::BadRequest(text) => bad_csr(text),
        CaError::Rejected(rejection @ Rejection::Exists { .. }) => rejected(rejection),
        CaError::Rejected(_) => {
            unauthorized("the host is no longer authorized to obtain this certificate")
        }
        CaError::Unavailable(text) => ApiError::unavailable(text),
        other @ (CaError::Failed(_) | CaError::RateLimited) => {
            problem(500, "serverInternal", other.to_string())
        }
    })?;
    call.log_index = call.log_index.max(issued.index);
    call.refresh_view();
    order.certificate = Some(issued.serial);
    let replaces = replaces_text(call, &order)?;
    let document = order_document(&directory, &id.id, &order, replaces, call.now);
    Ok(order_response(&directory, &id.id, &document, StatusCode::OK))
}
