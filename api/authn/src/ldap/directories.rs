//! The directories of all webservices: their configuration, and how many requests they get at once.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::secret_value::setting_version;
use conclave_api_core::settings::LdapDefaults;
use conclave_domain::model::annotation::{self, short_name, value::NONE};
use conclave_domain::model::feature_level::IDENTITIES;
use conclave_domain::rules::identity::setting;
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind, RoleId};
use conclave_outbound::client::{Outage, OutboundClient, parse_ca_certs};
use conclave_outbound::ldap::account::ShadowExpire;
use conclave_outbound::ldap::binding::Binding;
use conclave_outbound::ldap::client::{
    DirectoryError, DirectoryQuery, LdapClient, QueryOutcome, SearchUser, compact_filter,
    servers_from_annotations, validate_login_attribute, validate_template,
};
use conclave_outbound::ldap::pool::{ConnectionPool, REQUESTS_MAX};
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::attempt::Denied;
use crate::variables::Variables;

/// Begins the reason when a service's configuration is invalid.
pub(super) const INVALID_CONFIG: &str = "CONJ00079E The directory cannot be used";

pub(super) const INVALID_CREDENTIALS: &str = "CONJ00002E Invalid credentials";

const DEFAULT_FILTER: &str = "(&(objectClass=posixAccount)(uid=%s))";
/// Concurrent requests to directories, over all services.
const TOTAL_REQUESTS_MAX: usize = 4 * REQUESTS_MAX;

/// Sends queries to directories.
pub(super) struct Directories {
    pub(super) outbound: Arc<OutboundClient>,
    /// Idle connections.
    pool: ConnectionPool,
    /// The server of each service that responded last.
    last_server: Mutex<HashMap<ResourceId, usize>>,
    /// Limits concurrent requests; further ones get a 503.
    permits: Semaphore,
    /// The same for each service, so that one slow directory does not block the others.
    service_permits: Mutex<HashMap<ResourceId, Arc<Semaphore>>>,
}

impl Directories {
    pub(super) fn new(outbound: Arc<OutboundClient>) -> Self {
        Self {
            outbound,
            pool: ConnectionPool::default(),
            last_server: Mutex::default(),
            permits: Semaphore::new(TOTAL_REQUESTS_MAX),
            service_permits: Mutex::default(),
        }
    }

    /// Searches for the entry of a user. `name` is the user's name in the directory.
    pub(super) async fn find_user(
        &self,
        call: &mut RequestContext,
        service: &ResourceId,
        role: &RoleId,
        name: &str,
    ) -> Result<QueryOutcome, Denied> {
        let (directory, binding) = (read_client(call, service)?, &binding_of(call, service, role));
        let version = call.version();
        let id_attribute = setting(version.view().state, service, annotation::LDAP_ID_ATTRIBUTE)
            .filter(|name| !matches!(*name, "auto" | NONE));
        let question = DirectoryQuery::FindUser { name, binding, id_attribute, now: call.now };
        self.query(service, &directory, &question).await
    }

    /// Sends a query to the directory of a service.
    pub(super) async fn query(
        &self,
        service: &ResourceId,
        directory: &LdapClient,
        question: &DirectoryQuery<'_>,
    ) -> Result<QueryOutcome, Denied> {
        let of_service = {
            let mut all = self.service_permits.lock().unwrap_or_else(PoisonError::into_inner);
            let one = all.entry(service.clone());
            one.or_insert_with(|| Arc::new(Semaphore::new(REQUESTS_MAX))).clone()
        };
        let too_many = |_| Denied::overloaded("directories");
        let _place_of_service = of_service.try_acquire().map_err(too_many)?;
        let _permit = self.permits.try_acquire().map_err(too_many)?;
        let known = || self.last_server.lock().unwrap_or_else(PoisonError::into_inner);
        let first = known().get(service).copied().unwrap_or_default() % directory.servers.len();
        let (at, answer) = directory.query(&self.outbound, &self.pool, first, question).await;
        if at != first {
            known().insert(service.clone(), at);
        }
        answer.map_err(|error| {
            let outage = if error.is_timeout { Outage::TimedOut } else { Outage::Failed };
            Denied::new(directory_unavailable(&error)).or_outage(Some(outage))
        })
    }
}

/// Where the stable ID of a user's entry is kept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IdSource {
    Nowhere,
    Sync,
    Authenticator,
}

impl IdSource {
    pub(super) fn of(state: &State, webservice: &ResourceId, role: &RoleId) -> Self {
        match setting(state, webservice, annotation::LDAP_ID_ATTRIBUTE) {
            // The upgrade has yet to determine whether the profile uses the same directory.
            _ if state.feature_level() < IDENTITIES => Self::Nowhere,
            Some(NONE) => Self::Nowhere,
            None if Binding::of(state, role) != Binding::Unbound => Self::Sync,
            Some(_) | None => Self::Authenticator,
        }
    }
}

pub(super) fn binding_of(
    call: &mut RequestContext,
    webservice: &ResourceId,
    role: &RoleId,
) -> Binding {
    let version = call.version();
    let state = version.view().state;
    match IdSource::of(state, webservice, role) {
        IdSource::Nowhere => Binding::Unbound,
        IdSource::Sync => Binding::of(state, role),
        IdSource::Authenticator => state
            .binding(role, webservice)
            .and_then(|one| one.id.clone())
            .map_or(Binding::Unbound, Binding::Id),
    }
}

/// The refusal for an outcome other than the expected one.
pub(super) fn invalid_credentials(outcome: &QueryOutcome) -> Denied {
    let why = match outcome {
        QueryOutcome::Rejected(why) => Some(why.as_str()),
        QueryOutcome::Account(_, state) => state.refusal(),
        QueryOutcome::Authenticated(_) | QueryOutcome::Found(_) | QueryOutcome::Groups(_) => None,
    };
    why.map_or(Denied::new(INVALID_CREDENTIALS), |why| {
        Denied::new(format!("{INVALID_CREDENTIALS}: {why}"))
    })
}

pub(super) fn directory_unavailable(error: &DirectoryError) -> String {
    format!("The directory is unavailable: {}", error.reason)
}

/// The directory of a service, from annotations of its webservice, variables below it, and the
/// operator's settings as defaults.
pub(super) fn read_client(
    call: &mut RequestContext,
    webservice: &ResourceId,
) -> Result<LdapClient, Denied> {
    let invalid = |reason: &str| Denied::new(format!("{INVALID_CONFIG}: {reason}"));
    let variables = Variables::read(call, webservice, &["bind-password", "tls-ca-cert"])?;
    let annotations: HashMap<String, String> = call.with_unauthenticated_view(|view| {
        let all = view.state.annotations(webservice);
        let ldap_annotations = all.filter_map(|(name, annotation)| {
            let name = name.strip_prefix(annotation::LDAP_PREFIX)?;
            Some((name.to_owned(), annotation.value.trim().to_owned()))
        });
        Ok(ldap_annotations.filter(|(_, value)| !value.is_empty()).collect())
    })?;
    let services = call.services.clone();
    let settings = services.settings();
    let fallback: &LdapDefaults = &settings.ldap;
    let setting = |name: &str, otherwise: &Option<String>| {
        annotations.get(short_name(name)).cloned().or_else(|| otherwise.clone())
    };
    let servers =
        servers_from_annotations(&annotations, fallback.uri.clone(), fallback.plain_allowed)
            .map_err(invalid)?;
    let base = setting(annotation::LDAP_BASE_DN, &fallback.base)
        .ok_or_else(|| invalid("base_dn is not set"))?;
    let searcher = match setting(annotation::LDAP_BIND_DN, &fallback.bind_dn) {
        None => None,
        Some(name) => {
            let password = match variables.optional("bind-password")? {
                Some(password) => Zeroizing::new(password.to_owned()),
                // The operator's password must not be sent to a server that policy names.
                None if [short_name(annotation::LDAP_URI), short_name(annotation::LDAP_HOST)]
                    .iter()
                    .any(|name| annotations.contains_key(*name)) =>
                {
                    return Err(invalid(
                        "bind_dn is set, but bind-password is not (LDAP_BINDPW applies only to \
                         the server in LDAP_URI)",
                    ));
                }
                None => fallback
                    .bind_password
                    .as_ref()
                    .and_then(|secret| std::str::from_utf8(secret.expose_secret()).ok())
                    .map(|text| Zeroizing::new(text.to_owned()))
                    .filter(|text| !text.trim().is_empty())
                    .ok_or_else(|| invalid("bind_dn is set, but bind-password is not"))?,
            };
            let variable = format!("{}/bind-password", webservice.identifier());
            let variable = Id::new(webservice.account().clone(), ResourceKind::Variable, &variable);
            let version = variable.ok().and_then(|id| setting_version(&call.version().view(), &id));
            Some(SearchUser { name, password, version })
        }
    };
    let template = setting(annotation::LDAP_FILTER_TEMPLATE, &fallback.filter)
        .unwrap_or_else(|| DEFAULT_FILTER.to_owned());
    let template = compact_filter(&template);
    let called_by = setting(annotation::LDAP_LOGIN_ATTRIBUTE, &None);
    if let Some(reason) = validate_template(&template, called_by.is_some()) {
        return Err(invalid(reason));
    }
    let authorities = variables.optional("tls-ca-cert")?.map(str::to_owned);
    if let Some(pem) = &authorities {
        parse_ca_certs(pem).map_err(|error| invalid(&error.to_string()))?;
    }
    if let Some(reason) =
        called_by.as_ref().and_then(|name| validate_login_attribute(&template, name))
    {
        return Err(invalid(reason));
    }
    Ok(LdapClient {
        servers,
        base_dn: base,
        search_user: searcher,
        filter_template: template,
        login_attribute: called_by,
        authorities,
        shadow_expire: ShadowExpire::from_setting(
            setting(annotation::LDAP_SHADOW_EXPIRE, &None).as_deref(),
            call.version().view().state.feature_level(),
        ),
    })
}
