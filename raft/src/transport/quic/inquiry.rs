//! Both ends of an inquiry: one question and its answer, on a connection without a client certificate.

use std::net::SocketAddr;

use bytes::Bytes;
use futures::future::select_ok;
use quinn::{Connection, VarInt};

use super::endpoint::{QuicEndpoint, code};
use super::frames::{FrameReader, send_last};
use crate::transport::interface::Question;
use crate::transport::tls::{SNI, tls_exporter};

const QUESTION_BYTES_MAX: usize = 8 * 1024;
const ANSWER_BYTES_MAX: usize = 1024 * 1024;

impl QuicEndpoint {
    /// Returns the first answer from any address of a name.
    pub(super) async fn inquire(
        &self,
        name: &str,
        question: &Question,
    ) -> Result<(Bytes, [u8; 32]), String> {
        let addresses = self.resolve(name).await?;
        let calls: Vec<_> =
            addresses.into_iter().map(|at| Box::pin(self.inquire_at(at, question))).collect();
        select_ok(calls).await.map(|(answer, _)| answer)
    }

    async fn inquire_at(
        &self,
        address: SocketAddr,
        question: &Question,
    ) -> Result<(Bytes, [u8; 32]), String> {
        let connecting = self.endpoint.connect_with(self.inquirer.clone(), address, SNI);
        let connecting = connecting.map_err(|error| error.to_string())?;
        let connection = connecting.await.map_err(|error| error.to_string())?;
        let binding = tls_exporter(&connection)?;
        let (mut send, recv) = connection.open_bi().await.map_err(|error| error.to_string())?;
        send_last(&mut send, question(&binding)).await?;
        let answer = FrameReader::new(recv, ANSWER_BYTES_MAX).next().await?;
        connection.close(VarInt::from_u32(code::SHUTDOWN), b"answered");
        Ok((answer.ok_or("no answer")?, binding))
    }

    /// Returns whether the node has answered. Use a timeout.
    pub(super) async fn serve_inquiry(&self, connection: &Connection) -> Result<bool, String> {
        let node = self.node.get().ok_or("not serving yet")?;
        let binding = tls_exporter(connection)?;
        let (mut send, recv) = connection.accept_bi().await.map_err(|error| error.to_string())?;
        let question = FrameReader::new(recv, QUESTION_BYTES_MAX).next().await?.unwrap_or_default();
        let from = Some(connection.remote_address());
        let Some(answer) = node.server.answer_inquiry(from, &binding, &question) else {
            connection.close(VarInt::from_u32(code::REFUSED), b"a certificate is required");
            return Ok(false);
        };
        send_last(&mut send, answer).await?;
        // Closing first could discard the answer.
        connection.closed().await;
        Ok(true)
    }
}
