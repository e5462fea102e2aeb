//! Builds the ConfigMap with the members' `node.yaml`. It is immutable and named by its content, because an in-place edit would reach
//! whichever pod crashes next.
//!
//! The log level is omitted: it is replicated through the Raft log, and changing it restarts no pod. The listen addresses are omitted too:
//! a member defaults to the pod's ports, in the IP families that its version supports. An older member fails on `[::]` without IPv6.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ConfigMap;
use kvfleet_crds::cluster::{LogFormat, Replication};
use serde::Serialize;

use super::{metadata::metadata, otlp::SecretFile};
use crate::{cluster::validate::Validated, hash};

// Paths in a member's container, shared by the configuration file and the pod's mounts.
pub(super) const CONFIG_DIR: &str = "/etc/kvnode";
/// The name of the configuration file, and its key in the ConfigMap.
pub(super) const CONFIG_FILE: &str = "node.yaml";
pub(super) const DATA_DIR: &str = "/var/lib/kvnode";
pub(super) const TLS_DIR: &str = "/etc/kvnode-tls";
pub(super) const JWT_DIR: &str = "/etc/kvnode-jwt";
pub(super) const JWKS: &str = "jwks.json";

/// The member's configuration file. It is written as JSON, which is valid YAML.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeConfig<'a> {
    cluster_id: &'a str,
    shard: u32,
    data_dir: &'static str,
    tls_dir: &'static str,
    token_keys: String,
    #[serde(flatten)]
    replication: &'a Replication,
    log_format: LogFormat,
    #[serde(skip_serializing_if = "Option::is_none")]
    otlp_endpoint: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    otlp_ca_file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    otlp_headers_file: Option<String>,
}

pub(super) fn build(validated: &Validated) -> ConfigMap {
    let file = NodeConfig {
        cluster_id: &validated.cluster_id,
        shard: validated.shard,
        data_dir: DATA_DIR,
        tls_dir: TLS_DIR,
        token_keys: format!("{}/{}", JWT_DIR, JWKS),
        replication: &validated.spec.replication,
        log_format: validated.spec.logging.format,
        otlp_endpoint: validated.spec.otlp.as_ref().map(|otlp| otlp.endpoint.as_str()),
        otlp_ca_file: SecretFile::ca(&validated.spec).map(|file| file.path()),
        otlp_headers_file: SecretFile::headers(&validated.spec).map(|file| file.path()),
    };
    let text = serde_json::to_string_pretty(&file).expect("a struct of strings and numbers always serializes to JSON");
    ConfigMap {
        metadata: metadata(
            validated,
            validated.names.config_map(&hash::short(text.as_bytes())),
            // Shard 0 keeps the labels that earlier operator releases set.
            match validated.shard {
                0 => validated.names.labels(),
                shard => validated.names.shard_labels(shard),
            },
        ),
        data: Some(BTreeMap::from([(CONFIG_FILE.to_owned(), text)])),
        immutable: Some(true),
        ..ConfigMap::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{
        fixtures::{config, observed},
        validate::validate,
    };

    /// After an operator upgrade, a lost pod is recreated with this file and its old image, which exits on an unknown key. Omit a new key
    /// unless the spec sets it, or pass it as an environment variable.
    #[test]
    fn default_config_has_only_keys_that_previous_release_reads() {
        let supported = "clusterId shard dataDir listen healthListen metricsListen adminListen peerListen tlsDir tokenKeys heartbeatInterval \
                     electionTimeout maxBatch compressAbove logFormat";
        let built = build(&validate(&observed("{storage: {size: 1Gi}}"), &config()).unwrap());
        let file: BTreeMap<String, serde_json::Value> = serde_json::from_str(&built.data.unwrap()[CONFIG_FILE]).unwrap();
        for key in file.keys() {
            assert!(supported.split(' ').any(|supported| supported == key), "{key}");
        }
    }

    #[test]
    fn only_fractions_and_days_are_rewritten_for_older_members() {
        let built = |replication: &str| {
            let spec = format!("{{storage: {{size: 1Gi}}, replication: {{{replication}}}}}");
            let validated = validate(&observed(&spec), &config()).unwrap();
            let text = build(&validated).data.unwrap().remove(CONFIG_FILE).unwrap();
            (text, super::super::build(&validated).spec_hash)
        };
        assert_eq!(
            built("heartbeatInterval: 0.25s, electionTimeout: 0.0005d, compressAbove: 1.5Mi"),
            built("heartbeatInterval: 250ms, electionTimeout: 43200ms, compressAbove: 1536Ki")
        );
        assert_eq!(built("heartbeatInterval: 0.075s"), built(""));
        let (text, _) = built("heartbeatInterval: 1000ms, electionTimeout: 0m60s, compressAbove: 1024Ki");
        assert!(["1000ms", "0m60s", "1024Ki"].iter().all(|written| text.contains(written)), "{text}");
    }
}
