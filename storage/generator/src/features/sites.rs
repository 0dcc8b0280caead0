//! Active and passive sites.

use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::SITES;
use conclave_domain::model::records::{Digest, MemberRole};
use conclave_domain::model::site::SiteCommand;

use super::members::{admit, found, remove, token};
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 1,
    level: SITES,
    setup: &[found, name],
    scripts: &[(3, &[issue_token, admit, change]), (3, &[change, change]), (1, &[remove])],
};

fn site(cx: &Context<'_>) -> String {
    if cx.one_in(8) { cx.one_of(["north", "Not valid"]) } else { cx.one_of(["east", "west"]) }
        .into()
}

fn name(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::Sites(SiteCommand::Name(site(cx))))
}

fn issue_token(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::IssueSiteJoinToken {
        digest: Digest(cx.bytes()),
        token: token(cx, MemberRole::Voter),
        site: site(cx),
    })
}

fn change(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::Sites(match cx.below(4) {
        0 => SiteCommand::Switch(site(cx)),
        1 => SiteCommand::SetLease(cx.one_of([0, 1, 30])),
        2 => SiteCommand::ResumeLease,
        _ => SiteCommand::Promote {
            site: cx.pick(cx.state.sites()?.names())?.into(),
            timeline: cx.bytes(),
        },
    }))
}
