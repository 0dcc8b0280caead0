//! The limits on the periodic tokens of one role and of the cluster.

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::Row;
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::lease::{LeaseCommand, TokenId};
use conclave_domain::model::records::{Annotation, RequestId};
use conclave_domain::rules::evolve;
use conclave_domain::rules::lease::{
    EXTENSIONS_MAX, EXTENSIONS_PER_ROLE_MAX, EXTENSIONS_RESERVED, PERIOD_ANNOTATION,
};
use conclave_domain::state::State;
use conclave_domain::types::time::{LogIndex, Timestamp};

use crate::founding::state_at_level;
use crate::support::{account, api_key, envelope, id, signing_key};

struct Fixture {
    state: State,
    archive: MemoryArchive,
    index: u64,
}

impl Fixture {
    /// Two hosts with periodic tokens.
    fn new() -> Self {
        let mut fixture =
            Self { state: state_at_level(NEWEST), archive: MemoryArchive::default(), index: 0 };
        let (account, signing_key, admin_key) = (account("demo"), signing_key("k"), api_key(1));
        fixture.apply(&Event::AccountCreated { account, signing_key, admin_key });
        for host in ["host:busy", "host:calm"] {
            let (owner, name) = (id("user:admin"), PERIOD_ANNOTATION.to_owned());
            let annotation = Annotation { value: "60".into(), policy: None };
            fixture.apply(&Event::RoleAdded { role: id(host), policy: None });
            fixture.apply(&Event::ResourceAdded { resource: id(host), owner, policy: None });
            fixture.apply(&Event::AnnotationSet { resource: id(host), name, annotation });
        }
        fixture
    }

    fn apply(&mut self, event: &Event) {
        for effect in evolve(&self.state, LogIndex(1), Timestamp(1), event) {
            self.state.apply(&effect);
        }
    }

    fn extends(&mut self, host: &str, token: u8, now: i64, until: i64) -> bool {
        self.index += 1;
        let command =
            LeaseCommand::ExtendToken { token: TokenId([token; 16]), until: Timestamp(until) };
        let mut envelope = envelope(Command::Lease { now: Timestamp(now), command });
        envelope.actor = Actor::Role(id(host));
        envelope.request_id = RequestId(u128::from(self.index).to_be_bytes());
        apply_in_memory(&mut self.state, &mut self.archive, LogIndex(self.index), &envelope)
            .reply
            .is_ok()
    }

    fn counted(&self) -> usize {
        self.state.rows().iter().filter(|row| matches!(row, Row::CountedToken(..))).count()
    }
}

#[test]
fn role_at_its_limit_waits_for_an_expiry_or_a_new_api_key_and_hinders_no_other() {
    let mut fixture = Fixture::new();
    let busy = id("host:busy");
    for number in 1..EXTENSIONS_PER_ROLE_MAX {
        let token = TokenId(u128::try_from(number).unwrap().to_be_bytes());
        fixture.state.put(&Row::TokenExtension(token, Timestamp(1000)));
        fixture.state.put(&Row::CountedToken(token, busy.clone()));
    }
    assert!(fixture.extends("host:busy", 1, 0, 10));
    assert!(!fixture.extends("host:busy", 2, 0, 1000));
    assert!(fixture.extends("host:busy", 1, 5, 100));
    assert!(fixture.extends("host:calm", 3, 5, 20));
    // Only the token of the other role has expired.
    assert!(!fixture.extends("host:busy", 2, 50, 1000));
    assert!(fixture.extends("host:busy", 2, 200, 1000));
    assert_eq!(fixture.counted(), EXTENSIONS_PER_ROLE_MAX);
    assert!(!fixture.extends("host:busy", 4, 200, 1000));

    assert!(fixture.extends("host:calm", 5, 200, 1000));
    fixture.apply(&Event::ApiKeyRotated { role: busy, key: api_key(2) });
    assert_eq!(fixture.counted(), 1);
    assert_eq!(fixture.state.leases().token_extension(TokenId([2; 16])), None);
    assert!(fixture.extends("host:busy", 4, 200, 1000));
}

#[test]
fn role_keeps_its_reserved_extensions_when_others_have_filled_the_cluster() {
    let mut fixture = Fixture::new();
    for number in 1..=EXTENSIONS_MAX {
        let token = TokenId(u128::try_from(number).unwrap().to_be_bytes());
        fixture.state.put(&Row::TokenExtension(token, Timestamp(1000)));
    }
    let reserved = u8::try_from(EXTENSIONS_RESERVED).unwrap();
    for token in 1..=reserved {
        assert!(fixture.extends("host:calm", token, 0, 100), "{token}");
    }
    assert!(!fixture.extends("host:calm", reserved + 1, 0, 100));
    assert!(fixture.extends("host:calm", 1, 50, 200));
}
