//! Requests for temporary access. The types are stored as they are declared, so variants are only ever appended.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::digest::{hex, unhex};
use crate::types::id::{AccountName, RoleId};
use crate::types::time::{LogIndex, Timestamp};

/// How long a request waits for its approvals.
pub const PENDING_MAX: Duration = Duration::from_hours(24);

/// Identifies a request within its account.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestNumber(pub [u8; 6]);

impl RequestNumber {
    /// Parses the hexadecimal form.
    pub fn parse(text: &str) -> Option<Self> {
        unhex(text).map(Self)
    }
}

impl fmt::Display for RequestNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex(&self.0))
    }
}

/// The key of a request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestKey {
    /// The account of its group and its member.
    pub account: AccountName,
    /// Its ID.
    pub number: RequestNumber,
}

/// A temporary membership of a user or host in a group. It is independent of a permanent one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TemporaryKey {
    /// The group.
    pub group: RoleId,
    /// The user or host.
    pub member: RoleId,
}

/// What a request asks for. It never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// The membership.
    pub key: TemporaryKey,
    /// How long it lasts from the last approval.
    pub ttl_seconds: u32,
    /// Why it is needed. It is untrusted text.
    pub reason: String,
}

/// A request, from its creation until some time after it has been closed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessRequest {
    /// What it asks for.
    pub terms: Terms,
    /// The groups of the requester according to an identity provider.
    pub groups: Vec<RoleId>,
    /// The administrator who has granted it without a request.
    pub granted_by: Option<RoleId>,
    /// When it was created.
    pub created_at: Timestamp,
    /// The number of approvals that the group required when the request last changed.
    pub approvals_required: u8,
    /// The approvals that count, oldest first.
    pub approvals: Vec<Approval>,
    /// When the membership began.
    pub started_at: Option<Timestamp>,
    /// How it was closed.
    pub closure: Option<Closure>,
    /// The entry that last changed it.
    pub changed_in: LogIndex,
}

/// The consent of one user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// The user.
    pub approver: RoleId,
    /// Their incarnation.
    pub incarnation: Option<Timestamp>,
    /// Their groups according to an identity provider.
    pub groups: Vec<RoleId>,
    /// When they approved.
    pub at: Timestamp,
}

/// The end of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closure {
    /// Why it has ended.
    pub cause: Cause,
    /// The role that has ended it.
    pub by: Option<RoleId>,
    /// When.
    pub at: Timestamp,
}

/// Why a request has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// An approver has refused it.
    Denied,
    /// Its time was up.
    Expired,
    /// Somebody has ended it early, or has disabled its member.
    Ended,
    /// Another request for the same membership has started.
    Replaced,
}

impl AccessRequest {
    /// When the membership expires, once it has begun.
    pub fn expires_at(&self) -> Option<Timestamp> {
        Some(self.started_at?.after(Duration::from_secs(self.terms.ttl_seconds.into())))
    }

    /// When it ends by itself.
    pub fn deadline(&self) -> Timestamp {
        self.expires_at().unwrap_or_else(|| self.created_at.after(PENDING_MAX))
    }

    /// How it has ended by a time, even if the log does not say so yet.
    pub fn closure_at(&self, now: Timestamp) -> Option<Closure> {
        let overdue = Closure { cause: Cause::Expired, by: None, at: self.deadline() };
        self.closure.clone().or_else(|| (overdue.at <= now).then_some(overdue))
    }

    /// Whether it is waiting for approvals at a time.
    pub fn is_pending(&self, now: Timestamp) -> bool {
        self.started_at.is_none() && self.closure_at(now).is_none()
    }

    /// Its state in a word.
    pub fn status(&self, now: Timestamp) -> &'static str {
        match (self.closure_at(now).map(|closure| closure.cause), self.started_at) {
            (None, None) => "pending",
            (None, Some(_)) => "active",
            (Some(Cause::Denied), _) => "denied",
            (Some(Cause::Expired), None) => "lapsed",
            (Some(Cause::Expired), Some(_)) => "expired",
            (Some(Cause::Ended), None) => "withdrawn",
            (Some(Cause::Ended), Some(_)) => "ended",
            (Some(Cause::Replaced), _) => "replaced",
        }
    }
}

/// The row of a temporary membership. It repeats its request, because the journal keeps it for longer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemporaryMembership {
    /// Its request.
    pub request: RequestNumber,
    /// When it expires.
    pub expires_at: Timestamp,
    /// The reason of the request.
    pub reason: String,
    /// The users who have approved it, or the administrator who has granted it.
    pub approvers: Vec<RoleId>,
}

/// A command about requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessCommand {
    /// The member asks for access.
    Request(RequestKey, Terms),
    /// An administrator gives it.
    Grant(RequestKey, Terms),
    /// The actor approves a request.
    Approve(RequestKey),
    /// The actor refuses it.
    Deny(RequestKey),
    /// The actor withdraws it, or ends its membership early.
    End(RequestKey),
    /// The leader closes the requests whose time is up.
    Expire(Vec<RequestKey>),
    /// The actor approves a request, and a node has asked the directories about everyone involved.
    ApproveConfirmed(RequestKey, Confirmation),
    /// The actor refuses a request, and says why. The reason is untrusted text.
    DenyWithReason(RequestKey, String),
}

/// What their directories say about the requester and the approvers of a request. It can only take groups away.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmation {
    /// The request's `changed_in` when the directories were asked, so that no later approval escapes the check.
    pub based_on: LogIndex,
    /// The mapped groups of everyone who has not left.
    pub groups: BTreeMap<RoleId, Vec<RoleId>>,
}

impl Confirmation {
    /// Those of a role's groups that it still has; `None` if it has left.
    pub fn remaining(&self, role: &RoleId, groups: &[RoleId]) -> Option<Vec<RoleId>> {
        let confirmed = self.groups.get(role)?;
        Some(groups.iter().filter(|group| confirmed.contains(group)).cloned().collect())
    }

    /// A request with only the groups and approvers that remain; `None` if its requester has left.
    pub fn narrow(&self, request: &AccessRequest) -> Option<AccessRequest> {
        let groups = self.remaining(&request.terms.key.member, &request.groups)?;
        let approvals = request.approvals.iter().filter_map(|one| {
            Some(Approval { groups: self.remaining(&one.approver, &one.groups)?, ..one.clone() })
        });
        Some(AccessRequest { groups, approvals: approvals.collect(), ..request.clone() })
    }
}

/// A request has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessEvent {
    /// Its key.
    pub key: RequestKey,
    /// Its new record.
    pub request: AccessRequest,
}
