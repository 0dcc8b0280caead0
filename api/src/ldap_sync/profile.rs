//! A profile of LDAP Sync: which directory to read, which branch to write, and what to do with
//! entries that are gone. It is a webservice `conjur/ldap-sync/NAME` in policy, with annotations
//! `ldap-sync/*` and variables next to it.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use conclave_api_core::ports::{Cipher, View};
use conclave_api_core::request::secret_value::{open_setting, setting_version};
use conclave_api_core::services::Services;
use conclave_api_types::ldap_sync::LdapTestRequest;
use conclave_domain::model::annotation::{self, short_name};
use conclave_domain::model::records::Version;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use conclave_outbound::client::parse_ca_certs;
use conclave_outbound::ldap::account::ShadowExpire;
use conclave_outbound::ldap::client::{
    LdapClient, SearchUser, compact_filter, is_valid_filter, servers_from_annotations,
};
use zeroize::Zeroizing;

use super::error::LdapSyncError;

/// Where profiles are in policy.
const PROFILES_PATH: &str = "conjur/ldap-sync";
/// The prefix of their annotations.
const ANNOTATION_PREFIX: &str = annotation::SYNC_PREFIX;
const USER_FILTER: &str = "(objectClass=posixAccount)";
const GROUP_FILTER: &str =
    "(|(objectClass=groupOfNames)(objectClass=groupOfUniqueNames)(objectClass=posixGroup))";
/// Entries per page. Most directories return no more than a thousand.
const PAGE_SIZE: u32 = 500;
/// The variable that stores past runs.
const RUNS_VARIABLE: &str = "runs";

/// Which attributes are synchronized, and as what.
#[derive(Debug, Clone)]
pub(super) struct AttributeMapping {
    pub(super) user_id: String,
    pub(super) group_id: String,
    /// The attribute that identifies entries, in place of the ID that the server assigns.
    pub(super) stable_id: Option<String>,
    pub(super) user_number: Option<String>,
    pub(super) group_number: Option<String>,
    /// The attribute with the SSH keys of users.
    pub(super) user_ssh_keys: Option<String>,
    /// Further annotations of users, and the attributes that they come from.
    pub(super) user_annotations: BTreeMap<String, String>,
}

/// What happens to records whose entries are gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RemovalPolicy {
    /// Nothing.
    Keep,
    /// They lose what the directory gave them, and nobody can log in as them.
    Disable,
    /// They are deleted.
    Delete,
}

/// A valid profile.
pub(super) struct SyncProfile {
    pub(super) name: String,
    /// The owner of its webservice, whose permissions the run has.
    pub(super) owner: RoleId,
    /// The policy that it writes to.
    pub(super) branch: ResourceId,
    pub(super) directory: LdapClient,
    /// Search base and filter for users and for groups.
    pub(super) people: (String, String),
    pub(super) groups: (String, String),
    pub(super) mapping: AttributeMapping,
    pub(super) removal: RemovalPolicy,
    /// `None` selects the default guard, which is more than a percentage.
    pub(super) guard_percent: Option<u32>,
    pub(super) page_size: i32,
}

/// The webservice of a profile; `None` if the name is not valid.
pub(super) fn profile_webservice(account: &AccountName, name: &str) -> Option<ResourceId> {
    let is_valid = !name.is_empty() && !name.contains('/');
    is_valid.then(|| {
        Id::new(account.clone(), ResourceKind::Webservice, &format!("{PROFILES_PATH}/{name}")).ok()
    })?
}

/// The profiles of an account.
pub(super) fn all_profiles<'a>(
    state: &'a State,
    account: &AccountName,
) -> impl Iterator<Item = &'a ResourceId> {
    let below = state.resources_with_prefix(account, "conjur/ldap-sync/");
    below.map(|(id, _)| id).filter(|id| {
        let name = id.identifier().strip_prefix("conjur/ldap-sync/").unwrap_or_default();
        id.kind() == ResourceKind::Webservice && !name.contains('/')
    })
}

/// The variable with a profile's past runs, if policy has it.
pub(super) fn runs_variable(state: &State, webservice: &ResourceId) -> Option<ResourceId> {
    let id = format!("{}/{RUNS_VARIABLE}", webservice.identifier());
    let id = Id::new(webservice.account().clone(), ResourceKind::Variable, &id).ok()?;
    state.resource(&id).map(|_| id)
}

/// How often a profile runs; `None` without a schedule, an error if the schedule is not valid.
pub(super) fn schedule(
    state: &State,
    webservice: &ResourceId,
) -> Option<Result<Duration, LdapSyncError>> {
    let text = state.annotation(webservice, annotation::SYNC_SCHEDULE)?.value.trim();
    Some(annotation::value::interval(text).ok_or_else(|| {
        LdapSyncError::Invalid(format!(
            "ldap-sync/schedule must be a duration such as PT1H, got {text:?}"
        ))
    }))
}

impl SyncProfile {
    /// Reads a profile from the current policy.
    pub(super) fn read(
        services: &Services,
        webservice: &ResourceId,
    ) -> Result<Self, LdapSyncError> {
        let name = webservice.identifier().rsplit('/').next().unwrap_or_default().to_owned();
        let cipher = services.cipher().map_err(LdapSyncError::Refused)?;
        let read = services.state.read(|view| {
            let resource = view.state.resource(webservice).ok_or(LdapSyncError::ProfileNotFound)?;
            let annotations = view.state.annotations(webservice).filter_map(|(name, row)| {
                let name = name.strip_prefix(ANNOTATION_PREFIX)?;
                Some((name.to_owned(), row.value.trim().to_owned()))
            });
            Ok::<_, LdapSyncError>((
                resource.owner.clone(),
                annotations.filter(|(_, value)| !value.is_empty()).collect::<HashMap<_, _>>(),
                read_variable(view, &cipher, webservice, &name, "bind-password")?,
                read_variable(view, &cipher, webservice, &name, "tls-ca-cert")?,
            ))
        });
        let (owner, annotations, password, authorities) = read?;
        let parts = ProfileBuilder { webservice, name, owner, annotations: &annotations };
        parts.build(password, authorities.map(|(pem, _)| pem.to_string()), services)
    }

    /// Builds a profile from a request alone, treating its values as [`Self::read`] would.
    pub(super) fn from_request(
        services: &Services,
        webservice: &ResourceId,
        owner: RoleId,
        request: &LdapTestRequest,
    ) -> Result<Self, LdapSyncError> {
        let name = webservice.identifier().rsplit('/').next().unwrap_or_default().to_owned();
        let settings =
            request.settings.iter().map(|(name, value)| (name.clone(), value.trim().to_owned()));
        let annotations: HashMap<_, _> = settings.filter(|(_, value)| !value.is_empty()).collect();
        let variable = |text: &str| {
            conclave_domain::types::text::setting(text.as_bytes())
                .filter(|text| !text.trim().is_empty())
        };
        let password = request.bind_password.as_ref().and_then(|text| variable(text.0.as_str()));
        if password.is_none() && annotations.contains_key(short_name(annotation::SYNC_BIND_DN)) {
            return Err(invalid_profile("a bind DN requires a bind password"));
        }
        let authorities = request.tls_ca_cert.as_deref().and_then(variable);
        let parts = ProfileBuilder { webservice, name, owner, annotations: &annotations };
        let password = password.map(|text| (text, None));
        let profile = parts.build(password, authorities.as_deref().cloned(), services)?;
        // A person has entered this password in order to test it.
        profile.directory.resume_logins();
        Ok(profile)
    }
}

/// A value, and its version if it comes from a variable.
type Versioned = (Zeroizing<String>, Option<Version>);

/// A variable of a profile: next to its webservice, or below the path of all profiles.
fn read_variable(
    view: &View<'_>,
    cipher: &Cipher,
    webservice: &ResourceId,
    profile: &str,
    name: &str,
) -> Result<Option<Versioned>, LdapSyncError> {
    for text in
        [format!("{PROFILES_PATH}/{profile}/{name}"), format!("{PROFILES_PATH}/{name}/{profile}")]
    {
        let id = Id::new(webservice.account().clone(), ResourceKind::Variable, &text);
        let Ok(id) = id else { continue };
        if let Some(value) =
            open_setting(view, cipher, &id, None).map_err(LdapSyncError::Refused)?
        {
            let value =
                conclave_domain::types::text::setting(value.expose_secret()).ok_or_else(|| {
                    LdapSyncError::Invalid(format!("the value of {id} is not UTF-8 text"))
                })?;
            return Ok((!value.trim().is_empty()).then(|| (value, setting_version(view, &id))));
        }
    }
    Ok(None)
}

/// The settings that a profile is built from.
struct ProfileBuilder<'a> {
    webservice: &'a ResourceId,
    name: String,
    owner: RoleId,
    annotations: &'a HashMap<String, String>,
}

fn invalid_profile(why: impl std::fmt::Display) -> LdapSyncError {
    LdapSyncError::Invalid(format!("the profile cannot be used: {why}"))
}

impl ProfileBuilder<'_> {
    fn build(
        self,
        password: Option<Versioned>,
        authorities: Option<String>,
        services: &Services,
    ) -> Result<SyncProfile, LdapSyncError> {
        self.check_setting_names()?;
        let servers = servers_from_annotations(
            self.annotations,
            None,
            services.settings().ldap.plain_allowed,
        )
        .map_err(invalid_profile)?;
        if let Some(pem) = &authorities {
            parse_ca_certs(pem)
                .map_err(|error| invalid_profile(format!("tls-ca-cert: {error}")))?;
        }
        let base = self.annotation(annotation::SYNC_BASE_DN).ok_or_else(|| {
            invalid_profile(
                "ldap-sync/base_dn is not set; set it to the search base, such as \
                 dc=example,dc=com",
            )
        })?;
        let searcher = match (self.annotation(annotation::SYNC_BIND_DN), password) {
            (None, _) => None,
            (Some(name), Some((password, version))) => Some(SearchUser { name, password, version }),
            (Some(_), None) => {
                return Err(invalid_profile(format!(
                    "ldap-sync/bind_dn requires a password; set the variable {}/bind-password",
                    self.webservice.identifier()
                )));
            }
        };
        let filter = |name: &str, usual: &str| {
            let filter = compact_filter(self.annotation(name).as_deref().unwrap_or(usual));
            if is_valid_filter(&filter) {
                Ok(filter)
            } else {
                Err(invalid_profile(format!("{name} is not a valid filter")))
            }
        };
        let within = |name: &str| self.annotation(name).unwrap_or_else(|| base.clone());
        let people = (
            within(annotation::SYNC_USER_BASE_DN),
            filter(annotation::SYNC_USER_FILTER, USER_FILTER)?,
        );
        let groups = (
            within(annotation::SYNC_GROUP_BASE_DN),
            filter(annotation::SYNC_GROUP_FILTER, GROUP_FILTER)?,
        );
        let removal = match self.annotation(annotation::SYNC_REMOVAL).as_deref() {
            None | Some("keep") => RemovalPolicy::Keep,
            Some("disable") => RemovalPolicy::Disable,
            Some("delete") => RemovalPolicy::Delete,
            Some(other) => {
                return Err(invalid_profile(format!(
                    "ldap-sync/removal must be keep, disable or delete, got {other:?}"
                )));
            }
        };
        let branch = self
            .annotation(annotation::SYNC_BRANCH)
            .unwrap_or_else(|| format!("ldap-sync/{}", self.name));
        let account = self.webservice.account().clone();
        let branch = Id::new(account, ResourceKind::Policy, &branch)
            .map_err(|error| invalid_profile(format!("ldap-sync/branch: {error}")))?;
        let page = self.number(annotation::SYNC_PAGE_SIZE, 1..=5000)?.unwrap_or(PAGE_SIZE);
        Ok(SyncProfile {
            mapping: self.mapping()?,
            guard_percent: self.number(annotation::SYNC_GUARD_PERCENT, 0..=100)?,
            page_size: i32::try_from(page).map_err(invalid_profile)?,
            directory: LdapClient {
                servers,
                base_dn: base,
                search_user: searcher,
                filter_template: String::new(),
                login_attribute: None,
                authorities,
                shadow_expire: ShadowExpire::from_setting(
                    self.annotation(annotation::SYNC_SHADOW_EXPIRE).as_deref(),
                    services.state.read(|view| view.state.feature_level()),
                ),
            },
            name: self.name,
            owner: self.owner,
            branch,
            people,
            groups,
            removal,
        })
    }

    fn annotation(&self, name: &str) -> Option<String> {
        self.annotations.get(short_name(name)).cloned()
    }

    fn number(
        &self,
        name: &str,
        within: std::ops::RangeInclusive<u32>,
    ) -> Result<Option<u32>, LdapSyncError> {
        let Some(text) = self.annotation(name) else { return Ok(None) };
        text.parse().ok().filter(|number| within.contains(number)).map(Some).ok_or_else(|| {
            let (low, high) = (within.start(), within.end());
            invalid_profile(format!("{name} must be a number from {low} to {high}, got {text:?}"))
        })
    }

    fn flag(&self, name: &str) -> Result<bool, LdapSyncError> {
        match self.annotation(name).as_deref() {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(other) => {
                Err(invalid_profile(format!("{name} must be true or false, got {other:?}")))
            }
        }
    }

    fn mapping(&self) -> Result<AttributeMapping, LdapSyncError> {
        let of =
            |name: &str, usual: &str| self.annotation(name).unwrap_or_else(|| usual.to_owned());
        let required = |flag: &str, name: &str, usual: &str| {
            Ok::<_, LdapSyncError>(self.flag(flag)?.then(|| of(name, usual)))
        };
        let values = self.annotations.iter().filter_map(|(name, attribute)| {
            let name = name.strip_prefix("user_attribute_mapping/")?;
            let is_own = !matches!(name, "name" | "uid" | "public_key");
            is_own.then(|| (format!("{ANNOTATION_PREFIX}{name}"), attribute.clone()))
        });
        let user_values: BTreeMap<String, String> = values.collect();
        let mut reserved = annotation::declarations(ANNOTATION_PREFIX)
            .filter(|row| row.applies_to(ResourceKind::User) && !row.is_catch_all());
        if let Some(row) = reserved.find(|row| user_values.contains_key(row.name)) {
            let name = short_name(row.name);
            return Err(invalid_profile(format!(
                "{ANNOTATION_PREFIX}user_attribute_mapping/{name} is reserved"
            )));
        }
        Ok(AttributeMapping {
            user_id: of(annotation::SYNC_USER_NAME, "uid"),
            group_id: of(annotation::SYNC_GROUP_NAME, "cn"),
            stable_id: self.annotation(annotation::SYNC_ID_ATTRIBUTE),
            user_number: required(
                annotation::SYNC_IMPORT_UID_NUMBERS,
                annotation::SYNC_USER_UID,
                "uidNumber",
            )?,
            user_ssh_keys: required(
                annotation::SYNC_IMPORT_PUBLIC_KEYS,
                annotation::SYNC_USER_PUBLIC_KEY,
                "sshPublicKey",
            )?,
            group_number: required(
                annotation::SYNC_IMPORT_GID_NUMBERS,
                annotation::SYNC_GROUP_GID,
                "gidNumber",
            )?,
            user_annotations: user_values,
        })
    }

    /// A misspelled setting must not be ignored.
    fn check_setting_names(&self) -> Result<(), LdapSyncError> {
        let known = |name: &str| {
            annotation::find(ResourceKind::Webservice, &format!("{ANNOTATION_PREFIX}{name}"))
                .is_some()
        };
        match self.annotations.keys().filter(|name| !known(name)).min() {
            None => Ok(()),
            Some(name) => {
                Err(invalid_profile(format!("unknown setting {ANNOTATION_PREFIX}{name}")))
            }
        }
    }
}

impl SyncProfile {
    /// The server that records name as their source.
    pub(super) fn source(&self) -> String {
        self.directory.servers.first().map_or_else(String::new, ToString::to_string)
    }
}
