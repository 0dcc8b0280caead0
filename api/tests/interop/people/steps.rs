//! What can happen in a company, and random sequences of it. People are numbered in the order in which they were hired,
//! and a number beyond the last wraps around.

use proptest::prelude::*;
use proptest::sample::select;

/// So few that they often collide. The directory ignores case, and Conclave does not.
pub(super) const NAMES: [&str; 4] = ["ann", "ben", "cat", "Ann"];
/// Every sequence starts with this many people, who have the first names.
pub(super) const FOUNDERS: usize = 2;
pub(super) const PEOPLE_MAX: usize = 4;
pub(super) const REMOVALS: [&str; 3] = ["keep", "disable", "delete"];
/// The values of `pwdAccountLockedTime` after wrong passwords, and after an administrator's lock.
const LOCKS: [&str; 2] = ["20231101000000Z", "000001010000Z"];

/// Where the users come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Users {
    /// LDAP Sync imports them, with this `removal`.
    Imported(&'static str),
    /// An administrator declares one for each new name in the directory, and never deletes any.
    Declared,
}

/// How the delegate tries to admit a person to its authenticator.
#[derive(Debug, Clone, Copy)]
pub(super) enum Route {
    Permit,
    OwnGroup,
    LoginGroup,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    Hire(&'static str),
    /// The users are brought up to date with the directory.
    Sync,
    /// The time passes within which credentials must end.
    Wait,
    Person(usize, Event),
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Event {
    Leave,
    /// The person leaves, and a new hire gets the name.
    Reuse {
        syncs_between: bool,
    },
    Rename(&'static str),
    /// The person exchanges names with the next one.
    Swap,
    /// Locks the entry, or unlocks it if it is locked.
    Lock(&'static str),
    LeaveLoginGroup,
    /// The person joins groups in another unit that have the names of the login group and the mapped group.
    JoinNamesakes,
    /// An administrator disables the user.
    Block,
    EnrollFactor,
    /// The user becomes an owner of the delegate, and so of its authenticator.
    Promote,
    /// An administrator admits the user to the delegated authenticator, or withdraws that admission.
    Consent {
        trusts: bool,
    },
    /// The delegate tries to admit the user by itself.
    Admit {
        route: Route,
        trusts: bool,
    },
    /// The password, all saved credentials and the delegated authenticator are tried.
    LogIn {
        waits: bool,
    },
}

fn change_in_directory() -> impl Strategy<Value = Event> {
    prop_oneof![
        1 => Just(Event::Leave),
        2 => any::<bool>().prop_map(|syncs_between| Event::Reuse { syncs_between }),
        4 => select(&NAMES[..]).prop_map(Event::Rename),
        2 => Just(Event::Swap),
        2 => select(&LOCKS[..]).prop_map(Event::Lock),
        1 => Just(Event::LeaveLoginGroup),
        1 => Just(Event::JoinNamesakes),
    ]
}

fn event() -> impl Strategy<Value = Event> {
    let route = select(&[Route::Permit, Route::OwnGroup, Route::LoginGroup][..]);
    prop_oneof![
        4 => any::<bool>().prop_map(|waits| Event::LogIn { waits }),
        13 => change_in_directory(),
        2 => Just(Event::Block),
        2 => Just(Event::EnrollFactor),
        1 => Just(Event::Promote),
        2 => any::<bool>().prop_map(|trusts| Event::Consent { trusts }),
        3 => (route, prop::bool::weighted(0.7)).prop_map(|(route, trusts)| Event::Admit { route, trusts }),
    ]
}

pub(super) fn users() -> impl Strategy<Value = Users> {
    prop_oneof![1 => Just(Users::Declared), 2 => select(&REMOVALS[..]).prop_map(Users::Imported)]
}

pub(super) fn sequence() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        1 => Just(Step::Wait),
        3 => Just(Step::Sync),
        2 => select(&NAMES[..]).prop_map(Step::Hire),
        27 => (0..PEOPLE_MAX, event()).prop_map(|(who, event)| Step::Person(who, event)),
    ];
    prop::collection::vec(step, 2..=8)
}
