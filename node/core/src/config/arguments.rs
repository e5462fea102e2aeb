//! The table of all settings, from which the flags, the environment variables, the file's fields and the reference page are generated.

use std::path::{Path, PathBuf};

use clap::{Args, Parser};
use serde::Deserialize;

use super::{
    error::{ConfigError, Origin},
    scalar::Scalar,
};

const WORKER_KEYS: &str =
    "*unacked, *unacked_mutex*, *_kombu.binding.*, rq:worker*, rq:wip:*, rq:clean_*, rq:*:first_seen:*, rq:scheduler*";

/// An unparsed value and its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RawValue {
    pub(super) field: &'static str,
    pub(super) text: String,
    pub(super) origin: Origin,
}

/// Whether a setting is a switch: a bare `--flag` means true, and `--flag=false` is allowed.
pub(super) fn is_switch(placeholder: &str) -> bool {
    placeholder == "BOOL"
}

macro_rules! settings {
    ($($name:ident: $flag:literal, $variable:literal, $field:literal, $placeholder:literal, $default:expr, $single_node:expr, $help:literal;)*) => {
        /// Values of flags and variables. They are kept as text, so that they share their parsers with the file.
        #[derive(Args, Clone, Debug, Default)]
        pub struct Settings {
            $(
                #[arg(
                    long = $flag, env = $variable, value_name = $placeholder, help = help($help, $default, $single_node), hide_env_values = true,
                    num_args = usize::from(!is_switch($placeholder))..=1, require_equals = is_switch($placeholder), default_missing_value = "true",
                    allow_hyphen_values = true
                )]
                $name: Option<String>,
            )*
        }

        /// The fields of the configuration file.
        #[derive(Clone, Debug, Default, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub(super) struct FileSettings {
            $(#[serde(rename = $field, default)] pub(super) $name: Option<Scalar>,)*
        }

        /// The value of each setting, taken from the flag, else the variable, else the file.
        #[derive(Clone, Debug)]
        pub(super) struct Merged { $(pub(super) $name: Option<RawValue>,)* }

        impl Merged {
            pub(super) fn new(matches: &clap::ArgMatches, settings: Settings, file: FileSettings, path: Option<&Path>) -> Self {
                let Settings { $($name,)* } = settings;
                Merged { $($name: merge(
                    $field,
                    $name.map(|text| (text, source_of(matches, stringify!($name), $flag, $variable))),
                    file.$name.map(|scalar| (scalar.0, Origin::File(path.map(PathBuf::from).unwrap_or_default()))),
                ),)* }
            }

            /// Fills in the defaults for a cluster member or for single-node mode.
            pub(super) fn with_defaults(self, single_node: bool) -> Self {
                Merged { $($name: self.$name.or_else(|| default_value($field, if single_node { $single_node } else { $default })),)* }
            }

            /// Returns every setting with its effective value, in the order of the reference page.
            pub(super) fn list(&self) -> Vec<(&'static str, Option<&RawValue>)> {
                vec![$(($field, self.$name.as_ref()),)*]
            }
        }

        /// All settings, in the order of the reference page.
        pub(super) const TABLE: &[SettingSpec] = &[$(SettingSpec {
            field: $field, flag: $flag, variable: $variable, placeholder: $placeholder, default: $default, single_node: $single_node, help: $help,
        },)*];
    };
}

/// Describes one setting, for the reference page and for error messages.
pub(super) struct SettingSpec {
    pub(super) field: &'static str,
    pub(super) flag: &'static str,
    pub(super) variable: &'static str,
    pub(super) placeholder: &'static str,
    /// The default for a cluster member.
    pub(super) default: Option<&'static str>,
    /// The default in single-node mode.
    pub(super) single_node: Option<&'static str>,
    pub(super) help: &'static str,
}

settings! {
    dev: "dev", "KVNODE_DEV", "dev", "BOOL", Some("false"), Some("false"),
        "Run a single node with a tenant `demo`, and print an example curl command and an admin token";
    cluster_id: "cluster-id", "KVNODE_CLUSTER_ID", "clusterId", "UUID", None, None,
        "ID of the cluster that this member belongs to. Required except in single-node mode";
    shard: "shard", "KVNODE_SHARD", "shard", "INDEX", Some("0"), Some("0"),
        "Index of this member's shard";
    name: "name", "KVNODE_NAME", "name", "NAME", None, Some("dev"),
        "Name of this member (the pod name on Kubernetes). A name without --config or any cluster setting starts a single node that \
         keeps its data";
    data_dir: "data-dir", "KVNODE_DATA_DIR", "dataDir", "DIR", None, None,
        "Directory for the log and the data. Required in a cluster. A single node defaults to kvnode-NAME, or to a temporary directory \
         with --dev";
    engine: "engine", "KVNODE_ENGINE", "engine", "ENGINE", Some("file"), Some("file"),
        "Storage engine: file, or memory (single-node mode only), which loses the data when the process exits";
    listen: "listen", "KVNODE_LISTEN", "listen", "HOST:PORT", Some("[::]:8080"), Some("127.0.0.1:8080"),
        "Address of the data port, which serves the REST API";
    redis_listen: "redis-listen", "KVNODE_REDIS_LISTEN", "redisListen", "HOST:PORT", None, None,
        "Address of the Redis port, such as [::]:6379. Set it on every member. Off by default, except that --dev uses a free port";
    redis_scripts: "redis-scripts", "KVNODE_REDIS_SCRIPTS", "redisScripts", "BOOL", Some("true"), Some("true"),
        "Allow Lua scripts on the Redis port. They run in sandboxed child processes";
    redis_page_above: "redis-page-above", "KVNODE_REDIS_PAGE_ABOVE", "redisPageAbove", "BYTES", None, None,
        "Store a hash, set or sorted set in pages above this size, from 1 to 8Mi. The default is 8Ki";
    redis_worker_keys: "redis-worker-keys", "KVNODE_REDIS_WORKER_KEYS", "redisWorkerKeys", "PATTERN,…", Some(WORKER_KEYS), Some(WORKER_KEYS),
        "Patterns of the keys in which a queue's workers record themselves and their jobs. Such writes may exceed the quota by half. The \
         default covers Celery and RQ. The syntax is that of KEYS. In a file, write the patterns as one quoted text";
    health_listen: "health-listen", "KVNODE_HEALTH_LISTEN", "healthListen", "HOST:PORT", Some("[::]:8081"), Some("127.0.0.1:8081"),
        "Address of the health port, which serves /livez, /readyz and /startupz";
    metrics_listen: "metrics-listen", "KVNODE_METRICS_LISTEN", "metricsListen", "HOST:PORT", Some("[::]:9090"), Some("127.0.0.1:9090"),
        "Address of the metrics port, which serves /metrics";
    admin_listen: "admin-listen", "KVNODE_ADMIN_LISTEN", "adminListen", "HOST:PORT", Some("[::]:9443"), Some("127.0.0.1:9443"),
        "Address of the admin port (mTLS)";
    peer_listen: "peer-listen", "KVNODE_PEER_LISTEN", "peerListen", "HOST:PORT", Some("[::]:7400"), None,
        "Address of the peer port (mTLS). A single node has none";
    peer_advertise: "peer-advertise", "KVNODE_PEER_ADVERTISE", "peerAdvertise", "HOST:PORT", None, None,
        "Address at which other members reach the peer port. Defaults to this member's entry in --members, or else NAME with the port \
         of --peer-listen";
    tls_dir: "tls-dir", "KVNODE_TLS_DIR", "tlsDir", "DIR", None, None,
        "Directory with ca.crt, tls.crt and tls.key for the peer and admin ports, and optionally access.json, data.crt, data.key and \
         token.key for the data port. Required in a cluster";
    tls_mode: "tls-mode", "KVNODE_TLS_MODE", "tlsMode", "MODE", None, None,
        "Single-node mode only: TLS on the data port, Off, Optional or Required. It is stored in certs/access.json in the data directory, \
         which starts with Optional";
    token_keys: "token-keys", "KVNODE_TOKEN_KEYS", "tokenKeys", "FILE", None, None,
        "JWK set with the public keys that verify tokens. Required in a cluster";
    heartbeat_interval: "heartbeat-interval", "KVNODE_HEARTBEAT_INTERVAL", "heartbeatInterval", "DURATION", Some("75ms"), Some("75ms"),
        "Interval between the leader's heartbeats, at least 10ms";
    election_timeout: "election-timeout", "KVNODE_ELECTION_TIMEOUT", "electionTimeout", "DURATION", Some("900ms"), Some("900ms"),
        "Minimum time without a heartbeat before an election starts, or a third of it if the leader's connections close. At least 6 heartbeat intervals, at most 60s";
    max_batch: "max-batch", "KVNODE_MAX_BATCH", "maxBatch", "COUNT", Some("4096"), Some("4096"),
        "Maximum log entries per disk write or replication message, from 1 to 65536. A message never has more than 1024";
    compress_above: "compress-above", "KVNODE_COMPRESS_ABOVE", "compressAbove", "BYTES", Some("4Ki"), Some("4Ki"),
        "Compress messages between members of at least this size, if that makes them smaller. 0 disables compression";
    memory_limit: "memory-limit", "KVNODE_MEMORY_LIMIT", "memoryLimit", "BYTES", None, None,
        "Memory that sizes the caches and buffers, at least 320Mi. Also accepts 2g, 512MB or 1GiB. Defaults to the container's limit, \
         minus the size of a data directory in memory. Without any limit, the sizes are those of 512Mi";
    disk_reserve: "disk-reserve", "KVNODE_DISK_RESERVE", "diskReserve", "BYTES", None, None,
        "Free disk space below which writes that add data are rejected. Defaults to an eighth of the file system plus the storage \
         engine's working space, capped at 256Mi, or to 5% of the file system if that is more";
    disk_timeout: "disk-timeout", "KVNODE_DISK_TIMEOUT", "diskTimeout", "DURATION", Some("45s"), Some("45s"),
        "Exit if a disk operation hangs for this long, at least 2s. Applies only while another member with a working disk is the leader";
    history_bytes: "history-bytes", "KVNODE_HISTORY_BYTES", "historyBytes", "BYTES", None, None,
        "Maximum size of the change history for GET /changes. 0 keeps only the latest changes, in memory. Defaults to a tenth of the \
         file system, capped at 1Gi";
    history_retention: "history-retention", "KVNODE_HISTORY_RETENTION", "historyRetention", "DURATION", None, None,
        "Time for which this member keeps the change history for GET /changes, at most 168h. Defaults to the cluster's setting (24h \
         unless changed)";
    drain_delay: "drain-delay", "KVNODE_DRAIN_DELAY", "drainDelay", "DURATION", Some("5s"), Some("0s"),
        "Time to keep accepting requests after SIGTERM, so that load balancers can remove this member. At most 30s";
    max_level: "max-level", "KVNODE_MAX_LEVEL", "maxLevel", "LEVEL", None, None,
        "Highest feature level to support, to test a rollback by acting like the previous release. At least 10. Defaults to the newest \
         level";
    hold_level: "hold-level", "KVNODE_HOLD_LEVEL", "holdLevel", "BOOL", Some("false"), Some("false"),
        "Without Kubernetes: prevent the group's feature level from rising above 10 while any voter has this set, so that a rollback \
         stays possible";
    log_level: "log-level", "KVNODE_LOG_LEVEL", "logLevel", "LEVEL", Some("info"), Some("warn"),
        "Log level: trace, debug, info, warn or error. The cluster's settings override it";
    log_format: "log-format", "KVNODE_LOG_FORMAT", "logFormat", "FORMAT", Some("json"), Some("text"),
        "Log format: json or text";
    tenant_metrics: "tenant-metrics", "KVNODE_TENANT_METRICS", "tenantMetrics", "COUNT", Some("0"), Some("0"),
        "Number of busiest tenants that get their own request metrics on /metrics, at most 100. 0 disables per-tenant metrics";
    otlp_endpoint: "otlp-endpoint", "KVNODE_OTLP_ENDPOINT", "otlpEndpoint", "URL", None, None,
        "Base URL (http or https) of an OpenTelemetry collector. It receives the metrics of /metrics except those per tenant, and a span \
         for each request whose traceparent is sampled";
    otlp_ca_file: "otlp-ca-file", "KVNODE_OTLP_CA_FILE", "otlpCaFile", "FILE", None, None,
        "PEM file with the CA certificates to trust for an https --otlp-endpoint, instead of the system's. The container image includes \
         none";
    otlp_headers_file: "otlp-headers-file", "KVNODE_OTLP_HEADERS_FILE", "otlpHeadersFile", "FILE", None, None,
        "File with headers to send to --otlp-endpoint, such as Authorization: one `Name: value` per line";
    members: "members", "KVNODE_MEMBERS", "members", "NAME=HOST:PORT,…", None, None,
        "Without Kubernetes: the names and peer addresses of all 1, 3, 5 or 7 members, including this one";
    bootstrap: "bootstrap", "KVNODE_BOOTSTRAP", "bootstrap", "BOOL", Some("false"), Some("false"),
        "Without Kubernetes: form the group once all of --members report that they are blank. Set this on exactly one member";
    discover: "discover", "KVNODE_DISCOVER", "discover", "HOST:PORT", None, None,
        "DNS name and peer port for finding the group, such as a headless Service. Every address of the name is tried";
    join_token: "join-token", "KVNODE_JOIN_TOKEN", "joinToken", "TOKEN", None, None,
        "Token from `kvnode join-token`. A member with an empty data directory uses it to join the group found through --discover or \
         --members";
    self_replace: "self-replace", "KVNODE_SELF_REPLACE", "selfReplace", "BOOL", Some("false"), Some("false"),
        "Ask the leader to replace this member if its data is damaged or lost. Without this, a quarantined member waits for POST \
         /admin/release";
    tenants: "tenants", "KVNODE_TENANTS", "tenants", "FILE", None, None,
        "Without Kubernetes: YAML file that defines the tenants";
    signing_key: "signing-key", "KVNODE_SIGNING_KEY", "signingKey", "FILE", None, None,
        "Without Kubernetes: private key (Ed25519, PKCS #8 PEM) that signs the tokens for --tenants";
    credentials_dir: "credentials-dir", "KVNODE_CREDENTIALS_DIR", "credentialsDir", "DIR", None, None,
        "Without Kubernetes: directory in which TENANT.token and TENANT.GRANT.token are written for the tenants of --tenants";
}

/// Appends a setting's defaults to its help text.
fn help(text: &str, default: Option<&str>, single_node: Option<&str>) -> String {
    match (default, single_node) {
        (Some(default), Some(single_node)) if default != single_node => format!("{text} [default: {default}; single-node: {single_node}]"),
        (Some(default), _) => format!("{text} [default: {default}]"),
        (None, _) => text.to_owned(),
    }
}

fn source_of(matches: &clap::ArgMatches, id: &str, flag: &str, variable: &str) -> Origin {
    match matches.value_source(id) {
        Some(clap::parser::ValueSource::EnvVariable) => Origin::Variable(variable.to_owned()),
        _ => Origin::Flag(format!("--{flag}")),
    }
}

fn merge(field: &'static str, argument: Option<(String, Origin)>, file: Option<(String, Origin)>) -> Option<RawValue> {
    let (text, origin) = argument.or(file)?;
    Some(RawValue { field, text, origin })
}

fn default_value(field: &'static str, text: Option<&str>) -> Option<RawValue> {
    text.map(|text| RawValue {
        field,
        text: text.to_owned(),
        origin: Origin::Default,
    })
}

/// Returns the value of a required setting. `condition` completes the error message "is required …".
pub(super) fn required(field: &'static str, raw: Option<RawValue>, condition: &'static str) -> Result<RawValue, ConfigError> {
    raw.ok_or_else(|| {
        let spec = TABLE.iter().find(|spec| spec.field == field);
        let spelling = |field_of: fn(&SettingSpec) -> &str| spec.map(field_of).unwrap_or_default().to_owned();
        ConfigError::Missing {
            field,
            flag: spelling(|spec| spec.flag),
            variable: spelling(|spec| spec.variable),
            condition,
        }
    })
}

/// One member of a kvfleet cluster.
#[derive(Parser, Clone, Debug)]
#[command(
    name = "kvnode",
    version,
    about = "One member of a kvfleet cluster: a replicated, multi-tenant key-value store with a REST interface",
    after_help = "Every flag `--a-b` is also a variable KVNODE_A_B and a field `aB` of the --config file, in that order of precedence.\n\
                  Try it: kvnode --dev",
    args_conflicts_with_subcommands = true
)]
pub struct Arguments {
    #[command(subcommand)]
    pub subcommand: Option<Subcommand>,
    /// YAML file with settings.
    #[arg(long, env = "KVNODE_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Print the effective settings with their sources, and exit.
    #[arg(long)]
    pub print_config: bool,
    #[command(flatten)]
    pub settings: Settings,
}

/// Commands other than running a member.
#[derive(clap::Subcommand, Clone, Debug)]
pub enum Subcommand {
    /// Generate the certificates and keys of a cluster without Kubernetes, or add the missing ones to its directory.
    Certs(CertificateArguments),
    /// Generate a single-use token that lets a new member join a group.
    JoinToken(JoinTokenArguments),
    /// Print a stopped member's log as NDJSON, one line per entry. Changes nothing, and prints a damaged log as far as it is readable.
    DumpLog(DumpLogArguments),
    /// Print a tenant's readable records from a stopped or quarantined member, in the format of an export. Changes none of its data.
    Salvage(SalvageArguments),
}

#[derive(Args, Clone, Debug)]
pub struct SalvageArguments {
    /// The member's data directory.
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Name of the tenant.
    #[arg(long, value_name = "NAME")]
    pub tenant: String,
}

#[derive(Args, Clone, Debug)]
pub struct JoinTokenArguments {
    /// ID of the cluster.
    #[arg(long, value_name = "UUID")]
    pub cluster_id: String,
    /// The private key that signs the cluster's tokens (`jwt.pem`).
    #[arg(long, value_name = "FILE")]
    pub signing_key: PathBuf,
    /// Lifetime of the token.
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    pub valid_for: String,
}

#[derive(Args, Clone, Debug)]
pub struct DumpLogArguments {
    /// The member's data directory.
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Index of the first entry to print.
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    pub from: u64,
    /// Index of the last entry to print.
    #[arg(long, value_name = "INDEX", default_value_t = u64::MAX, hide_default_value = true)]
    pub to: u64,
    /// Also print values: text unchanged, anything else in base64.
    #[arg(long)]
    pub values: bool,
}

#[derive(Args, Clone, Debug)]
pub struct CertificateArguments {
    /// Output directory, created if missing. No file is overwritten, and the command fails if none is missing.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// ID of the cluster. If not set, the one in the directory or a new one is used. It is printed.
    #[arg(long, value_name = "UUID")]
    pub cluster_id: Option<String>,
    /// Host name or IP address to include in the certificates of the members and of the data port. May be repeated.
    #[arg(long = "host", value_name = "HOST", default_values = ["localhost", "127.0.0.1"])]
    pub hosts: Vec<String>,
}
