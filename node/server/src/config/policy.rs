//! The section `[policy]`: rules and limits for policies.

use std::time::Duration;

use conclave_policy::effective::RenderLimits;

use super::checker::Checker;
use super::declaration::{Scope, section};
use super::given::flag;

/// A policy load that waits longer would exceed the time limit of its request.
const LOAD_WAIT_S_MAX: u64 = 25;

section! {
    /// These settings control how policies are loaded and exported.
    PolicyConfig = "policy", Always {
        /// If true, users can be declared only at the top level of the root policy.
        users_in_root_only: bool = "users_in_root_only".default(false).scope(Scope::Cluster), flag;

        /// If false, a policy load is rejected if it creates a host that does not have the annotation `authn/api-key`
        /// set to true.
        authn_api_key_default: bool = "authn_api_key_default".default(true).scope(Scope::Cluster), flag;

        /// If true, the response to an additive policy load (`POST`) lists the changes that were not applied in the
        /// `X-Conclave-Ignored-Changes` header.
        ignored_changes_header: bool = "ignored_changes_header".default(false).scope(Scope::Cluster), flag;

        /// The number of seconds for which a policy load is planned again while other requests change the records that
        /// it depends on. It then fails with 409, but only after eight attempts. The maximum is 25.
        load_wait: Duration = "load_wait_s".default(5).scope(Scope::Cluster),
            |it| it.within(0..=LOAD_WAIT_S_MAX).map(Duration::from_secs);

        /// The maximum depth of nested policies in an export of the effective policy. The default is also the highest
        /// allowed value.
        effective_depth_max: usize = "effective_depth_max".default(RenderLimits::default().depth).scope(Scope::Cluster),
            |it| it.within(0..=RenderLimits::default().depth);

        /// The maximum total number of resources, annotations and permissions in an export of the effective policy. The
        /// default is also the highest allowed value.
        effective_rows_max: usize = "effective_rows_max".default(RenderLimits::default().rows).scope(Scope::Cluster),
            |it| it.within(0..=RenderLimits::default().rows);
    }
}
