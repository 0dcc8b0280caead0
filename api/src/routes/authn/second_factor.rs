//! The step of a login that presents or enrolls a second factor. The console and the command line share it.

use conclave_api_core::console::session::Session;
use conclave_api_core::console::ticket::{Step, Ticket};
use conclave_api_core::credentials::api_keys::{new_api_key, seal_api_key};
use conclave_api_core::credentials::seal_labels::totp_seed_label;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::wire::base64;
use conclave_api_types::field::SecretText;
use conclave_api_types::mfa::{
    CODE_INVALID, FactorAnswer, FactorPrompt, PasskeyOptions, RESET_REQUIRED,
};
use conclave_authn::Registry;
use conclave_authn::mfa::passkey::Ceremony;
use conclave_authn::mfa::{AwaitsSecondFactor, PasswordChecked, totp};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::factor::{Factor, FactorId, FactorKind, Totp};
use conclave_domain::model::feature_level::SECOND_FACTORS;
use conclave_domain::model::records;
use conclave_domain::model::user::{UserAction, UserCommand};
use conclave_domain::rules::user::login_digest;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::RoleId;
use http::HeaderValue;

use super::new_session;

/// The name must fit into a cookie and a session key.
const NAME_BYTES_MAX: usize = 1024;

pub(crate) fn is_awaited(call: &RequestContext) -> bool {
    call.extensions.get::<AwaitsSecondFactor>().is_some()
}

pub(super) fn stored_credential(
    call: &mut RequestContext,
    user: &RoleId,
) -> Result<records::Credential, ApiError> {
    call.version().view().state.credential(user).cloned().ok_or(ApiError::UNAUTHENTICATED)
}

/// Asks a user who has just logged in for an existing factor if that is awaited, and otherwise for a new one. Returns
/// the prompt, and the cookie that a browser needs to answer it.
pub(crate) fn prompt(
    call: &mut RequestContext,
    user: &RoleId,
    way: &str,
    wants_enrollment: bool,
) -> Result<(FactorPrompt, Option<HeaderValue>), ApiError> {
    let (stored, cipher) = (stored_credential(call, user)?, call.services.cipher()?);
    if call.extensions.get::<PasswordChecked>().is_none() {
        let text = "a second factor requires a local or LDAP password; enter your password instead of an API key, or set one first";
        return Err(ApiError::Unprocessable(text.to_owned()));
    }
    if call.version().view().state.feature_level() < SECOND_FACTORS {
        let text = format!(
            "second factors require feature level {SECOND_FACTORS}; upgrade all members first"
        );
        return Err(ApiError::Unprocessable(text));
    }
    if user.identifier().len() > NAME_BYTES_MAX {
        let text = format!(
            "second factors require a username of at most {NAME_BYTES_MAX} bytes; use a shorter one"
        );
        return Err(ApiError::Unprocessable(text));
    }
    let enrolls = stored.factors.is_none() || !is_awaited(call);
    let step = match (enrolls, wants_enrollment) {
        (true, _) => Step::Enroll,
        (false, true) => Step::PresentToEnroll,
        (false, false) => Step::Present,
    };
    let ticket = Ticket::new(new_session(call, user, way)?, step, &call.headers, call.now)?;
    let ids = stored.factors().iter().filter_map(|factor| match &factor.kind {
        FactorKind::Passkey { credential_id, .. } => Some(base64::encode_url(credential_id)),
        FactorKind::Totp(_) => None,
    });
    let settings = call.services.settings();
    let passkey = settings.console.relying_party().map(|domain| PasskeyOptions {
        challenge: base64::encode_url(&ticket.challenge()),
        rp_id: domain.to_owned(),
        former_rp_id: settings.console.former_relying_party().map(str::to_owned),
        // A device keeps one passkey for each domain and user ID, and clusters can share a domain.
        user_id: base64::encode_url(
            &*cipher.hmac_tag("passkey user", &[user.to_text().as_bytes()]),
        ),
        user_name: user.to_login(),
        credential_ids: ids.collect(),
    });
    let passkey = passkey.filter(|options| enrolls || !options.credential_ids.is_empty());
    let accepts_totp = enrolls || stored.totp().is_some();
    if passkey.is_none() && !accepts_totp {
        return Err(ApiError::Unauthorized(RESET_REQUIRED));
    }
    if let Some(event) = call.audit_events.first_mut().filter(|_| !call.has_second_factor) {
        let next = if enrolls { "enroll" } else { "present" };
        event.operation = "check-password".into();
        event.success_message =
            format!("{user} entered the correct password, and is to {next} a second factor");
    }
    let enrollment =
        enrolls.then(|| totp::enrollment(user, &ticket.new_totp(&cipher).1)).transpose()?;
    let prompt = FactorPrompt {
        ticket: SecretText(ticket.to_text(&cipher)),
        accepts_totp,
        passkey,
        enrollment,
    };
    Ok((prompt, ticket.cookie(&cipher)))
}

/// The ticket of an answer, with its user, if that belongs to the account of the request.
pub(crate) fn read_ticket(
    call: &mut RequestContext,
    answer: &FactorAnswer,
) -> Result<(Ticket, RoleId), ApiError> {
    let ticket =
        Ticket::parse(&*call.services.cipher()?, &answer.ticket.0, &call.headers, call.now);
    let user = ticket.as_ref().and_then(|ticket| ticket.session.role.parse::<RoleId>().ok());
    call.progress.claimed_role =
        user.filter(|user| Some(user.account()) == call.params.account.as_ref());
    ticket.zip(call.progress.claimed_role.clone()).ok_or_else(|| {
        ApiError::credential(ApiError::UNAUTHENTICATED, "the ticket is invalid or has expired")
    })
}

/// Verifies the answer to a prompt, and enrolls its factor if that is new.
pub(crate) async fn complete(
    call: &mut RequestContext,
    logins: &Registry,
    (ticket, user): (&Ticket, &RoleId),
    answer: &FactorAnswer,
) -> Result<(), ApiError> {
    add_audit_event(call, ticket, answer);
    let stored = stored_credential(call, user)?;
    let verdict = logins.verifier.verify(call, &Credential::Ticket(ticket.session.clone())).await;
    verdict.map_err(|denied| {
        call.audit_reason = Some(denied.reason);
        denied.refusal
    })?;
    let settings = call.services.settings();
    let ceremony = Ceremony { settings: &settings.console, challenge: ticket.challenge() };
    let refused = |reason: &'static str| ApiError::Unauthorized(reason);
    let factor = match (
        &answer.totp,
        &answer.assertion,
        &answer.registration,
        ticket.step == Step::Enroll,
    ) {
        (Some(code), None, None, false) => {
            totp::redeem(call, user, &stored, code.0.as_bytes()).await?;
            stored.totp().map_or_default(|(id, _)| id)
        }
        (None, Some(assertion), None, false) => {
            let known = stored.factors().iter().map(|factor| &factor.kind);
            passkey_id(ceremony.verify(assertion, known).map_err(refused)?)
        }
        (Some(code), None, None, true) => {
            let (id, kind) = new_totp(call, ticket, user, code)?;
            let name = answer.name.as_deref().unwrap_or("Authenticator app");
            enroll(call, &ticket.session, user, (id, kind), name).await?
        }
        (None, Some(assertion), Some(registration), true) => {
            let kind = ceremony.register(registration).map_err(refused)?;
            let id = passkey_id(ceremony.verify(assertion, [&kind].into_iter()).map_err(refused)?);
            let name = answer.name.as_deref().unwrap_or("Passkey");
            enroll(call, &ticket.session, user, (id, kind), name).await?
        }
        _ => {
            let text = "send either 'totp' or 'assertion', and 'registration' only with the assertion of a new passkey";
            return Err(ApiError::Unprocessable(text.to_owned()));
        }
    };
    if let Some(event) = call.audit_events.first_mut() {
        event.subject.push(("factor".into(), hex(&factor)));
    }
    call.has_second_factor = true;
    call.extensions.insert(PasswordChecked);
    Ok(())
}

fn add_audit_event(call: &mut RequestContext, ticket: &Ticket, answer: &FactorAnswer) {
    let Session { role, way, .. } = &ticket.session;
    let kind = if answer.totp.is_some() { "an authenticator app" } else { "a passkey" };
    let (message_id, operation, did, tried) = if ticket.step == Step::Enroll {
        ("user", "enroll-factor", "enrolled".to_owned(), "enroll".to_owned())
    } else {
        (
            "authn",
            "login",
            format!("successfully logged in with {way} and"),
            format!("login with {way} and"),
        )
    };
    let (success, failure) =
        (format!("{role} {did} {kind}"), format!("{role} failed to {tried} {kind}"));
    call.add_audit_event(
        message_id,
        operation,
        vec![("role".into(), role.clone())],
        success,
        failure,
    );
}

fn passkey_id(credential_id: &[u8]) -> FactorId {
    let digest = sha256(credential_id);
    std::array::from_fn(|at| digest[at])
}

fn new_totp(
    call: &RequestContext,
    ticket: &Ticket,
    user: &RoleId,
    code: &SecretText,
) -> Result<(FactorId, FactorKind), ApiError> {
    let cipher = call.services.cipher()?;
    let (id, seed) = ticket.new_totp(&cipher);
    let last_step = totp::matching_step(&seed, code.0.as_bytes(), call.now)
        .ok_or(ApiError::Unauthorized(CODE_INVALID))?;
    let seed = cipher
        .seal_labelled(&totp_seed_label(user), &seed)
        .map_err(|fault| ApiError::Internal(format!("cannot encrypt the TOTP seed: {fault}")))?;
    Ok((id, FactorKind::Totp(Totp { seed, last_step, failures: 0, blocked_at: None })))
}

async fn enroll(
    call: &mut RequestContext,
    session: &Session,
    user: &RoleId,
    (id, kind): (FactorId, FactorKind),
    name: &str,
) -> Result<FactorId, ApiError> {
    call.services.check_takes_writes()?;
    let key = seal_api_key(&*call.services.cipher()?, user, &new_api_key()?)?;
    let request_id = call.command_id(&key.digest.0)?;
    let logged_in_with = login_digest(call.version().view().state, user);
    let action = UserAction::Enroll {
        factor: Factor { id, name: name.to_owned(), created_at: call.now, kind },
        logged_in_with: logged_in_with.ok_or(ApiError::UNAUTHENTICATED)?,
        has_second_factor: session.has_second_factor,
        key: key.into(),
    };
    let command = Command::User(UserCommand { user: user.clone(), action });
    call.propose(request_id, Actor::Role(user.clone()), command).await??;
    // The session that follows must name the new API key.
    call.wait_for_index(call.log_index).await?;
    Ok(id)
}
