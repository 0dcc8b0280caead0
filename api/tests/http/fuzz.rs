//! Sends randomly changed URLs and tokens through the whole API. `node/fuzz` tests the parsers alone, and has the
//! inputs to start from.

#[path = "../../../node/fuzz/tests/seeded/mutation.rs"]
mod mutation;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{Method, Request, Uri};

use self::mutation::fuzz;
use super::harness::{TestServer, token_header};

fn corpus_lines(text: &str) -> Vec<Vec<u8>> {
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with("# "));
    lines.map(|line| line.as_bytes().to_vec()).collect()
}

fn words(json: &str) -> Vec<String> {
    serde_json::from_str(json).unwrap()
}

/// The URLs in `tables/negative.txt`, and a few more.
fn url_corpus() -> Vec<Vec<u8>> {
    let mut corpus = corpus_lines(include_str!("../../../node/fuzz/seeds/urls.txt"));
    let table = include_str!("tables/negative.txt");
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
    let dictionary = words(include_str!("../../../node/fuzz/dictionaries/url.json"));
    let mut uris = Vec::new();
    fuzz("urls", 600, &url_corpus(), &dictionary, |input| {
        let uri = String::from_utf8_lossy(input).parse::<Uri>().ok();
        uris.extend(uri.filter(|uri| uri.path().starts_with('/')));
    });
    for (uri, method) in
        uris.into_iter().zip([Method::GET, Method::GET, Method::HEAD].iter().cycle())
    {
        let request = Request::builder()
            .method(method)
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
    corpus.extend(corpus_lines(include_str!("../../../node/fuzz/seeds/tokens.txt")));
    let dictionary = words(include_str!("../../../node/fuzz/dictionaries/token.json"));
    let mut headers = Vec::new();
    fuzz("tokens", 3000, &corpus, &dictionary, |input| headers.push(token_header(input)));
    for header in headers {
        if let Some(identity) = whole(&header).await {
            assert!(honest.contains(&identity), "{header} is accepted as {identity}");
        }
    }
}
