//! The phases of an entry, with the archive in memory.

use conclave_domain::apply::{Execution, apply_in_memory};
use conclave_domain::journal::{Archive, MemoryArchive};
use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::records::{Fingerprint, RequestId, Sealed, Version};
use conclave_domain::state::State;
use conclave_domain::types::time::{LogIndex, Timestamp};

use crate::support::{account, api_key, id, signing_key};

const DELETION: LogIndex = LogIndex(5);

struct Log {
    state: State,
    archive: MemoryArchive,
    index: u64,
}

impl Log {
    fn with_deleted_secret() -> Self {
        let mut log = Self { state: State::new(), archive: MemoryArchive::default(), index: 0 };
        log.accept(1, Command::RaiseLevel { level: NEWEST });
        let (account, signing_key, admin_key) = (account("demo"), signing_key("k"), api_key(1));
        log.accept(2, Command::CreateAccount { account, signing_key, admin_key });
        let (owner, policy) = (id("user:admin"), Some(id("policy:root")));
        log.change(3, Event::ResourceAdded { resource: id("variable:x"), owner, policy });
        let (value, fingerprint) = (Sealed(vec![7]), Fingerprint([7; 16]));
        log.accept(4, Command::SetSecret { resource: id("variable:x"), value, fingerprint });
        log.change(5, Event::ResourceRemoved { resource: id("variable:x") });
        log
    }

    fn accept(&mut self, request: u8, body: Command) -> Execution {
        self.index += 1;
        let (request_id, at) = (RequestId([request; 16]), Timestamp(request.into()));
        let envelope =
            Envelope { request_id, actor: Actor::Node, at, client_ip: String::new(), body };
        let execution =
            apply_in_memory(&mut self.state, &mut self.archive, LogIndex(self.index), &envelope);
        assert_eq!(execution.reply.as_ref().err(), None);
        execution
    }

    fn change(&mut self, request: u8, change: Event) {
        let (account, required_privileges, changes) = (account("demo"), Vec::new(), vec![change]);
        let based_on = self.state.account(&account).unwrap().revision.into();
        self.accept(
            request,
            Command::ChangeAccount { account, required_privileges, changes, based_on },
        );
    }
}

#[test]
fn undo_takes_a_value_out_of_the_trash_and_its_retry_changes_nothing() {
    let mut log = Log::with_deleted_secret();
    assert_eq!(log.archive.value(&id("variable:x"), Version(1)), Ok(None));
    log.accept(6, Command::Journal(JournalCommand::Undo(DELETION)));
    assert_eq!(log.archive.value(&id("variable:x"), Version(1)), Ok(Some(Sealed(vec![7]))));
    assert_eq!(log.archive.trash(DELETION), Ok(Vec::new()));

    let before = log.archive.clone();
    let retry = log.accept(6, Command::Journal(JournalCommand::Undo(DELETION)));
    assert!(retry.replayed && retry.effects.is_empty());
    assert_eq!(log.archive, before);
}

#[test]
fn trash_ends_when_it_expires_or_its_account_is_deleted() {
    let expire = JournalCommand::Expire {
        deltas_through: None,
        trash_through: Some(DELETION),
        undo_days: 1,
    };
    for command in [Command::Journal(expire), Command::DeleteAccount { account: account("demo") }] {
        let mut log = Log::with_deleted_secret();
        assert_eq!(log.archive.trashed_versions(DELETION, &id("variable:x")).unwrap().len(), 1);
        log.accept(6, command);
        assert_eq!(log.archive.trash(DELETION), Ok(Vec::new()));
    }
}
