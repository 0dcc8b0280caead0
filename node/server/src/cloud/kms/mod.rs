//! Wraps and unwraps a master key with a key management service (KMS).
//!
//! Each call reads its files and logs in again, so a node keeps no credential that could expire.

mod aws;
mod azure;
mod google;
mod request;
mod service;
mod transit;

use std::io;
use std::time::Duration;

use conclave_outbound::lockout::LATE_VERDICT_TIMEOUT;
use conclave_storage::seal::Secret;

use self::service::Kms;
pub(crate) use self::service::Wrapped;
use super::transport::Transport;
use crate::config::{KmsConfig, KmsService};

/// For one call, including its login.
const DEADLINE: Duration = Duration::from_secs(20);

/// Encrypts a key with the current version of the configured key. Blocks.
pub(crate) fn wrap(config: &KmsConfig, key: &Secret) -> io::Result<Wrapped> {
    call(config, "encrypt", async |kms| kms.wrap(&config.key, key).await)
}

/// Decrypts a key with the key and version that have encrypted it. Blocks.
pub(crate) fn unwrap(config: &KmsConfig, wrapped: &Wrapped) -> io::Result<Secret> {
    call(config, "decrypt", async |kms| kms.unwrap(wrapped).await)
}

/// Runs on a thread of its own, so that the caller may be inside a runtime or outside of one.
fn call<T: Send>(
    config: &KmsConfig,
    action: &str,
    work: impl AsyncFnOnce(&dyn Kms) -> io::Result<T> + Send,
) -> io::Result<T> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let result = runtime.block_on(async {
            let call = async { work(&*connect(config)?).await };
            tokio::time::timeout(DEADLINE, call).await
        });
        let Ok(result) = result else {
            // A login may still be waiting for its verdict.
            std::thread::Builder::new().spawn(move || {
                runtime.block_on(async { tokio::time::sleep(LATE_VERDICT_TIMEOUT).await });
            })?;
            return Err(io::Error::other(format!("no response within {DEADLINE:?}")));
        };
        // A name lookup may still hang.
        runtime.shutdown_background();
        result
    };
    let result = std::thread::scope(|threads| threads.spawn(run).join());
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map_err(|error| {
        io::Error::other(format!("cannot {action} the master key with {config}: {error}"))
    })
}

fn connect(config: &KmsConfig) -> io::Result<Box<dyn Kms + '_>> {
    let ca_pem = config.ca_file.as_ref().map(|path| {
        std::fs::read_to_string(path).map_err(|error| {
            io::Error::other(format!("unseal.ca_file {}: {error}", path.display()))
        })
    });
    let server = Transport::new(&config.endpoint, ca_pem.transpose()?).with_brief_retries();
    Ok(match &config.service {
        KmsService::Transit(config) => Box::new(transit::Transit { server, config }),
        KmsService::Aws { region, credentials } => {
            Box::new(aws::Aws { server, region, credentials })
        }
        KmsService::Azure(credentials) => {
            Box::new(azure::Azure { server, endpoint: &config.endpoint, credentials })
        }
        KmsService::Google(credentials) => Box::new(google::Google { server, credentials }),
    })
}

/// See [`Kms::renew_token`]. Blocks.
pub(crate) fn renew_token(config: &KmsConfig) -> Option<service::TokenLease> {
    call(config, "renew the token for", async |kms| Ok(kms.renew_token().await)).ok().flatten()
}
