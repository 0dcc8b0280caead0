//! `new-account`, `account/{id}` and `key-change`.

use conclave_api_core::acme::jws::{Jws, PublicKey};
use conclave_api_core::acme::problem::{malformed, problem, unauthorized};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::response::ApiResponse;
use conclave_authn::Registry;
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::acme::records::{AcmeAccount, AcmeId};
use conclave_domain::types::id::RoleId;
use http::StatusCode;
use http::header::LOCATION;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::documents::{document, with_header};
use super::signed::{
    SignedRequest, Signer, add_event, propose, random_id, take, take_from_account,
};
use crate::acme::urls::Directory;

/// Most contacts, and the longest.
const CONTACTS_MAX: usize = 10;
const CONTACT_BYTES_MAX: usize = 300;

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct NewAccount {
    contact: Option<Vec<String>>,
    only_return_existing: bool,
    external_account_binding: Option<Value>,
    /// This server has no terms, so there is nothing to agree to.
    #[serde(rename = "termsOfServiceAgreed")]
    _terms_of_service_agreed: Option<IgnoredAny>,
}

fn account_response(
    directory: &Directory,
    id: &str,
    account: &AcmeAccount,
    status: StatusCode,
) -> ApiResponse {
    let shown = json!({
        "status": if account.is_deactivated { "deactivated" } else { "valid" },
        "contact": account.contacts,
        "termsOfServiceAgreed": true,
        "orders": directory.url(&format!("account/{id}/orders")),
    });
    let url = directory.url(&format!("account/{id}"));
    with_header(document(&shown).status(status), LOCATION, &url)
}

fn check_contacts(contacts: &[String]) -> Result<(), ApiError> {
    if contacts.len() > CONTACTS_MAX || contacts.iter().any(|one| one.len() > CONTACT_BYTES_MAX) {
        return Err(problem(
            400,
            "invalidContact",
            format!("an account can have at most {CONTACTS_MAX} contacts"),
        ));
    }
    if let Some(bad) = contacts.iter().find(|one| !one.contains(':')) {
        return Err(problem(400, "unsupportedContact", format!("{bad:?} is not a valid URL")));
    }
    let is_one_address = |address: &str| {
        !address.contains([',', '?'])
            && address
                .split_once('@')
                .is_some_and(|(user, host)| !user.is_empty() && !host.is_empty())
    };
    match contacts
        .iter()
        .find(|one| one.strip_prefix("mailto:").is_some_and(|address| !is_one_address(address)))
    {
        Some(bad) => Err(problem(
            400,
            "invalidContact",
            format!("{bad:?} must contain exactly one email address"),
        )),
        None => Ok(()),
    }
}

pub(crate) async fn create(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let (request, signer) = take(call)?;
    let Signer::Key(key) = signer else {
        return Err(malformed("the JWS header of a newAccount request must contain a jwk"));
    };
    let wanted: NewAccount = request.document(call)?;
    let directory = &request.directory;
    let known = call.with_unauthenticated_view(|view| {
        let acme = view.state.service_cas().acme();
        let found = acme.account_by_thumbprint(directory.account(), &key.stored.thumbprint);
        Ok(found.map(|(id, account)| (id.clone(), account.clone())))
    })?;
    if let Some((id, account)) = known {
        add_event(
            call,
            &account.host,
            "show",
            &directory.ca.to_string(),
            "looked up an ACME account with",
        );
        verify_host(call, logins, &account.host).await?;
        if account.is_deactivated {
            return Err(unauthorized("the account is deactivated"));
        }
        return Ok(account_response(directory, &id.id, &account, StatusCode::OK));
    }
    if wanted.only_return_existing {
        return Err(problem(400, "accountDoesNotExist", "no account exists for this key"));
    }
    let contacts = wanted.contact.unwrap_or_default();
    check_contacts(&contacts)?;
    let binding = wanted.external_account_binding.ok_or_else(|| {
        problem(
            403,
            "externalAccountRequired",
            "an externalAccountBinding is required; create one with `conclave cert \
             acme-binding`",
        )
    })?;
    let (binding_id, host) = check_binding(call, &request, &binding, &key)?;
    add_event(
        call,
        &host,
        "register",
        &directory.ca.to_string(),
        "registered an ACME account with",
    );
    verify_host(call, logins, &host).await?;
    let id = AcmeId::new(directory.account().clone(), &random_id()?, binding_id.is_assigned());
    let account = AcmeAccount {
        host: host.clone(),
        jwk: key.stored.jwk.clone(),
        thumbprint: key.stored.thumbprint,
        key: key.stored.key,
        contacts,
        is_deactivated: false,
        created_at: call.now,
    };
    let command = AcmeCommand::Register {
        id: id.clone(),
        binding: binding_id.id,
        account: account.clone(),
        nonce: request.nonce,
    };
    propose(call, &host, command).await?;
    Ok(account_response(directory, &id.id, &account, StatusCode::CREATED))
}

/// An account acts for its host, so the rules for the host's logins apply.
async fn verify_host(
    call: &mut RequestContext,
    logins: &Registry,
    host: &RoleId,
) -> Result<(), ApiError> {
    let credential = Credential::Proven { role: host.clone(), may_be_api_key: false };
    let verdict = logins.verifier.verify(call, &credential).await;
    verdict.map(drop).map_err(|denied| match denied.refusal.status() {
        StatusCode::UNAUTHORIZED => ApiError::credential(denied.refusal, denied.reason),
        _ => denied.refusal,
    })
}

/// The binding that a new account comes with, and its host.
fn check_binding(
    call: &mut RequestContext,
    request: &SignedRequest,
    binding: &Value,
    key: &PublicKey,
) -> Result<(AcmeId, RoleId), ApiError> {
    let jws = Jws::from_value(binding)?;
    let kid = jws
        .header
        .kid
        .clone()
        .ok_or_else(|| malformed("the externalAccountBinding header must contain a kid"))?;
    if jws.header.url.as_deref() != Some(request.url.as_str()) {
        return Err(malformed("the externalAccountBinding URL does not match the request URL"));
    }
    let same_key = serde_json::from_slice(&jws.payload).ok().and_then(|jwk: Value| {
        let bound = PublicKey::from_jwk(&jwk).ok()?;
        Some(bound.stored.thumbprint == key.stored.thumbprint)
    });
    if same_key != Some(true) {
        return Err(malformed(
            "the key in the externalAccountBinding does not match the account key",
        ));
    }
    let id = AcmeId { account: request.directory.account().clone(), id: kid };
    let now = call.now;
    let found = call.with_unauthenticated_view(|view| {
        let found = view.state.service_cas().acme().binding(&id);
        let usable = found.filter(|found| found.uses_left > 0 && found.expires_at > now);
        usable.cloned().ok_or_else(|| {
            unauthorized(
                "the external account binding is unknown, has expired or has no uses left; \
             create a new one with `conclave cert acme-binding`",
            )
        })
    })?;
    #[expect(clippy::disallowed_methods, reason = "the key only verifies the request")]
    let opened = call.services.cipher()?.open_labelled(&id.binding_label(), &found.key);
    let opened = opened.map_err(|fault| {
        ApiError::Internal(format!(
            "cannot decrypt the key of the external account binding: {fault}"
        ))
    })?;
    jws.verify_mac(opened.expose_secret())?;
    Ok((id, found.host))
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct ChangedAccount {
    contact: Option<Vec<String>>,
    status: Option<String>,
}

pub(crate) async fn update(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (request, id, mut account) = take_from_account(call)?;
    if call.params.login.as_deref() != Some(id.id.as_str()) {
        return Err(unauthorized("the request was signed by a different account"));
    }
    if request.payload.is_empty() {
        return Ok(account_response(&request.directory, &id.id, &account, StatusCode::OK));
    }
    let change: ChangedAccount = request.document(call)?;
    let deactivate = match change.status.as_deref() {
        None | Some("valid") => false,
        Some("deactivated") => true,
        Some(other) => {
            return Err(malformed(format!("the account status cannot be changed to {other:?}")));
        }
    };
    check_contacts(change.contact.as_deref().unwrap_or_default())?;
    if change.contact.is_some() || deactivate {
        let subject = request.directory.ca.to_string();
        add_event(call, &account.host, "change", &subject, "changed an ACME account with");
        let command = AcmeCommand::ChangeAccount {
            id: id.clone(),
            contacts: change.contact.clone(),
            deactivate,
            nonce: request.nonce,
        };
        propose(call, &account.host, command).await?;
    }
    if let Some(contacts) = change.contact {
        account.contacts = contacts;
    }
    account.is_deactivated |= deactivate;
    Ok(account_response(&request.directory, &id.id, &account, StatusCode::OK))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct KeyChange {
    account: String,
    old_key: Value,
}

pub(crate) async fn change_key(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (request, id, account) = take_from_account(call)?;
    let inner = Jws::from_value(&request.document(call)?)?;
    let jwk = inner.header.jwk.as_ref();
    let new = PublicKey::from_jwk(
        jwk.ok_or_else(|| malformed("the inner JWS header must contain a jwk"))?,
    )?;
    inner.verify(&new)?;
    let change: KeyChange = serde_json::from_slice(&inner.payload)
        .map_err(|error| malformed(format!("cannot parse the inner JWS payload: {error}")))?;
    let old = PublicKey::from_jwk(&change.old_key)?;
    let is_right = inner.header.url.as_deref() == Some(request.url.as_str())
        && change.account.ends_with(&format!("/account/{}", id.id))
        && old.stored.thumbprint == account.thumbprint;
    if !is_right {
        return Err(malformed(
            "the account, old key or URL in the inner JWS does not match the request",
        ));
    }
    let in_use = call.with_unauthenticated_view(|view| {
        let acme = view.state.service_cas().acme();
        let found = acme.account_by_thumbprint(&id.account, &new.stored.thumbprint);
        Ok(found.map(|(id, _)| id.id.clone()))
    })?;
    if let Some(other) = in_use {
        return Err(ApiError::Acme {
            status: StatusCode::CONFLICT,
            kind: "malformed",
            detail: "the new key belongs to another account".to_owned(),
            retry_after: None,
            location: Some(request.directory.url(&format!("account/{other}"))),
        });
    }
    let subject = request.directory.ca.to_string();
    add_event(
        call,
        &account.host,
        "change-key",
        &subject,
        "changed the key of an ACME account with",
    );
    let command =
        AcmeCommand::ChangeKey { id: id.clone(), key: new.stored.clone(), nonce: request.nonce };
    propose(call, &account.host, command).await?;
    Ok(account_response(&request.directory, &id.id, &account, StatusCode::OK))
}
