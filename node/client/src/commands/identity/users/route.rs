//! The requests about one user.

use conclave_common::exit::Failure;
use conclave_domain::types::id::{Id, ResourceKind};
use reqwest::Method;
use serde::de::DeserializeOwned;

use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::ids;
use crate::session::Session;

pub(super) fn user_id(session: &Session, name: &str) -> Result<Id, Failure> {
    ids::of_kind(session.api.account(), ResourceKind::User, name)
}

pub(super) fn request(method: Method, collection: &str, user: &Id) -> ClientRequest {
    let [account, name] = [user.account().as_str(), user.identifier()].map(escape_segment);
    ClientRequest::new(method, format!("/{collection}/{account}/{name}"))
}

pub(super) async fn send<T: DeserializeOwned>(
    session: &Session,
    request: ClientRequest,
) -> Result<T, Failure> {
    parse_response(&session.api.send(Caller::Token(&session.token), request).await?.success()?)
}
