//! The sources of credentials for cloud services. Each endpoint is a URL without a path.

use std::path::PathBuf;

/// Where the credentials for AWS come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AwsSource {
    /// A file in the shared credentials format.
    File(PathBuf),
    /// The role of an EC2 instance.
    Instance {
        /// The instance metadata service.
        endpoint: String,
    },
    /// A role that is assumed with an OpenID Connect token.
    WebIdentity {
        /// The Security Token Service.
        endpoint: String,
        /// The file with the token.
        token_file: PathBuf,
        /// The role.
        role_arn: String,
    },
    /// The role of an ECS task.
    Task {
        /// The container agent.
        endpoint: String,
    },
    /// EKS Pod Identity.
    Pod {
        /// The Pod Identity Agent.
        endpoint: String,
        /// The file with the token for the agent.
        token_file: PathBuf,
    },
}

/// Where the credentials for Google Cloud come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GoogleSource {
    /// The JSON key of a service account.
    File(PathBuf),
    /// The service account of a machine or pod.
    Instance {
        /// The metadata server.
        endpoint: String,
    },
}

/// Where the credentials for Azure come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AzureSource {
    /// A file with an account key or a shared access signature.
    File(PathBuf),
    /// A managed identity.
    Instance {
        /// The instance metadata service.
        endpoint: String,
        /// Selects a user-assigned identity.
        client_id: Option<String>,
    },
    /// A workload identity.
    WebIdentity {
        /// Microsoft Entra ID.
        endpoint: String,
        /// The file with the federated token.
        token_file: PathBuf,
        /// The application or managed identity.
        client_id: String,
        /// Its tenant.
        tenant_id: String,
    },
}
