//! The instructions that `conclave dev` prints once its cluster is ready.

use std::path::Path;
use std::time::Duration;

use conclave_client::api::escape_segment;
use conclave_client::terminal::output::shell_word;
use conclave_common::text::Text;
use conclave_server::config::environment;
use zeroize::Zeroizing;

use super::cluster::{DevCluster, NodeSnapshot};

pub(super) struct Banner<'a> {
    pub(super) cluster: &'a DevCluster,
    pub(super) nodes: &'a [NodeSnapshot],
    pub(super) took: Duration,
    pub(super) keeps_data: bool,
    /// A variable of the sample policy that has a value.
    pub(super) secret: &'a str,
    pub(super) restart_delay: Duration,
}

impl Banner<'_> {
    pub(super) fn to_text(&self) -> Text {
        let program = shell_word(&program_name());
        Text::line(format_args!(
            "The development cluster started in {:.1} s. Press Ctrl-C to stop it{}.",
            self.took.as_secs_f64(),
            if self.keeps_data { "" } else { " and delete its data" }
        ))
        .then("")
        .then(self.node_table())
        .then(self.usage(&program))
        .then(self.edge_usage(&program).unwrap_or_default())
        .then(self.sites(&program).or_else(|| self.failover(&program)).unwrap_or_default())
    }

    fn node_table(&self) -> Text {
        let mut rows =
            vec![["", "NAME", "ROLE", "STATE", "PID", "URL"].map(str::to_owned).to_vec()];
        for node in self.nodes {
            let pid = node.pid.map_or_else(String::new, |pid| pid.to_string());
            let row = ["", &node.name, node.role.as_str(), &node.part, &pid, &node.url];
            rows.push(row.map(str::to_owned).to_vec());
        }
        for edge in self.cluster.edges() {
            let pid = edge.pid.map_or_else(String::new, |pid| pid.to_string());
            let state = if edge.pid.is_some() { "ready" } else { "down" };
            rows.push(["", &edge.name, "edge", state, &pid, &edge.url].map(str::to_owned).to_vec());
        }
        Text::table(&rows)
    }

    /// The node that the exported variables refer to. A standby stays reachable when the user kills the leader.
    fn client_node(&self) -> usize {
        let in_state = |state: &str| self.nodes.iter().position(|node| node.part == state);
        in_state("standby").or_else(|| in_state("leader")).unwrap_or(0)
    }

    fn usage(&self, program: &str) -> Text {
        let Self { cluster, secret, .. } = self;
        let node = self.client_node();
        let (url, account, key) = (cluster.url(node), cluster.account(), cluster.admin_key());
        let (cert, config) = (quote(&cluster.cert_file()), quote(&cluster.config_file(node)));
        let (directory, escaped) = (quote(cluster.dir()), escape_segment(secret));
        Text::document(&Zeroizing::new(format!(
            r#"
The directory {directory} contains the sample policy (policy.yml), the API keys of its
users and hosts (created_roles.json), the root CA certificate (root.pem) and the node list (nodes.json).

Web console: {url}/ui/
Username:    admin
Password:    {key}

Your browser will show a certificate warning, because it does not trust this cluster's CA.
Accept the warning to continue.

To use the CLI or a Conjur client, set these variables in another terminal:

  export CONJUR_APPLIANCE_URL={url} CONJUR_ACCOUNT={account} CONJUR_CERT_FILE={cert}
  export CONJUR_AUTHN_LOGIN=admin CONJUR_AUTHN_API_KEY={key}

Then try these commands:

  {program} status
  {program} secret list
  {program} secret get {secret}
  {program} secret create app/api-token --generate
  curl --cacert "$CONJUR_CERT_FILE" -H "$({program} authenticate -H)" \
    "$CONJUR_APPLIANCE_URL/secrets/{account}/variable/{escaped}"

Operator commands such as `backup create` also require a node's configuration file:

  export CONCLAVE_CONFIG={config}"#
        )))
    }

    fn edge_usage(&self, program: &str) -> Option<Text> {
        let url = self.cluster.edges().into_iter().next()?.url;
        let (secret, account) = (self.secret, self.cluster.account());
        let keys = quote(&self.cluster.dir().join("created_roles.json"));
        Some(Text::document(&format!(
            r#"
Edges hold the secrets in app/, and accept logins of the hosts in that policy. To read from an edge, run:

  key=$(jq -r '.created_roles["{account}:host:app/web-01"].api_key' {keys})
  CONJUR_APPLIANCE_URL={url} CONJUR_AUTHN_LOGIN=host/app/web-01 CONJUR_AUTHN_API_KEY=$key \
    {program} secret get {secret}
  {program} edge list"#
        )))
    }

    /// The switch comes first, so that the site that fails is not the one that the user is connected to.
    fn sites(&self, program: &str) -> Option<Text> {
        let active = self.nodes.get(self.client_node())?.site.as_ref()?;
        let (index, passive) = self.nodes.iter().enumerate().find_map(|(index, node)| {
            Some((index, node.site.as_ref().filter(|site| *site != active)?))
        })?;
        let file = quote(&self.cluster.outage_file(index)?);
        Some(Text::document(&format!(
            "
Site {active} is active, and site {passive} is passive. To try a planned switch, run:

  {program} site switch {passive}
  {program} site status

To try a promotion after the switch, stop site {passive}, wait, and promote site {active}:

  touch {file}
  sleep 15
  {program} site promote

Then start site {passive} again. It rejoins as the passive site within a few seconds.

  rm {file}
  {program} site status"
        )))
    }

    /// `None` if the cluster would lose its majority with the leader.
    fn failover(&self, program: &str) -> Option<Text> {
        let in_state =
            |state: &'static str| self.nodes.iter().filter(move |node| node.part == state);
        let pid = in_state("leader").next()?.pid.filter(|_| in_state("standby").count() >= 2)?;
        let (secret, seconds) = (self.secret, self.restart_delay.as_secs());
        Some(Text::document(&format!(
            "
To test failover, kill the leader and read the secret again. The node restarts after {seconds} seconds.

  kill -9 {pid}
  {program} secret get {secret}
  {program} cluster status"
        )))
    }
}

fn quote(path: &Path) -> String {
    shell_word(&path.to_string_lossy())
}

/// How to call this program in a shell: by its name if it is in PATH, otherwise by its path.
fn program_name() -> String {
    const NAME: &str = "conclave";
    let Ok(me) = std::env::current_exe().and_then(std::fs::canonicalize) else {
        return NAME.to_owned();
    };
    let first = std::env::split_paths(&environment::program_path())
        .find_map(|folder| std::fs::canonicalize(folder.join(NAME)).ok());
    if first.as_ref() == Some(&me) { NAME.to_owned() } else { me.display().to_string() }
}
