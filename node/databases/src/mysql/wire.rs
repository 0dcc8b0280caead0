//! The packets of MySQL's protocol, and statements with at most one column of results.

use futures::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use zeroize::Zeroizing;

use super::error::{describe, disconnected, malformed};
use crate::error::DatabaseError;
use crate::tls::Duplex;

/// Far more than any packet that Conclave sends or expects.
pub(super) const PACKET_BYTES_MAX: u32 = 64 * 1024;
/// Limits the memory that a server can make this node use.
const RESULT_BYTES_MAX: usize = 256 << 20;
/// Longer values have a length of several bytes.
const SHORT_BYTES_MAX: u8 = 250;
const TWO_BYTE_LENGTH: u8 = 0xfc;

pub(super) const OK: u8 = 0x00;
const END: u8 = 0xfe;
const ERROR: u8 = 0xff;
const COM_QUIT: u8 = 0x01;
const COM_QUERY: u8 = 0x03;

pub(super) struct Wire {
    pub(super) stream: Box<dyn Duplex>,
    /// The number of the next packet within the current exchange.
    sequence: u8,
}

impl Wire {
    pub(super) fn new(stream: impl Duplex + 'static) -> Self {
        Self { stream: Box::new(stream), sequence: 0 }
    }

    pub(super) async fn send(&mut self, parts: &[&[u8]]) -> Result<(), DatabaseError> {
        let payload = Zeroizing::new(parts.concat());
        let Ok(length @ ..=PACKET_BYTES_MAX) = u32::try_from(payload.len()) else {
            return Err(DatabaseError::settings("the username, password or role name is too long"));
        };
        let mut header = length.to_le_bytes();
        header[3] = self.sequence;
        self.sequence = self.sequence.wrapping_add(1);
        let packet = Zeroizing::new([header.as_slice(), &payload].concat());
        self.stream.write_all(&packet).await.map_err(disconnected)?;
        self.stream.flush().await.map_err(disconnected)
    }

    /// The next packet, unless it is an error.
    pub(super) async fn receive(&mut self) -> Result<Vec<u8>, DatabaseError> {
        let mut header = [0; 4];
        self.stream.read_exact(&mut header).await.map_err(disconnected)?;
        self.sequence = std::mem::take(&mut header[3]).wrapping_add(1);
        let length @ ..=PACKET_BYTES_MAX = u32::from_le_bytes(header) else {
            return Err(malformed());
        };
        let mut payload = vec![0; length as usize];
        self.stream.read_exact(&mut payload).await.map_err(disconnected)?;
        match payload[..] {
            [ERROR, low, high, ..] => Err(describe(u16::from_le_bytes([low, high]))),
            _ => Ok(payload),
        }
    }

    /// Runs one statement, and returns its rows.
    pub(super) async fn query(&mut self, statement: &str) -> Result<Vec<String>, DatabaseError> {
        self.sequence = 0;
        self.send(&[&[COM_QUERY], statement.as_bytes()]).await?;
        match self.receive().await?[..] {
            [OK, ..] => return Ok(Vec::new()),
            // The number of columns.
            [1] => {}
            _ => return Err(malformed()),
        }
        let _column = self.receive().await?;
        let _end_of_columns = self.receive().await?;
        let (mut rows, mut bytes) = (Vec::new(), 0);
        loop {
            let row = self.receive().await?;
            let (length, value) = match row.as_slice() {
                [END, ..] => return Ok(rows),
                [length @ ..=SHORT_BYTES_MAX, value @ ..] => (u16::from(*length), value),
                [TWO_BYTE_LENGTH, low, high, value @ ..] => {
                    (u16::from_le_bytes([*low, *high]), value)
                }
                _ => return Err(malformed()),
            };
            bytes += size_of::<String>() + value.len();
            if value.len() != usize::from(length) || bytes > RESULT_BYTES_MAX {
                return Err(malformed());
            }
            rows.push(String::from_utf8_lossy(value).into_owned());
        }
    }

    /// Runs a `CALL` statement, and discards the results that the procedure sends before its status.
    pub(super) async fn call(&mut self, statement: &str) -> Result<(), DatabaseError> {
        self.sequence = 0;
        self.send(&[&[COM_QUERY], statement.as_bytes()]).await?;
        loop {
            match self.receive().await?[..] {
                [OK, ..] => return Ok(()),
                // The number of columns.
                [1..=SHORT_BYTES_MAX] => {}
                _ => return Err(malformed()),
            }
            for _part in ["columns", "rows"] {
                while self.receive().await?.first() != Some(&END) {}
            }
        }
    }

    /// Announces the end if that needs no waiting. Otherwise the server logs an aborted connection.
    pub(super) fn quit(&mut self) {
        self.sequence = 0;
        drop(self.send(&[&[COM_QUIT]]).now_or_never());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    async fn query(response: &[&[u8]]) -> Result<Vec<String>, DatabaseError> {
        let (client, server) = tokio::io::duplex(1024);
        let mut server = Wire::new(server);
        for packet in response {
            server.send(&[packet]).await.unwrap();
        }
        server.stream.shutdown().await.unwrap();
        Wire::new(client).query("SELECT user").await
    }

    #[tokio::test]
    async fn truncated_result_is_an_error_and_not_a_shorter_list() {
        let response: [&[u8]; 6] = [&[1], b"column", &[END], b"\x00", b"\x03app", &[END]];
        assert_eq!(query(&response).await.unwrap(), ["", "app"]);
        for length in 0..response.len() {
            assert_eq!(
                query(&response[..length]).await.unwrap_err().kind(),
                ErrorKind::Unavailable
            );
        }
    }

    #[tokio::test]
    async fn call_leaves_no_result_for_the_next_statement() {
        let (client, server) = tokio::io::duplex(1024);
        let (mut client, mut server) = (Wire::new(client), Wire::new(server));
        let of_call: [&[u8]; 7] = [&[2], b"one", b"two", &[END], b"\x00\x00", &[END], &[OK]];
        let of_query: [&[u8]; 5] = [&[1], b"column", &[END], b"\x03app", &[END]];
        for packet in of_call.into_iter().chain(of_query) {
            server.send(&[packet]).await.unwrap();
        }
        client.call("CALL report()").await.unwrap();
        assert_eq!(client.query("SELECT user").await.unwrap(), ["app"]);
    }

    #[tokio::test]
    async fn value_of_more_than_250_bytes_is_read() {
        let row = [b"\xfc\x2c\x01".as_slice(), &[b'x'; 300]].concat();
        assert_eq!(
            query(&[&[1], b"column", &[END], &row, &[END]]).await.unwrap(),
            ["x".repeat(300)]
        );
    }

    #[tokio::test]
    async fn error_has_the_code_but_not_the_text_of_the_server() {
        let error = query(&[b"\xff\x15\x04#28000Access denied for 'app'@'db'"]).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Credentials, Some("1045")));
        assert!(!error.to_string().contains("app"));
    }

    #[tokio::test]
    async fn empty_packet_and_request_for_a_local_file_are_refused() {
        assert_eq!(query(&[b""]).await, Err(malformed()));
        assert_eq!(query(&[b"\xfbrows.csv"]).await, Err(malformed()));
    }
}
