//! Fuzz tests with a fixed seed, for input from clients: policy texts, ids, URLs and tokens.
//!
//! Each test takes inputs from a corpus (`corpus/` and the data of other tests), changes them at
//! random and checks a property. An input that fails is printed as a byte string: add it to the
//! corpus when you fix the bug. `FUZZ_RUNS` sets the number of inputs, `FUZZ_SEED` the seed.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use conclave_api::router::route_name;
use conclave_domain::command::LoadMode;
use conclave_domain::id::{AccountName, Id};
use conclave_domain::policy::{self, LoadRequest, PolicyRules};
use http::{Method, Request, Uri};

use super::harness::{TestServer, token_header};

/// A random number generator with a fixed seed (splitmix64).
struct Random(u64);

impl Random {
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next_u64() % u64::try_from(bound.max(1)).unwrap()).unwrap()
    }

    fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len())]
    }
}

/// An input from the corpus with one to four changes.
fn mutate(dice: &mut Random, corpus: &[Vec<u8>], dictionary: &[&str]) -> Vec<u8> {
    let mut input = dice.pick(corpus).clone();
    for _ in 0..=dice.below(4) {
        let at = dice.below(input.len() + 1);
        let until = (at + dice.below(12)).min(input.len());
        match dice.below(7) {
            0 => input.insert(at, u8::try_from(dice.below(256)).unwrap()),
            1 => drop(input.drain(at..until)),
            2 => {
                let piece = input[at..until].to_vec();
                for _ in 0..=dice.below(6) {
                    input.splice(at..at, piece.iter().copied());
                }
            }
            3 => {
                if let Some(byte) = input.get_mut(at) {
                    *byte ^= 1 << dice.below(8);
                }
            }
            4 => {
                let other = dice.pick(corpus);
                let from = dice.below(other.len() + 1);
                input.truncate(at);
                input.extend_from_slice(&other[from..]);
            }
            _ => {
                let word = dice.pick(dictionary).as_bytes();
                input.splice(at..until, word.iter().copied());
            }
        }
    }
    input.truncate(20_000);
    input
}

/// Checks a property on many inputs and prints the first that fails.
fn fuzz(
    name: &str,
    runs: usize,
    corpus: &[Vec<u8>],
    dictionary: &[&str],
    mut property: impl FnMut(&[u8]),
) {
    let number = |variable: &str| std::env::var_os(variable)?.to_str()?.parse::<u64>().ok();
    let seed = number("FUZZ_SEED").unwrap_or(0x5eed);
    let runs = number("FUZZ_RUNS").map_or(runs, |runs| usize::try_from(runs).unwrap());
    let mut dice = Random(seed);
    assert!(!corpus.is_empty(), "{name}: no corpus");
    for run in 0..corpus.len() + runs {
        let input =
            corpus.get(run).cloned().unwrap_or_else(|| mutate(&mut dice, corpus, dictionary));
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| property(&input))) {
            eprintln!("{name}: seed {seed}, run {run}, fails for b\"{}\"", input.escape_ascii());
            std::panic::resume_unwind(panic);
        }
    }
}

fn tests_dir() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/http"))
}

fn corpus_lines(text: &str) -> Vec<Vec<u8>> {
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with("# "));
    lines.map(|line| line.as_bytes().to_vec()).collect()
}

/// The policy texts of the domain tests, and a few more.
fn policy_corpus() -> Vec<Vec<u8>> {
    let own = std::fs::read_to_string(tests_dir().join("corpus/policies.txt")).unwrap();
    let mut corpus: Vec<Vec<u8>> = own.split("\n====\n").map(Into::into).collect();
    let rules = tests_dir().join("../../../storage/domain/tests/policy");
    let mut files: Vec<_> =
        std::fs::read_dir(rules).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    for file in files.iter().filter(|file| file.extension().is_some_and(|end| end == "txt")) {
        let text = std::fs::read_to_string(file).unwrap();
        for step in text.split("\n> ").skip(1) {
            let (head, rest) = step.split_once('\n').unwrap_or((step, ""));
            if ["append ", "update ", "replace "].iter().any(|word| head.starts_with(word)) {
                let text = rest.split("\n----").next().unwrap();
                corpus.push(text.into());
            }
        }
    }
    corpus
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mutated_policy_texts_always_get_the_same_plan_or_error() {
    let server = TestServer::new();
    server
        .load_policy("demo", "- !policy {id: app, body: [!group g, !variable v]}\n- !user bob\n")
        .await;
    let dictionary = [
        "!user",
        "!policy",
        "!grant",
        "!permit",
        "!delete",
        "!host-factory",
        "!member",
        "- ",
        "&a ",
        "*a",
        "{",
        "}",
        "[",
        "]",
        ": ",
        "? ",
        "|\n",
        ">-\n",
        "---\n",
        "...\n",
        "'",
        "\"",
        "id: ",
        "body:\n",
        "owner: ",
        "annotations: ",
        "restricted_to: ",
        "../",
        "/",
        "@",
        "\t",
        "\n  ",
        "<<: ",
        "!!str ",
        "%YAML 1.1\n",
        "# ",
        "null",
        "yes",
        "0x1F",
        "1e400",
        "2001-01-01",
        "10.0.0.0/8",
        "::/0",
        "\u{feff}",
        "\u{85}",
        "\u{2028}",
    ];
    let root: Id = "demo:policy:root".parse().unwrap();
    let app: Id = "demo:policy:app".parse().unwrap();
    let admin: Id = "demo:user:admin".parse().unwrap();
    fuzz("policies", 600, &policy_corpus(), &dictionary, |input| {
        let text = String::from_utf8_lossy(input);
        server.state.read(|view| {
            for (policy, mode) in
                [(&root, LoadMode::Append), (&app, LoadMode::Update), (&app, LoadMode::Replace)]
            {
                let rules = PolicyRules::default();
                let request =
                    LoadRequest { policy, mode, text: &text, actor: (&admin).into(), rules };
                let first = policy::plan(view.state, &request);
                let second = policy::plan(view.state, &request);
                match (&first, &second) {
                    (Ok(first), Ok(second)) => {
                        assert_eq!(format!("{first:?}"), format!("{second:?}"));
                    }
                    (Err(first), Err(second)) => {
                        assert_eq!(first.to_string(), second.to_string());
                        assert!(!first.to_string().is_empty());
                    }
                    _ => panic!("planned the first time and refused the second, or the reverse"),
                }
            }
        });
    });
}

#[test]
fn mutated_ids_that_parse_are_written_back_unchanged() {
    let corpus =
        corpus_lines(&std::fs::read_to_string(tests_dir().join("corpus/ids.txt")).unwrap());
    let dictionary =
        [":", "::", "/", "user", "host", "host_factory", "!", "@", " ", "\0", "é", "a:b:c"];
    let account = AccountName::new("demo").unwrap();
    fuzz("ids", 20_000, &corpus, &dictionary, |input| {
        let text = String::from_utf8_lossy(input);
        if let Ok(id) = Id::parse(&text, Some(&account)) {
            assert_eq!(Id::parse(&id.to_string(), None), Ok(id.clone()));
            assert!(!id.account().as_str().contains([':', '/', ' ', '\0']));
            assert!(!id.identifier().is_empty() && !id.identifier().contains('\0'));
            if id.kind().is_role() {
                let back = Id::from_login(id.account(), &id.to_login());
                assert_eq!(back.as_ref(), Ok(&id), "login {:?}", id.to_login());
            }
        }
        if let Ok(id) = Id::from_login(&account, &text) {
            assert_eq!(Id::from_login(&account, &id.to_login()), Ok(id.clone()));
            assert!(id.kind().is_role());
        }
    });
}

/// The URLs in `tables/negative.txt`, and a few more.
fn url_corpus() -> Vec<Vec<u8>> {
    let mut corpus =
        corpus_lines(&std::fs::read_to_string(tests_dir().join("corpus/urls.txt")).unwrap());
    let table = std::fs::read_to_string(tests_dir().join("tables/negative.txt")).unwrap();
    for line in table.lines().filter(|line| !line.starts_with('#') && !line.contains("{{")) {
        corpus.extend(line.split(' ').nth(2).map(|url| url.as_bytes().to_vec()));
    }
    corpus
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mutated_urls_never_get_500_or_show_a_secret() {
    let server = TestServer::new();
    server.load_policy("demo", "- !variable app/pw\n- !user bob\n").await;
    let token = server.auth_header("demo/bob").await;
    let uri = "/secrets/demo/variable/app%2Fpw";
    server.send_as("demo/admin", &Method::POST, uri, "canary-4711").await;
    let dictionary = [
        "/",
        "//",
        "%2F",
        "%252F",
        "%00",
        "%ff",
        "%c0%af",
        "..",
        ".",
        ";",
        "?",
        "&",
        "=",
        "+",
        "%20",
        "check",
        "privilege=read",
        "role=",
        "demo",
        "other",
        "!",
        "variable",
        "secrets",
        "api",
        "limit=1",
        "count=true",
        "members",
        "authenticate",
        "authn",
        "authn-x",
        "[]",
        "%5B%5D",
    ];
    let mut requests = Vec::new();
    let methods = [Method::GET, Method::POST, Method::PUT, Method::DELETE, Method::HEAD];
    let mut turn = 0;
    fuzz("urls", 20_000, &url_corpus(), &dictionary, |input| {
        let Ok(uri) = String::from_utf8_lossy(input).parse::<Uri>() else { return };
        let (path, query) = (uri.path(), uri.query().unwrap_or_default());
        turn += 1;
        let method = &methods[turn % methods.len()];
        let name = route_name(method, path, query);
        // Neither a trailing slash nor a second leading one changes the route.
        if path.starts_with('/') {
            assert_eq!(route_name(method, &format!("{path}/"), query), name, "{path}");
            assert_eq!(route_name(method, &format!("/{path}"), query), name, "{path}");
        }
        if turn % 40 == 0 && path.starts_with('/') {
            requests.push((method.clone(), uri));
        }
    });
    for (method, uri) in requests {
        let reads = method == Method::GET || method == Method::HEAD;
        let request = Request::builder()
            .method(if reads { method } else { Method::GET })
            .uri(&uri)
            .header("authorization", &token)
            .body(axum::body::Body::empty())
            .unwrap();
        let response = server.send_unchecked(request).await;
        assert_ne!(response.status().as_u16(), 500, "{uri}");
        let body = http_body_util::BodyExt::collect(response.into_body()).await.unwrap().to_bytes();
        let text = String::from_utf8_lossy(&body);
        assert!(!text.contains("canary-4711"), "{uri} shows a secret to bob");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mutated_tokens_never_get_another_identity() {
    let server = TestServer::new();
    server.load_policy("demo", "- !user bob\n").await;
    let whole = async |header: &str| {
        let Ok(header) = http::HeaderValue::from_bytes(header.as_bytes()) else { return None };
        let request = Request::builder()
            .uri("/whoami")
            .header("authorization", header)
            .body(axum::body::Body::empty())
            .unwrap();
        let response = server.send_unchecked(request).await;
        let status = response.status().as_u16();
        assert!(matches!(status, 200 | 401), "{status}");
        let body = http_body_util::BodyExt::collect(response.into_body()).await.unwrap().to_bytes();
        (status == 200).then(|| String::from_utf8_lossy(&body).into_owned())
    };
    let mut corpus = Vec::new();
    let mut honest = Vec::new();
    for who in ["demo/bob", "demo/admin", "other/admin"] {
        let token = server.auth_header(who).await;
        honest.push(whole(&token).await.unwrap());
        let inside = token.strip_prefix("Token token=\"").unwrap().trim_end_matches('"');
        corpus.push(STANDARD.decode(inside).unwrap());
    }
    corpus.extend(corpus_lines(
        &std::fs::read_to_string(tests_dir().join("corpus/tokens.txt")).unwrap(),
    ));
    let dictionary = [
        "\"",
        "{",
        "}",
        ",",
        ":",
        "\"protected\":",
        "\"payload\":",
        "\"signature\":",
        "e30=",
        "=",
        "-",
        "_",
        "null",
        "[",
        "eyJhbGciOiJub25lIn0=",
        "\\u0000",
        "\\n",
        " ",
        "\n",
    ];
    let mut headers = Vec::new();
    fuzz("tokens", 3000, &corpus, &dictionary, |input| headers.push(token_header(input)));
    for header in headers {
        if let Some(identity) = whole(&header).await {
            assert!(honest.contains(&identity), "{header} is accepted as {identity}");
        }
    }
}
