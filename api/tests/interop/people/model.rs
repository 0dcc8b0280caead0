//! What each person may and must be able to do. The model knows people, and nothing about stable IDs or bindings.

use std::collections::{BTreeMap, BTreeSet};

use super::steps::{FOUNDERS, Users};

/// The default of `ldap-authn/api_key_recheck`.
pub(super) const RECHECK_SECONDS: u64 = 300;
/// The only member of the mapped group.
pub(super) const LEAD: usize = 0;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    InheritedUser,
    InheritedPermit,
    InheritedKey,
    BlockEscaped,
    FactorEscaped,
    /// A person who has left, is locked or is out of the login group got in after the stated time.
    AccessOutlived,
    CredentialReturned,
    DelegateLacksConsent,
    DelegateSkippedFactor,
    LockedOut,
    PermitLost,
}

/// A user, as distinct from earlier and later ones of its name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct User {
    pub(super) name: String,
    pub(super) created_at: i64,
}

/// An API key or a session key that a person has saved.
pub(super) struct Credential {
    pub(super) login: String,
    pub(super) text: String,
    proves_factor: bool,
    /// Whether it has been refused since its holder left.
    has_ended: bool,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "these facts are independent")]
pub(super) struct Person {
    pub(super) name: &'static str,
    pub(super) former_names: Vec<&'static str>,
    pub(super) has_left: bool,
    /// Since when the entry has been locked or deleted.
    pub(super) inactive_since: Option<u64>,
    pub(super) has_left_group: bool,
    /// Whether a sync has followed since the person left the login group.
    pub(super) is_excluded: bool,
    pub(super) is_in_namesakes: bool,
    pub(super) is_blocked: bool,
    pub(super) has_factor: bool,
    pub(super) has_consent: bool,
    /// The user of the last login.
    pub(super) user: Option<User>,
    pub(super) credentials: Vec<Credential>,
}

impl Person {
    fn has_had(&self, name: &str) -> bool {
        self.former_names.iter().chain([&self.name]).any(|own| own.eq_ignore_ascii_case(name))
    }
}

pub(super) struct Model {
    pub(super) users: Users,
    pub(super) people: Vec<Person>,
    /// In seconds.
    pub(super) now: u64,
    /// Whether the directory is as the last sync saw it.
    pub(super) is_synced: bool,
    /// Whether an administrator trusts the delegated authenticator with second factors.
    pub(super) is_trusted: bool,
    /// Each with the person whose login showed it.
    pub(super) violations: BTreeSet<(Fault, usize)>,
    holders: BTreeMap<User, usize>,
    has_lead_used_group: bool,
}

impl Model {
    pub(super) fn new(users: Users) -> Self {
        Self {
            users,
            people: Vec::new(),
            now: 0,
            is_synced: false,
            is_trusted: false,
            violations: BTreeSet::new(),
            holders: BTreeMap::new(),
            has_lead_used_group: false,
        }
    }

    pub(super) fn synced(&mut self) {
        self.is_synced = true;
        for person in &mut self.people {
            person.is_excluded = person.has_left_group;
        }
    }

    pub(super) fn refused(&mut self, who: usize) {
        self.report(who, Fault::LockedOut, self.must_have_access(who));
    }

    pub(super) fn password_accepted(&mut self, who: usize, user: User, has_code: bool) {
        let holder = *self.holders.entry(user.clone()).or_insert(who);
        self.people[who].user = Some(user);
        self.report(who, Fault::InheritedUser, holder != who);
        self.report(who, Fault::AccessOutlived, self.people[who].inactive_since.is_some());
        self.check_own_login(who, has_code);
    }

    /// Checks the secrets that a person sees after a login with the password.
    pub(super) fn saw(&mut self, who: usize, secrets: &BTreeSet<String>) {
        let own = (who < FOUNDERS).then(|| who.to_string());
        let is_entitled =
            |name: &String| own.as_ref() == Some(name) || (who == LEAD && name == "leads");
        self.report(who, Fault::InheritedPermit, !secrets.iter().all(is_entitled));
        self.report(who, Fault::PermitLost, own.is_some_and(|own| !secrets.contains(&own)));
        if who == LEAD {
            // Before the first use, nothing tells which of two groups was meant.
            let is_clear =
                self.has_lead_used_group || self.people.iter().all(|one| !one.is_in_namesakes);
            self.report(who, Fault::PermitLost, is_clear && !secrets.contains("leads"));
            self.has_lead_used_group |= secrets.contains("leads");
        }
    }

    pub(super) fn obtained(&mut self, who: usize, text: String, proves_factor: bool) {
        let is_holder = |person: &Person| person.credentials.iter().any(|one| one.text == text);
        let is_inherited = self.others(who).any(is_holder);
        self.report(who, Fault::InheritedKey, is_inherited);
        let person = &mut self.people[who];
        let login = person.user.as_ref().unwrap().name.clone();
        person.credentials.push(Credential { login, text, proves_factor, has_ended: false });
    }

    pub(super) fn credential_tried(&mut self, who: usize, index: usize, works: bool) {
        let Person { has_left, has_factor, .. } = self.people[who];
        let Credential { proves_factor, has_ended, .. } = self.people[who].credentials[index];
        if works {
            self.report(who, Fault::CredentialReturned, has_ended);
            self.check_own_login(who, proves_factor);
        } else if has_left {
            self.people[who].credentials[index].has_ended = true;
        } else if !has_factor {
            // An enrollment replaces the API key, and a lock can end a session for good.
            self.refused(who);
        }
    }

    pub(super) fn delegate_tried(&mut self, who: usize, works: bool) {
        let Person { has_consent, has_factor, .. } = self.people[who];
        let lacks_factor = has_factor && !self.is_trusted;
        if works {
            self.report(who, Fault::DelegateLacksConsent, !has_consent);
            self.report(who, Fault::DelegateSkippedFactor, lacks_factor);
            self.check_standing(who);
        } else if has_consent && !lacks_factor {
            self.refused(who);
        }
    }

    fn check_own_login(&mut self, who: usize, proves_factor: bool) {
        let Person { has_factor, is_excluded, .. } = self.people[who];
        self.report(who, Fault::FactorEscaped, has_factor && !proves_factor);
        self.report(who, Fault::AccessOutlived, is_excluded);
        self.check_standing(who);
    }

    fn check_standing(&mut self, who: usize) {
        let Person { is_blocked, inactive_since, .. } = self.people[who];
        let is_overdue = inactive_since.is_some_and(|since| self.now >= since + RECHECK_SECONDS);
        self.report(who, Fault::BlockEscaped, is_blocked);
        self.report(who, Fault::AccessOutlived, is_overdue);
    }

    fn must_have_access(&self, who: usize) -> bool {
        let person = &self.people[who];
        self.is_synced
            && person.inactive_since.is_none()
            && !person.has_left_group
            && !person.is_blocked
            && !self.has_duplicate_names()
            && !self.may_be_held_back(who)
    }

    fn has_duplicate_names(&self) -> bool {
        let mut names = BTreeSet::new();
        self.people.iter().any(|one| !one.has_left && !names.insert(one.name.to_lowercase()))
    }

    /// Whether the person's name may need the decision of an administrator.
    fn may_be_held_back(&self, who: usize) -> bool {
        let person = &self.people[who];
        let mut predecessors = self.others(who).filter(|other| other.has_had(person.name));
        match (self.users, &person.user) {
            (Users::Imported(_), Some(_)) => false,
            (Users::Imported(_), None) => predecessors.any(|one| !one.has_left || one.is_blocked),
            (Users::Declared, Some(user)) => user.name != person.name,
            (Users::Declared, None) => predecessors.next().is_some(),
        }
    }

    fn others(&self, who: usize) -> impl Iterator<Item = &Person> {
        self.people[..who].iter().chain(&self.people[who + 1..])
    }

    fn report(&mut self, who: usize, fault: Fault, has_occurred: bool) {
        if has_occurred {
            self.violations.insert((fault, who));
        }
    }
}
