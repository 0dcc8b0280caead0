//! Searches the edge's disk, memory and traffic, and presents what they contain to the members.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use conclave_domain::types::digest::{hex, sha256};
use conclave_operations::edge::EdgeSeed;
use http::{Method, StatusCode};

use super::Scene;
use super::access::expect_status;
use super::check::ensure;
use super::fixture::{IDLE_HOST, approle_login};
use crate::drill::canary::{CanaryIndex, files_below};
use crate::node_client::{Asked, Identity};
use crate::process::cluster::ACCOUNT;
use crate::process::command::HarnessError;

const PAGE_BYTES: usize = 4096;
/// 429 is not among them, because it says nothing about the credential.
const REFUSALS: [StatusCode; 3] =
    [StatusCode::BAD_REQUEST, StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN];

impl Scene<'_> {
    pub(super) fn check_canaries(&mut self) -> Result<(), HarnessError> {
        let (fixture, traffic) = (self.fixture, self.relay.traffic());
        let pid = self.edge.process.pid().ok_or_else(|| HarnessError::new("the edge has ended"))?;
        let memory = read_memory(pid).map_err(|error| {
            HarnessError(format!("cannot read the edge's memory: {error}; run the drill as root"))
        })?;
        let digest = sha256(fixture.api_keys[IDLE_HOST].as_bytes());
        for (bytes, planted, what) in [
            (&traffic, fixture.inside_value.as_bytes(), "a value of the part in the traffic"),
            (&traffic, &digest[..], "the digest of an API key in the traffic"),
            (&memory, fixture.inside_key.as_bytes(), "a name of the part in the memory"),
        ] {
            ensure(contains(bytes, planted), format!("the search does not find {what}"))?;
        }
        // Clients present these to the edge, so they may be in its memory.
        let mut credentials = CanaryIndex::default();
        for credential in fixture.api_keys.values().chain(fixture.secret_ids.values()) {
            credentials.add("an API key or secret ID", credential.as_bytes());
        }
        let mut value = CanaryIndex::default();
        value.add("a value of its part", fixture.inside_value.as_bytes());

        self.search("its memory", &memory, &[&fixture.outside]);
        self.search("its traffic", &traffic, &[&fixture.outside, &credentials]);
        let spec = &self.edge.process.spec;
        let mut files = files_below(&spec.folder)?;
        files.push(spec.log());
        for (file, bytes) in read_files(files) {
            let place = file.display().to_string();
            self.search(&place, &bytes, &[&fixture.outside, &credentials, &value]);
        }
        Ok(())
    }

    /// The edge has no API key or secret ID in clear, so its own keys and the digests are all that remains to try.
    pub(super) async fn check_credentials(&mut self) -> Result<(), HarnessError> {
        let (fixture, mut keys) = (self.fixture, bearer_tokens(&self.relay.traffic()));
        ensure(!keys.is_empty(), "the search does not find the edge's key in the traffic")?;
        // `edge join` may have deleted the seed.
        let seed = std::fs::read_to_string(self.edge.process.spec.folder.join("seed")).ok();
        let seed = seed.map(|text| EdgeSeed::parse(&text)).transpose().map_err(HarnessError)?;
        keys.extend(seed.as_ref().map(|seed| seed.token.clone()));
        let mut attempts = Vec::new();
        for key in &keys {
            for authorization in [format!("Bearer {key}"), format!("Token token=\"{key}\"")] {
                let whoami = Asked::new(Method::GET, "/whoami", "");
                attempts.push(whoami.with_authorization(authorization));
            }
            attempts.push(token_lookup().with_header("x-vault-token", key.as_str()));
        }
        for (login, api_key) in &fixture.api_keys {
            let own = [api_key].into_iter().chain(fixture.secret_ids.get(login.as_str()));
            let digests: Vec<_> = own.map(|credential| sha256(credential.as_bytes())).collect();
            let texts = digests.iter().map(|digest| hex(digest)).chain(keys.iter().cloned());
            for text in texts {
                let identity = Identity::new(ACCOUNT, login, &text);
                attempts.push(identity.login_request());
                attempts.push(identity.with_vault_key(token_lookup()));
                attempts.push(approle_login(login, &text));
            }
            let path = fixture.identity(login).login_request().path().to_owned();
            let raw = digests.iter().map(|one| Asked::new(Method::POST, &path, one.to_vec()));
            attempts.extend(raw);
        }
        for target in self.cluster.targets()? {
            for attempt in &attempts {
                let result = expect_status(&target.client, attempt.clone(), &REFUSALS).await;
                self.require("edge: nothing that it holds logs in at a member", result);
            }
            self.count("logins tried with what the edge holds", attempts.len());
            // A lockout would have refused any credential.
            for login in fixture.api_keys.keys() {
                target.client.succeed(fixture.identity(login).login_request()).await?;
            }
        }
        Ok(())
    }

    pub(super) fn is_on_disk(&self, name: &str) -> Result<bool, HarnessError> {
        let mut files = read_files(files_below(&self.edge.process.spec.folder)?);
        Ok(files.any(|(_, bytes)| contains(&bytes, name.as_bytes())))
    }

    fn search(&mut self, place: &str, bytes: &[u8], indexes: &[&CanaryIndex]) {
        self.count("KiB searched", bytes.len() >> 10);
        for name in indexes.iter().filter_map(|index| index.find(bytes)) {
            self.require(
                "edge: it holds no canary",
                Err(HarnessError(format!("{name} in {place}"))),
            );
        }
    }
}

fn token_lookup() -> Asked {
    Asked::new(Method::GET, "/v1/auth/token/lookup-self", "")
}

fn contains(bytes: &[u8], canary: &[u8]) -> bool {
    let mut index = CanaryIndex::default();
    index.add("", canary);
    index.find(bytes).is_some()
}

fn bearer_tokens(traffic: &[u8]) -> BTreeSet<String> {
    let text = String::from_utf8_lossy(traffic);
    let headers = text.lines().filter_map(|line| line.split_once(": Bearer "));
    let headers = headers.filter(|(name, _)| name.eq_ignore_ascii_case("authorization"));
    headers.map(|(_, token)| token.trim().to_owned()).collect()
}

/// The database may have deleted a file since it was listed.
fn read_files(files: Vec<PathBuf>) -> impl Iterator<Item = (PathBuf, Vec<u8>)> {
    files.into_iter().filter_map(|file| std::fs::read(&file).ok().map(|bytes| (file, bytes)))
}

/// The writable pages of a process that are not empty. A server allows only root to read them.
fn read_memory(pid: u32) -> std::io::Result<Vec<u8>> {
    let file = File::open(format!("/proc/{pid}/mem"))?;
    let maps = std::fs::read_to_string(format!("/proc/{pid}/maps"))?;
    let (mut memory, mut page) = (Vec::new(), [0_u8; PAGE_BYTES]);
    for range in maps.lines().filter_map(writable_range) {
        for address in range.step_by(PAGE_BYTES) {
            // The process may have unmapped the page meanwhile.
            if file.read_exact_at(&mut page, address).is_ok() && page != [0; PAGE_BYTES] {
                memory.extend_from_slice(&page);
            }
        }
    }
    Ok(memory)
}

fn writable_range(mapping: &str) -> Option<std::ops::Range<u64>> {
    let (range, rest) = mapping.split_once(' ')?;
    let (start, end) = range.split_once('-')?;
    let address = |digits: &str| u64::from_str_radix(digits, 16).ok();
    rest.starts_with("rw").then_some(address(start)?..address(end)?)
}
