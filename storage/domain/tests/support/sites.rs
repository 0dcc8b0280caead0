//! One of every command and event of sites.

use conclave_domain::model::command::Command;
use conclave_domain::model::event::Event;
use conclave_domain::model::records::Digest;
use conclave_domain::model::site::{Promotion, SiteCommand, SiteEvent, Sites};
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::join_token_with_cidrs;

pub(super) fn commands() -> impl Iterator<Item = Command> {
    let commands = [
        SiteCommand::Name("a".into()),
        SiteCommand::Switch("b".into()),
        SiteCommand::SetLease(300),
        SiteCommand::ResumeLease,
        SiteCommand::Promote { site: "b".into(), timeline: [1; 16] },
    ];
    let seed = Command::IssueSiteJoinToken {
        digest: Digest([3; 32]),
        token: join_token_with_cidrs("two"),
        site: "b".into(),
    };
    commands.map(Command::Sites).into_iter().chain([seed])
}

pub(super) fn event() -> Event {
    let sites = Sites {
        active: "b".into(),
        voters: [(1, "a".into()), (300, "b".into())].into(),
        seeds: [([3; 32], "a".into())].into(),
        lease_s: 30,
        is_lease_suspended: true,
        promotion: Some(Promotion { timeline: [1; 16], index: LogIndex(4), at: Timestamp(5) }),
    };
    Event::Sites(Box::new(SiteEvent { cause: Some(SiteCommand::Switch("b".into())), sites }))
}
