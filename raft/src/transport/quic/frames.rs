//! Frames on the streams of a connection; see [`crate::wire`].

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quinn::{Connection, RecvStream, SendStream};
use tokio::sync::mpsc;

use crate::error::CallError;
use crate::transport::interface::Pipe;
use crate::transport::peer::Priority;
use crate::wire::FRAME_BYTES_MAX;
use crate::wire::codec::len_u32;

/// First byte of a stream with one request and its response.
pub(super) const STREAM_CALL: u8 = 1;
/// First byte of a stream with frames in both directions.
pub(super) const STREAM_PIPE: u8 = 2;

/// Writes the last frame of a stream.
pub(super) async fn send_last(stream: &mut SendStream, frame: Bytes) -> Result<(), String> {
    let mut chunks = [Bytes::copy_from_slice(&frame_header(&frame)), frame];
    stream.write_all_chunks(&mut chunks).await.map_err(|error| error.to_string())?;
    stream.finish().map_err(|error| error.to_string())
}

/// Sends one request and waits for the response.
pub(super) async fn send_request(
    connection: &Connection,
    peer: String,
    priority: Priority,
    request: Bytes,
) -> Result<Bytes, CallError> {
    let (mut send, recv) = connection.open_bi().await.map_err(|error| CallError::Unreachable {
        peer: peer.clone(),
        reason: error.to_string(),
    })?;
    let broken = |reason: String| CallError::Broken { peer: peer.clone(), reason };
    // If the stream was closed meanwhile, the write fails.
    drop(send.set_priority(priority.stream_priority()));
    let header = [&[STREAM_CALL][..], &frame_header(&request)].concat();
    let mut chunks = [Bytes::from(header), request];
    send.write_all_chunks(&mut chunks).await.map_err(|error| broken(error.to_string()))?;
    send.finish().map_err(|error| broken(error.to_string()))?;
    match FrameReader::new(recv, FRAME_BYTES_MAX).next().await {
        Ok(Some(answer)) => Ok(answer),
        Ok(None) => Err(broken("no response".to_owned())),
        Err(reason) => Err(broken(reason)),
    }
}

/// Connects a QUIC stream with the two channels of a pipe.
pub(super) fn pipe(mut send: SendStream, recv: RecvStream, peer: String) -> Pipe {
    let (outgoing, mut to_send) = mpsc::channel::<Bytes>(Pipe::DEPTH);
    let (received, incoming) = mpsc::channel(Pipe::DEPTH);
    drop(tokio::spawn(async move {
        while let Some(frame) = to_send.recv().await {
            let mut chunks = vec![Bytes::copy_from_slice(&frame_header(&frame)), frame];
            while chunks.len() < 2 * Pipe::DEPTH
                && let Ok(frame) = to_send.try_recv()
            {
                chunks.extend([Bytes::copy_from_slice(&frame_header(&frame)), frame]);
            }
            if send.write_all_chunks(&mut chunks).await.is_err() {
                // The reading half reports the error.
                return;
            }
        }
        drop(send.finish());
    }));
    drop(tokio::spawn(async move {
        let mut frames = FrameReader::new(recv, FRAME_BYTES_MAX);
        loop {
            let next = tokio::select! {
                biased;
                () = received.closed() => return,
                next = frames.next() => next,
            };
            let item = match next {
                Ok(Some(frame)) => Ok(frame),
                Ok(None) => return,
                Err(reason) => Err(CallError::Broken { peer: peer.clone(), reason }),
            };
            let is_last = item.is_err();
            if received.send(item).await.is_err() || is_last {
                return;
            }
        }
    }));
    Pipe { outgoing, incoming }
}

/// Splits a stream into frames.
pub(super) struct FrameReader {
    stream: RecvStream,
    buffer: BytesMut,
    most: usize,
    /// How long the stream may make no progress; `None` for no limit.
    pub(super) idle_max: Option<Duration>,
}

impl FrameReader {
    pub(super) fn new(stream: RecvStream, most: usize) -> Self {
        Self { stream, buffer: BytesMut::new(), most, idle_max: None }
    }

    /// The next frame; `None` at the end of the stream.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, String> {
        loop {
            if let Some(header) = self.buffer.first_chunk::<4>() {
                let length = u32::from_be_bytes(*header) as usize;
                if length > self.most {
                    return Err(format!(
                        "a frame of {length} bytes exceeds the limit of {}",
                        self.most
                    ));
                }
                if self.buffer.len() >= 4 + length {
                    let mut frame = self.buffer.split_to(4 + length);
                    return Ok(Some(frame.split_off(4).freeze()));
                }
            }
            // Allocate only for received bytes, not for the length in the header.
            let chunk = self.stream.read_chunk(64 * 1024, true);
            let chunk = match self.idle_max {
                Some(pause) => tokio::time::timeout(pause, chunk)
                    .await
                    .map_err(|_| format!("no data for {pause:?}"))?,
                None => chunk.await,
            };
            match chunk {
                Ok(Some(chunk)) => self.buffer.extend_from_slice(&chunk.bytes),
                Ok(None) if self.buffer.is_empty() => return Ok(None),
                Ok(None) => return Err("stream ended inside a frame".to_owned()),
                Err(error) => return Err(error.to_string()),
            }
        }
    }
}

fn frame_header(frame: &Bytes) -> [u8; 4] {
    len_u32(frame.len()).to_be_bytes()
}
