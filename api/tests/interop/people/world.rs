//! Carries out one sequence in the directory and on the server, and tells the model what happened.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use http::Method;

use super::company::{Company, MAPPED_GROUP};
use super::directory::{Directory, password};
use super::model::{Fault, Model, Person, RECHECK_SECONDS};
use super::steps::{Event, FOUNDERS, NAMES, PEOPLE_MAX, Route, Step, Users};
use crate::harness::totp::App;

const TRUST: &str = "- !webservice {annotations: {mfa/trusted: true}}";
/// A code works only once in this time.
const CODE_SECONDS: u64 = 30;

/// A `permit` or `deny` for the delegated authenticator.
fn admission(verb: &str, role: &str) -> String {
    format!("- !{verb} {{role: {role}, privilege: authenticate, resource: !webservice}}")
}

fn secret_permit(role: &str, secret: &str) -> String {
    format!("- !permit {{role: {role}, privilege: read, resource: !variable secrets/{secret}}}")
}

pub(super) async fn run(
    company: &mut Company,
    directory: &mut Directory,
    users: Users,
    steps: &[Step],
) -> BTreeSet<(Fault, usize)> {
    company.clear().await;
    directory.clear().await;
    let mut world = World {
        company,
        directory,
        model: Model::new(users),
        apps: BTreeMap::new(),
        involves_delegate: false,
    };
    world.begin().await;
    for step in steps {
        world.take(*step).await;
    }
    if !world.model.is_synced {
        world.sync().await;
    }
    world.wait(RECHECK_SECONDS);
    for who in 0..world.model.people.len() {
        world.try_everything(who).await;
    }
    world.model.violations
}

struct World<'a> {
    company: &'a mut Company,
    directory: &'a mut Directory,
    model: Model,
    apps: BTreeMap<usize, App>,
    /// Until it does, the delegate's logins are not worth their time.
    involves_delegate: bool,
}

impl World<'_> {
    /// Each founder has a user, a secret, and the API key from a first login.
    async fn begin(&mut self) {
        let mut policy = vec![
            format!("- !group {MAPPED_GROUP}"),
            secret_permit(&format!("!group {MAPPED_GROUP}"), "leads"),
            "- !permit {role: !group staff, privilege: authenticate, resource: !webservice conjur/authn-ldap/corp}".to_owned(),
        ];
        for (who, name) in NAMES.into_iter().enumerate().take(FOUNDERS) {
            self.hire(name).await;
            policy.push(secret_permit(&format!("!user {name}"), &who.to_string()));
        }
        self.wait(1);
        if self.model.users == Users::Declared {
            policy = [vec!["- !group staff".to_owned()], self.declarations(), policy].concat();
            self.model.synced();
        } else {
            self.sync().await;
        }
        self.company.update_root(&policy).await;
        for (who, name) in NAMES.into_iter().enumerate().take(FOUNDERS) {
            self.model.password_accepted(who, self.company.user(name).unwrap(), false);
            self.save_api_key(who).await;
        }
    }

    async fn take(&mut self, step: Step) {
        match step {
            Step::Hire(name) => self.hire(name).await,
            Step::Sync => self.sync_and_try_leavers().await,
            Step::Wait => self.wait(RECHECK_SECONDS),
            Step::Person(who, event) => self.follow(who % self.model.people.len(), event).await,
        }
    }

    async fn follow(&mut self, who: usize, event: Event) {
        match (event, self.login_of(who)) {
            (Event::LogIn { waits }, _) => {
                self.wait(if waits { RECHECK_SECONDS } else { 0 });
                self.try_everything(who).await;
            }
            _ if self.model.people[who].has_left => {}
            (Event::Leave, _) => self.leave(who).await,
            (Event::Reuse { syncs_between }, _) => {
                self.leave(who).await;
                if syncs_between {
                    self.sync_and_try_leavers().await;
                }
                self.hire(self.model.people[who].name).await;
            }
            (Event::Rename(name), _) => self.rename(who, name).await,
            (Event::Swap, _) => self.swap(who, (who + 1) % self.model.people.len()).await,
            (Event::Lock(time), _) => self.toggle_lock(who, time).await,
            (Event::JoinNamesakes, _) => self.edit(who).is_in_namesakes = true,
            // The other events need a user, and only a login tells which one is the person's.
            (_, None) => self.try_password(who).await,
            (Event::LeaveLoginGroup, Some(_)) => self.edit(who).has_left_group = true,
            (Event::Block, Some(login)) => {
                let uri = format!("/users/demo/{login}");
                self.company.administer(&Method::PATCH, &uri, r#"{"disabled": true}"#).await;
                self.model.people[who].is_blocked = true;
            }
            (Event::EnrollFactor, Some(_)) => self.enroll(who).await,
            (Event::Promote, Some(login)) => {
                let grant = format!("- !grant {{role: !group managers, member: !user {login}}}");
                self.company.update_root(&[grant]).await;
                self.involves_delegate = true;
            }
            (Event::Consent { trusts }, Some(login)) => {
                self.toggle_consent(who, &login, trusts).await;
            }
            (Event::Admit { route, trusts }, Some(login)) => {
                self.admit(&login, route, trusts).await;
            }
        }
    }

    /// The name of the person's user, unless that has been deleted.
    fn login_of(&self, who: usize) -> Option<String> {
        let known = self.model.people[who].user.as_ref()?;
        self.company.user(&known.name).filter(|user| user == known).map(|user| user.name)
    }

    fn wait(&mut self, seconds: u64) {
        self.company.server.clock.advance(Duration::from_secs(seconds));
        self.model.now += seconds;
    }

    /// A person, for a change in the directory.
    fn edit(&mut self, who: usize) -> &mut Person {
        self.model.is_synced = false;
        &mut self.model.people[who]
    }

    async fn hire(&mut self, name: &'static str) {
        let who = self.model.people.len();
        if who < PEOPLE_MAX {
            self.directory.add(who, name).await;
            self.model.people.push(Person::default());
            self.edit(who).name = name;
        }
    }

    async fn leave(&mut self, who: usize) {
        self.directory.delete(who).await;
        let now = self.model.now;
        let person = self.edit(who);
        person.has_left = true;
        person.inactive_since = person.inactive_since.or(Some(now));
    }

    async fn rename(&mut self, who: usize, name: &'static str) {
        self.directory.rename(who, name).await;
        let person = self.edit(who);
        person.former_names.push(person.name);
        person.name = name;
    }

    /// If the other person has left, only the first one is renamed.
    async fn swap(&mut self, who: usize, other: usize) {
        let [first, second] = [who, other].map(|one| self.model.people[one].name);
        if !self.model.people[other].has_left {
            self.directory.rename(who, "temporary").await;
            self.rename(other, first).await;
        }
        self.rename(who, second).await;
    }

    async fn toggle_lock(&mut self, who: usize, time: &str) {
        let (locks, now) = (self.model.people[who].inactive_since.is_none(), self.model.now);
        self.directory.set_lock(who, locks.then_some(time)).await;
        self.edit(who).inactive_since = locks.then_some(now);
    }

    async fn sync(&mut self) {
        // The time of its creation distinguishes a user from an earlier one.
        self.wait(1);
        if let Users::Imported(removal) = self.model.users {
            self.directory.update_groups(&self.model.people).await;
            let uri = format!("/ldap-sync/demo/{removal}?force=true");
            self.company.administer(&Method::POST, &uri, "").await;
        } else {
            self.company.update_root(&self.declarations()).await;
        }
        self.model.synced();
    }

    /// What an administrator loads in place of a sync.
    fn declarations(&self) -> Vec<String> {
        let mut statements = BTreeSet::new();
        for person in self.model.people.iter().filter(|one| !one.is_excluded) {
            let name = person.name;
            if person.has_left_group {
                let login = &person.user.as_ref().unwrap().name;
                statements
                    .insert(format!("- !revoke {{role: !group staff, member: !user {login}}}"));
            } else if !person.has_left && self.company.user(name).is_none() {
                statements.insert(format!(
                    "- !user {name}\n- !grant {{role: !group staff, member: !user {name}}}"
                ));
            }
        }
        statements.into_iter().collect()
    }

    /// Only a credential that was seen to end can be seen to return.
    async fn sync_and_try_leavers(&mut self) {
        self.sync().await;
        for who in 0..self.model.people.len() {
            if self.model.people[who].has_left {
                self.try_credentials(who).await;
            }
        }
    }

    async fn enroll(&mut self, who: usize) {
        let Person { name, has_factor: false, .. } = self.model.people[who] else { return };
        self.directory.update_groups(&self.model.people).await;
        let Some((app, key)) = self.company.enroll(name, &password(who)).await else {
            return self.model.refused(who);
        };
        self.apps.insert(who, app);
        self.model.people[who].has_factor = true;
        self.model.obtained(who, key, true);
    }

    async fn toggle_consent(&mut self, who: usize, login: &str, trusts: bool) {
        let consents = !self.model.people[who].has_consent;
        let statement =
            admission(if consents { "permit" } else { "deny" }, &format!("!user /{login}"));
        let trust = if trusts { TRUST } else { "" };
        self.company.update_wiki(&format!("{trust}\n{statement}")).await;
        self.model.people[who].has_consent = consents;
        self.model.is_trusted |= trusts;
        self.involves_delegate = true;
    }

    /// In separate loads, so that the refusal of one does not hide the other.
    async fn admit(&mut self, login: &str, route: Route, trusts: bool) {
        let statement = match route {
            Route::Permit => admission("permit", &format!("!user /{login}")),
            Route::OwnGroup => format!("- !grant {{role: !group users, member: !user /{login}}}"),
            Route::LoginGroup => admission("permit", "!group /staff"),
        };
        self.company.update_wiki_as_delegate(&statement).await;
        if trusts {
            self.company.update_wiki_as_delegate(TRUST).await;
        }
        self.involves_delegate = true;
    }

    /// The password comes last, because it would spare the others their recheck.
    async fn try_everything(&mut self, who: usize) {
        self.directory.update_groups(&self.model.people).await;
        self.try_credentials(who).await;
        if let Some(login) = self.login_of(who).filter(|_| self.involves_delegate) {
            let works = self.company.accepts_delegate_as(&login).await;
            self.model.delegate_tried(who, works);
        }
        if !self.model.people[who].has_left {
            self.try_password(who).await;
        }
    }

    async fn try_credentials(&mut self, who: usize) {
        for index in 0..self.model.people[who].credentials.len() {
            let credential = &self.model.people[who].credentials[index];
            let works = self.company.accepts_key(&credential.login, &credential.text).await;
            self.model.credential_tried(who, index, works);
        }
    }

    async fn try_password(&mut self, who: usize) {
        self.directory.update_groups(&self.model.people).await;
        let Person { name, has_factor, .. } = self.model.people[who];
        let mut login = self.company.log_in(name, password(who)).await;
        let needs_code = login.is_none() && has_factor;
        if needs_code {
            self.wait(CODE_SECONDS);
            let code = self.apps[&who].code(&self.company.server);
            login = self.company.log_in(name, [password(who), code].concat()).await;
        }
        let Some((user, secrets)) = login else { return self.model.refused(who) };
        let is_new = self.model.people[who].user.as_ref() != Some(&user);
        self.model.password_accepted(who, user, needs_code);
        self.model.saw(who, &secrets);
        if is_new && !needs_code {
            self.save_api_key(who).await;
        }
    }

    async fn save_api_key(&mut self, who: usize) {
        let key = self.company.api_key(self.model.people[who].name, &password(who)).await;
        match key {
            Some(key) => self.model.obtained(who, key, false),
            None => self.model.refused(who),
        }
    }
}
