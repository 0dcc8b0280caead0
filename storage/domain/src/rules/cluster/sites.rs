//! Decides the commands for sites, and keeps every voter in a site.

use crate::model::event::Event;
use crate::model::outcome::Rejection;
use crate::model::outcome::reason::{self, Reason};
use crate::model::records::{Digest, JoinToken, MemberRole};
use crate::model::site::{Promotion, SITE_LEASE_S, SITE_NAME_MAX, SiteCommand, SiteEvent, Sites};
use crate::rules::context::{Decision, DecisionContext, single_event};
use crate::state::State;
use crate::types::time::{LogIndex, Timestamp};

const SITES_MAX: usize = 2;

impl DecisionContext<'_> {
    pub(crate) fn change_sites(&self, command: &SiteCommand) -> Decision {
        self.require_node("change the sites")?;
        single_event(decide(self.state, self.index, self.at, command)?)
    }
}

fn decide(
    state: &State,
    index: LogIndex,
    at: Timestamp,
    command: &SiteCommand,
) -> Result<Event, Rejection> {
    let sites = match command {
        SiteCommand::Name(name) => name_site(state, name)?,
        SiteCommand::Switch(site) => activate(current(state)?, site)?,
        SiteCommand::SetLease(seconds) => set_lease(current(state)?, *seconds)?,
        SiteCommand::ResumeLease => {
            let sites = current(state)?;
            Sites { is_lease_suspended: sites.names().len() < SITES_MAX, ..sites }
        }
        // The timeline exists by now, so there is nothing left to check.
        SiteCommand::Promote { site, timeline } => Sites {
            active: site.clone(),
            is_lease_suspended: true,
            promotion: Some(Promotion { timeline: *timeline, index, at }),
            ..current(state)?
        },
    };
    Ok(Event::Sites(Box::new(SiteEvent { cause: Some(command.clone()), sites })))
}

/// Records the site of a new seed.
pub(crate) fn add_seed(
    state: &State,
    at: Timestamp,
    (digest, token): (Digest, &JoinToken),
    site: Option<&str>,
) -> Result<Option<Event>, Rejection> {
    let site = match (token.role, site, state.sites()) {
        (MemberRole::Voter, Some(site), _) => site,
        (MemberRole::Voter, None, Some(sites)) => {
            return invalid(reason::site_required(list(sites)));
        }
        (MemberRole::Follower, Some(_), _) => {
            return invalid(reason::follower_with_site());
        }
        (_, None, _) => return Ok(None),
    };
    let mut sites = current(state)?;
    check_name(site)?;
    check_room(&sites, site)?;
    sites.seeds.retain(|digest, _| {
        state.join_token(&Digest(*digest)).is_some_and(|token| token.expires_at > at)
    });
    sites.seeds.insert(digest.0, site.to_owned());
    Ok(Some(changed(sites)))
}

/// Puts a joining voter into the site of its seed.
pub(crate) fn add_member(
    state: &State,
    node: u64,
    role: MemberRole,
    token: Option<Digest>,
) -> Result<Option<Event>, Rejection> {
    let (Ok(mut sites), MemberRole::Voter) = (current(state), role) else { return Ok(None) };
    let Some(site) = token.and_then(|digest| sites.seeds.remove(&digest.0)) else {
        return invalid(reason::seed_without_site());
    };
    check_room(&sites, &site)?;
    sites.voters.insert(node, site);
    Ok(Some(changed(sites)))
}

pub(crate) fn remove_member(state: &State, node: u64) -> Result<Option<Event>, Rejection> {
    let Ok(mut sites) = current(state) else { return Ok(None) };
    let Some(site) = sites.voters.remove(&node) else { return Ok(None) };
    if sites.voters_of(&sites.active).is_empty() {
        return invalid(reason::last_voter_of_site(node, site));
    }
    sites.is_lease_suspended |= sites.names().len() < SITES_MAX;
    Ok(Some(changed(sites)))
}

fn name_site(state: &State, name: &str) -> Result<Sites, Rejection> {
    check_name(name)?;
    let before = state.sites();
    if let Some(sites) = before.filter(|sites| sites.names().len() > 1) {
        return invalid(reason::sites_cannot_be_renamed(list(sites)));
    }
    let voters =
        state.cluster_members().iter().filter(|(_, member)| member.role == MemberRole::Voter);
    let mut seeds = before.map_or_default(|sites| sites.seeds.clone());
    for site in seeds.values_mut() {
        if before.is_some_and(|sites| *site == sites.active) {
            name.clone_into(site);
        }
    }
    Ok(Sites {
        active: name.to_owned(),
        voters: voters.map(|(node, _)| (*node, name.to_owned())).collect(),
        seeds,
        lease_s: before.map_or(0, |sites| sites.lease_s),
        is_lease_suspended: true,
        promotion: before.and_then(|sites| sites.promotion),
    })
}

fn activate(sites: Sites, site: &str) -> Result<Sites, Rejection> {
    check_name(site)?;
    if !sites.names().contains(site) {
        return invalid(reason::unknown_site(site, list(&sites)));
    }
    Ok(Sites { active: site.to_owned(), ..sites })
}

fn set_lease(sites: Sites, lease_s: u32) -> Result<Sites, Rejection> {
    if lease_s > 0 && !SITE_LEASE_S.contains(&lease_s) {
        let (min, max) = SITE_LEASE_S.into_inner();
        return invalid(reason::site_lease_out_of_range(lease_s, min, max));
    }
    if lease_s > 0 && sites.names().len() < SITES_MAX {
        return invalid(reason::no_passive_site());
    }
    Ok(Sites { lease_s, is_lease_suspended: false, ..sites })
}

fn check_name(name: &str) -> Result<(), Rejection> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if (1..=SITE_NAME_MAX).contains(&name.len())
        && name.bytes().all(is_allowed)
        && !name.starts_with('-')
    {
        return Ok(());
    }
    invalid(reason::invalid_site_name(format_args!("{name:.64}"), SITE_NAME_MAX))
}

fn check_room(sites: &Sites, site: &str) -> Result<(), Rejection> {
    let names = sites.names();
    if names.contains(site) || names.len() < SITES_MAX {
        return Ok(());
    }
    invalid(reason::third_site(site, list(sites)))
}

fn current(state: &State) -> Result<Sites, Rejection> {
    match state.sites() {
        Some(sites) => Ok(Sites::clone(sites)),
        None => invalid(reason::no_sites()),
    }
}

fn list(sites: &Sites) -> String {
    Vec::from_iter(sites.names()).join(", ")
}

fn changed(sites: Sites) -> Event {
    Event::Sites(Box::new(SiteEvent { cause: None, sites }))
}

fn invalid<T>(reason: Reason) -> Result<T, Rejection> {
    Err(Rejection::Invalid(reason))
}
