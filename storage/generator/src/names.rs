//! The names of all commands. The compiler checks that the lists are complete, and a test that each command is generated.

use conclave_domain::model::access_request::AccessCommand;
use conclave_domain::model::cluster::ClusterCommand;
use conclave_domain::model::command::{Command, Envelope};
use conclave_domain::model::edge::EdgeCommand;
use conclave_domain::model::identity::IdentityCommand;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::keys::KeyCommand;
use conclave_domain::model::kv::KvCommand;
use conclave_domain::model::lease::LeaseCommand;
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::certificate_command::CertificateCommand;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::retention_time::Cause;
use conclave_domain::model::site::SiteCommand;
use conclave_domain::model::stage::StageCommand;
use conclave_domain::model::user::UserAction;
use conclave_domain::model::webhook::WebhookCommand;

/// The name of the command inside any wrapper, such as `SetSecret` or `ServiceCa.Acme.Order`.
pub fn command_name(envelope: &Envelope) -> String {
    envelope.unwrapped().1.name()
}

/// The name of the command's wrapper, if it has one.
pub fn wrapper_name(envelope: &Envelope) -> Option<String> {
    Some(envelope.body.name()).filter(|name| *name != command_name(envelope))
}

/// The names of all commands, subcommands and wrappers.
pub fn command_names() -> Vec<String> {
    Command::names()
}

trait Named {
    fn name(&self) -> String;
    fn names() -> Vec<String>;
}

/// Lists the plain variants of a type and, after a semicolon each, those that contain a subcommand.
macro_rules! named {
    ($type:ty: $($plain:ident),+ $(; $outer:ident $fields:tt => $inner:expr, $inner_type:ty)*) => {
        impl Named for $type {
            fn name(&self) -> String {
                match self {
                    $(Self::$plain { .. } => stringify!($plain).to_owned(),)+
                    $(Self::$outer $fields => [stringify!($outer), &$inner.name()].join("."),)*
                }
            }

            fn names() -> Vec<String> {
                [$(stringify!($plain).to_owned()),+]
                    .into_iter()
                    $(.chain(<$inner_type>::names().iter().map(|name| [stringify!($outer), name].join("."))))*
                    .collect()
            }
        }
    };
}

named!(Command:
    InstallKeyring, CreateAccount, LoadPolicy, SetSecret, ExpireSecret, RotateApiKey, ChangePassword,
    AddMember, RemoveMember, IssueJoinToken, AdmitMember, RemoveMemberNode, DeleteAccount,
    CreateHostFactoryTokens, RevokeHostFactoryToken, EnrolHost, SweepHostFactoryTokens,
    ToggleAuthenticator, ChangeAccount, RotateSecret, AppendAudit, CheckpointAudit, TrimAudit,
    InstallCertificates, MarkCertificate, RetireCertificate, Reseal, ChainAudit, RefoundCluster,
    RaiseLevel, ForgetHistory, AsMember, WithAudit, ImportSecret, RotateSecrets, IssueSiteJoinToken,
    WriteFolder, AddSecretIds, RevokeSecretId, RecordRejectedRotation, MarkAuditDelivered, ImportHost,
    ImportApiKey, ChainEdgeAudit;
    ServiceCa(command) => command, CaCommand;
    Keys(command) => command, KeyCommand;
    Journal(command) => command, JournalCommand;
    Kv(command) => command, KvCommand;
    Lease { command, .. } => command, LeaseCommand;
    Sites(command) => command, SiteCommand;
    RetentionTime(command) => command.cause, Cause;
    Cluster(command) => command, ClusterCommand;
    User(command) => command.action, UserAction;
    Access(command) => command, AccessCommand;
    Identity(_, command) => command, IdentityCommand;
    Webhook(_, command) => command, WebhookCommand;
    Edge(_, command) => command, EdgeCommand;
    Stage(command) => command, StageCommand
);
named!(CaCommand:
    PublishGeneration, Configure, ReplaceIntermediate, RemoveGeneration, Issue,
    PublishRevocationList, ReportFailure, SweepCertificates, ChangeIntention;
    Certificate(command) => command, CertificateCommand;
    Acme(command) => command, AcmeCommand
);
named!(CertificateCommand:
    Issue, IssueDeclared, WriteRoots, ReportDeclaration, RenewDeclaration, ForgetDeclaration,
    RecordShown, Sweep, AddJwtKey, RemoveJwtKey, SetSigningRequest, RemoveCa
);
named!(AcmeCommand:
    AddBinding, RemoveBinding, Register, ChangeAccount, ChangeKey, Order, Authorize, SpendToken,
    Sweep, AddOwnBinding, DeactivateAccount
);
named!(KeyCommand:
    RotateRoot, RotateSigningKeys, RotateAll, CompleteRecovery, Dismiss, RemovePassword, ResetAdmin,
    ReplaceRecoverySet, RemoveRecoverySet
);
named!(JournalCommand: Undo, Destroy, DestroyDeleted, Expire, Reseal, Move, UndoMove);
named!(KvCommand: Write, SetMetadata, Purge, Delete, ChangeVersions, ChangeMetadata, Configure);
named!(LeaseCommand: Create, Renew, Revoke, Forget, Advance, ExtendToken, CreateForToken);
named!(SiteCommand: Name, Switch, SetLease, ResumeLease, Promote);
named!(Cause: Uptime, Downtime, Correction);
named!(ClusterCommand: ChangeSettings, RecordFiles, MoveMember);
named!(UserAction: SetDisabled, Invite, AcceptInvitation, ResetPassword, Enroll, RemoveFactor, UseCode);
named!(AccessCommand: Request, Grant, Approve, Deny, End, Expire, ApproveConfirmed, DenyWithReason);
named!(WebhookCommand: Set, Delete, Test, Record);
named!(IdentityCommand: Bind, CreateUser, Rebind, Unbind, Confirm);
named!(EdgeCommand: Add, Join, Certify, Revoke, Remove);
named!(StageCommand: Add, Commit, Discard);
