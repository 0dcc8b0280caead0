//! Backups: a running node creates one and sends it over the admin socket; the command writes it to
//! a file. The file format and its encryption are in the storage crate.
//!
//! ```text
//! response = JSON line (backup info) | block | … | empty block | JSON line (done, or error)
//! block    = length (u32, big-endian) | bytes
//! ```

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use zeroize::Zeroizing;

use conclave_domain::model::recovery_set::{RecoveryRecord, RecoverySet};
use conclave_domain::types::digest::{hex, unhex};
use conclave_domain::types::time::Timestamp;
use conclave_operations::socket::{encode_refusal, encode_response};
use conclave_operations::{Operation, StreamBackup};
use conclave_storage::StorageError;
use conclave_storage::backup::{
    BackupError, BackupHeader, BackupKeys, BackupOrigin, BackupReader, BackupSource, BackupWriter,
};
use conclave_storage::seal::MasterKey;
use tempfile::NamedTempFile;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::mpsc;

use crate::admin::client;
pub use crate::admin::protocol::BackupInfo;
use crate::admin::refusal::from_failure;
use crate::audit::failure::exit_of;
use conclave_common::clock::format_time;
use conclave_common::exit::{Context, Exit, Failure, error_chain};

use crate::audit::events::ClusterAuditEvent;
use crate::config::UnsealConfig;
use crate::running_node::RunningNode;
use crate::unseal::{Contents, RecoveryKey, SealConfig};

/// How long the snapshot may take; it reads the whole state.
const SNAPSHOT_DEADLINE: Duration = Duration::from_mins(30);
/// Blocks that are prepared while one is being sent.
const BLOCKS_BUFFERED: usize = 8;
/// Maximum length of a block.
const BLOCK_BYTES_MAX: u32 = 1 << 20;
/// How long to wait for the next block.
const BLOCK_DEADLINE: Duration = Duration::from_mins(1);
const INTERRUPTED: &str = "the node did not complete the backup (see its log)";
/// The last line of a complete backup.
const END: &[u8] = br#"{"answer":"done"}"#;

/// Sends a backup over the admin socket: its description, which is JSON, then its blocks, and then the outcome.
pub(crate) async fn send(
    info: &[u8],
    mut writer: BackupWriter,
    write: &mut OwnedWriteHalf,
) -> io::Result<()> {
    write_line(write, &encode_response(&StreamBackup::SPEC, info)?).await?;
    let (ready, mut blocks) = mpsc::channel(BLOCKS_BUFFERED);
    let making = tokio::task::spawn_blocking(move || {
        while let Some(block) = writer.next_block()? {
            if ready.blocking_send(block).is_err() {
                break;
            }
        }
        Ok::<(), StorageError>(())
    });
    while let Some(block) = blocks.recv().await {
        let len = u32::try_from(block.len()).unwrap_or(u32::MAX);
        write.write_all(&len.to_be_bytes()).await?;
        write.write_all(&block).await?;
    }
    write.write_all(&0_u32.to_be_bytes()).await?;
    let joined = making.await.context(Exit::Failed, "backup");
    let ended = match joined.and_then(|result| result.map_err(|error| failure_of(&error))) {
        Ok(()) => Zeroizing::new(END.to_vec()),
        Err(failure) => {
            tracing::error!(%failure, "backup.failed");
            encode_refusal(&from_failure(failure))?
        }
    };
    write_line(write, &ended).await
}

fn failure_of(error: &StorageError) -> Failure {
    Failure::new(exit_of(error), format!("backup: {}", error_chain(error)))
}

/// Takes a snapshot for the backup store, which is encrypted with `store_key`.
pub(crate) async fn begin(
    node: &RunningNode,
    store_key: &MasterKey,
) -> Result<(Timestamp, BackupInfo, BackupWriter), Failure> {
    // So that it has everything that was committed before the request.
    if node.core.raft.read_barrier().await.is_err() {
        let text = "this node cannot reach a leader, so its data may be outdated; to back it up \
                    anyway, run `conclave backup create --out FILE`";
        return Err(Failure::new(Exit::Unavailable, text));
    }
    let (made_at, description, writer) = prepare(node, Some(store_key), true).await?;
    let index = description.index;
    // A backup contains every secret, so nothing is sent before the audit record is written.
    let message = format!("the node started to store a backup of the cluster as of index {index}");
    let event = ClusterAuditEvent {
        operation: "backup",
        subject: vec![("index", index.to_string())],
        client_ip: String::new(),
        message,
        error: None,
    };
    let appended = node.spool.append(&[event.into_record(made_at)]).await;
    appended.context(Exit::Unavailable, "audit record")?;
    tracing::info!(index, bytes = description.bytes, "backup.begun");
    Ok((made_at, description, writer))
}

/// Takes a snapshot, without waiting for other members. Without `store_key`, it is encrypted with the master key.
pub(crate) async fn prepare(
    node: &RunningNode,
    store_key: Option<&MasterKey>,
    is_current: bool,
) -> Result<(Timestamp, BackupInfo, BackupWriter), Failure> {
    let root_key = node.core.keys.current()?.root;
    let current_set = || node.core.state.read(|view| view.state.recovery_record().cloned());
    let (recovery, hold) = (current_set(), node.core.state.hold_audit_records());
    node.core.raft.create_snapshot(SNAPSHOT_DEADLINE).await.context(Exit::Failed, "snapshot")?;
    let snapshot = node.core.state.current_snapshot();
    let snapshot =
        snapshot.ok_or_else(|| Failure::new(Exit::Unavailable, "this node has no state yet"))?;
    if node.core.keys.current()?.root.id() != root_key.id() {
        return Err(Failure::new(
            Exit::Unavailable,
            "the root key was rotated during the backup; try again",
        ));
    }
    // A restore shows the set in the header, so the snapshot must have the same one.
    if current_set() != recovery {
        let text = "the recovery shares were replaced during the backup; try again";
        return Err(Failure::new(Exit::Unavailable, text));
    }
    let cluster = unhex(&node.identity.cluster_id)
        .ok_or_else(|| Failure::new(Exit::Fault, "node.json: cluster_id is not 32 hex digits"))?;
    let made_at = node.core.control.clock().last_agreed_time();
    let program = env!("CARGO_PKG_VERSION");
    let (index, state_bytes) = (snapshot.mark().index, snapshot.manifest().total_bytes());
    let files = snapshot.manifest().files.len();
    let list = move || BackupSource::new(snapshot, hold).map_err(|error| failure_of(&error));
    let source = node.core.control.blocking(list).await?;
    let segments = source.segments();
    let keys = BackupKeys::generate(&root_key).context(Exit::Fault, "backup")?;
    // Read together, since the master key may be changing.
    let (master_key, sealing, writer) = node.with_master_key(|master| {
        let own = node.dir.seal_config();
        let (master, mut sealing) = match store_key {
            // A damaged file must not stop the backups that do not depend on it.
            Some(key) => (key, own.iter().fold(SealConfig::by_key(), SealConfig::succeeding)),
            None => (master, own?.without_recovery()),
        };
        if let Some(RecoveryRecord { set, authentication_key }) = &recovery {
            let contents = Contents::BackupKeys(*authentication_key);
            sealing = sealing.with_recovery(set, contents, &keys.to_secret())?;
        } else if sealing.by() == UnsealConfig::Shares.method() {
            let text = "nothing could open this backup, because this node's state has no recovery shares; \
                        wait until the node has caught up, or create shares";
            return Err(Failure::new(Exit::Unavailable, text));
        }
        let text = serde_json::to_string(&sealing).context(Exit::Failed, "unseal.json")?;
        let origin = BackupOrigin {
            cluster,
            made_at,
            node: node.identity.name.clone(),
            node_id: node.identity.node_id,
            program_version: program.to_owned(),
            master_key_source: Some(text),
        };
        let writer = BackupWriter::new(origin, source, &keys, master);
        Ok::<_, Failure>((master.id(), sealing, writer.context(Exit::Fault, "backup")?))
    })?;
    let description = BackupInfo {
        cluster_id: node.identity.cluster_id.clone(),
        node: node.identity.name.clone(),
        node_id: node.identity.node_id,
        index,
        made_at: format_time(made_at),
        state_bytes: state_bytes + segments.bytes,
        files,
        master_key,
        unseal: sealing.by().to_owned(),
        root_key: root_key.id(),
        program: program.to_owned(),
        bytes: writer.total_bytes(),
        is_current: Some(is_current),
        has_cluster_key: false,
        missing_audit_records: Some(segments.missing_records).filter(|count| *count > 0),
        recovery_set: sealing.recovery_set().map(|set| set.id()),
    };
    Ok((made_at, description, writer))
}

/// Reads a backup as it is being encrypted.
pub(crate) struct Blocks {
    writer: BackupWriter,
    current: Cursor<Vec<u8>>,
}

impl Blocks {
    pub(crate) fn new(writer: BackupWriter) -> Self {
        Self { writer, current: Cursor::default() }
    }
}

impl Read for Blocks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.position() == self.current.get_ref().len() as u64 {
            let next = self.writer.next_block().map_err(io::Error::other)?;
            self.current = Cursor::new(next.unwrap_or_default());
        }
        io::Read::read(&mut self.current, buffer)
    }
}

async fn write_line(write: &mut OwnedWriteHalf, response: &[u8]) -> io::Result<()> {
    write.write_all(&[response, b"\n"].concat()).await
}

/// Asks the node with the data directory `data` for a backup and writes it to a new file, readable
/// by its owner only. The file gets its name only when it is complete and on disk. `on_progress` is
/// called once with the backup info, and then with the number of bytes received.
///
/// # Errors
/// When the file exists already or cannot be written, or no node responds.
pub async fn create(
    data: &Path,
    out: &Path,
    on_progress: impl FnMut(&BackupInfo, usize),
) -> Result<BackupInfo, Failure> {
    if out.exists() {
        let text = format!("{} already exists; specify a different file", out.display());
        return Err(Failure::new(Exit::Configuration, text));
    }
    let folder = out.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder = folder.unwrap_or(Path::new("."));
    let mut file = NamedTempFile::new_in(folder).context(Exit::Configuration, folder.display())?;
    let write = |block: &[u8]| file.write_all(block).context(Exit::Failed, out.display());
    let description = receive(data, write, on_progress).await?;
    file.as_file().sync_all().context(Exit::Failed, out.display())?;
    file.persist_noclobber(out).context(Exit::Configuration, out.display())?;
    File::open(folder).and_then(|folder| folder.sync_all()).context(Exit::Failed, out.display())?;
    Ok(description)
}

/// As [`create`], but passes each block of the backup to `write`.
///
/// # Errors
/// When `write` fails, or no node responds.
pub async fn receive(
    data: &Path,
    mut write: impl FnMut(&[u8]) -> Result<(), Failure>,
    mut on_progress: impl FnMut(&BackupInfo, usize),
) -> Result<BackupInfo, Failure> {
    let mut stream = Stream::new(client::connect(data, &StreamBackup {}).await?);
    let begun = tokio::time::timeout(SNAPSHOT_DEADLINE, read_response(&mut stream)).await;
    let begun = begun.map_err(|_late| timed_out(SNAPSHOT_DEADLINE))??;
    let description = client::decode::<StreamBackup>(&begun)?;
    on_progress(&description, 0);
    let mut block = Vec::new();
    let mut bytes = 0;
    loop {
        let next = tokio::time::timeout(BLOCK_DEADLINE, read_block(&mut stream, &mut block)).await;
        next.map_err(|_late| timed_out(BLOCK_DEADLINE))?.context(Exit::Unavailable, INTERRUPTED)?;
        if block.is_empty() {
            break;
        }
        tokio::task::block_in_place(|| write(&block))?;
        bytes += block.len() as u64;
        on_progress(&description, block.len());
    }
    client::check(&read_response(&mut stream).await?)?;
    if bytes != description.bytes {
        let text = format!("received {bytes} of {} bytes", description.bytes);
        return Err(Failure::new(Exit::Failed, text));
    }
    Ok(description)
}

type Stream = tokio::io::BufReader<tokio::net::UnixStream>;

async fn read_response(stream: &mut Stream) -> Result<Vec<u8>, Failure> {
    let mut line = Vec::new();
    stream
        .read_until(b'\n', &mut line)
        .await
        .context(Exit::Unavailable, "response from the node")?;
    Ok(line)
}

async fn read_block(stream: &mut Stream, block: &mut Vec<u8>) -> io::Result<()> {
    let len = stream.read_u32().await?;
    if len > BLOCK_BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "block too long"));
    }
    block.resize(usize::try_from(len).unwrap_or_default(), 0);
    stream.read_exact(block).await.map(drop)
}

fn timed_out(limit: Duration) -> Failure {
    Failure::new(Exit::Unavailable, format!("no response from the node for {limit:?}"))
}

/// An open backup.
pub struct OpenBackup {
    /// Its file, or its name in a store.
    pub path: PathBuf,
    /// What it contains.
    pub info: BackupInfo,
    /// Reads its state.
    pub reader: BackupReader<BufReader<Box<dyn Read + Send>>>,
    /// Its copy of `unseal.json`, unless that is unreadable.
    pub(crate) sealing: Option<SealConfig>,
    /// The key of the recovery shares that have opened it.
    pub(crate) shares: Option<RecoveryKey>,
}

/// What opens a backup.
#[derive(Clone, Copy)]
pub enum BackupKey<'a> {
    /// The backup key, or the master key of the node that created it.
    Master(&'a MasterKey),
    /// Recovery shares, which are requested once the backup has named their set.
    Shares(&'a dyn Fn(RecoverySet) -> Result<RecoveryKey, Failure>),
}

/// How the node that created a backup got its master key.
///
/// # Errors
/// As [`open`]; also when a newer version created the backup.
pub fn read_seal_config(path: &Path) -> Result<SealConfig, Failure> {
    let mut file = File::open(path).context(Exit::Configuration, path.display())?;
    let header = BackupHeader::read(&mut file).map_err(|error| backup_failure(path, &error))?;
    readable_seal_config(path, &header)
}

fn readable_seal_config(path: &Path, header: &BackupHeader) -> Result<SealConfig, Failure> {
    seal_config_in(header).map_err(|reason| {
        let text = format!(
            "{}: cannot determine how its master key is unsealed: {reason}",
            path.display()
        );
        Failure::new(Exit::Configuration, text)
    })
}

fn seal_config_in(header: &BackupHeader) -> Result<SealConfig, String> {
    let Some(text) = header.master_key_source.as_deref() else { return Ok(SealConfig::by_key()) };
    SealConfig::parse(text).map_err(|error| error.to_string())
}

fn describe(
    header: &BackupHeader,
    reader: &BackupReader<BufReader<Box<dyn Read + Send>>>,
) -> BackupInfo {
    let contents = reader.contents();
    BackupInfo {
        has_cluster_key: false,
        cluster_id: hex(&header.cluster),
        node: header.node.clone(),
        node_id: contents.node_id,
        index: contents.manifest.mark.index,
        made_at: format_time(header.made_at),
        state_bytes: contents.manifest.total_bytes().saturating_add(contents.segments.bytes),
        files: contents.manifest.files.len(),
        master_key: MasterKey::id_of(&header.sealed_key).unwrap_or_default(),
        unseal: seal_config_in(header).map_or("unknown", |sealing| sealing.by()).to_owned(),
        root_key: contents.root_key.id(),
        program: contents.program_version.clone(),
        bytes: 0,
        is_current: None,
        missing_audit_records: Some(contents.segments.missing_records).filter(|count| *count > 0),
        recovery_set: seal_config_in(header).ok().and_then(|one| Some(one.recovery_set()?.id())),
    }
}

/// Opens a backup file.
///
/// # Errors
/// [`Exit::Failed`] when it is damaged; [`Exit::Configuration`] when it is not a backup file, the
/// key does not match, or the file cannot be read.
pub fn open(path: &Path, key: BackupKey<'_>) -> Result<OpenBackup, Failure> {
    let file = File::open(path).context(Exit::Configuration, path.display())?;
    OpenBackup::new(path.to_owned(), Box::new(file), key)
}

impl OpenBackup {
    /// As [`open`], for a stream.
    pub(crate) fn new(
        path: PathBuf,
        input: Box<dyn Read + Send>,
        key: BackupKey<'_>,
    ) -> Result<Self, Failure> {
        let mut input = BufReader::with_capacity(1 << 20, input);
        let failed = |error| backup_failure(&path, &error);
        let (reader, shares) = match key {
            BackupKey::Master(key) => (BackupReader::open(input, key), None),
            BackupKey::Shares(request) => {
                let header = BackupHeader::read(&mut input).map_err(failed)?;
                let sealing = readable_seal_config(&path, &header)?;
                let shares = request(sealing.recovery_set().ok_or_else(|| {
                    let text = format!(
                        "{} was created before its cluster had recovery shares; omit --share, and \
                         provide the key that encrypted it",
                        path.display()
                    );
                    Failure::new(Exit::Refused, text)
                })?)?;
                let contents = Contents::BackupKeys(shares.authentication_key());
                let keys = BackupKeys::from_secret(&sealing.recover(contents, &shares)?);
                let keys = keys
                    .ok_or_else(|| failed(BackupError::Damaged("its keys are invalid".into())))?;
                (BackupReader::open_with_keys(header, input, keys), Some(shares))
            }
        };
        let reader = reader.map_err(failed)?;
        let sealing = seal_config_in(reader.header()).ok();
        Ok(Self { path, info: describe(reader.header(), &reader), reader, sealing, shares })
    }
}

/// The failure for a backup that cannot be used, with its exit code.
pub fn backup_failure(path: &Path, error: &BackupError) -> Failure {
    let exit = match error {
        BackupError::Damaged(_) | BackupError::DamagedContents(_) => Exit::Failed,
        BackupError::Storage(_) => Exit::Fault,
        BackupError::NotABackup
        | BackupError::TooNew { .. }
        | BackupError::WrongMasterKey { .. }
        | BackupError::Io(_) => Exit::Configuration,
    };
    Failure::new(exit, format!("{}: {}", path.display(), error_chain(error)))
}
