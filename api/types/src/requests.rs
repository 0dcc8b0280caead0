//! Requests for temporary access.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A new request.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NewAccessRequest {
    /// The ID of the group, without the account and the kind.
    pub group: String,
    /// How long the membership lasts, in seconds.
    pub ttl: u32,
    /// Why the access is needed. It is optional only with `member`.
    #[serde(default)]
    pub reason: String,
    /// A user or host, as `KIND:ID`, to add without approval. This requires `create` on the group's policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
}

/// A request for temporary access.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct AccessRequestDocument {
    /// Its ID.
    pub id: String,
    /// `pending`, `active`, `denied`, `lapsed`, `withdrawn`, `expired`, `ended` or `replaced`.
    pub status: String,
    /// The ID of the group.
    pub group: String,
    /// The ID of the user or host.
    pub member: String,
    /// How long the membership lasts, in seconds.
    pub ttl: u32,
    /// Why the access is needed. It is untrusted text.
    pub reason: String,
    /// When it was created.
    pub created_at: String,
    /// The number of approvals that it needs.
    pub approvals_required: u8,
    /// The users who have approved it.
    pub approvers: Vec<String>,
    /// The administrator who has added the member without a request.
    pub granted_by: Option<String>,
    /// When the membership began.
    pub started_at: Option<String>,
    /// When the membership expires, or was to expire.
    pub expires_at: Option<String>,
    /// When it was closed.
    pub closed_at: Option<String>,
    /// The role that has denied or ended it.
    pub closed_by: Option<String>,
    /// Why it was denied. It is untrusted text.
    #[serde(default)]
    pub denial_reason: Option<String>,
    /// Who can approve a pending request. Only the responses that create or show one request have this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub possible_approvers: Option<PossibleApprovers>,
    /// Whether the caller can approve or deny it.
    pub can_decide: bool,
    /// Whether the caller can withdraw or end it.
    pub can_end: bool,
}

/// Who can approve a request.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PossibleApprovers {
    /// Up to 10 users whose approval would count. Those who are approvers only through a mapped group are missing.
    pub users: Vec<String>,
    /// Up to 10 groups whose members are approvers.
    pub groups: Vec<String>,
    /// Whether there may be more.
    pub has_more: bool,
}

/// The denial of a request.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct RequestDenial {
    /// Why it is denied, in at most 1,000 bytes. The requester sees this text.
    #[serde(default)]
    pub reason: String,
}

/// The requests that the caller can see.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct AccessRequestList {
    /// One page, newest first.
    pub requests: Vec<AccessRequestDocument>,
    /// The number of requests on all pages.
    pub count: usize,
    /// The number of requests that the caller can approve, and has not approved yet.
    #[serde(default)]
    pub to_approve: Option<usize>,
    /// The groups that the caller can request.
    pub groups: Vec<RequestableGroup>,
}

/// A group that is available on request.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RequestableGroup {
    /// Its ID.
    pub group: String,
    /// The longest membership, in seconds.
    pub max_ttl: u64,
    /// The number of approvals that a request needs.
    pub approvals_required: u8,
}

/// A request after an approval.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ApprovedAccessRequest {
    /// The request.
    #[serde(flatten)]
    pub request: AccessRequestDocument,
    /// Which earlier approvals no longer count, and why.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// A request with its consequences.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct AccessRequestDetails {
    /// The request.
    #[serde(flatten)]
    pub request: AccessRequestDocument,
    /// While it is pending, the privileges that the member would gain, as in a dry run of a policy.
    pub access: Option<Value>,
    /// What an approver should consider, or why a list is incomplete.
    pub warnings: Vec<String>,
    /// Once it has started, the variables that the member has fetched with the membership.
    pub fetched: Option<Vec<String>>,
}
