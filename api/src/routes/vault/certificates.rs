//! `POST /v1/{ca}/sign/{profile}` for the client's key, `…/issue/{profile}` with a new one.

use std::collections::BTreeSet;
use std::net::IpAddr;

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::{CaCaller, CaError, IssueOrder, KeySource, Lifetime};
use conclave_api_core::pki::rules::{self, Grant, Refusal};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::ignored::quoted;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::parse_iso8601;
use conclave_api_types::vault::NO_MOUNT;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::pki::issuance::Protocol;
use conclave_domain::model::pki::names::{NAMES_MAX, SubjectName};
use conclave_domain::model::pki::records::CaId;
use conclave_domain::rules::pki::policy::profile::{COMMON_NAME_CHARS_MAX, KeyType};
use conclave_x509::Csr;

use super::body::{Fields, answer, refused};
use super::caller::{add_event, ca_in_path, denied};
use super::coverage::unserved;
use super::issued::{Format, document};
use super::resolve::is_ca;

/// How a request is refused. Only what cannot become right by waiting may be a 4xx: clients wait an hour
/// after one.
fn refusal(refusal: Refusal, profile: &str) -> ApiError {
    match refusal {
        Refusal::UnknownCa => ApiError::Plain(
            http::StatusCode::NOT_FOUND,
            "no handler for this path: CA not found".to_owned(),
        ),
        Refusal::UnknownProfile => refused(format!("unknown role: {profile}")),
        Refusal::Forbidden => denied("permission denied"),
        Refusal::Name(name) => {
            refused(format!("subject alternate name {name} not allowed by this role"))
        }
        Refusal::ReservedName(name) => refused(rules::reserved_name_text(&name)),
        Refusal::Policy(text) => ApiError::Plain(http::StatusCode::INTERNAL_SERVER_ERROR, text),
    }
}

/// A request for a certificate.
struct Request {
    ca: CaId,
    profile: String,
    caller: CaCaller,
    fields: Fields,
}

pub(crate) async fn sign(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let request = Request::read(call, "sign", "obtained a certificate from").await?;
    let text = request.fields.text("csr").ok_or_else(|| refused("\"csr\" is empty"))?;
    let csr = Csr::read(text.as_bytes()).map_err(|error| refused(error.to_string()))?;
    if let Some(name) = csr.alternative_names.others.first() {
        return Err(refusal(Refusal::Name(name.clone()), &request.profile));
    }
    let in_field = request.fields.text("common_name").map(|name| name.to_string());
    let common_name = csr.subject.common_name().or_else(|| in_field.clone());
    if in_field.is_some() && in_field != common_name {
        call.warn("the field 'common_name' was ignored, because the CSR has a common name");
    }
    let mut names = csr.alternative_names.names.clone();
    if names.is_empty() {
        names.extend(common_name.as_deref().map(host_name).filter(SubjectName::is_valid));
    }
    if names.is_empty() {
        return Err(refused(
            "the CSR has no names; add a host name as its common name or as an alternative name",
        ));
    }
    let grant = request.grant(call, "sign", &names)?;
    if !grant.profile.allows_key(csr.key_type) {
        return Err(refused(format!("role does not allow keys of type {}", csr.key_type)));
    }
    call.warn_of_omissions(&csr, grant.profile.usage);
    request
        .issue(call, &grant, names, common_name.as_deref(), KeySource::Client(Box::new(csr)))
        .await
}

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let request =
        Request::read(call, "issue", "obtained a certificate and private key from").await?;
    let fields = &request.fields;
    let common_name = fields.text("common_name");
    let common_name = common_name.as_deref().map(String::as_str);
    let mut names: Vec<SubjectName> =
        fields.list("alt_names").iter().map(|name| host_name(name)).collect();
    for text in fields.list("ip_sans") {
        let address: IpAddr = text.parse().map_err(|_| {
            refused(format!("the value {text:?} in ip_sans is not a valid IP address"))
        })?;
        names.push(SubjectName::Address(address));
    }
    names.extend(fields.list("uri_sans").into_iter().map(SubjectName::Uri));
    if let Some(name) =
        common_name.filter(|_| !fields.flag("exclude_cn_from_sans") || names.is_empty())
    {
        names.insert(0, host_name(name));
    }
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    if names.is_empty() {
        return Err(refused(
            "the common_name field is required unless alt_names, ip_sans or uri_sans is set",
        ));
    }
    let grant = request.grant(call, "issue", &names)?;
    let key = grant.profile.keys.first().copied().unwrap_or(KeyType::EcP256);
    request.issue(call, &grant, names, common_name, KeySource::New(key)).await
}

/// An IP address or a DNS name. An international name is converted to ASCII, as Vault does.
fn host_name(text: &str) -> SubjectName {
    let converted = (!text.is_ascii()).then(|| idna::domain_to_ascii(text).ok()).flatten();
    SubjectName::host(converted.as_deref().unwrap_or(text))
}

impl Request {
    async fn read(
        call: &mut RequestContext,
        operation: &'static str,
        did: &str,
    ) -> Result<Self, ApiError> {
        let (ca, profile) = (ca_in_path(call)?, call.params.name.clone().unwrap_or_default());
        let caller = call.ca_caller()?;
        add_event(call, operation, &ca, did);
        if !call.with_view(|view, _| Ok(is_ca(view.state, &ca.account, &ca.name)))? {
            return Err(unserved(call, NO_MOUNT));
        }
        let fields = Fields::take(call).await?;
        if let Some(name) = fields.list("other_sans").into_iter().next() {
            return Err(refusal(Refusal::Name(name), &profile));
        }
        Ok(Self { ca, profile, caller, fields })
    }

    /// Checks the caller's privilege on the profile, and the names.
    fn grant(
        &self,
        call: &mut RequestContext,
        privilege: &str,
        names: &[SubjectName],
    ) -> Result<Grant, ApiError> {
        if names.len() > NAMES_MAX {
            return Err(refused(format!(
                "the certificate would have {} names, and the limit is {NAMES_MAX}; request \
                 fewer names",
                names.len()
            )));
        }
        let Self { ca, profile, caller, .. } = self;
        call.with_view(|view, _| {
            let grant = rules::check_profile(view.state, caller, ca, profile, privilege);
            let grant = grant.map_err(|error| refusal(error, profile))?;
            rules::check_names(view.state, &grant, &caller.role, names)
                .map_err(|error| refusal(error, profile))?;
            Ok(grant)
        })
    }

    /// Puts the common name into an order if the profile allows it, and warns otherwise.
    fn add_common_name(
        &self,
        call: &mut RequestContext,
        grant: &Grant,
        order: &mut IssueOrder,
        wanted: &str,
    ) -> Result<(), ApiError> {
        let name = host_name(wanted);
        let is_excluded = self.fields.flag("exclude_cn_from_sans");
        if !order.names.contains(&name) {
            let is_allowed = call.with_view(|view, _| {
                Ok(rules::check_names(
                    view.state,
                    grant,
                    &self.caller.role,
                    std::slice::from_ref(&name),
                )
                .is_ok())
            })?;
            if !is_allowed || order.names.len() >= NAMES_MAX {
                call.warn(format!(
                    "the common name {} was omitted because the profile does not allow it",
                    quoted(wanted)
                ));
                return Ok(());
            } else if is_excluded {
                order.subject_only_name = Some(name.clone());
            } else {
                order.names.insert(0, name.clone());
            }
        }
        order.common_name = Some(name.value()).filter(|name| name.len() <= COMMON_NAME_CHARS_MAX);
        if order.common_name.is_none() {
            order.subject_only_name = None;
            call.warn(format!(
                "the common name was omitted because it is longer than {COMMON_NAME_CHARS_MAX} \
             characters"
            ));
        }
        Ok(())
    }

    async fn issue(
        &self,
        call: &mut RequestContext,
        grant: &Grant,
        names: Vec<SubjectName>,
        common_name: Option<&str>,
        key: KeySource,
    ) -> Result<ApiResponse, ApiError> {
        let format = Format::read(&self.fields, matches!(key, KeySource::New(_)))?;
        let wanted = self.lifetime(call)?;
        call.check_certificate_quota(&self.ca)?;
        let mut order = IssueOrder {
            ca: self.ca.clone(),
            protocol: Some(Protocol::Vault),
            profile: self.profile.clone(),
            common_name: None,
            names,
            subject_only_name: None,
            usage: Some(grant.profile.usage),
            key,
            lifetime: grant.lifetime(wanted, call.now),
            replaces: None,
            order: None,
        };
        if let Some(name) = common_name {
            self.add_common_name(call, grant, &mut order, name)?;
        }
        let wanted_end = match wanted.unwrap_or(order.lifetime) {
            Lifetime::Until(end) => end,
            Lifetime::For(ttl) => call.now.after(ttl),
            Lifetime::OfMesh => call.now,
        };
        let issued = call.certificate_issuer().await?.issue(self.caller.clone(), order).await;
        let issued = issued.map_err(|error| match error {
            CaError::Rejected(Rejection::Invalid(reason)) => refused(reason.to_string()),
            CaError::Rejected(_) => denied("permission denied"),
            other @ (CaError::BadRequest(_)
            | CaError::Failed(_)
            | CaError::RateLimited
            | CaError::Unavailable(_)) => other.into(),
        })?;
        call.log_index = call.log_index.max(issued.index);
        call.warn_if_capped(wanted_end, &issued.certificate);
        Ok(answer(call, &document(&issued, format)?))
    }

    /// The lifetime that the request asks for, as `ttl` or as `not_after`.
    fn lifetime(&self, call: &RequestContext) -> Result<Option<Lifetime>, ApiError> {
        let ttl = self.fields.duration("ttl")?;
        let Some(text) = self.fields.text("not_after") else { return Ok(ttl.map(Lifetime::For)) };
        if ttl.is_some() {
            return Err(refused("both ttl and not_after are set; send only one of them"));
        }
        let end = parse_iso8601(&text).filter(|end| *end > call.now);
        end.map(|end| Some(Lifetime::Until(end))).ok_or_else(|| {
            refused(format!(
                "not_after must be a future time such as 2030-01-01T00:00:00Z, got {:?}",
                &**text
            ))
        })
    }
}
