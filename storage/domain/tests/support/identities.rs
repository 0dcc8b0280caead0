//! Samples of the commands and events of bindings.

use conclave_domain::model::command::Command;
use conclave_domain::model::event::Event;
use conclave_domain::model::identity::{Binding, IdentityCommand};
use conclave_domain::model::records::{Digest, NewApiKey, Sealed};
use conclave_domain::types::time::Timestamp;

use super::id;

const WEBSERVICE: &str = "webservice:conjur/authn-oidc/idp";

pub(super) fn commands() -> [Command; 4] {
    let key = NewApiKey { sealed: Sealed(vec![1, 2]), digest: Digest([3; 32]) }.into();
    [
        IdentityCommand::Bind {
            role: id("user:bob"),
            created_at: Timestamp(4),
            id: Some("entry".to_owned()),
        },
        IdentityCommand::CreateUser { user: id("user:bob"), id: "entry".to_owned(), key },
        IdentityCommand::Rebind(Some(id("user:bob"))),
        IdentityCommand::Unbind(None),
    ]
    .map(|command| Command::Identity(id(WEBSERVICE), command))
}

pub(super) fn confirmation() -> Command {
    Command::Identity(id(WEBSERVICE), IdentityCommand::Confirm(None))
}

pub(super) fn events() -> [Event; 2] {
    let binding = Some(Binding { id: Some("entry".to_owned()), is_creator: true });
    [
        Event::BindingChanged { role: id("user:bob"), webservice: id(WEBSERVICE), binding },
        Event::HoldLifted { role: id("user:bob"), webservice: id(WEBSERVICE) },
    ]
}
