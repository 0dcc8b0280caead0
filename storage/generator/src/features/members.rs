//! Join tokens, and the admission and removal of members.

use conclave_domain::model::command::Command;
use conclave_domain::model::records::{ClusterMember, Digest, JoinToken, MemberRole};

use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 1,
    level: 0,
    setup: &[found],
    scripts: &[
        (4, &[issue_token, admit]),
        (2, &[declare_seed_service, issue_token_as_role, admit]),
        (2, &[remove]),
        (1, &[refound]),
    ],
};

fn member(cx: &Context<'_>, name: String, role: MemberRole) -> ClusterMember {
    ClusterMember {
        name,
        role,
        node_key: cx.bytes(),
        peer_address: "192.0.2.1:7443".into(),
        api_url: "https://192.0.2.1".into(),
    }
}

/// A member, or rarely an unknown node.
pub(super) fn node(cx: &Context<'_>) -> u64 {
    cx.pick(cx.state.cluster_members().keys().copied())
        .filter(|_| !cx.one_in(16))
        .unwrap_or(1 << 20)
}

pub(super) fn token(cx: &Context<'_>, usual_role: MemberRole) -> JoinToken {
    let role = if cx.one_in(3) {
        cx.one_of([MemberRole::Voter, MemberRole::Follower])
    } else {
        usual_role
    };
    let cidr = Vec::from_iter("192.0.2.0/24".parse().ok().filter(|_| cx.one_in(3)));
    JoinToken { name: format!("n{}", cx.below(20)), role, expires_at: cx.expiry(), cidr }
}

pub(super) fn found(cx: &Context<'_>) -> Option<Proposal> {
    if !cx.state.cluster_members().is_empty() && !cx.one_in(20) {
        return None;
    }
    by_node(Command::AdmitMember {
        token: None,
        member: member(cx, "n0".into(), MemberRole::Voter),
    })
}

fn issue_token(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::IssueJoinToken {
        digest: Digest(cx.bytes()),
        token: token(cx, MemberRole::Voter),
    })
}

fn declare_seed_service(cx: &Context<'_>) -> Option<Proposal> {
    cx.update("- !webservice conjur/seed-generation")
}

fn issue_token_as_role(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(Command::IssueJoinToken {
        digest: Digest(cx.bytes()),
        token: token(cx, MemberRole::Follower),
    })
}

pub(super) fn admit(cx: &Context<'_>) -> Option<Proposal> {
    let (digest, token) = cx.pick(cx.state.join_tokens())?;
    let name = if cx.one_in(12) { cx.word() } else { token.name.clone() };
    let role = if cx.one_in(12) { MemberRole::Follower } else { token.role };
    by_node(Command::AdmitMember { token: Some(*digest), member: member(cx, name, role) })
}

pub(super) fn remove(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::RemoveMemberNode { node: node(cx) })
}

pub(super) fn refound(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::RefoundCluster {
        node: cx.applied.0 + 1,
        member: member(cx, "n0".into(), MemberRole::Voter),
    })
}
