//! A user's authenticator app.

use conclave_authn::mfa::totp::code_at;
use conclave_domain::types::time::Clock;
use http::Method;
use serde_json::{Value, json};

use super::{Reply, TestServer, basic_header};

pub(crate) const ENROLLMENT: &str = "/authn/demo/enrollment";

pub(crate) struct App {
    seed: Vec<u8>,
    pub(crate) ticket: String,
}

impl App {
    /// Scans the QR code of a prompt.
    pub(crate) fn of(prompt: &Value) -> Self {
        let uri = prompt["enrollment"]["uri"].as_str().unwrap();
        let secret = uri.split(['?', '&']).find_map(|pair| pair.strip_prefix("secret=")).unwrap();
        let seed = data_encoding::BASE32_NOPAD.decode(secret.as_bytes()).unwrap();
        Self { seed, ticket: prompt["ticket"].as_str().unwrap().to_owned() }
    }

    pub(crate) async fn begin(server: &TestServer, login: &str, password: &str) -> Reply {
        let header = ("authorization", &*basic_header(login, password));
        server.send(&Method::POST, ENROLLMENT, &[header], "").await
    }

    pub(crate) fn code(&self, server: &TestServer) -> String {
        code_at(&self.seed, server.clock.now()).to_string()
    }

    /// The body that completes the enrollment.
    pub(crate) fn answer(&self, server: &TestServer) -> String {
        json!({ "ticket": self.ticket, "totp": self.code(server) }).to_string()
    }
}
