//! The checked configuration.

use std::{path::PathBuf, time::Duration};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use clap::ValueEnum;
use kvfleet_api::token::{JOIN_AUDIENCE, JoinClaims};
use kvfleet_identity::ClusterId;

use crate::state::LevelSupport;

/// Everything that the process needs to know before it starts; every value has been checked.
#[derive(Clone, Debug)]
pub struct Config {
    /// Part of a cluster, or alone.
    pub mode: Mode,
    /// The index of the shard.
    pub shard: u32,
    /// This member's name.
    pub name: String,
    /// The ports.
    pub addresses: Addresses,
    /// Raft's timing.
    pub raft: RaftTiming,
    /// From which size on messages between members are compressed, bytes; 0: none is.
    pub compress_above: u64,
    /// What is kept free on the disk, bytes; none: chosen by the size of the file system.
    pub disk_reserve: Option<u64>,
    /// Time for which a call to the disk may hang, while another member leads, before the process exits.
    pub disk_timeout: Duration,
    /// What is kept of the changes of records.
    pub history: HistoryConfig,
    /// The feature levels that the program knows, or pretends to.
    pub levels: LevelSupport,
    /// How long requests are still taken after SIGTERM.
    pub drain_delay: Duration,
    /// The process's own log.
    pub logging: LoggingConfig,
    /// The OpenTelemetry collector; none: telemetry is not sent anywhere.
    pub otlp: Option<OtlpConfig>,
}

/// The connection to an OpenTelemetry collector.
#[derive(Clone, Debug)]
pub struct OtlpConfig {
    /// The base URL, without a trailing slash.
    pub endpoint: String,
    /// The PEM file of the authorities to trust; none: those of the system.
    pub ca_file: Option<PathBuf>,
    /// The file of extra request headers.
    pub headers_file: Option<PathBuf>,
}

impl OtlpConfig {
    /// Whether the endpoint uses TLS.
    pub fn is_https(&self) -> bool {
        self.endpoint.starts_with("https://")
    }
}

/// What kind of life the member leads.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant)] // There is one per process.
pub enum Mode {
    /// A member of a cluster whose certificates and keys are made elsewhere.
    Cluster {
        /// The cluster.
        cluster_id: ClusterId,
        /// The data directory.
        data_dir: PathBuf,
        /// `ca.crt`, `tls.crt`, `tls.key`.
        tls_dir: PathBuf,
        /// The JWK set.
        token_keys: PathBuf,
        /// Whether it asks by itself to be replaced when it cannot vouch for its data, or has lost it.
        self_replace: bool,
        /// Lets a new member into the group.
        join_token: Option<JoinToken>,
        /// A name, `host:port`, whose addresses are peer ports of this group.
        discover: Option<String>,
        /// Without Kubernetes: what an operator would do.
        standalone: StandaloneConfig,
    },
    /// One member that makes its own cluster, certificates, key and demo tenant.
    SingleNode {
        /// Where its data is.
        data: DataLocation,
    },
}

/// Where a member alone has its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataLocation {
    /// In this directory, which stays.
    Persistent(PathBuf),
    /// In a new directory that goes with the process.
    Temporary,
    /// The same, in memory.
    InMemory,
}

/// The text of a join token. Who made it is for the group to check.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken(pub String);

impl JoinToken {
    pub(super) fn parse(text: &str) -> Option<JoinToken> {
        let claims = text.split('.').nth(1)?;
        let claims: JoinClaims = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims).ok()?).ok()?;
        (claims.aud == JOIN_AUDIENCE).then(|| JoinToken(text.to_owned()))
    }
}

impl std::fmt::Debug for JoinToken {
    /// Hidden: the text lets its reader into the group.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("a join token")
    }
}

/// What a member does itself where there is no operator. On Kubernetes all of it is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StandaloneConfig {
    /// All members, in the order given.
    pub members: Vec<Peer>,
    /// Whether this member forms the group.
    pub bootstrap: bool,
    /// Tenants to put in force.
    pub tenants: Option<PathBuf>,
    /// The key that signs their tokens, and where the tokens go.
    pub credentials: Option<(PathBuf, PathBuf)>,
}

/// One of `--members`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its name.
    pub name: String,
    /// `host:port` of its peer port.
    pub peer: String,
}

/// Where the ports listen, as `host:port`.
#[derive(Clone, Debug)]
pub struct Addresses {
    /// REST.
    pub data: String,
    /// Health.
    pub health: String,
    /// Metrics.
    pub metrics: String,
    /// Admin.
    pub admin: String,
    /// Peers; a member alone has no such port.
    pub peer: Option<PeerPort>,
    /// The fields whose address was not chosen, on a member alone: such a port moves to a free one when it is taken.
    pub movable: Vec<&'static str>,
}

/// The peer port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerPort {
    /// Where it listens, `host:port`.
    pub listen: String,
    /// Where the other members reach it, `host:port`.
    pub advertise: String,
}

/// Raft's timing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTiming {
    /// Between two heartbeats.
    pub heartbeat_interval: Duration,
    /// The least time without a heartbeat before an election.
    pub election_timeout: Duration,
    /// Entries per write or message.
    pub max_batch: u64,
}

/// What is kept of the changes of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryConfig {
    /// Bytes of files; none: chosen by the size of the file system.
    pub bytes: Option<u64>,
    /// For how long; none: as the cluster's settings say.
    pub retention: Option<Duration>,
}

/// The process's own log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggingConfig {
    /// From which level on.
    pub level: LogLevel,
    /// How a line looks.
    pub format: LogFormat,
}

/// From which level on the process logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogLevel {
    /// Everything.
    Trace,
    /// For debugging.
    Debug,
    /// What a person who runs the service wants to know.
    Info,
    /// What may need attention.
    Warn,
    /// Failures only.
    Error,
}

impl std::str::FromStr for LogLevel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        <Self as ValueEnum>::from_str(text, false).map_err(|_| "must be trace, debug, info, warn or error".to_owned())
    }
}

/// How a line of the log looks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    /// For a person at a terminal.
    Text,
}

impl std::str::FromStr for LogFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        <Self as ValueEnum>::from_str(text, false).map_err(|_| "must be json or text".to_owned())
    }
}
