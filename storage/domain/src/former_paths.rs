//! The paths that the public modules had in earlier releases.

pub use crate::access::{folder, rbac};
pub use crate::model::{
    access_request as access_request_types, audit, cluster as cluster_types, cluster_ca,
    cluster_ca as certificates, command, derived, effect, event, factor, issuer,
    journal as journal_types, keys, kv as kv_types, lease as lease_types, outcome, records,
    recovery_set, retention_time, secret_id as secret_id_types, site as site_types,
    stage as stage_types, user as user_types,
};
pub use crate::preview::{access_change, nesting};
pub use crate::rules::pki::policy as ca_policy;
pub use crate::rules::{
    access_request, folder_write, host_factory, kv, lease, login_revocation, mfa, secret_id, user,
};
pub use crate::types::{budget, codec, digest, duration, folder_scope, id, spelling, text, time};

#[doc(hidden)]
pub mod decide {
    pub use crate::rules::{JOIN_TOKEN_CIDRS_MAX, RESEAL_VALUES_MAX, STAGED_BYTES_MAX, decide};
}

#[doc(hidden)]
pub mod evolve {
    pub use crate::apply::Execution;
    pub use crate::rules::evolve;
    pub use crate::rules::replies::{STORED_REPLIES_MAX, store_reply};
}

#[doc(hidden)]
pub mod feature_level {
    pub use crate::model::feature_level::*;

    pub fn required_level(envelope: &crate::model::command::Envelope) -> u32 {
        envelope.required_level()
    }
}

#[doc(hidden)]
pub mod pki {
    pub mod rows {
        pub use crate::model::effect::{CaRow, CaRowKey};
        pub use crate::model::pki::rows::*;
    }
    pub use crate::model::pki::*;
    pub use crate::state::pki as state;
}

#[doc(hidden)]
pub mod service_ca {
    pub use crate::former_paths::pki::rows;
    pub use crate::model::pki::*;
    pub use crate::rules::pki::policy::*;
    pub use crate::state::pki as state;
}
