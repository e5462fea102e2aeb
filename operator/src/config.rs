//! Command-line flags of the operator, their environment variables, and the validated [`Config`].

use std::{net::SocketAddr, ops::RangeInclusive, time::Duration};

use clap::{ArgAction, Args, Parser, Subcommand, ValueEnum};
use hyper::http::uri::Authority;

/// Allowed range of the Lease duration.
pub const LEASE_SECONDS: RangeInclusive<u64> = 2..=300;

#[derive(Debug, Parser)]
#[command(name = "kvfleet-operator", version, about = "Reconciles the custom resources of kvfleet")]
pub struct Arguments {
    #[command(flatten)]
    pub common: CommonArguments,
    /// Flags of `run`. They are declared here because `run` is the default command and may be omitted.
    #[command(flatten)]
    pub run: RunArguments,
    #[command(subcommand)]
    pub command: Option<Command>,
}

#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Reconcile until stopped (the default).
    Run,
    /// Fail unless the CustomResourceDefinitions have every field of this version.
    CheckDefinitions,
    /// Fail unless the CRDs are up to date, KvClusters and Tenants can be read, and a replica is active. Takes the flags of `run`.
    Check,
    /// Remove the finalizer `kvfleet.dev/tenant-data` from every Tenant and exit. Used when the operator is uninstalled.
    LiftFinalizers {
        /// The Indexed Job that runs this command, in the pod's namespace. It is completed afterwards, even if its pod has a sidecar.
        #[arg(long, env = "KVFLEET_HOOK_JOB", hide = true)]
        job: Option<String>,
    },
    /// Copy TCP connections to the data port of a cluster. The chart runs it for each entry of `relays`.
    Relay {
        /// The host and the port of the cluster's Service.
        #[arg(long)]
        to: String,
        /// The address to listen on. A port-forward connects to loopback.
        #[arg(long, default_value = "127.0.0.1:8080")]
        listen: SocketAddr,
    },
    /// Print the steps that applying a KvCluster would cause. Uses your kubeconfig, and changes nothing.
    Plan {
        /// The manifest; `-` for standard input.
        #[arg(short, long)]
        filename: std::path::PathBuf,
        /// The namespace, if the manifest sets none. Default: the kubeconfig's namespace.
        #[arg(short, long)]
        namespace: Option<String>,
    },
}

/// Flags shared by all commands.
#[derive(Clone, Debug, Args)]
pub struct CommonArguments {
    /// The namespaces to watch. Default: all.
    #[arg(long, env = "KVFLEET_WATCH_NAMESPACES", value_delimiter = ',', global = true)]
    pub watch_namespaces: Vec<String>,
    /// The minimum log level.
    #[arg(long, env = "KVFLEET_LOG_LEVEL", value_enum, default_value_t = LogLevel::Info, global = true)]
    pub log_level: LogLevel,
    /// The log format.
    #[arg(long, env = "KVFLEET_LOG_FORMAT", value_enum, default_value_t = LogFormat::Json, global = true)]
    pub log_format: LogFormat,
}

/// Flags of `run`.
#[derive(Clone, Debug, Args)]
pub struct RunArguments {
    /// The default member image, as `repository:tag` or `repository:tag@digest`.
    #[arg(long, env = "KVFLEET_NODE_IMAGE")]
    pub node_image: Option<String>,
    /// The pull policy of the member image: Always, IfNotPresent or Never.
    #[arg(long, env = "KVFLEET_NODE_IMAGE_PULL_POLICY", default_value = "IfNotPresent")]
    pub node_image_pull_policy: String,
    /// Pull secrets of all members: names of Secrets in the namespace of each KvCluster.
    #[arg(long, env = "KVFLEET_NODE_IMAGE_PULL_SECRETS", value_delimiter = ',')]
    pub node_image_pull_secrets: Vec<String>,
    /// The architectures that the image is built for, such as amd64. Members are scheduled only on these. Default: all.
    #[arg(long, env = "KVFLEET_NODE_IMAGE_ARCHITECTURES", value_delimiter = ',')]
    pub node_image_architectures: Vec<String>,
    /// The PriorityClass of members whose KvCluster names none. It must exist. Default: none.
    #[arg(long, env = "KVFLEET_NODE_PRIORITY_CLASS")]
    pub node_priority_class: Option<String>,
    /// The default image of the pods that run kvbackup. It shares the pull policy, pull secrets and architectures of the member image.
    #[arg(long, env = "KVFLEET_BACKUP_IMAGE")]
    pub backup_image: Option<String>,
    /// The namespace that the operator runs in.
    #[arg(long, env = "KVFLEET_NAMESPACE")]
    pub namespace: Option<String>,
    /// The operator's own ServiceAccount.
    #[arg(long, env = "KVFLEET_SERVICE_ACCOUNT")]
    pub service_account: Option<String>,
    /// The name of this replica.
    #[arg(long, env = "POD_NAME")]
    pub pod_name: Option<String>,
    /// The name of the Lease used for leader election.
    #[arg(long, env = "KVFLEET_LEASE_NAME", default_value = "kvfleet")]
    pub lease_name: String,
    /// The listen address for `/livez` and `/readyz`. Without IPv6, the default falls back to IPv4.
    #[arg(long, env = "KVFLEET_HEALTH_LISTEN", default_value = "[::]:8081")]
    pub health_listen: SocketAddr,
    /// The listen address for `/metrics`.
    #[arg(long, env = "KVFLEET_METRICS_LISTEN", default_value = "[::]:8080")]
    pub metrics_listen: SocketAddr,
    /// Whether to export the usage and limits of each Tenant as metrics.
    #[arg(long, env = "KVFLEET_TENANT_METRICS", default_value_t = true, action = ArgAction::Set, value_parser = kvfleet_units::boolean::parse)]
    pub tenant_metrics: bool,
    /// The time that a standby waits after the active replica stops renewing the Lease.
    #[arg(long, env = "KVFLEET_LEASE_DURATION", default_value = "12s", value_parser = lease_duration)]
    pub lease_duration: Duration,
    /// The maximum number of concurrent reconciles for each kind.
    #[arg(long, env = "KVFLEET_MAX_CONCURRENT_RECONCILES", default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..))]
    pub max_concurrent_reconciles: u16,
    /// The hosts from which the keys of OIDC issuers may be fetched, as `host` (port 443) or `host:port`. Default: none.
    #[arg(long, env = "KVFLEET_OIDC_ALLOWED_HOSTS", value_delimiter = ',')]
    pub oidc_allowed_hosts: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogLevel {
    /// All messages.
    Trace,
    /// Details for troubleshooting.
    Debug,
    /// State changes.
    Info,
    /// Problems that may need attention.
    Warn,
    /// Failures.
    Error,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    /// Human-readable text.
    Text,
}

/// Validated configuration of `run`.
#[derive(Clone, Debug)]
pub struct Config {
    /// The default member image, without its tag.
    pub node_image_repository: String,
    /// The tag of the default image, followed by `@digest` if it has one.
    pub node_image_tag: String,
    pub node_image_pull_policy: String,
    pub node_image_pull_secrets: Vec<String>,
    /// The architectures that the image is built for. Empty means all.
    pub node_image_architectures: Vec<String>,
    /// The default PriorityClass of members.
    pub node_priority_class: Option<String>,
    /// The default kvbackup image.
    pub backup_image: Option<String>,
    /// The operator's own namespace.
    pub namespace: String,
    /// The operator's own ServiceAccount, the subject of the RoleBindings.
    pub service_account: String,
    /// The name of this replica, used as the Lease holder and as the reporting instance of events.
    pub pod_name: String,
    pub lease_name: String,
    /// The namespaces to watch. Empty means all.
    pub watch_namespaces: Vec<String>,
    pub health_listen: SocketAddr,
    pub metrics_listen: SocketAddr,
    pub tenant_metrics: bool,
    /// Always a whole number of seconds.
    pub lease_duration: Duration,
    /// The limit applies to each kind separately.
    pub max_concurrent_reconciles: u16,
    /// Entries of the form `host:port`, in lower case.
    pub oidc_allowed_hosts: Vec<String>,
}

/// A missing or invalid flag.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("{flag} is missing: pass it, or set {variable}")]
    Missing { flag: &'static str, variable: &'static str },
    #[error("{flag} is `{value}`: {remedy}")]
    Invalid {
        flag: &'static str,
        value: String,
        remedy: &'static str,
    },
}

impl Config {
    /// Placeholder for the repository and tag of the default image when `plan` runs without `--node-image`.
    pub const UNKNOWN: &str = "(default)";

    /// Builds the configuration for `plan`, which runs outside the operator's pod and does not need the operator's identity.
    pub fn for_preview(common: CommonArguments, mut arguments: RunArguments) -> Result<Self, ConfigError> {
        arguments.node_image.get_or_insert_with(|| format!("{0}:{0}", Self::UNKNOWN));
        for unused in [&mut arguments.namespace, &mut arguments.service_account, &mut arguments.pod_name] {
            *unused = Some(Self::UNKNOWN.to_owned());
        }
        Self::new(common, arguments)
    }

    /// Validates the flags of `run`.
    pub fn new(common: CommonArguments, arguments: RunArguments) -> Result<Self, ConfigError> {
        let CommonArguments {
            watch_namespaces,
            log_level: _,
            log_format: _,
        } = common;
        let RunArguments {
            node_image,
            node_image_pull_policy,
            node_image_pull_secrets,
            node_image_architectures,
            node_priority_class,
            backup_image,
            namespace,
            service_account,
            pod_name,
            lease_name,
            health_listen,
            metrics_listen,
            tenant_metrics,
            lease_duration,
            max_concurrent_reconciles,
            oidc_allowed_hosts,
        } = arguments;

        let node_image = required(node_image, "--node-image", "KVFLEET_NODE_IMAGE")?;
        let (node_image_repository, version) = split_image(&node_image);
        let node_image_tag = match version.strip_prefix(':') {
            Some(tag) if !node_image_repository.is_empty() && !tag.is_empty() && !tag.starts_with('@') => tag,
            _ => {
                return Err(ConfigError::Invalid {
                    flag: "--node-image",
                    value: node_image,
                    remedy: "specify a repository and a tag, such as example.org/kvnode:1.2.3",
                });
            }
        };
        if !["Always", "IfNotPresent", "Never"].contains(&node_image_pull_policy.as_str()) {
            return Err(ConfigError::Invalid {
                flag: "--node-image-pull-policy",
                value: node_image_pull_policy,
                remedy: "use Always, IfNotPresent or Never",
            });
        }

        Ok(Config {
            node_image_repository: node_image_repository.to_owned(),
            node_image_tag: node_image_tag.to_owned(),
            node_image_pull_policy,
            node_image_pull_secrets,
            node_image_architectures,
            node_priority_class: node_priority_class.filter(|class| !class.is_empty()),
            backup_image: backup_image.filter(|image| !image.is_empty()),
            namespace: required(namespace, "--namespace", "KVFLEET_NAMESPACE")?,
            service_account: required(service_account, "--service-account", "KVFLEET_SERVICE_ACCOUNT")?,
            pod_name: required(pod_name, "--pod-name", "POD_NAME")?,
            lease_name,
            watch_namespaces: watch_namespaces.into_iter().filter(|namespace| !namespace.is_empty()).collect(),
            health_listen,
            metrics_listen,
            tenant_metrics,
            lease_duration,
            max_concurrent_reconciles,
            oidc_allowed_hosts: allowed_hosts(&oidc_allowed_hosts)?,
        })
    }
}

/// Splits an image into its repository and the rest: `:tag`, `@digest`, both or nothing.
pub fn split_image(image: &str) -> (&str, &str) {
    // Search only the last path segment, because a registry port also has a colon.
    let name = image.rsplit('/').next().unwrap_or(image);
    let version = name.find([':', '@']).map_or(0, |index| name.len() - index);
    image.split_at(image.len() - version)
}

/// Converts each entry to `host:port` in lower case, and skips empty ones.
fn allowed_hosts(entries: &[String]) -> Result<Vec<String>, ConfigError> {
    let normalize = |entry: &str| {
        let authority = entry.parse::<Authority>().ok()?;
        if entry.contains(['@', '*']) || authority.host().is_empty() {
            return None;
        }
        let port = if authority.host() == entry { 443 } else { authority.port_u16()? };
        Some(format!("{}:{port}", authority.host().to_ascii_lowercase()))
    };
    let entries = entries.iter().map(|entry| entry.trim()).filter(|entry| !entry.is_empty());
    entries
        .map(|entry| {
            normalize(entry).ok_or_else(|| ConfigError::Invalid {
                flag: "--oidc-allowed-hosts",
                value: entry.to_owned(),
                remedy: "give a host and optionally a port, without scheme, path or wildcard, such as id.example.org:8443",
            })
        })
        .collect()
}

fn lease_duration(text: &str) -> Result<Duration, String> {
    let is_valid = |duration: &Duration| duration.subsec_nanos() == 0 && LEASE_SECONDS.contains(&duration.as_secs());
    let duration = kvfleet_units::duration::parse(text).ok().filter(is_valid);
    duration.ok_or_else(|| format!("use whole seconds from {}s to {}s", LEASE_SECONDS.start(), LEASE_SECONDS.end()))
}

fn required(value: Option<String>, flag: &'static str, variable: &'static str) -> Result<String, ConfigError> {
    value
        .filter(|value| !value.is_empty())
        .ok_or(ConfigError::Missing { flag, variable })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(flags: &[&str]) -> Result<Config, ConfigError> {
        let base_flags = ["kvfleet-operator", "--namespace", "a", "--service-account", "b", "--pod-name", "c"];
        let arguments = Arguments::try_parse_from(base_flags.iter().chain(flags)).unwrap();
        Config::new(arguments.common, arguments.run)
    }

    #[test]
    fn node_image_with_registry_port_is_split() {
        let config = parse(&["--node-image", "localhost:5000/team/kvnode:1.2"]).unwrap();
        assert_eq!(
            (config.node_image_repository.as_str(), config.node_image_tag.as_str()),
            ("localhost:5000/team/kvnode", "1.2")
        );
        let pinned = parse(&["--node-image", "localhost:5000/kvnode:1.2@sha256:ab"]).unwrap();
        assert_eq!(pinned.node_image_tag, "1.2@sha256:ab");
    }

    #[test]
    fn invalid_value_error_names_the_flag() {
        for (flags, text) in [
            (
                &["--node-image", "localhost:5000/kvnode"][..],
                "--node-image is `localhost:5000/kvnode`",
            ),
            (
                &["--node-image", "kvnode:1", "--node-image-pull-policy", "Maybe"][..],
                "--node-image-pull-policy",
            ),
        ] {
            let error = parse(flags).unwrap_err().to_string();
            assert!(error.starts_with(text), "{error}");
        }
    }

    #[test]
    fn allowed_hosts_are_normalized_and_urls_are_rejected() {
        let hosts = |list| parse(&["--node-image", "kvnode:1", "--oidc-allowed-hosts", list]).map(|config| config.oidc_allowed_hosts);
        let expected = ["id.example.org:443", "dex.auth.svc:5556", "[::1]:443"];
        assert_eq!(hosts("ID.example.org, dex.auth.svc:5556,[::1],").unwrap(), expected);
        for entry in [
            "https://id.example.org",
            "id.example.org/realm",
            "*.example.org",
            "a@b",
            "a:99999",
            ":443",
        ] {
            assert!(hosts(entry).unwrap_err().to_string().starts_with("--oidc-allowed-hosts"), "{entry}");
        }
    }

    #[test]
    fn flags_accept_shared_boolean_and_duration_syntax() {
        let config = parse(&["--node-image", "kvnode:1", "--tenant-metrics", "False", "--lease-duration", "1.5m"]).unwrap();
        assert_eq!((config.tenant_metrics, config.lease_duration), (false, Duration::from_secs(90)));
    }
}
