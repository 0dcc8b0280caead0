//! Structured logs on standard error, as text for people or JSON for collectors. Spans carry the
//! request id. Secrets are never logged.

use std::io::{self, Write};
use std::sync::OnceLock;

use conclave_common::text::Text;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

use super::log_queue;
use crate::config::{LogConfig, LogFormat};

/// Changes the log level of the running process.
static FILTER_HANDLE: OnceLock<reload::Handle<Targets, Registry>> = OnceLock::new();

/// Queues an event as a single line, whatever its fields contain. The formatter passes each event in one call.
struct OneLine(LogFormat);

impl Write for OneLine {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        match self.0 {
            LogFormat::Json => log_queue::push(event),
            LogFormat::Text => {
                let text = String::from_utf8_lossy(event.strip_suffix(b"\n").unwrap_or(event));
                log_queue::push(format!("{}\n", Text::line(text)).as_bytes());
            }
        }
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts logging for the process. Calling it again does nothing.
pub fn start(config: &LogConfig) {
    let (filter, handle) = reload::Layer::new(targets(&config.level));
    let layer = match config.format {
        LogFormat::Text => {
            fmt::layer().with_writer(|| OneLine(LogFormat::Text)).with_ansi(false).boxed()
        }
        LogFormat::Json => fmt::layer()
            .json()
            .flatten_event(true)
            .with_current_span(true)
            .with_writer(|| OneLine(LogFormat::Json))
            .boxed(),
    };
    if tracing_subscriber::registry().with(layer.with_filter(filter)).try_init().is_err() {
        tracing::debug!("logging is already started");
    } else if FILTER_HANDLE.set(handle).is_err() {
        tracing::debug!("the log level handle is already set");
    }
}

/// Changes the log level from now on.
pub fn change_level(level: &str) {
    let changed = FILTER_HANDLE.get().map(|handle| handle.reload(targets(level)));
    if let Some(Err(error)) = changed {
        tracing::warn!(%error, level, "log.level was not changed");
    }
}

/// A plain level applies to this program; libraries then log errors only. Anything else is a
/// filter.
fn targets(level: &str) -> Targets {
    match level.parse::<LevelFilter>() {
        Ok(level) => Targets::new()
            .with_default(level.min(LevelFilter::ERROR))
            .with_target("conclave", level),
        // The configuration was validated, so this does not happen; the default is still useful.
        Err(_) => level.parse::<Targets>().unwrap_or_default(),
    }
}
