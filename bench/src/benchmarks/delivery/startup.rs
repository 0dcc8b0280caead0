//! Measures how much `conclave run` delays a program, including the TLS handshake and the login.

use std::path::Path;

use tokio::process::Command;
use tokio::time::Instant;

use super::sizes::Sizes;
use crate::benchmarks::fixture::app_policy;
use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::report::figures::Figure;
use crate::servers::conclave::{program, start_cluster};
use crate::servers::process::run_to_success;
use crate::util::scratch::ScratchDir;

const STARTS: usize = 21;
/// The program, which fails unless it receives a secret.
const PROGRAM: [&str; 2] = ["/usr/bin/printenv", "V0"];

pub(super) async fn measure(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
) -> Result<Vec<Figure>, BenchError> {
    let (cluster, client) = start_cluster(server, scratch).await?;
    let figures = async {
        let admin = client.log_in("admin", cluster.admin_key()).await?;
        let policy = app_policy("app", sizes.secrets.into(), 1);
        let (login, key) = client.load_policy(&admin, &policy).await?.pop().unwrap_or_default();
        let mut lines = Vec::new();
        for number in 0..sizes.secrets {
            client.set_secret(&admin, &format!("app/v{number}"), &"v".repeat(256)).await?;
            lines.push(format!("V{number}: !var app/v{number}\n"));
        }
        let home = scratch.subdirectory("run")?;
        let file = home.join("secrets.yml");
        std::fs::write(&file, lines.concat()).map_err(BenchError::path("write", &file))?;

        let mut alone = Command::new(PROGRAM[0]);
        alone.arg(PROGRAM[1]).env(PROGRAM[1], "v");
        let conclave = program(server);
        let mut wrapped = Command::new(conclave.program);
        wrapped.args(conclave.prefix_args).args(["run", "-f"]).arg(file).arg("--").args(PROGRAM);
        wrapped.env_clear().env("HOME", home).env("CONJUR_CERT_FILE", cluster.cert_file()).envs([
            ("CONJUR_APPLIANCE_URL", cluster.url(0).as_str()),
            ("CONJUR_ACCOUNT", cluster.account()),
            ("CONJUR_AUTHN_LOGIN", &login),
            ("CONJUR_AUTHN_API_KEY", &key),
        ]);
        let mut added = Vec::new();
        for _ in 0..STARTS {
            added.push(
                millis_until_exit(&mut wrapped).await? - millis_until_exit(&mut alone).await?,
            );
        }
        Ok(vec![Figure::median("time added by conclave run (ms)", added).below(100.0)])
    };
    let figures = figures.await;
    cluster.stop().await;
    figures
}

async fn millis_until_exit(command: &mut Command) -> Result<f64, BenchError> {
    let began = Instant::now();
    run_to_success("the program", command).await?;
    Ok(to_millis(began.elapsed()))
}
