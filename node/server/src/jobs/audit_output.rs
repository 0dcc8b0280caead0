//! The worker that copies this node's audit records from the chain to one output: syslog over TLS (RFC
//! 5425, or one record per line), a file, or standard output.
//!
//! Each output has a position in the chain, stored in a file, and continues from there. So nothing
//! waits for a collector or is kept in memory for it, and a collector that was down for days gets
//! everything it missed. If the chain has deleted records meanwhile, one line says which.
//! Checkpoints are copied too, and so are the records that edges have sent to this node.
//!
//! After an interruption, or when a promotion replaces the end of the chain, some records are
//! [sent again](super::audit_delivery).

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_api_core::timeline::promotion;
use conclave_control::Backoff;
use conclave_domain::model::audit::{AuditHead, AuditRecord};
use conclave_domain::model::site::Promotion;
use conclave_domain::state::State;
use conclave_storage::StateStore;
use metrics::gauge;
use tokio::time::{Instant, sleep};

use super::audit_delivery::{EdgeOrigin, LOOK_EVERY, SETTLE_TIME, Unsettled, lines_from};
use super::audit_marks::ChainMarks;
use super::audit_sink::Sink;
use crate::config::AuditOutput;
use crate::process::metrics::AUDIT_OUTPUT_LAG;

/// The position in the chain is saved at most this often.
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// Pause after a failure: the first one, and the maximum.
const AFTER_FAILURE: Duration = Duration::from_millis(200);
const AFTER_FAILURE_MAX: Duration = Duration::from_secs(10);

/// The source of the records, and the node they belong to.
pub(super) struct RecordSource {
    pub(super) state: StateStore,
    pub(super) node: u64,
    pub(super) host: String,
    /// The directory of the position files.
    pub(super) dir: PathBuf,
    pub(super) errors: Mutex<BTreeMap<String, String>>,
}

impl RecordSource {
    /// The last error of each output that is not working, by its name.
    pub(super) fn errors(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.errors.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Ends only if the position of the output cannot be read.
pub(super) async fn run_output(source: &RecordSource, output: &AuditOutput) {
    let name = name_of(output);
    let file = source.dir.join(format!("output-{name}.place"));
    // A new output starts with new records.
    let (mut applied, mut begin) =
        source.state.read(|view| (view.applied.0, view.state.audit_head().last + 1));
    // On a new member, those are the ones after the files that its snapshot names.
    while applied == 0 {
        sleep(LOOK_EVERY).await;
        (applied, begin) = source
            .state
            .read(|view| (view.applied.0, view.audit_chain().sealed_end().unwrap_or(1)));
    }
    let is_remote = matches!(output, AuditOutput::Syslog(_));
    let mut position = match OutputPosition::open(file, begin, is_remote).await {
        Ok(position) => position,
        Err(error) => {
            source.errors().insert(name, format!("cannot use the position file: {error}"));
            return;
        }
    };
    let mut backoff = Backoff::new(AFTER_FAILURE, AFTER_FAILURE_MAX);
    loop {
        let delivered = position.delivered;
        let Err(error) = copy_records(source, output, &name, &mut position).await;
        if position.delivered > delivered {
            backoff.reset();
        }
        tracing::warn!(%error, output = name, "audit.output failed; will retry");
        source.errors().insert(name.clone(), error.to_string());
        position.sent.clear();
        sleep(backoff.fail()).await;
    }
}

/// A name that is valid in a file name.
fn name_of(output: &AuditOutput) -> String {
    let text = match output {
        AuditOutput::Stdout => return "stdout".to_owned(),
        AuditOutput::File(path) => format!("file-{}", path.display()),
        AuditOutput::Syslog(syslog) => format!("syslog-{}", syslog.address),
    };
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    text.chars().map(|c| if fits(c) { c } else { '_' }).collect()
}

/// Copies records until an error occurs.
async fn copy_records(
    source: &RecordSource,
    output: &AuditOutput,
    name: &str,
    position: &mut OutputPosition,
) -> Result<std::convert::Infallible, io::Error> {
    position.follow(&source.state).await?;
    let mut sink = Sink::open(output).await?;
    let resumed_at = position.delivered;
    let lag = gauge!(AUDIT_OUTPUT_LAG, "output" => name.to_owned());
    loop {
        let head = position.follow(&source.state).await?;
        let mut next = position.sent.end().unwrap_or(position.delivered);
        #[expect(clippy::cast_precision_loss, reason = "gauges are floats; far below 2^53")]
        lag.set((head.last + 1).saturating_sub(position.delivered) as f64);
        if next <= head.last {
            let (state, host, own) = (source.state.clone(), source.host.clone(), source.node);
            let read = tokio::task::spawn_blocking(move || {
                state.read(|view| {
                    lines_from(view, next..=u64::MAX, &host, |record| {
                        host_in_output(view.state, record, own, &host)
                    })
                })
            });
            let lines;
            (next, lines) = read.await.map_err(io::Error::other)?.map_err(io::Error::other)?;
            if !lines.is_empty() {
                sink.write(&lines).await?;
            }
        }
        position.mark_sent(next, Instant::now()).await?;
        // A collector may accept a connection only to close it.
        if position.sent.end().is_none() || position.delivered > resumed_at {
            source.errors().remove(name);
        }
        if next > head.last {
            sink.wait(LOOK_EVERY).await?;
        }
    }
}

/// The host name of a record in the outputs of a member; `None` if it belongs in those of another.
fn host_in_output(state: &State, record: &AuditRecord, own: u64, name: &str) -> Option<String> {
    if let Some(edge) = EdgeOrigin::of(state, record) {
        return edge.member.is_none_or(|member| member == name).then_some(edge.name);
    }
    // The cluster's own records, such as checkpoints, have the node 0.
    [own, 0].contains(&record.origin().0).then(|| name.to_owned())
}

/// The position of an output in the chain.
struct OutputPosition {
    file: PathBuf,
    /// The number to continue from after an interruption or a restart.
    delivered: u64,
    saved: u64,
    saved_at: Instant,
    sent: Unsettled,
    settle_time: Duration,
    /// Empty in a cluster without sites.
    marks: ChainMarks,
    /// The timeline against which the marks were last verified.
    timeline: Option<Promotion>,
}

impl OutputPosition {
    /// Reads the position from the file; `begin` if there is no file.
    async fn open(file: PathBuf, begin: u64, is_remote: bool) -> io::Result<Self> {
        let (stored, marks) = match tokio::fs::read_to_string(&file).await {
            Ok(text) => Self::parse(&text).ok_or_else(|| {
                io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", file.display()))
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => (begin, ChainMarks::default()),
            Err(error) => return Err(error),
        };
        let settle = if is_remote { SETTLE_TIME } else { Duration::ZERO };
        let sent = Unsettled::default();
        let mut position = Self {
            file,
            delivered: stored,
            saved: stored,
            saved_at: Instant::now(),
            sent,
            settle_time: settle,
            marks,
            timeline: None,
        };
        position.save().await?;
        Ok(position)
    }

    /// The file has the position, and then the marks if there are any.
    fn parse(text: &str) -> Option<(u64, ChainMarks)> {
        let (number, marks) = text.trim().split_once('\n').unwrap_or((text, "[]"));
        Some((number.trim().parse().ok()?, serde_json::from_str(marks).ok()?))
    }

    /// Returns the head of the chain, after moving back over any records that a promotion has replaced.
    async fn follow(&mut self, state: &StateStore) -> io::Result<AuditHead> {
        let (head, timeline) = state.read(|view| (view.state.audit_head(), promotion(view.state)));
        if timeline != self.timeline && !self.marks.is_empty() {
            let (mut marks, state) = (self.marks.clone(), state.clone());
            let verify = move || marks.verify(&state).map(|replaced| (replaced, marks));
            let (replaced, marks) =
                tokio::task::spawn_blocking(verify).await?.map_err(io::Error::other)?;
            (self.delivered, self.marks) = (self.delivered.min(replaced), marks);
            self.sent.clear();
        }
        self.timeline = timeline;
        if state.sites().is_some() {
            self.marks.add(head.last, &head.hash.0);
        }
        Ok(head)
    }

    /// Records that everything before `next` has been sent.
    async fn mark_sent(&mut self, next: u64, now: Instant) -> io::Result<()> {
        if next > self.delivered {
            self.sent.push(next, now);
        }
        self.delivered = self.sent.settle(now, self.settle_time).unwrap_or(self.delivered);
        if self.delivered != self.saved && now.duration_since(self.saved_at) >= SAVE_EVERY {
            self.save().await?;
        }
        Ok(())
    }

    async fn save(&mut self) -> io::Result<()> {
        let fresh = self.file.with_extension("new");
        let marks =
            if self.marks.is_empty() { String::new() } else { serde_json::to_string(&self.marks)? };
        tokio::fs::write(&fresh, format!("{}\n{marks}", self.delivered)).await?;
        tokio::fs::rename(&fresh, &self.file).await?;
        (self.saved, self.saved_at) = (self.delivered, Instant::now());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use conclave_api_core::audit::{Durability, Outcome, Record, Severity, Spool, SpoolReader};
    use conclave_domain::model::audit::{AuditTexts, FIRST_EDGE_SOURCE, gap_text};
    use conclave_domain::model::command::Command;
    use conclave_domain::model::records::Digest;
    use conclave_domain::types::time::Timestamp;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
    use rustls_pki_types::PrivateKeyDer;
    use rustls_pki_types::pem::PemObject;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;
    use tokio::time::timeout;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::audit::test_state::TestState;
    use crate::config::{SyslogConfig, SyslogFraming};

    /// A chain with one node, and the spool of that node.
    struct TestChain {
        state: TestState,
        source: RecordSource,
        spool: Spool,
        reader: SpoolReader,
        chained: u64,
    }

    impl TestChain {
        fn new() -> Self {
            let state = TestState::new();
            let audit = state.dir.path().join("audit");
            let spool = Spool::open(&audit, Durability::Os, Timestamp(1)).unwrap();
            let reader = SpoolReader::new(audit.clone());
            let (host, errors) = ("n1".to_owned(), Mutex::default());
            let source =
                RecordSource { state: state.store.clone(), node: 1, host, dir: audit, errors };
            Self { state, source, spool, reader, chained: 0 }
        }

        /// Writes the audit record of a request.
        async fn append_request_record(&self, number: u64) {
            let record = Record {
                at: Timestamp(1_700_000_000_000),
                request_id: format!("request-{number}"),
                message_id: "fetch",
                operation: "fetch".into(),
                outcome: Outcome::Success,
                severity: Severity::Info,
                user: None,
                authenticator: None,
                service: None,
                subject: Vec::new(),
                client_ip: "::1".into(),
                policy: None,
                message: "read".into(),
            };
            self.spool.append(&[record]).await.unwrap();
        }

        /// Moves records from the spool to the chain, as the leader does.
        fn chain(&mut self) {
            let synced = *self.spool.synced().borrow();
            if synced == self.chained {
                return;
            }
            let batch = self.reader.read(self.chained + 1, synced, usize::MAX).unwrap();
            self.chained = batch.first + batch.records.len() as u64 - 1;
            let (first, lost) = (batch.first, batch.lost);
            let texts = AuditTexts::compressed(&batch.records);
            self.state.propose(Command::ChainAudit { node: 1, first, lost, texts });
            self.spool.mark_chained(self.chained);
        }

        /// The configuration of a collector, and its TLS acceptor.
        fn collector(&self, address: String) -> (AuditOutput, TlsAcceptor) {
            let write = |name: &str, text: &str| {
                let file = self.state.dir.path().join(name);
                std::fs::write(&file, text).unwrap();
                file
            };
            let mut authority = CertificateParams::new(Vec::new()).unwrap();
            authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let authority_key = KeyPair::generate().unwrap();
            let root = authority.self_signed(&authority_key).unwrap();
            let issuer = Issuer::new(authority, authority_key);
            let key = KeyPair::generate().unwrap();
            let leaf = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
            let leaf = leaf.signed_by(&key, &issuer).unwrap();
            let syslog = SyslogConfig {
                address,
                ca_file: write("ca.pem", &root.pem()),
                certificate_file: write("leaf.pem", &leaf.pem()),
                key_file: write("leaf.key", &key.serialize_pem()),
                framing: SyslogFraming::OctetCounting,
            };
            let server = rustls::ServerConfig::builder_with_provider(
                rustls::crypto::aws_lc_rs::default_provider().into(),
            )
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth();
            let key = PrivateKeyDer::from_pem_file(&syslog.key_file).unwrap();
            let server = server.with_single_cert(vec![leaf.der().clone()], key).unwrap();
            (AuditOutput::Syslog(syslog), TlsAcceptor::from(Arc::new(server)))
        }
    }

    /// Gives sockets and threads time to work while the test clock is paused.
    async fn let_io_progress() {
        for _ in 0..4 {
            std::thread::park_timeout(Duration::from_micros(200));
            for _ in 0..80 {
                tokio::task::yield_now().await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn unreachable_collector_delays_no_request_and_later_gets_every_record() {
        // While a blocking task runs, the paused clock advances only when this test says so.
        let (end, ends) = std::sync::mpsc::channel::<()>();
        let blocker = tokio::task::spawn_blocking(move || ends.recv().is_ok());

        let mut fixture = TestChain::new();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("localhost:{}", listener.local_addr().unwrap().port());
        let (output, acceptor) = fixture.collector(address);
        let source = RecordSource {
            state: fixture.source.state.clone(),
            host: fixture.source.host.clone(),
            dir: fixture.source.dir.clone(),
            errors: Mutex::default(),
            ..fixture.source
        };
        let sender = tokio::spawn(async move { run_output(&source, &output).await });
        let_io_progress().await;

        // For half an hour connections are not even accepted; then they are, but nobody reads from
        // them.
        let mut deaf = Vec::new();
        let start = Instant::now();
        let mut requests = 0;
        while start.elapsed() < Duration::from_hours(1) {
            let before = Instant::now();
            for _ in 0..3 {
                requests += 1;
                fixture.append_request_record(requests).await;
            }
            assert_eq!(before.elapsed(), Duration::ZERO, "a request waited for the collector");
            if requests % 90 == 0 {
                fixture.chain();
            }
            if start.elapsed() > Duration::from_mins(30) {
                // Connections from the first half hour are closed by the client already.
                if let Ok(Ok((stream, _))) = timeout(Duration::ZERO, listener.accept()).await {
                    deaf.push(stream);
                }
            }
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(requests, 10_800);
        while fixture.chained < requests {
            let_io_progress().await;
            fixture.chain();
        }
        assert_eq!(fixture.source.state.read(|view| view.state.audit_head().last), requests);

        // The collector works again.
        drop(deaf);
        let (tx, mut rx) = tokio::sync::mpsc::unbounded_channel::<u64>();
        let collector = tokio::spawn(async move {
            loop {
                let Ok((stream, _)) = listener.accept().await else { return };
                let Ok(mut stream) = acceptor.accept(stream).await else { continue };
                let mut text = Vec::new();
                let mut piece = vec![0; 64 << 10];
                while let Ok(read @ 1..) = stream.read(&mut piece).await {
                    text.extend_from_slice(&piece[..read]);
                    while let Some(number) = take_frame(&mut text) {
                        tx.send(number).unwrap();
                    }
                }
            }
        });
        let mut numbers = Vec::new();
        for _ in 0..20_000 {
            let_io_progress().await;
            while let Ok(number) = rx.try_recv() {
                numbers.push(number);
            }
            if numbers.last() == Some(&requests) {
                break;
            }
            tokio::time::advance(Duration::from_millis(20)).await;
        }
        // In order, none missing, and none reported as lost.
        assert!(numbers.iter().copied().eq(1..=requests), "{} arrived", numbers.len());
        sender.abort();
        collector.abort();
        drop(end);
        blocker.await.unwrap();
    }

    /// Removes the first complete frame and returns the number of its request.
    fn take_frame(text: &mut Vec<u8>) -> Option<u64> {
        let space = text.iter().position(|byte| *byte == b' ')?;
        let length: usize = std::str::from_utf8(&text[..space]).unwrap().parse().unwrap();
        let frame = text.get(space + 1..space + 1 + length)?;
        let frame = String::from_utf8(frame.to_vec()).unwrap();
        text.drain(..space + 1 + length);
        let (_, number) = frame.split_once("request-").unwrap_or_else(|| panic!("{frame}"));
        let digits: String = number.chars().take_while(char::is_ascii_digit).collect();
        digits.parse().ok()
    }

    #[tokio::test]
    async fn sent_records_count_as_delivered_after_the_settle_time() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("output-x.place");
        let mut position = OutputPosition::open(file.clone(), 7, true).await.unwrap();
        let start = Instant::now() + SAVE_EVERY;
        position.mark_sent(9, start).await.unwrap();
        position.mark_sent(12, start + SETTLE_TIME / 2).await.unwrap();
        assert_eq!(position.delivered, 7);
        position.mark_sent(12, start + SETTLE_TIME).await.unwrap();
        assert_eq!(position.delivered, 9);
        // After an interruption, and after a restart, only what has settled counts as delivered.
        assert_eq!(OutputPosition::open(file.clone(), 100, true).await.unwrap().delivered, 9);
        position.sent.clear();
        position.mark_sent(12, start + 2 * SETTLE_TIME).await.unwrap();
        assert_eq!(position.delivered, 9);
        position.mark_sent(12, start + 3 * SETTLE_TIME).await.unwrap();
        assert_eq!(OutputPosition::open(file, 100, true).await.unwrap().delivered, 12);
    }

    #[test]
    fn record_of_an_edge_is_only_in_the_outputs_of_the_member_that_received_it() {
        let state = TestState::new();
        let hosts = |node, text: &str| {
            let record =
                AuditRecord { node, sequence: 1, text: text.to_owned(), hash: Digest([0; 32]) };
            state.store.read(|view| {
                [(1, "n1"), (2, "n2")]
                    .map(|(own, name)| host_in_output(view.state, &record, own, name))
            })
        };
        let text = r#"{"at":"2026-11-22T05:28:19.123Z","request_id":"r","priority":86,"msgid":"fetch",
            "operation":"fetch","result":"success","client_ip":"::1","message":"m",
            "subject":{"reported_by":"demo:host:branch","received_by":"n2"}}"#;
        assert_eq!(hosts(FIRST_EDGE_SOURCE, text), [None, Some("demo:host:branch".to_owned())]);
        // The source decides whether a record is from an edge, not its subjects.
        assert_eq!(hosts(1, text), [Some("n1".to_owned()), None]);
        let gap = gap_text(FIRST_EDGE_SOURCE, 1, 1);
        assert!(hosts(FIRST_EDGE_SOURCE, &gap).iter().all(Option::is_some));
    }

    #[test]
    fn output_names_are_valid_file_names() {
        let file = AuditOutput::File("/var/log/a b/../x.log".into());
        assert_eq!(name_of(&file), "file-_var_log_a_b_.._x.log");
        assert_eq!(name_of(&AuditOutput::Stdout), "stdout");
    }
}
