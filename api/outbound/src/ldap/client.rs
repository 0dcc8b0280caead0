//! LDAP client: finds the one entry for a login and checks its password. Requests have a deadline
//! and use TLS unless both policy and operator allow plain text. If a server fails, the next one is
//! tried. Referrals and aliases are not followed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub use crate::ldap::connection::{
    DirectoryError, LdapConnection, LdapServer, TlsMode, servers_from_annotations,
};
pub use crate::ldap::filter::{
    compact_filter, is_valid_filter, login_filter, validate_login_attribute, validate_template,
};
pub use crate::ldap::groups::DirectoryGroup;
pub use crate::ldap::search_user::SearchUser;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::time::Timestamp;
use ldap3::adapters::PagedResults;
use ldap3::{DerefAliases, Ldap, LdapError, LdapResult, Scope, SearchEntry, SearchOptions};
use rustls::ClientConfig;
use tokio::time::Instant;

use crate::client::OutboundClient;
use crate::ldap::account::{AccountState, STATE_ATTRIBUTES, ShadowExpire, bind_refusal};
use crate::ldap::binding::Binding;
use crate::ldap::connection::{connect, with_deadline};
use crate::ldap::entry::{DirectoryEntry, ID_ATTRIBUTES, PRIMARY_GROUP_ATTRIBUTE, SID_ATTRIBUTE};
use crate::ldap::filter::{LoginPattern, attribute_filter};
use crate::ldap::groups::{self, find_groups};
use crate::ldap::pool::{BoundAs, ConnectionPool, PoolKey};
use crate::ldap::{kerberos_lockout, password_policy, ranged_attributes};

/// How long the check of a reused connection may take before a new one is opened.
const REUSE_CHECK_TIMEOUT_MAX: Duration = Duration::from_secs(1);
/// The least time that a server gets to respond before the next one is tried.
const SERVER_TIMEOUT_MIN: Duration = Duration::from_millis(250);

/// Limits of one listing: entries, and values in them.
const ENTRIES_MAX: usize = 200_000;
const VALUES_MAX: usize = 4_000_000;

/// An LDAP directory and how to search it.
pub struct LdapClient {
    /// The servers, in the order in which they are tried.
    pub servers: Vec<LdapServer>,
    /// The DN below which users are.
    pub base_dn: String,
    /// The account for searches; `None` for anonymous ones.
    pub search_user: Option<SearchUser>,
    /// With at least one `%s`.
    pub filter_template: String,
    /// The attribute with the user's name in policy; `None` if that is the login.
    pub login_attribute: Option<String>,
    /// The CA certificates for the servers; `None` for those of the system.
    pub authorities: Option<String>,
    /// Whether accounts expire as they do on Unix hosts.
    pub shadow_expire: ShadowExpire,
}

/// The result of a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueryOutcome {
    /// The password is right. With the value of [`LdapClient::login_attribute`], or without such an
    /// attribute the login as the entry spells it, if it does.
    Authenticated(Option<String>),
    /// There is one entry for the login, with the same value. No password was checked.
    Found(Option<String>),
    /// The user's entry has this stable ID and state.
    Account(Option<String>, AccountState),
    /// The groups that were found.
    Groups(Vec<DirectoryGroup>),
    /// There is no entry, or several, or the password is wrong; with the reason for the audit
    /// record.
    Rejected(String),
}

/// The result of a search for a login.
enum SearchMatch {
    /// The one entry, and the user's name in policy.
    One(DirectoryEntry, Option<String>),
    /// No usable entry, for this reason.
    NoMatch(String),
    Several,
}

const OTHER_ENTRY: &str = "the user is bound to another directory entry of this name; see `conclave user ldap-sync show` for an imported user, or else `conclave authenticator bindings`";
const SEVERAL_ENTRIES: &str = "the directory has multiple entries for the user";

/// A query to a directory.
pub enum DirectoryQuery<'a> {
    /// Checks the password of a login.
    CheckPassword {
        /// The login.
        login: &'a str,
        /// Its password.
        password: &'a str,
        /// The entry that may get the password.
        binding: &'a Binding,
        /// The time at which its account must not have expired.
        now: Timestamp,
    },
    /// Only searches for a login. Also done for unknown users, so that response times do not reveal
    /// them and nobody's entry gets locked.
    FindLogin {
        /// The login.
        login: &'a str,
    },
    /// Searches for the entry of a user by the name in policy.
    FindUser {
        /// The name of the user.
        name: &'a str,
        /// The entry that the user stands for.
        binding: &'a Binding,
        /// The attribute with the stable ID, unless the server assigns it.
        id_attribute: Option<&'a str>,
        /// The time for which the state of its account is returned.
        now: Timestamp,
    },
    /// Finds the groups with a common name below a DN.
    FindGroupsNamed {
        /// The name.
        name: &'a str,
        /// The DN below which to search.
        base: &'a str,
    },
    /// Finds the groups of a user below a DN.
    FindGroups {
        /// The name of the user.
        name: &'a str,
        /// The entry that the user stands for.
        binding: &'a Binding,
        /// The time at which its account must be active.
        now: Timestamp,
        /// The DN below which to search.
        base: &'a str,
        /// Whether the user's primary group in Active Directory counts.
        includes_primary: bool,
    },
}

impl DirectoryQuery<'_> {
    /// The attributes to read from the user's entry.
    fn attributes(&self) -> Vec<&str> {
        match self {
            Self::FindLogin { .. } | Self::FindGroupsNamed { .. } => Vec::new(),
            Self::CheckPassword { binding, .. } => {
                binding.attributes().into_iter().chain(STATE_ATTRIBUTES).collect()
            }
            Self::FindUser { binding, id_attribute, .. } => {
                let all = ID_ATTRIBUTES
                    .into_iter()
                    .chain(STATE_ATTRIBUTES)
                    .chain(binding.attribute())
                    .chain(*id_attribute);
                all.collect::<BTreeSet<_>>().into_iter().collect()
            }
            Self::FindGroups { binding, includes_primary, .. } => {
                let primary = [PRIMARY_GROUP_ATTRIBUTE, SID_ATTRIBUTE]
                    .into_iter()
                    .filter(|_| *includes_primary);
                binding.attributes().into_iter().chain(STATE_ATTRIBUTES).chain(primary).collect()
            }
        }
    }

    /// Why the entry that was found does not count.
    fn refusal(&self, entry: &DirectoryEntry, shadow: ShadowExpire) -> Option<&'static str> {
        match self {
            Self::CheckPassword { binding, .. }
            | Self::FindUser { binding, .. }
            | Self::FindGroups { binding, .. }
                if !binding.admits(entry) =>
            {
                Some(OTHER_ENTRY)
            }
            Self::FindGroups { now, .. } => AccountState::of(entry, *now, shadow).refusal(),
            // OpenLDAP enforces a state only under a password policy, and only a bind clears an elapsed lockout.
            Self::CheckPassword { now, .. } => {
                let state = AccountState::of(entry, *now, shadow);
                state.refusal().filter(|_| state != AccountState::Locked)
            }
            Self::FindLogin { .. } | Self::FindUser { .. } | Self::FindGroupsNamed { .. } => None,
        }
    }
}

impl LdapConnection {
    /// All entries below a DN that match a filter, with these attributes, fetched in pages (RFC
    /// 2696). If any limit cuts the result short, that is an error.
    pub async fn search_all(
        &mut self,
        outbound: &OutboundClient,
        base: &str,
        filter: &str,
        attributes: &[String],
        page: i32,
    ) -> Result<Vec<SearchEntry>, DirectoryError> {
        let options = SearchOptions::new().deref(DerefAliases::Never);
        let adapter = PagedResults::new(page);
        let searching = self.ldap.with_search_options(options).streaming_search_with(
            adapter,
            base,
            Scope::Subtree,
            filter,
            attributes.to_vec(),
        );
        let mut search = with_deadline(outbound, searching).await??;
        let mut entries = Vec::new();
        let mut values = 0_usize;
        while let Some(entry) = with_deadline(outbound, search.next()).await?? {
            if entry.is_ref() || entry.is_intermediate() {
                continue;
            }
            let entry = SearchEntry::construct(entry);
            values += entry.attrs.values().map(Vec::len).sum::<usize>();
            entries.push(entry);
            if entries.len() > ENTRIES_MAX || values > VALUES_MAX {
                let reason = format!(
                    "the directory returned more than {ENTRIES_MAX} entries or {VALUES_MAX} \
                     values for {filter}"
                );
                return Err(DirectoryError::new(reason));
            }
        }
        match with_deadline(outbound, search.finish()).await?.rc {
            0 => {
                let mut room = VALUES_MAX - values;
                for entry in &mut entries {
                    ranged_attributes::fetch_missing_values(
                        &mut self.ldap,
                        outbound,
                        entry,
                        &mut room,
                    )
                    .await?;
                }
                Ok(entries)
            }
            4 => Err(DirectoryError::new(format!(
                "the directory returned only {} entries for {filter} (sizeLimitExceeded): raise \
                 the paged search limit of the bind user",
                entries.len()
            ))),
            code @ (10 | 32 | 34) => Err(DirectoryError::new(format!(
                "the search base {base:?} was not found (the directory returned {code}); check the base DN"
            ))),
            code => Err(DirectoryError::new(format!("the directory returned {code} for {filter}"))),
        }
    }
}

impl LdapClient {
    /// Connects to the first server that accepts the search user.
    pub async fn open(&self, outbound: &OutboundClient) -> Result<LdapConnection, DirectoryError> {
        let tls = self.tls_config(outbound).await?;
        let mut last = DirectoryError::new("no server is configured");
        for server in &self.servers {
            let attempt = async {
                let session = connect(outbound, server, tls.clone()).await?;
                self.log_in(server, session).await
            };
            match with_deadline(outbound, attempt).await {
                Ok(Ok(session)) => return Ok(session),
                Ok(Err(error)) | Err(error) => last = error,
            }
            last.reason = format!("{server}: {}", last.reason);
            tracing::warn!(%server, why = %last.reason, "ldap_sync.directory");
            if last.applies_to_all_servers {
                break;
            }
        }
        Err(last)
    }

    /// The TLS settings for the servers, if any of them uses TLS.
    async fn tls_config(
        &self,
        outbound: &OutboundClient,
    ) -> Result<Option<Arc<ClientConfig>>, DirectoryError> {
        if self.servers.iter().all(|server| server.tls_mode == TlsMode::Plain) {
            return Ok(None);
        }
        outbound
            .tls_config(self.authorities.as_deref(), &[])
            .await
            .map(Some)
            .map_err(DirectoryError::new)
    }

    /// Sends a query to the servers in turn, beginning with `first`, until one responds. Also
    /// returns which one did.
    pub async fn query(
        &self,
        outbound: &OutboundClient,
        pool: &ConnectionPool,
        first: usize,
        request: &DirectoryQuery<'_>,
    ) -> (usize, Result<QueryOutcome, DirectoryError>) {
        let deadline = outbound.deadline();
        let count = self.servers.len();
        let mut last = DirectoryError::new("no server is configured");
        for turn in 0..count {
            let at = (first + turn) % count;
            let server = &self.servers[at];
            let left = deadline.saturating_duration_since(Instant::now());
            let servers_left = u32::try_from(count - turn).unwrap_or(u32::MAX);
            let timeout = (left / servers_left).max(SERVER_TIMEOUT_MIN);
            let attempt = self.query_server(outbound, pool, server, timeout, request);
            match tokio::time::timeout(timeout, attempt).await {
                Ok(Ok(outcome)) => return (at, Ok(outcome)),
                Ok(Err(error)) => last = error,
                Err(_elapsed) => {
                    let reason = format!("no response within {} ms", timeout.as_millis());
                    last = DirectoryError::timeout(reason);
                }
            }
            last.reason = format!("{server}: {}", last.reason);
            tracing::warn!(%server, why = %last.reason, "authn.directory");
            if last.applies_to_all_servers {
                break;
            }
        }
        (first, Err(last))
    }

    async fn query_server(
        &self,
        outbound: &OutboundClient,
        pool: &ConnectionPool,
        server: &LdapServer,
        timeout: Duration,
        request: &DirectoryQuery<'_>,
    ) -> Result<QueryOutcome, DirectoryError> {
        let filter = self.filter(request);
        let searcher = self.search_user.as_ref();
        let searcher = searcher.map(|user| (user.name.clone(), sha256(user.password.as_bytes())));
        let key = PoolKey {
            server: server.clone(),
            authorities: self.authorities.clone(),
            search_user: searcher,
        };
        let context = QueryContext { outbound, pool, key, timeout };
        if let DirectoryQuery::FindGroupsNamed { base, .. } = request {
            return self.search_groups(context, base, &filter).await;
        }
        let searching = |ldap| self.find_entry(ldap, &filter, request, timeout);
        let (found, session) =
            self.with_connection(&context, BoundAs::SearchUser, searching).await?;
        let found = found?;
        // A search with too many results is cut off, and the rest may still arrive.
        if !matches!(found, SearchMatch::Several) {
            pool.put(context.key.clone(), BoundAs::SearchUser, session);
        }
        let (entry, called, password, now) = match (found, request) {
            (SearchMatch::Several, _) => {
                return Ok(QueryOutcome::Rejected(SEVERAL_ENTRIES.to_owned()));
            }
            (SearchMatch::NoMatch(reason), _) => return Ok(QueryOutcome::Rejected(reason)),
            (
                SearchMatch::One(_, called),
                DirectoryQuery::FindLogin { .. } | DirectoryQuery::FindGroupsNamed { .. },
            ) => {
                return Ok(QueryOutcome::Found(called));
            }
            (SearchMatch::One(entry, uid), DirectoryQuery::FindGroups { base, .. }) => {
                return self
                    .search_groups(context, base, &groups::with_member(&entry, uid.as_deref()))
                    .await;
            }
            (SearchMatch::One(entry, _), DirectoryQuery::FindUser { id_attribute, now, .. }) => {
                let id = entry.ids(*id_attribute).next();
                return Ok(QueryOutcome::Account(
                    id,
                    AccountState::of(&entry, *now, self.shadow_expire),
                ));
            }
            (
                SearchMatch::One(entry, called),
                DirectoryQuery::CheckPassword { password, now, .. },
            ) => (entry, called, password, *now),
        };
        let trying = |ldap| bind_user(ldap, &entry.dn, password);
        let (bound, session) = self.with_connection(&context, BoundAs::AnyUser, trying).await?;
        let outcome = match bound.rc {
            0 if password_policy::requires_change(&bound.ctrls) => QueryOutcome::Rejected(
                "the password was reset (pwdReset); change it in the directory first".to_owned(),
            ),
            0 => QueryOutcome::Authenticated(called),
            // Wrong password, entry gone, account locked or expired, or login not allowed.
            code @ (19 | 32 | 34 | 48 | 49 | 50 | 53) => {
                let detail =
                    bind_refusal(&bound.text).map_or_else(String::new, |why| format!(": {why}"));
                QueryOutcome::Rejected(format!(
                    "the directory rejected the password ({code}){detail}"
                ))
            }
            code => {
                return Err(DirectoryError::new(format!(
                    "the directory returned {code} for the bind request"
                )));
            }
        };
        pool.put(context.key.clone(), BoundAs::AnyUser, session);
        // A lock that the bind has not cleared is one that the server does not enforce.
        if bound.rc == 0
            && let Some(reason) = AccountState::of(&entry, now, self.shadow_expire).refusal()
        {
            let (found, _) = self.with_connection(&context, BoundAs::SearchUser, searching).await?;
            let is_active = |entry: &DirectoryEntry| {
                AccountState::of(entry, now, self.shadow_expire) == AccountState::Active
            };
            if !matches!(found?, SearchMatch::One(entry, _) if is_active(&entry)) {
                return Ok(QueryOutcome::Rejected(reason.to_owned()));
            }
        }
        Ok(outcome)
    }

    async fn search_groups(
        &self,
        context: QueryContext<'_>,
        base: &str,
        filter: &str,
    ) -> Result<QueryOutcome, DirectoryError> {
        let searching = |ldap| find_groups(ldap, base, filter, context.timeout);
        let (groups, session) =
            self.with_connection(&context, BoundAs::SearchUser, searching).await?;
        context.pool.put(context.key, BoundAs::SearchUser, session);
        groups.map(QueryOutcome::Groups)
    }

    /// Runs an operation on a pooled connection, or on a new one if there is none or it turns out
    /// to be closed. So the operation runs twice at most. Returns the connection with the result.
    async fn with_connection<T, D: Future<Output = Result<T, LdapError>>>(
        &self,
        context: &QueryContext<'_>,
        bound_as: BoundAs,
        operation: impl Fn(Ldap) -> D,
    ) -> Result<(T, LdapConnection), DirectoryError> {
        if let Some(session) = self.pooled_connection(context, bound_as).await?
            && let Ok(done) = operation(session.ldap.clone()).await
        {
            return Ok((done, session));
        }
        let tls = self.tls_config(context.outbound).await?;
        let mut session = connect(context.outbound, &context.key.server, tls).await?;
        if bound_as == BoundAs::SearchUser {
            session = self.log_in(&context.key.server, session).await?;
        }
        let done = operation(session.ldap.clone()).await?;
        Ok((done, session))
    }

    /// A pooled connection that still works, if there is one.
    async fn pooled_connection(
        &self,
        context: &QueryContext<'_>,
        bound_as: BoundAs,
    ) -> Result<Option<LdapConnection>, DirectoryError> {
        while let Some((session, is_fresh)) = context.pool.take(&context.key, bound_as) {
            if is_fresh {
                return Ok(Some(session));
            }
            // An anonymous connection cannot be tested by logging in again.
            let Some(user) = &self.search_user else { continue };
            // A firewall may have dropped the connection silently: leave time to open another one.
            let check_timeout = REUSE_CHECK_TIMEOUT_MAX.min(context.timeout / 4);
            let guard = user.guard(&context.key.server).with_turn(check_timeout);
            match tokio::time::timeout(check_timeout, user.bind(guard, session)).await {
                Ok(Ok(logged_in)) => return logged_in.map(Some),
                // The server closed it.
                Ok(Err(_)) => {}
                // The others are as old or older.
                Err(_elapsed) => {
                    context.pool.remove_all(&context.key);
                    return Ok(None);
                }
            }
        }
        Ok(None)
    }

    /// Logs in the search user on a new connection.
    async fn log_in(
        &self,
        server: &LdapServer,
        session: LdapConnection,
    ) -> Result<LdapConnection, DirectoryError> {
        let Some(user) = &self.search_user else { return Ok(session) };
        user.bind(user.guard(server), session).await?
    }

    /// Allows another login of the search user, even if its password has been rejected.
    pub fn resume_logins(&self) {
        let Some(user) = &self.search_user else { return };
        for server in &self.servers {
            user.guard(server).resume();
        }
    }

    /// The filter that finds the subject of a query.
    fn filter(&self, request: &DirectoryQuery<'_>) -> String {
        match (request, &self.login_attribute) {
            (DirectoryQuery::FindGroupsNamed { name, .. }, _) => groups::with_name(name),
            (
                DirectoryQuery::CheckPassword { login, .. } | DirectoryQuery::FindLogin { login },
                _,
            )
            | (
                DirectoryQuery::FindUser { name: login, .. }
                | DirectoryQuery::FindGroups { name: login, .. },
                None,
            ) => login_filter(&self.filter_template, login),
            (
                DirectoryQuery::FindUser { name, .. } | DirectoryQuery::FindGroups { name, .. },
                Some(attribute),
            ) => attribute_filter(&self.filter_template, attribute, name),
        }
    }

    /// Searches for the one entry of a user; the outer error is that of the connection.
    async fn find_entry(
        &self,
        mut ldap: Ldap,
        filter: &str,
        request: &DirectoryQuery<'_>,
        timeout: Duration,
    ) -> Result<Result<SearchMatch, DirectoryError>, LdapError> {
        let seconds = i32::try_from(timeout.as_secs()).unwrap_or(i32::MAX).max(1);
        let options =
            SearchOptions::new().deref(DerefAliases::Never).sizelimit(2).timelimit(seconds);
        let spelling = match request {
            DirectoryQuery::CheckPassword { login, .. } | DirectoryQuery::FindLogin { login } => {
                LoginPattern::from_template(&self.filter_template)
                    .map(|spelling| (spelling, *login))
            }
            DirectoryQuery::FindUser { .. }
            | DirectoryQuery::FindGroups { .. }
            | DirectoryQuery::FindGroupsNamed { .. } => None,
        };
        // Groups may list their members by `uid`.
        let is_for_groups = matches!(request, DirectoryQuery::FindGroups { .. });
        let attribute = if is_for_groups { Some("uid") } else { self.login_attribute.as_deref() };
        let required = attribute.or(spelling.as_ref().map(|(spelling, _)| spelling.attribute));
        let mut attributes = request.attributes();
        attributes.extend(required.or(attributes.is_empty().then_some("1.1")));
        let mut search = ldap
            .with_search_options(options)
            .streaming_search(&self.base_dn, Scope::Subtree, filter, attributes)
            .await?;
        let mut names = Vec::new();
        while let Some(entry) = search.next().await? {
            if entry.is_ref() || entry.is_intermediate() {
                continue;
            }
            names.push(SearchEntry::construct(entry));
            if names.len() > 1 {
                return Ok(Ok(SearchMatch::Several));
            }
        }
        let ended = search.finish().await;
        if let [entry] = &mut names[..] {
            kerberos_lockout::add_limits(&mut ldap, entry).await?;
        }
        let refusal = names
            .first()
            .and_then(|entry| request.refusal(&entry.clone().into(), self.shadow_expire));
        if let (0, Some(reason)) = (ended.rc, refusal) {
            return Ok(Ok(SearchMatch::NoMatch(reason.to_owned())));
        }
        Ok(match ended.rc {
            0 => Ok(match names.pop() {
                // With an empty DN, servers would accept any password, as an anonymous login.
                Some(entry) if !entry.dn.trim().is_empty() => match (attribute, spelling) {
                    (Some(attribute), _) => match single_value(&entry, attribute) {
                        Ok(value) => SearchMatch::One(entry.into(), Some(value)),
                        Err(_) if is_for_groups => SearchMatch::One(entry.into(), None),
                        Err(reason) => SearchMatch::NoMatch(reason),
                    },
                    (None, Some((spelling, typed))) => {
                        let login = spelling.find_login(&entry, typed);
                        SearchMatch::One(entry.into(), login)
                    }
                    (None, None) => SearchMatch::One(entry.into(), None),
                },
                Some(_) => {
                    SearchMatch::NoMatch("the user's directory entry has no name".to_owned())
                }
                None => SearchMatch::NoMatch("the directory has no entry for the user".to_owned()),
            }),
            4 => Ok(SearchMatch::Several),
            code => Err(DirectoryError::new(format!(
                "the directory returned {code} for the user search"
            ))),
        })
    }
}

/// The one value that an entry must have of an attribute.
fn single_value(entry: &SearchEntry, attribute: &str) -> Result<String, String> {
    // Attribute names are case-insensitive.
    let named = entry.attrs.iter().filter(|(name, _)| name.eq_ignore_ascii_case(attribute));
    let mut values = named.flat_map(|(_, values)| values);
    match (values.next(), values.next()) {
        (Some(value), None) => Ok(value.clone()),
        (Some(_), Some(_)) => {
            Err(format!("the user's directory entry has several values of {attribute}"))
        }
        (None, _) => Err(format!("the user's directory entry has no {attribute}")),
    }
}

/// Logs in as a user, and asks for the state of the password.
async fn bind_user(mut ldap: Ldap, name: &str, password: &str) -> Result<LdapResult, LdapError> {
    ldap.with_controls(vec![password_policy::request()]).simple_bind(name, password).await
}

/// The context of a query to one server.
struct QueryContext<'a> {
    outbound: &'a OutboundClient,
    pool: &'a ConnectionPool,
    key: PoolKey,
    timeout: Duration,
}
