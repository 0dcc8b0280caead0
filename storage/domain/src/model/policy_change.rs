//! A view of the events that a plan can contain, so that code about plans can match exhaustively without naming any
//! other event.

use ipnet::IpNet;

use crate::model::event::Event;
use crate::model::records::{Annotation, IssuerKey, MembershipKey, PermissionKey, Sealed};
use crate::types::id::{ResourceId, RoleId};

macro_rules! policy_changes {
    ($($name:ident { $($field:ident: $Type:ty),+ })*) => {
        /// A change that a policy load, or a route that edits policy, plans before its proposal.
        #[derive(Debug, Clone, Copy)]
        #[expect(missing_docs, reason = "the variants are the events of the same name")]
        pub enum PolicyChange<'a> {
            $($name { $($field: &'a $Type),+ },)*
        }

        impl Event {
            /// `None` if the log rejects a plan with this event.
            pub fn as_policy_change(&self) -> Option<PolicyChange<'_>> {
                $(if let Self::$name { $($field,)+ .. } = self {
                    return Some(PolicyChange::$name { $($field),+ });
                })*
                None
            }
        }
    };
}

policy_changes! {
    RoleAdded { role: RoleId, policy: Option<ResourceId> }
    RoleRemoved { role: RoleId }
    ResourceAdded { resource: ResourceId, owner: RoleId, policy: Option<ResourceId> }
    OwnerChanged { resource: ResourceId, owner: RoleId }
    ResourceRemoved { resource: ResourceId }
    MembershipAdded { key: MembershipKey, policy: Option<ResourceId> }
    MembershipRemoved { key: MembershipKey }
    PermissionAdded { key: PermissionKey, policy: Option<ResourceId> }
    PermissionRemoved { key: PermissionKey }
    AnnotationSet { resource: ResourceId, name: String, annotation: Annotation }
    AnnotationRemoved { resource: ResourceId, name: String }
    CredentialCreated { role: RoleId, restricted_to: [IpNet] }
    RestrictionChanged { role: RoleId, restricted_to: [IpNet] }
    PasswordChanged { role: RoleId }
    SecretVersionAdded { resource: ResourceId, value: Option<Sealed> }
    AuthenticatorToggled { webservice: ResourceId, enabled: bool }
    IssuerSet { key: IssuerKey }
    IssuerRemoved { key: IssuerKey }
}
