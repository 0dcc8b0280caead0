//! Decides, from the state alone, what say an LDAP authenticator has about a user's credential.

use std::time::Duration;

use conclave_domain::access::admission::{is_admitted, is_granted};
use conclave_domain::model::annotation::LDAP_ON_OUTAGE;
use conclave_domain::model::feature_level::IDENTITIES;
use conclave_domain::model::records::LoginKey;
use conclave_domain::rules::identity::{is_imported, setting};
use conclave_domain::rules::unbound_users::{is_local_user, is_presumed};
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, RoleId};

use super::annotations::{RECHECK_ANNOTATION, directory_login, parse_recheck};

const DEFAULT_INTERVAL: Duration = Duration::from_mins(5);

/// What a user has presented.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Proof {
    /// An API key or a local password, or something that was obtained with one. It ends with the user's right to log
    /// in through the directory.
    Stored,
    /// A login or session for which another server vouches. This check lets it pass during an outage.
    External,
    /// A token from such a login.
    ExternalToken,
    /// An earlier request or approval, for which only a new check counts.
    Recorded,
}

/// How a user relates to an LDAP authenticator.
#[expect(clippy::struct_excessive_bools, reason = "these facts are independent")]
pub(super) struct Service {
    pub(super) webservice: ResourceId,
    /// The user's name in the directory; `None` if the authenticator is deleted, or has moved to another branch.
    pub(super) login: Option<String>,
    pub(super) interval: Result<Duration, String>,
    /// Whether the interval is set explicitly.
    pub(super) is_configured: bool,
    pub(super) may_use: bool,
    pub(super) is_bound: bool,
    /// Whether an entry of the user's name is taken to be the user's. Mere owners are often local users.
    pub(super) binds: bool,
    /// Otherwise a user without an entry is a local one.
    pub(super) needs_entry: bool,
    /// Whether the user counts as the directory's without a binding.
    pub(super) is_presumed: bool,
    pub(super) allows_outage: bool,
}

impl Service {
    /// `None` if the service has no say about the user.
    pub(super) fn of(
        state: &State,
        webservice: ResourceId,
        role: &RoleId,
        proof: Proof,
    ) -> Option<Self> {
        let is_bound = state.binding(role, &webservice).is_some();
        let login =
            state.resource(&webservice).and_then(|_| directory_login(state, &webservice, role));
        if login.is_none() && !is_bound || is_local_user(state, &webservice, role) {
            return None;
        }
        let configured = state
            .annotation(&webservice, RECHECK_ANNOTATION)
            .map(|one| parse_recheck(one.value.trim()));
        let has_bindings = state.feature_level() >= IDENTITIES;
        let may_use = login.is_some() && is_admitted(state, role.into(), &webservice);
        let key = LoginKey { subject: role.clone(), webservice: webservice.clone() };
        let was_revoked = state.login_revocation(&key).is_some();
        let (could_use, is_imported) =
            (may_use || was_revoked, is_imported(state, &webservice, role));
        let needs_entry = is_bound
            || has_bindings && is_imported && could_use
            || configured.is_some()
                && matches!(proof, Proof::Stored | Proof::ExternalToken)
                && (is_imported || could_use);
        let binds = has_bindings && may_use && (is_bound || is_granted(state, role, &webservice));
        let is_presumed = binds && !is_bound && is_presumed(state, &webservice, role);
        let allows_outage = proof == Proof::External
            || setting(state, &webservice, LDAP_ON_OUTAGE) == Some("allow");
        let is_configured = configured.is_some();
        let interval = if proof == Proof::Recorded {
            Ok(Duration::ZERO)
        } else {
            configured.unwrap_or(Ok(DEFAULT_INTERVAL))
        };
        (needs_entry || binds).then_some(Self {
            webservice,
            login,
            interval,
            is_configured,
            may_use,
            is_bound,
            binds,
            needs_entry,
            is_presumed,
            allows_outage,
        })
    }

    pub(super) fn tolerates_outage(&self) -> bool {
        !self.needs_entry || self.allows_outage
    }
}
