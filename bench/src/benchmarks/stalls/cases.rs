//! The costly reads and dry runs, each after the setup that it needs.

use std::time::Duration;

use futures::future::try_join_all;
use serde_json::json;

use super::policies::{self, Sizes};
use super::session::Session;
use super::writer::exchange;
use crate::error::BenchError;
use crate::util::tls::signing_request;
use crate::wire::Request;

/// The longest time for a dry run of one grant.
const GRANT_LIMIT: Duration = Duration::from_secs(1);
/// The most words that a search may have.
const WORDS_MAX: usize = 64;

pub(super) async fn measure_all(session: &mut Session<'_>, sizes: Sizes) -> Result<(), BenchError> {
    records(session, sizes).await?;
    chain(session, sizes).await?;
    searches(session, sizes).await?;
    certificates(session, sizes).await?;
    watchers(session, sizes).await?;
    audit(session, sizes).await
}

fn dry_run_path(session: &Session<'_>, branch: &str) -> String {
    format!("/policies/{}/policy/{branch}?dryRun=true&access=true", session.leader.account())
}

async fn records(session: &mut Session<'_>, sizes: Sizes) -> Result<(), BenchError> {
    let Sizes { variables, members, .. } = sizes;
    let (path, text) = (dry_run_path(session, "wide"), policies::wide(variables, members));
    let case = format!("dry run that loads {} records", variables + members);
    session.measure_request(case, ("POST", &path, &text), None).await?;
    session.load("wide", &text).await?;

    let grant = "- !grant {role: !group readers, member: !group staff}\n";
    let case = format!("dry run of one grant of {variables} variables to {members} members");
    session.measure_request(case, ("POST", &path, grant), Some(GRANT_LIMIT)).await?;
    session.load("wide", grant).await?;

    let grant = "- !grant {role: !group staff, member: !user newcomer}\n";
    let case = format!("dry run that adds one member to this group of {members}");
    session.measure_request(case, ("POST", &path, grant), Some(GRANT_LIMIT)).await?;

    let case = format!("dry run that deletes {} records", variables + members);
    session.measure_request(case, ("PUT", &path, "- !group staff\n"), None).await
}

async fn chain(session: &mut Session<'_>, sizes: Sizes) -> Result<(), BenchError> {
    let groups = sizes.nested_groups;
    session.allow_group_depth(2 * groups).await?;
    let (path, text) = (dry_run_path(session, "deep"), policies::deep(sizes));
    let case = format!("dry run that loads {groups} nested groups");
    session.measure_request(case, ("POST", &path, &text), None).await?;
    session.load("deep", &text).await?;

    let case = format!("dry run that deletes {groups} nested groups");
    session.measure_request(case, ("PUT", &path, "- !variable v\n"), None).await?;

    let path = format!("/access/{}/variable/deep%2Fv?limit=1000", session.leader.account());
    let case = format!("access through {groups} nested groups, limit=1000");
    session.measure_request(case, ("GET", &path, ""), None).await
}

async fn searches(session: &mut Session<'_>, sizes: Sizes) -> Result<(), BenchError> {
    session.load("notes", &policies::notes(sizes)).await?;
    let most = format!("words={}", policies::last_words(WORDS_MAX).join("+"));
    for (case, query) in [
        ("resources, words= with 3 words", "words=app+db+password17"),
        ("resources, words= with 64 words in long annotations", &most),
        ("resources, search=", "search=password17"),
    ] {
        let path = format!("/resources/{}?{query}", session.leader.account());
        session.measure_request(case.to_owned(), ("GET", &path, ""), None).await?;
    }
    Ok(())
}

async fn certificates(session: &mut Session<'_>, sizes: Sizes) -> Result<(), BenchError> {
    let (leader, (login, key)) = (&session.leader, &session.signer);
    let token = leader.log_in(login, key).await?;
    let body = json!({ "csr": signing_request("spiffe://bench.example/any")?, "ttl": "P5D" });
    let headers = [token.header(), ("Content-Type", "application/json")];
    let (path, body) = (format!("/ca/{}/bench/sign", leader.account()), body.to_string());
    let sign = Request::http1("POST", &leader.endpoint().name, &path, &headers, body.as_bytes());
    // No certificate matches, so the filter reads all of them.
    let path = format!("/certificates/{}?name=absent.example", leader.account());
    session.repeat(&sign, sizes.certificates).await?;
    let case = format!("filter of {} certificates", sizes.certificates);
    session.measure_request(case, ("GET", &path, ""), None).await
}

async fn watchers(session: &mut Session<'_>, sizes: Sizes) -> Result<(), BenchError> {
    let mut connections = session.connect(sizes.watchers).await?;
    let watch = session.request("GET", "/v1/connect/ca/roots?index=999999999&wait=2s", b"");
    let case = format!("{} watchers that start together and wait 2 s", sizes.watchers);
    let wait = async |_: &Session<'_>| {
        let all = connections.iter_mut().map(async |one| exchange(one, &mut watch.clone()).await);
        try_join_all(all).await.map(drop)
    };
    session.measure(case, None, wait).await
}

async fn audit(session: &mut Session<'_>, sizes: Sizes) -> Result<(), BenchError> {
    let path = format!("/secrets/{}/variable/written", session.leader.account());
    let read = session.request("GET", &path, b"");
    session.repeat(&read, sizes.audit_records).await?;
    let case = format!("audit search without a hit, over {} records", sizes.audit_records);
    let mut round = 0;
    let search = async |session: &Session<'_>| {
        // A search is audited with its words, so a repeated word would have a hit.
        round += 1;
        let path = format!("/audit?paged=true&words=absent{round}");
        session.leader.search_audit(&session.admin, &path, "before", |_| {}).await.map(drop)
    };
    session.measure(case, None, search).await
}
