//! The pod of a member. It meets Pod Security "restricted" with a read-only root file system.

use std::{collections::BTreeSet, sync::LazyLock};

use k8s_openapi::{
    api::core::v1::{
        ConfigMapVolumeSource, Container, ContainerPort, EmptyDirVolumeSource, EnvVar, EnvVarSource, HTTPGetAction, KeyToPath,
        LocalObjectReference, ObjectFieldSelector, PodSpec, PodTemplateSpec, Probe, ResourceRequirements, SecretVolumeSource, Volume,
        VolumeMount,
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};
use kvfleet_crds::{
    KvClusterSpec,
    cluster::PROCESS_MEMORY_MIB,
    names::{ANNOTATION_SPEC_HASH, ClusterNames, PORT_ADMIN, PORT_DATA, PORT_HEALTH, PORT_METRICS, PORT_PEER},
};
use serde_json::{Value, json};

use super::{
    inherited,
    paths::{CONFIG_DIR, CONFIG_FILE, DATA_DIR, JWKS, JWT_DIR, TLS_DIR},
    placement, security,
};
use crate::{cluster::validate::Validated, hash};

/// A member that replays a long log is given ten minutes before it is restarted.
const STARTUP_SECONDS: i32 = 600;
/// An earlier default, which the API server has written into the KvClusters of that time. It counts as a default still.
const FORMER_GRACE: i64 = 75;
/// About what an idle member uses. A pod without requests is the first that a node evicts.
const REQUESTS: [(&str, &str); 2] = [("cpu", "20m"), ("memory", "64Mi")];

/// Names what shapes a pod: only when it differs is a pod outdated, and restarted. The rendered template does not count, which another version of
/// the operator may render differently, nor does a default, which another version may add.
pub(super) fn spec_hash(validated: &Validated) -> String {
    let mut shape = shape(&validated.spec);
    leave_out(&mut shape, &DEFAULTS);
    hash::short(json!([validated.image, shape]).to_string().as_bytes())
}

/// The shape of a spec that says nothing about pods.
static DEFAULTS: LazyLock<Value> = LazyLock::new(|| {
    let least = json!({"storage": {"size": "1Gi"}});
    shape(&serde_json::from_value(least).expect("nothing else is required"))
});

/// Takes out what is as in `defaults`.
fn leave_out(value: &mut Value, defaults: &Value) {
    let (Value::Object(members), Value::Object(defaults)) = (value, defaults) else {
        return;
    };
    members.retain(|name, member| {
        let default = defaults.get(name);
        if let Some(default) = default {
            leave_out(member, default);
        }
        let is_empty = member.as_object().is_some_and(serde_json::Map::is_empty);
        !(is_empty || member.is_null() || Some(&*member) == default)
    });
}

fn shape(spec: &KvClusterSpec) -> Value {
    json!({
        "pullSecrets": spec.image.pull_secrets,
        "resources": spec.resources,
        "affinity": spec.affinity,
        "nodeSelector": spec.node_selector,
        "tolerations": spec.tolerations,
        "topologySpreadConstraints": spec.topology_spread_constraints,
        "priorityClassName": spec.priority_class_name,
        "podLabels": spec.pod_labels,
        "podAnnotations": spec.pod_annotations,
        "serviceAccountName": spec.service_account_name,
        "spread": spec.spread,
        // In a list, because `{}` is not the default here.
        "podSecurityContext": spec.pod_security_context.as_slice(),
        "containerSecurityContext": spec.container_security_context,
        "terminationGracePeriodSeconds": Some(spec.termination_grace_period_seconds).filter(|seconds| *seconds != FORMER_GRACE),
        "replication": spec.replication,
        "logFormat": spec.logging.format,
    })
}

pub(super) fn build(validated: &Validated, config_map: &str) -> PodTemplateSpec {
    let spec = &validated.spec;
    let mut labels = spec.pod_labels.clone();
    labels.extend(validated.names.shard_labels(validated.shard));
    let mut annotations = spec.pod_annotations.clone();
    annotations.insert(ANNOTATION_SPEC_HASH.to_owned(), spec_hash(validated));
    let account = spec.service_account_name.clone();
    let mut metadata = ObjectMeta {
        labels: Some(labels),
        annotations: Some(annotations),
        ..ObjectMeta::default()
    };
    inherited::stamp(&mut metadata, &inherited::of_pods(spec));
    PodTemplateSpec {
        metadata: Some(metadata),
        spec: Some(PodSpec {
            service_account_name: Some(account.unwrap_or_else(|| validated.names.service_account())),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            image_pull_secrets: pull_secrets(validated),
            affinity: Some(placement::affinity(validated)),
            node_selector: Some(placement::node_selector(validated)),
            tolerations: (!spec.tolerations.is_empty()).then(|| spec.tolerations.clone()),
            topology_spread_constraints: Some(placement::constraints(validated)),
            priority_class_name: spec.priority_class_name.clone(),
            termination_grace_period_seconds: Some(spec.termination_grace_period_seconds),
            security_context: Some(security::pod(spec)),
            containers: vec![container(validated)],
            volumes: Some(volumes(validated, config_map)),
            ..PodSpec::default()
        }),
    }
}

/// Each once: server-side apply refuses a list with a name twice.
fn pull_secrets(validated: &Validated) -> Option<Vec<LocalObjectReference>> {
    let own = validated.spec.image.pull_secrets.iter().map(|secret| &secret.name);
    let mut seen = BTreeSet::new();
    let names = own.chain(&validated.operator_pull_secrets).filter(|name| seen.insert(*name));
    let secrets: Vec<_> = names.map(|name| LocalObjectReference { name: name.clone() }).collect();
    (!secrets.is_empty()).then_some(secrets)
}

fn container(validated: &Validated) -> Container {
    let names = &validated.names;
    let port = |name: &str, number: u16| ContainerPort {
        name: Some(name.to_owned()),
        container_port: i32::from(number),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    };
    let mount = |name: &str, path: &str, read_only: bool| VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    };
    let advertise = names.pod_host(&validated.namespace, "$(KVNODE_NAME)");
    Container {
        name: "kvnode".to_owned(),
        image: Some(validated.image.clone()),
        image_pull_policy: Some(validated.image_pull_policy.clone()),
        args: Some(vec!["--config".to_owned(), format!("{CONFIG_DIR}/{}", CONFIG_FILE)]),
        env: Some(vec![
            EnvVar {
                name: "KVNODE_NAME".to_owned(),
                value_from: Some(EnvVarSource {
                    field_ref: Some(ObjectFieldSelector {
                        api_version: Some("v1".to_owned()),
                        field_path: "metadata.name".to_owned(),
                    }),
                    ..EnvVarSource::default()
                }),
                value: None,
            },
            EnvVar {
                name: "KVNODE_PEER_ADVERTISE".to_owned(),
                value: Some(format!("{advertise}:{PORT_PEER}")),
                value_from: None,
            },
        ]),
        ports: Some(vec![
            port("data", PORT_DATA),
            port("health", PORT_HEALTH),
            port("metrics", PORT_METRICS),
            port("admin", PORT_ADMIN),
            port("peer", PORT_PEER),
        ]),
        startup_probe: Some(probe("/startupz", 1, STARTUP_SECONDS, 2)),
        readiness_probe: Some(probe("/readyz", 1, 2, 1)),
        liveness_probe: Some(probe("/livez", 10, 3, 5)),
        resources: resources(validated),
        security_context: Some(security::container(&validated.spec)),
        volume_mounts: Some(vec![
            mount("config", CONFIG_DIR, true),
            mount("peer-tls", TLS_DIR, true),
            mount("jwt", JWT_DIR, true),
            mount(ClusterNames::claim_template(), DATA_DIR, false),
        ]),
        ..Container::default()
    }
}

/// Data in memory counts to the pod's. A pod that asked for nothing would be put where there is no room for it, and would be the first that a
/// node short of memory ends.
fn resources(validated: &Validated) -> Option<ResourceRequirements> {
    let mut resources = validated.spec.resources.clone();
    let is_stated = [&resources.requests, &resources.limits]
        .iter()
        .any(|amounts| amounts.contains_key("memory"));
    if validated.spec.storage.is_in_memory() && !is_stated {
        let bytes = validated.storage_bytes.saturating_add(PROCESS_MEMORY_MIB << 20);
        resources.requests.insert("memory".to_owned(), Quantity(bytes.to_string()));
    }
    // Beside a limit Kubernetes makes the request equal to it.
    for (name, amount) in REQUESTS.into_iter().filter(|(name, _)| !resources.limits.contains_key(*name)) {
        resources
            .requests
            .entry(name.to_owned())
            .or_insert_with(|| Quantity(amount.to_owned()));
    }
    resources.to_requirements()
}

fn probe(path: &str, period_seconds: i32, failure_threshold: i32, timeout_seconds: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("health".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_seconds),
        failure_threshold: Some(failure_threshold),
        timeout_seconds: Some(timeout_seconds),
        ..Probe::default()
    }
}

fn volumes(validated: &Validated, config_map: &str) -> Vec<Volume> {
    let names = &validated.names;
    let secret = |name: &str, secret_name: String, keys: &[&str]| Volume {
        name: name.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret_name),
            default_mode: Some(security::secret_mode(&validated.spec)),
            items: (!keys.is_empty()).then(|| {
                keys.iter()
                    .map(|key| KeyToPath {
                        key: (*key).to_owned(),
                        path: (*key).to_owned(),
                        mode: None,
                    })
                    .collect()
            }),
            optional: None,
        }),
        ..Volume::default()
    };
    // Where there is none, the StatefulSet adds that of the claim.
    let data = validated.spec.storage.is_in_memory().then(|| Volume {
        name: ClusterNames::claim_template().to_owned(),
        empty_dir: Some(EmptyDirVolumeSource {
            medium: Some("Memory".to_owned()),
            size_limit: Some(Quantity(validated.spec.storage.size.as_str().to_owned())),
        }),
        ..Volume::default()
    });
    let files = [
        Volume {
            name: "config".to_owned(),
            config_map: Some(ConfigMapVolumeSource {
                name: config_map.to_owned(),
                ..ConfigMapVolumeSource::default()
            }),
            ..Volume::default()
        },
        // Whole: a rebuild adds its fence.
        secret("peer-tls", names.peer_tls_secret(), &[]),
        // The private key beside it is not for members.
        secret("jwt", names.jwt_secret(), &[JWKS]),
    ];
    files.into_iter().chain(data).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A later release adds a field with a default: no pod is restarted because of it.
    #[test]
    fn what_is_as_by_default_does_not_count() {
        let defaults = json!({"a": 1, "deep": {"b": 2, "new": 3}, "list": []});
        let mut value = json!({"a": 1, "deep": {"b": 5, "new": 3}, "list": [], "none": null});
        leave_out(&mut value, &defaults);
        assert_eq!(value, json!({"deep": {"b": 5}}));
        let mut plain = defaults.clone();
        leave_out(&mut plain, &defaults);
        assert_eq!(plain, json!({}));
    }
}
