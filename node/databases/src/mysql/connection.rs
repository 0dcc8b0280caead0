//! Logs in to MySQL or MariaDB.

use std::sync::Arc;

use rustls::ClientConfig;
use tokio::io::BufReader;
use tokio::net::TcpStream;

use super::error::{disconnected, malformed};
use super::plugin::{self, Nonce, Plugin};
use super::url::{self, Url};
use super::wire::{OK, PACKET_BYTES_MAX, Wire};
use crate::database::Settings;
use crate::error::DatabaseError;
use crate::tls::{self, NO_TLS_HINT};

const PROTOCOL_VERSION: u8 = 10;
const UTF8MB4: u8 = 45;

const CLIENT_LONG_PASSWORD: u32 = 1;
const CLIENT_PROTOCOL_41: u32 = 1 << 9;
const CLIENT_SSL: u32 = 1 << 11;
const CLIENT_SECURE_CONNECTION: u32 = 1 << 15;
const CLIENT_MULTI_RESULTS: u32 = 1 << 17;
const CLIENT_PLUGIN_AUTH: u32 = 1 << 19;
const CAPABILITIES: u32 = CLIENT_LONG_PASSWORD
    | CLIENT_PROTOCOL_41
    | CLIENT_SECURE_CONNECTION
    | CLIENT_MULTI_RESULTS
    | CLIENT_PLUGIN_AUTH;

const SWITCH_PLUGIN: u8 = 0xfe;
const MORE_DATA: u8 = 1;
const REQUEST_PUBLIC_KEY: u8 = 2;
const PROOF_ACCEPTED: u8 = 3;
const PASSWORD_NEEDED: u8 = 4;

/// Where and how to log in.
pub(super) struct LoginTarget {
    pub(super) url: Url,
    tls: Option<Arc<ClientConfig>>,
}

impl LoginTarget {
    pub(super) async fn new(settings: &Settings<'_>) -> Result<Self, DatabaseError> {
        let url = url::parse(settings.url)?;
        let tls = tls::client_config(settings.ca_cert, url.tls).await?.map(Arc::new);
        Ok(Self { url, tls })
    }

    pub(super) async fn log_in(
        &self,
        username: &str,
        password: &str,
    ) -> Result<Login, DatabaseError> {
        let Url { host, port, .. } = &self.url;
        let stream = TcpStream::connect((host.as_str(), *port)).await.map_err(disconnected)?;
        stream.set_nodelay(true).map_err(disconnected)?;
        let mut wire = Wire::new(BufReader::new(stream));
        let greeting = Greeting::parse(&wire.receive().await?).ok_or_else(malformed)?;
        let capabilities = CAPABILITIES | if self.tls.is_some() { CLIENT_SSL } else { 0 };
        let header = [
            capabilities.to_le_bytes().as_slice(),
            &PACKET_BYTES_MAX.to_le_bytes(),
            &[UTF8MB4],
            &[0; 23],
        ]
        .concat();
        if let Some(config) = &self.tls {
            if !greeting.has_tls {
                return Err(DatabaseError::refused(format!(
                    "the server does not support TLS: {NO_TLS_HINT}"
                )));
            }
            wire.send(&[&header]).await?;
            let secured = tls::handshake(config.clone(), host.clone(), wire.stream).await;
            wire.stream = Box::new(secured.map_err(disconnected)?);
        }
        let Greeting { plugin, nonce, .. } = greeting;
        let proof = plugin.proof(password, &nonce);
        let length = u8::try_from(proof.len()).map_err(DatabaseError::refused)?;
        wire.send(&[&header, username.as_bytes(), &[0, length], &proof, plugin.name(), &[0]])
            .await?;
        self.authenticate(&mut wire, password, nonce).await?;
        // The version in the greeting may be that of a proxy.
        let is_mariadb = wire.query("SELECT @@version").await?.concat().contains("MariaDB");
        Ok(Login { wire, is_mariadb })
    }

    /// Responds to the server until it accepts or rejects the login.
    async fn authenticate(
        &self,
        wire: &mut Wire,
        password: &str,
        mut nonce: Nonce,
    ) -> Result<(), DatabaseError> {
        loop {
            match wire.receive().await?.as_slice() {
                [OK, ..] => return Ok(()),
                [SWITCH_PLUGIN, request @ ..] => {
                    let (name, challenge) = split_at_nul(request).ok_or_else(malformed)?;
                    let plugin = Plugin::named(name).ok_or_else(|| {
                        DatabaseError::refused(
                            "the user does not exist or has an unsupported authentication plugin: \
                             use caching_sha2_password or mysql_native_password",
                        )
                    })?;
                    nonce = *challenge.first_chunk().ok_or_else(malformed)?;
                    wire.send(&[&plugin.proof(password, &nonce)]).await?;
                }
                [MORE_DATA, PROOF_ACCEPTED] => {}
                [MORE_DATA, PASSWORD_NEEDED] if self.tls.is_some() => {
                    wire.send(&[password.as_bytes(), &[0]]).await?;
                }
                [MORE_DATA, PASSWORD_NEEDED] => wire.send(&[&[REQUEST_PUBLIC_KEY]]).await?,
                [MORE_DATA, key @ ..] => {
                    let encrypted = plugin::encrypt(password, &nonce, key).ok_or_else(|| {
                        DatabaseError::refused(
                            "cannot encrypt the password with the server's RSA key: use TLS",
                        )
                    })?;
                    wire.send(&[&encrypted]).await?;
                }
                _ => return Err(malformed()),
            }
        }
    }
}

/// A successful login.
pub(crate) struct Login {
    wire: Wire,
    pub(super) is_mariadb: bool,
}

impl Login {
    pub(super) async fn query(&mut self, statement: &str) -> Result<Vec<String>, DatabaseError> {
        self.wire.query(statement).await
    }

    pub(super) async fn call(&mut self, procedure: &str, id: u64) -> Result<(), DatabaseError> {
        self.wire.call(&format!("CALL {procedure}({id})")).await
    }

    /// Fails on a replica. The server cannot be relied on to refuse a write, because `read_only` does not apply to
    /// logins with `CONNECTION_ADMIN`. Aurora's readers set only `innodb_read_only`.
    pub(super) async fn require_primary(&mut self) -> Result<(), DatabaseError> {
        let mysql_only = if self.is_mariadb { "" } else { ", @@super_read_only" };
        let query = format!("SELECT CONCAT_WS(',', @@read_only, @@innodb_read_only{mysql_only})");
        let flags = self.query(&query).await?.concat();
        if flags.split(',').all(|flag| matches!(flag, "0" | "OFF")) {
            Ok(())
        } else {
            Err(DatabaseError::replica())
        }
    }
}

impl Drop for Login {
    fn drop(&mut self) {
        self.wire.quit();
    }
}

/// The server's first packet.
struct Greeting {
    nonce: Nonce,
    plugin: Plugin,
    has_tls: bool,
}

impl Greeting {
    fn parse(packet: &[u8]) -> Option<Self> {
        let (_version, rest) = split_at_nul(packet.strip_prefix(&[PROTOCOL_VERSION])?)?;
        let (_connection_id, rest) = rest.split_at_checked(4)?;
        let (nonce_start, rest) = rest.split_at_checked(8)?;
        let (&[_filler, low, high], rest) = rest.split_first_chunk()?;
        let (_status, rest) = rest.split_at_checked(16)?;
        let (nonce_end, rest) = rest.split_at_checked(12)?;
        let (plugin, _) = split_at_nul(rest.get(1..)?)?;
        Some(Self {
            nonce: [nonce_start, nonce_end].concat().try_into().ok()?,
            // The server switches to the user's own plugin if that is another one.
            plugin: Plugin::named(plugin).unwrap_or(Plugin::CachingSha2),
            has_tls: u32::from_le_bytes([low, high, 0, 0]) & CLIENT_SSL != 0,
        })
    }
}

fn split_at_nul(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut parts = bytes.splitn(2, |byte| *byte == 0);
    parts.next().zip(parts.next())
}
