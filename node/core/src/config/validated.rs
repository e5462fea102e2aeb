//! Types of the validated configuration.

use std::{path::PathBuf, time::Duration};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_api::{
    access::TlsMode,
    token::{JOIN_AUDIENCE, JoinClaims},
};
use kvfleet_identity::ClusterId;

use crate::{logging::LoggingConfig, state::LevelSupport};

/// The validated startup configuration of a member.
#[derive(Clone, Debug)]
pub struct Config {
    pub mode: Mode,
    pub shard: u32,
    pub name: String,
    pub addresses: Addresses,
    pub redis_scripts: bool,
    /// Size in bytes above which a hash, set or sorted set is paged. `None` uses the tenant's `maxValueSize`.
    pub redis_page_above: Option<u64>,
    /// Glob patterns.
    pub redis_worker_keys: Vec<String>,
    pub raft: RaftTiming,
    /// Minimum size in bytes at which peer messages are compressed. 0 disables compression.
    pub compress_above: u64,
    /// Bytes of memory for the process. `None` uses the container's limit.
    pub memory_limit: Option<u64>,
    /// Bytes to keep free on the disk. `None` derives it from the size of the file system.
    pub disk_reserve: Option<u64>,
    /// Time that a disk operation may hang, while another member leads, before the process exits.
    pub disk_timeout: Duration,
    pub history: HistoryConfig,
    /// The feature levels that this member supports, possibly lowered by `--max-level`.
    pub levels: LevelSupport,
    /// Time to keep accepting requests after SIGTERM.
    pub drain_delay: Duration,
    pub logging: LoggingConfig,
    /// Maximum number of tenants with their own request metrics. 0 disables them.
    pub tenant_metrics: u16,
    /// The OpenTelemetry collector. `None` disables the export.
    pub otlp: Option<OtlpConfig>,
}

/// The connection to an OpenTelemetry collector.
#[derive(Clone, Debug)]
pub struct OtlpConfig {
    /// The base URL, without a trailing slash.
    pub endpoint: String,
    /// PEM file with the CA certificates to trust. `None` uses the system's.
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

/// Whether the process is a cluster member or a self-contained single node.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant)] // There is one per process.
pub enum Mode {
    /// A cluster member, whose certificates and keys are provided.
    Cluster {
        cluster_id: ClusterId,
        data_dir: PathBuf,
        /// Directory with `ca.crt`, `tls.crt` and `tls.key`.
        tls_dir: PathBuf,
        /// The JWK set.
        token_keys: PathBuf,
        /// Whether the member requests its own replacement when its data is damaged or lost.
        self_replace: bool,
        /// Lets a new member join the group.
        join_token: Option<JoinToken>,
        /// A `host:port` that resolves to the peer ports of this group.
        discover: Option<String>,
        /// Tasks that the operator would perform on Kubernetes.
        standalone: StandaloneConfig,
    },
    /// A single member that generates its own cluster id, certificates, signing key and demo tenant.
    SingleNode {
        data: DataLocation,
        /// The mode to store in its `access.json`. `None` keeps the stored one.
        tls: Option<TlsMode>,
    },
}

/// The location of a single node's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataLocation {
    /// In this directory, which outlives the process.
    Persistent(PathBuf),
    /// In a new directory that is deleted on exit.
    Temporary,
    /// In a temporary directory in memory.
    InMemory,
}

/// An encoded join token. The group verifies its signature.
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
    /// Hides the token, which lets anyone join the group.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("a join token")
    }
}

/// Settings for running without an operator. All are empty on Kubernetes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StandaloneConfig {
    /// All members, in the order given.
    pub members: Vec<Peer>,
    /// Whether this member forms the group.
    pub bootstrap: bool,
    /// The file of tenants to provision.
    pub tenants: Option<PathBuf>,
    /// The key that signs their tokens, and the directory to write the tokens to.
    pub credentials: Option<(PathBuf, PathBuf)>,
}

/// An entry of `--members`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub name: String,
    /// The peer address, as `host:port`.
    pub peer: String,
}

/// The listen addresses, as `host:port`.
#[derive(Clone, Debug)]
pub struct Addresses {
    pub data: String,
    pub health: String,
    pub metrics: String,
    pub admin: String,
    /// `None` in single-node mode.
    pub peer: Option<PeerPort>,
    /// `None` if the Redis port is off.
    pub redis: Option<String>,
    /// The fields that were left at their defaults in single-node mode. These fall back to a free port if theirs is in use.
    pub movable: Vec<&'static str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerPort {
    /// The listen address, as `host:port`.
    pub listen: String,
    /// The address that other members dial, as `host:port`.
    pub advertise: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTiming {
    pub heartbeat_interval: Duration,
    /// Minimum time without a heartbeat before an election.
    pub election_timeout: Duration,
    /// Maximum entries per write or message.
    pub max_batch: u64,
}

/// Limits of the change history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryConfig {
    /// Maximum size of the files. `None` derives it from the size of the file system.
    pub bytes: Option<u64>,
    /// `None` uses the cluster's setting.
    pub retention: Option<Duration>,
}
