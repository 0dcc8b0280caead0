//! The confirmation of commands that cannot be undone.

use std::io::IsTerminal;

use conclave_client::terminal::input;
pub use conclave_client::terminal::input::confirm_yes;
use conclave_common::exit::{Exit, Failure};

/// Requires the cluster's ID, from `--confirm` or from the terminal. Messages refer to the cluster as `cluster`.
pub fn confirm_cluster_id(
    argument: Option<&str>,
    cluster_id: &str,
    cluster: &str,
) -> Result<(), Failure> {
    let confirmed = match argument {
        Some(id) => id.to_owned(),
        None if std::io::stdin().is_terminal() => {
            input::read_line(&format!("To continue, type the ID of {cluster}: "))?
        }
        None => {
            let text = format!("nothing was changed; to continue, pass --confirm {cluster_id}");
            return Err(Failure::new(Exit::Usage, text));
        }
    };
    if confirmed != cluster_id {
        let text = format!("{confirmed:?} is not the ID of {cluster}, {cluster_id}");
        return Err(Failure::new(Exit::Usage, format!("nothing was changed: {text}")));
    }
    Ok(())
}
