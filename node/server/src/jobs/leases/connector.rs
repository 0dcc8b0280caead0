//! The steps in an issuer's database, with one version of its settings.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::timeline;
use conclave_databases::{
    Database, DatabaseError, ErrorKind, NewUser, Replicas, RoleReport, Settings, UserState,
};
use conclave_domain::model::issuer::issuer_variable;
use conclave_domain::model::lease::{CREATE_TIMEOUT, Failure, Lease, LeaseId, Step};
use conclave_domain::model::records::{Fingerprint, IssuerKey, Version};
use conclave_domain::rules::lease::{
    DatabaseIssuer, Engine, ISSUER_VARIABLES, STORED_CODE_ANNOTATION, UserName,
};
use conclave_domain::state::State;
use conclave_domain::types::text;
use conclave_storage::View;
use conclave_storage::seal::Cipher;
use futures::TryFutureExt as _;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use zeroize::Zeroizing;

use crate::running_node::RunningNode;

const PASSWORD_REMEDY: &str = "make sure that the cluster has reached feature level 20, and that \
                               the policy accepts 32 characters with two each of uppercase \
                               letters, lowercase letters, digits and symbols";

/// `replica-urls` is not among [`ISSUER_VARIABLES`], because it may be deleted while there are leases.
const VARIABLES: [&str; 5] = {
    let [url, username, password, ca_cert] = ISSUER_VARIABLES;
    [url, username, password, ca_cert, "replica-urls"]
};
/// Positions in [`VARIABLES`].
const URL: usize = 0;
const REPLICA_URLS: usize = 4;
/// No username begins with this.
const NOBODY: &str = "cv_probe_";

pub(super) struct Connector {
    node: Arc<RunningNode>,
    pub(super) key: IssuerKey,
    /// The mark of the users that this timeline creates for this issuer. With one mark for the whole cluster, a
    /// promoted site and the old one would sweep each other's users.
    mark: String,
    version: SettingsVersion,
    database: OnceCell<Arc<dyn Database>>,
    replicas: OnceCell<Replicas>,
    /// For each role, the last lease whose user could not log in. More attempts could block its account.
    unusable: Mutex<HashMap<String, LeaseId>>,
}

#[derive(PartialEq, Eq)]
struct SettingsVersion {
    engine: Option<Engine>,
    allows_stored_code: Option<bool>,
    values: [Option<(Version, Fingerprint)>; VARIABLES.len()],
}

impl SettingsVersion {
    fn of(state: &State, key: &IssuerKey) -> Self {
        let values = VARIABLES.map(|name| {
            let (version, record) =
                state.secret(&issuer_variable(key, name)?)?.versions.last_key_value()?;
            record.has_value().then_some((*version, record.fingerprint))
        });
        let issuer = DatabaseIssuer::of(state, key);
        let allows_stored_code = issuer.as_ref().and_then(|issuer| issuer.allows_stored_code);
        Self { engine: issuer.map(|issuer| issuer.engine), allows_stored_code, values }
    }
}

/// The decrypted settings.
struct Values {
    engine: Engine,
    url: Zeroizing<String>,
    username: Zeroizing<String>,
    password: Zeroizing<String>,
    ca_cert: Option<Zeroizing<String>>,
}

impl Values {
    fn settings(&self) -> Settings<'_> {
        let ca_cert = self.ca_cert.as_ref().map(|pem| pem.as_str());
        Settings { url: &self.url, username: &self.username, password: &self.password, ca_cert }
    }
}

impl Connector {
    pub(super) fn new(node: &Arc<RunningNode>, key: &IssuerKey) -> Arc<Self> {
        let timeline =
            node.core.state.read(|view| timeline::id(&node.identity.cluster_id, view.state));
        Arc::new(Self {
            node: node.clone(),
            key: key.clone(),
            mark: UserName::mark(&timeline, key),
            version: node.core.state.read(|view| SettingsVersion::of(view.state, key)),
            database: OnceCell::new(),
            replicas: OnceCell::new(),
            unusable: Mutex::default(),
        })
    }

    pub(super) fn is_current(&self, state: &State) -> bool {
        self.version == SettingsVersion::of(state, &self.key)
    }

    /// Whether all required variables have values.
    pub(super) const fn is_configured(&self) -> bool {
        matches!(self.version.values, [Some(_), Some(_), Some(_), _, _])
    }

    /// Whether the sessions of a user can still be ended after somebody else has dropped it.
    pub(super) fn finds_sessions_by_name(&self) -> bool {
        self.version.engine == Some(Engine::MySql)
    }

    pub(super) fn is_own_user(&self, name: &str) -> bool {
        UserName::parse(name).is_some_and(|name| name.mark == self.mark)
    }

    pub(super) async fn create_user(
        &self,
        id: LeaseId,
        lease: &Lease,
    ) -> Result<Step, DatabaseError> {
        // A restore or promotion has caught this lease halfway. Its user may be in use, so it is left to expire by its name.
        if !self.is_own_user(&lease.username) {
            return Ok(Step::Fail(Failure::TimedOut));
        }
        let Some(password) = self.cipher()?.lease_password(id, lease) else {
            return Ok(Step::Fail(Failure::KeyRotated));
        };
        let user = user_of(lease, &password);
        let time_left = lease
            .issued_at
            .after(CREATE_TIMEOUT)
            .since(self.node.core.control.clock().access_time());
        let database = self.database().await?;
        let creation = async {
            database.create_user(&user).await?;
            if self.version.allows_stored_code == Some(false) {
                self.judge_stored_code(user.role, &self.report_of_new(&user).await?)?;
            }
            Ok::<_, DatabaseError>(())
        };
        match timeout(time_left, creation).await {
            Ok(created) => created
                .map(|()| Step::Activate)
                .map_err(|error| error.with_password_remedy(PASSWORD_REMEDY)),
            Err(_elapsed) => Ok(Step::Fail(Failure::TimedOut)),
        }
    }

    /// Fails if a new lease with the role of this one would be refused. Returns a risk that nobody has accepted.
    pub(super) async fn check_role(
        &self,
        id: LeaseId,
        lease: &Lease,
    ) -> Result<Option<String>, DatabaseError> {
        let report = self.report_of_role(id, lease).await?;
        let risk = self.judge_stored_code(&lease.database_role, &report)?;
        report.settings.map(|()| risk)
    }

    fn judge_stored_code(
        &self,
        role: &str,
        report: &RoleReport,
    ) -> Result<Option<String>, DatabaseError> {
        let Some(privilege) = &report.stored_code else { return Ok(None) };
        let risk = format!(
            "dynamic/role {role:?} has {privilege}, so a leased user may be able to leave code that runs \
             after its lease; remove that privilege, or set {STORED_CODE_ANNOTATION} to true"
        );
        match self.version.allows_stored_code {
            Some(true) => Ok(None),
            Some(false) => Err(DatabaseError::new(ErrorKind::Refused, risk)),
            None => Ok(Some(risk)),
        }
    }

    async fn report_of_new(&self, user: &NewUser<'_>) -> Result<RoleReport, DatabaseError> {
        let report = self.database().await?.check_role(user.role, Some(user)).await?;
        report.ok_or_else(|| {
            DatabaseError::new(ErrorKind::Unavailable, "cannot read the grants of the new user")
        })
    }

    async fn report_of_role(
        &self,
        id: LeaseId,
        lease: &Lease,
    ) -> Result<RoleReport, DatabaseError> {
        let (database, role) = (self.database().await?, &lease.database_role);
        // After a rotation of the root key, the password is unknown.
        let password = self.cipher()?.lease_password(id, lease);
        let password = password.filter(|_| self.unusable().get(role) != Some(&id));
        let user = password.as_ref().map(|password| user_of(lease, password));
        match database.check_role(role, user.as_ref()).await {
            Ok(Some(report)) => Ok(report),
            Ok(None) => {
                self.unusable().insert(role.clone(), id);
                self.try_new_user(lease).await
            }
            // The privilege may be that of this user alone.
            Err(found) if found.is_lasting_access() => {
                self.try_new_user(lease).await.or(Err(found))
            }
            Err(error) => Err(error),
        }
    }

    /// Creates a user like that of a lease, and drops it.
    async fn try_new_user(&self, like: &Lease) -> Result<RoleReport, DatabaseError> {
        let (database, cipher, mut id) = (self.database().await?, self.cipher()?, LeaseId([0; 16]));
        fill_random(&mut id.0)
            .map_err(|error| DatabaseError::new(ErrorKind::Unavailable, error))?;
        let username =
            UserName { mark: &self.mark, max_expires_at: like.max_expires_at }.to_text(id);
        let level = self.node.core.state.read(|view| view.state.feature_level());
        let trial = Lease { username, key_check: cipher.lease_key_check(level), ..like.clone() };
        let password = cipher.lease_password(id, &trial).ok_or_else(|| invalid("no password"))?;
        let user = user_of(&trial, &password);
        let report = database.create_user(&user).and_then(|()| self.report_of_new(&user)).await;
        // If it remains, the sweep finds it without a lease.
        database.drop_user(&trial.username).await.ok();
        report
    }

    fn unusable(&self) -> MutexGuard<'_, HashMap<String, LeaseId>> {
        self.unusable.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn lock_user(&self, name: &str) -> Result<(), DatabaseError> {
        self.database().await?.lock_user(name).await
    }

    /// The first step of a revocation. If it returns a state, [`Self::end_replica_sessions`] and [`Self::lock_user`]
    /// must follow.
    pub(super) async fn begin_revocation(
        &self,
        name: &str,
    ) -> Result<Option<UserState>, DatabaseError> {
        if self.version.values[REPLICA_URLS].is_none() {
            return self.lock_user(name).await.map(|()| None);
        }
        self.database().await?.suspend_user(name).await.map(Some)
    }

    pub(super) async fn end_replica_sessions(
        &self,
        name: &str,
        on_primary: UserState,
    ) -> Result<(), DatabaseError> {
        let replicas = self.replicas.get_or_try_init(|| self.open_replicas()).await?;
        replicas.end_sessions(name, on_primary).await
    }

    /// Fails if a revocation would fail on a listed server. Returns a risk if the primary has replicas beyond these.
    pub(super) async fn check_replicas(&self) -> Result<Option<String>, DatabaseError> {
        if self.version.values[REPLICA_URLS].is_some() {
            self.end_replica_sessions(NOBODY, UserState::Missing).await?;
        }
        let listed = match self.replicas.get() {
            Some(replicas) => replicas.count().await,
            None => 0,
        };
        let found = match self.database().await?.count_replicas().await {
            Ok(found) => found,
            Err(error) => return Ok(Some(format!("cannot look for unlisted replicas: {error}"))),
        };
        Ok((found > listed).then(|| {
            format!(
                "replica-urls lists {listed} of {found} replicas, so a revoked user may keep its \
                 sessions on another; list the primary and all replicas"
            )
        }))
    }

    pub(super) async fn drop_user(&self, name: &str) -> Result<(), DatabaseError> {
        self.database().await?.drop_user(name).await
    }

    pub(super) async fn list_users(&self) -> Result<Vec<String>, DatabaseError> {
        self.database().await?.list_users(UserName::PREFIX).await
    }

    /// Fails unless a primary accepts the issuer's login.
    pub(super) async fn probe(&self) -> Result<(), DatabaseError> {
        match self.database().await?.list_users(NOBODY).await {
            Err(error) if !error.is_refusal() => Err(error),
            _ => Ok(()),
        }
    }

    /// Allows another login with a password that was rejected.
    pub(super) fn resume_logins(&self) {
        if let Some(database) = self.database.get() {
            database.resume_logins();
        }
        if let Some(replicas) = self.replicas.get() {
            replicas.resume_logins();
        }
    }

    pub(super) fn expedite_logins(&self) {
        if let Some(database) = self.database.get() {
            database.expedite_logins();
        }
        if let Some(replicas) = self.replicas.get() {
            replicas.expedite_logins();
        }
    }

    async fn database(&self) -> Result<&Arc<dyn Database>, DatabaseError> {
        self.database.get_or_try_init(|| self.open()).await
    }

    /// Each version of the settings gets a login, even if the password is the same.
    async fn open(&self) -> Result<Arc<dyn Database>, DatabaseError> {
        let values = self.values(URL)?;
        let database = conclave_databases::open(values.engine, &values.settings()).await?;
        database.resume_logins();
        Ok(database)
    }

    async fn open_replicas(&self) -> Result<Replicas, DatabaseError> {
        let values = self.values(REPLICA_URLS)?;
        let replicas = conclave_databases::open_replicas(values.engine, &values.settings()).await?;
        replicas.resume_logins();
        Ok(replicas)
    }

    /// `address` is the position of the variable that says where to connect.
    fn values(&self, address: usize) -> Result<Values, DatabaseError> {
        let [url, username, password, ca_cert] = self
            .node
            .core
            .state
            .read(|view| [address, 1, 2, 3].map(|position| self.value(view, position)));
        let (Some(engine), Some(url), Some(username), Some(password), ca_cert) =
            (self.version.engine, url?, username?, password?, ca_cert?)
        else {
            return Err(invalid(
                "the issuer is not configured; set its variables url, username and password",
            ));
        };
        Ok(Values { engine, url, username, password, ca_cert })
    }

    fn value(
        &self,
        view: &View<'_>,
        position: usize,
    ) -> Result<Option<Zeroizing<String>>, DatabaseError> {
        let name = VARIABLES[position];
        let Some((id, (version, _))) =
            issuer_variable(&self.key, name).zip(self.version.values[position])
        else {
            return Ok(None);
        };
        let unreadable = || {
            invalid(format!(
                "the issuer's variable {name} cannot be read as UTF-8 text; set it again"
            ))
        };
        let sealed = view.secret_value(&id, version).ok().flatten().ok_or_else(unreadable)?;
        let secret = self.cipher()?.open(&id, &sealed).map_err(|_| unreadable())?;
        text::setting(secret.expose_secret()).map(Some).ok_or_else(unreadable)
    }

    fn cipher(&self) -> Result<Arc<Cipher>, DatabaseError> {
        self.node
            .core
            .keys
            .cipher()
            .ok_or_else(|| DatabaseError::new(ErrorKind::Unavailable, "the leader is sealed"))
    }
}

fn user_of<'a>(lease: &'a Lease, password: &'a str) -> NewUser<'a> {
    let (name, role) = (&lease.username, &lease.database_role);
    NewUser { name, password, role, valid_until: lease.max_expires_at }
}

fn invalid(reason: impl std::fmt::Display) -> DatabaseError {
    DatabaseError::new(ErrorKind::Settings, reason)
}
