//! `POST /v1/{ca}/sign/{profile}` for the client's key, `…/issue/{profile}` with a new one.

use std::net::IpAddr;
use std::time::Duration;

use conclave_domain::service_ca::issuance::Protocol;
use conclave_domain::service_ca::names::{NAMES_MAX, SubjectName};
use conclave_domain::service_ca::profile::KeyType;
use conclave_domain::service_ca::records::CaId;
use serde_json::{Map, Value, json};
use zeroize::Zeroizing;

use super::body::{Fields, answer, refused};
use super::caller::{add_event, ca_in_path, denied};
use crate::certificates::chain::{Chain, certificate_pem};
use crate::certificates::csr;
use crate::certificates::key_format::private_key_text;
use crate::certificates::port::{IssueOrder, IssuedCertificate, KeySource};
use crate::certificates::rules::{self, Grant, Refusal};
use crate::connect::port::{CaCaller, CaError};
use crate::error::ApiError;
use crate::request::context::RequestContext;
use crate::request::response::ApiResponse;
use crate::wire::base64;
use crate::wire::time::parse_iso8601;

/// How a request is refused. Only what cannot become right by waiting may be a 4xx: clients wait an hour
/// after one.
fn refusal(refusal: Refusal, profile: &str) -> ApiError {
    match refusal {
        Refusal::UnknownCa => ApiError::Plain(
            http::StatusCode::NOT_FOUND,
            "no handler for this path: there is no such CA".to_owned(),
        ),
        Refusal::UnknownProfile => refused(format!("unknown role: {profile}")),
        Refusal::Forbidden => denied("permission denied"),
        Refusal::Name(name) => {
            refused(format!("subject alternate name {name} not allowed by this role"))
        }
        Refusal::Policy(text) => ApiError::Plain(http::StatusCode::INTERNAL_SERVER_ERROR, text),
    }
}

/// What the caller may have by the profile in the path.
fn grant(
    call: &mut RequestContext,
    caller: &CaCaller,
    ca: &CaId,
    profile: &str,
    privilege: &str,
    names: &[SubjectName],
) -> Result<Grant, ApiError> {
    if names.len() > NAMES_MAX {
        return Err(refused(format!(
            "the certificate would have {} names, and the limit is {NAMES_MAX}; request fewer",
            names.len()
        )));
    }
    call.with_view(|view, _| {
        let grant = rules::check_profile(view.state, caller, ca, profile, privilege)
            .map_err(|error| refusal(error, profile))?;
        rules::check_names(view.state, &grant, &caller.role, names)
            .map_err(|error| refusal(error, profile))?;
        Ok(grant)
    })
}

pub(crate) async fn sign(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (ca, profile) = (ca_in_path(call)?, call.params.name.clone().unwrap_or_default());
    let caller = call.ca_caller()?;
    add_event(call, "sign", &ca, "got a certificate of");
    let fields = Fields::take(call).await?;
    let text = fields.text("csr").ok_or_else(|| refused("\"csr\" is empty"))?;
    let request = csr::read_pem(&text).map_err(|error| refused(error.to_string()))?;
    if let Some(name) = request.other_name {
        return Err(refusal(Refusal::Name(name), &profile));
    }
    let mut names = request.names;
    // Old clients have their name only in the subject.
    let subject =
        request.common_name.as_ref().map(|name| SubjectName::Dns(name.to_ascii_lowercase()));
    if let Some(subject) = subject.filter(|name| names.is_empty() && name.is_valid()) {
        names.push(subject);
    }
    if names.is_empty() {
        return Err(refused("the CSR has no names"));
    }
    let grant = grant(call, &caller, &ca, &profile, "sign", &names)?;
    if !grant.profile.allows_key(request.key_type) {
        let key = request.key_type;
        return Err(refused(format!("role does not allow keys of the type {key}")));
    }
    let common_name = rules::common_name(request.common_name.as_deref(), &names);
    let key = KeySource::Client(request.public_key);
    issue(call, caller, ca, profile, &grant, &fields, (names, common_name, key)).await
}

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (ca, profile) = (ca_in_path(call)?, call.params.name.clone().unwrap_or_default());
    let caller = call.ca_caller()?;
    add_event(call, "issue", &ca, "got a certificate with its key of");
    let fields = Fields::take(call).await?;
    let wanted = fields.text("common_name").map(|name| name.to_string());
    let mut names = Vec::new();
    let as_name = |text: &str| match text.parse::<IpAddr>() {
        Ok(address) => SubjectName::Address(address),
        Err(_) => SubjectName::Dns(text.to_ascii_lowercase()),
    };
    if let Some(name) = wanted.as_deref().filter(|_| !fields.flag("exclude_cn_from_sans")) {
        names.push(as_name(name));
    }
    names.extend(fields.list("alt_names").iter().map(|name| as_name(name)));
    for text in fields.list("ip_sans") {
        let address: IpAddr = text
            .parse()
            .map_err(|_| refused(format!("the value {text:?} in ip_sans is no IP address")))?;
        names.push(SubjectName::Address(address));
    }
    names.extend(fields.list("uri_sans").into_iter().map(SubjectName::Uri));
    let mut seen = std::collections::BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    if names.is_empty() {
        return Err(refused(
            "the common_name field is required, or alt_names, ip_sans or uri_sans",
        ));
    }
    let grant = grant(call, &caller, &ca, &profile, "issue", &names)?;
    let common_name = rules::common_name(wanted.as_deref(), &names);
    let key = grant.profile.keys.first().copied().unwrap_or(KeyType::EcP256);
    issue(call, caller, ca, profile, &grant, &fields, (names, common_name, KeySource::New(key)))
        .await
}

async fn issue(
    call: &mut RequestContext,
    caller: CaCaller,
    ca: CaId,
    profile: String,
    grant: &Grant,
    fields: &Fields,
    (names, common_name, key): (Vec<SubjectName>, Option<String>, KeySource),
) -> Result<ApiResponse, ApiError> {
    read_format(fields)?;
    let wanted = lifetime(call, fields)?;
    call.check_certificate_quota(&ca)?;
    let (life, is_cut) = grant.life(wanted);
    let order = IssueOrder {
        ca,
        protocol: Protocol::Vault,
        profile: profile.clone(),
        common_name,
        names,
        usage: Some(grant.profile.usage),
        key,
        life,
        replaces: None,
        order: None,
    };
    let issued = call.certificate_issuer()?.issue(caller, order).await;
    let issued = issued.map_err(|error| match error {
        CaError::Rejected(conclave_domain::outcome::Rejection::Invalid(text)) => refused(text),
        CaError::Rejected(_) => denied("permission denied"),
        other @ (CaError::BadRequest(_)
        | CaError::Failed(_)
        | CaError::RateLimited
        | CaError::Unavailable(_)) => other.into(),
    })?;
    call.log_index = call.log_index.max(issued.index);
    let mut warnings = Vec::new();
    if is_cut {
        let (wanted, max) = (wanted.unwrap_or_default().as_secs(), life.as_secs());
        warnings.push(format!(
            "TTL {wanted}s is longer than the role allows: the certificate is valid for {max}s"
        ));
    }
    let data = document(call, &issued, fields)?;
    Ok(answer(call, &data, &warnings))
}

/// The lifetime that the request asks for, as `ttl` or as `not_after`.
fn lifetime(call: &RequestContext, fields: &Fields) -> Result<Option<Duration>, ApiError> {
    let ttl = fields.duration("ttl")?;
    let Some(text) = fields.text("not_after") else { return Ok(ttl) };
    if ttl.is_some() {
        return Err(refused("both ttl and not_after are set; send only one of them"));
    }
    let left = parse_iso8601(&text).and_then(|end| u64::try_from(end.0 - call.now.0).ok());
    left.filter(|left| *left > 0).map(|left| Some(Duration::from_millis(left))).ok_or_else(|| {
        refused(format!(
            "not_after must be a future time such as 2030-01-01T00:00:00Z, got {:?}",
            &**text
        ))
    })
}

/// The form of the answer: `pem`, `pem_bundle` or `der`.
fn read_format(fields: &Fields) -> Result<String, ApiError> {
    let format = fields.text("format").map_or_else(|| "pem".to_owned(), |text| text.to_string());
    match format.as_str() {
        "pem" | "pem_bundle" | "der" => Ok(format),
        other => Err(refused(format!("format is {other:?}: use pem, pem_bundle or der"))),
    }
}

/// The certificate as clients know it. No other field may hold PEM, since some gather all texts.
fn document(
    call: &RequestContext,
    issued: &IssuedCertificate,
    fields: &Fields,
) -> Result<Value, ApiError> {
    let chain = Chain::new(&issued.material, call.now);
    let format = read_format(fields)?;
    let as_der = |pem: &str| {
        let body: String = pem.lines().filter(|line| !line.starts_with("-----")).collect();
        body
    };
    let (certificate, signer, above) = match format.as_str() {
        "der" => (
            base64::encode(&issued.der),
            as_der(chain.issuer()),
            chain.with_root().iter().map(|pem| as_der(pem)).collect(),
        ),
        _ => (
            certificate_pem(&issued.der).trim_end().to_owned(),
            chain.issuer().trim_end().to_owned(),
            chain.with_root().iter().map(|pem| pem.trim_end().to_owned()).collect::<Vec<_>>(),
        ),
    };
    let mut data = Map::new();
    let mut certificate = Zeroizing::new(certificate);
    if let Some(key) = &issued.private_key {
        let wanted = fields.text("private_key_format");
        let is_pkcs8 = wanted.is_some_and(|wanted| wanted.as_str() == "pkcs8");
        let (text, kind) = private_key_text(key, is_pkcs8)
            .ok_or_else(|| ApiError::Internal("a new key cannot be written".to_owned()))?;
        if format == "pem_bundle" {
            *certificate = format!("{}\n{}", text.trim_end(), certificate.as_str());
        }
        let text = if format == "der" { as_der(&text) } else { text.trim_end().to_owned() };
        data.insert("private_key".to_owned(), text.into());
        data.insert("private_key_type".to_owned(), kind.into());
    }
    if format == "pem_bundle" {
        let all: Vec<String> = above.clone();
        *certificate = format!("{}\n{}", certificate.as_str(), all.join("\n"));
    }
    data.insert("certificate".to_owned(), certificate.to_string().into());
    data.insert("issuing_ca".to_owned(), signer.into());
    data.insert("ca_chain".to_owned(), json!(above));
    data.insert("serial_number".to_owned(), issued.serial.to_string().into());
    data.insert("expiration".to_owned(), issued.not_after.seconds().into());
    data.insert("not_before".to_owned(), issued.not_before.seconds().into());
    Ok(Value::Object(data))
}
