//! Builds a member's pod template. It meets the Pod Security Standard "restricted", and has a read-only root file system.

use std::collections::BTreeSet;

use k8s_openapi::{
    api::core::v1::{
        ConfigMapVolumeSource, Container, ContainerPort, EmptyDirVolumeSource, EnvVar, EnvVarSource, HTTPGetAction, KeyToPath,
        LocalObjectReference, ObjectFieldSelector, PodSpec, PodTemplateSpec, Probe, SecretVolumeSource, Volume, VolumeMount,
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};
use kvfleet_crds::{
    KvClusterSpec,
    names::{ANNOTATION_SPEC_HASH, ClusterNames, PORT_ADMIN, PORT_DATA, PORT_HEALTH, PORT_METRICS, PORT_PEER, PORT_REDIS},
};

use super::{
    config_map::{CONFIG_DIR, CONFIG_FILE, DATA_DIR, JWKS, JWT_DIR, TLS_DIR},
    inherited, otlp, placement, security,
};
use crate::cluster::{
    notation,
    observe::{
        pod_defaults,
        pods::{ANNOTATION_AMOUNTS, ANNOTATION_IMAGE},
    },
    resources,
    spec_hash::spec_hash,
    validate::Validated,
};

/// Startup probe budget. A member may need this long to replay a long log or to migrate its data.
const STARTUP_SECONDS: i32 = 3_600;
/// Liveness probe budget. A member that does not respond is usually starved of CPU time, which a restart makes worse.
const LIVENESS_SECONDS: i32 = 300;

/// Builds the fields that all pods of a cluster share, so that a platform that admits the members also admits the kvbackup pods.
pub fn shared_spec(spec: &KvClusterSpec, names: &ClusterNames, operator_pull_secrets: &[String]) -> PodSpec {
    PodSpec {
        service_account_name: Some(spec.service_account_name.clone().unwrap_or_else(|| names.service_account())),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        image_pull_secrets: pull_secrets(spec, operator_pull_secrets),
        affinity: placement::node_affinity(spec),
        node_selector: Some(placement::on_linux(&spec.node_selector)),
        tolerations: (!spec.tolerations.is_empty()).then(|| spec.tolerations.clone()),
        priority_class_name: spec.priority_class_name.clone(),
        runtime_class_name: spec.runtime_class_name.clone(),
        scheduler_name: spec.scheduler_name.clone(),
        security_context: Some(security::pod(spec)),
        ..PodSpec::default()
    }
}

pub(super) fn build(validated: &Validated, config_map: &str) -> PodTemplateSpec {
    let spec = &validated.spec;
    let mut labels = spec.pod_labels.clone();
    labels.extend(validated.names.shard_labels(validated.shard));
    let mut annotations = spec.pod_annotations.clone();
    annotations.insert(ANNOTATION_SPEC_HASH.to_owned(), spec_hash(spec, &validated.image));
    annotations.insert(ANNOTATION_IMAGE.to_owned(), validated.image.clone());
    annotations.extend(notation::record(spec).map(|amounts| (ANNOTATION_AMOUNTS.to_owned(), amounts)));
    annotations.extend(pod_defaults::annotation(validated.pod_defaults));
    let mut metadata = ObjectMeta {
        labels: Some(labels),
        annotations: Some(annotations),
        ..ObjectMeta::default()
    };
    inherited::apply_to(&mut metadata, &inherited::for_pods(spec));
    PodTemplateSpec {
        metadata: Some(metadata),
        spec: Some(PodSpec {
            affinity: Some(placement::affinity(validated)),
            topology_spread_constraints: Some(placement::constraints(validated)),
            priority_class_name: spec
                .priority_class_name
                .clone()
                .or_else(|| validated.default_priority_class.clone()),
            termination_grace_period_seconds: Some(spec.termination_grace_period_seconds),
            containers: vec![container(validated)],
            volumes: Some(volumes(validated, config_map)),
            ..shared_spec(spec, &validated.names, &validated.operator_pull_secrets)
        }),
    }
}

/// Removes duplicates, because server-side apply rejects a list with a repeated name.
fn pull_secrets(spec: &KvClusterSpec, of_operator: &[String]) -> Option<Vec<LocalObjectReference>> {
    let own = spec.image.pull_secrets.iter().map(|secret| &secret.name);
    let mut seen = BTreeSet::new();
    let names = own.chain(of_operator).filter(|name| seen.insert(*name));
    let secrets: Vec<_> = names.map(|name| LocalObjectReference { name: name.clone() }).collect();
    (!secrets.is_empty()).then_some(secrets)
}

fn environment(validated: &Validated) -> Vec<EnvVar> {
    let variable = |name: &str, value: String| EnvVar {
        name: name.to_owned(),
        value: Some(value),
        value_from: None,
    };
    let advertise = validated.names.pod_host(&validated.namespace, "$(KVNODE_NAME)");
    let mut variables = vec![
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
        variable("KVNODE_PEER_ADVERTISE", format!("{advertise}:{PORT_PEER}")),
    ];
    // Earlier releases ignore an unknown variable, but exit on an unknown key in the configuration file.
    let tenant_metrics = validated.spec.monitoring.tenant_metrics;
    variables.extend((tenant_metrics > 0).then(|| variable("KVNODE_TENANT_METRICS", tenant_metrics.to_string())));
    let redis = &validated.spec.redis;
    if redis.enabled {
        variables.push(variable("KVNODE_REDIS_LISTEN", format!("[::]:{PORT_REDIS}")));
        variables.push(variable("KVNODE_REDIS_SCRIPTS", redis.scripts.to_string()));
        if let Some(size) = &redis.page_above {
            variables.push(variable("KVNODE_REDIS_PAGE_ABOVE", size.as_str().to_owned()));
        }
        if let Some(patterns) = &redis.worker_keys {
            // Kubernetes expands `$(NAME)`, and an empty variable would select the default.
            variables.push(variable("KVNODE_REDIS_WORKER_KEYS", patterns.join(",").replace('$', "$$") + ","));
        }
    }
    variables
}

fn container(validated: &Validated) -> Container {
    let port = |name: &str, number: u16| ContainerPort {
        name: Some(name.to_owned()),
        container_port: i32::from(number),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    };
    let mut ports = vec![
        port("data", PORT_DATA),
        port("health", PORT_HEALTH),
        port("metrics", PORT_METRICS),
        port("admin", PORT_ADMIN),
        port("peer", PORT_PEER),
    ];
    ports.extend(validated.spec.redis.enabled.then(|| port("redis", PORT_REDIS)));

    let mount = |name: &str, path: &str, read_only: bool| VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    };
    let mounts = [
        mount("config", CONFIG_DIR, true),
        mount("peer-tls", TLS_DIR, true),
        mount("jwt", JWT_DIR, true),
        mount(ClusterNames::claim_template(), DATA_DIR, false),
    ];

    Container {
        name: "kvnode".to_owned(),
        image: Some(validated.image.clone()),
        image_pull_policy: Some(validated.image_pull_policy.clone()),
        args: Some(vec!["--config".to_owned(), format!("{CONFIG_DIR}/{}", CONFIG_FILE)]),
        env: Some(environment(validated)),
        ports: Some(ports),
        startup_probe: Some(probe("/startupz", 1, STARTUP_SECONDS, 2)),
        readiness_probe: Some(probe("/readyz", 1, 3, 3)),
        liveness_probe: Some(probe("/livez", 10, LIVENESS_SECONDS / 10, 5)),
        resources: resources::fitted(&validated.spec, validated.pod_defaults, &validated.limit_ranges).to_requirements(),
        security_context: Some(security::container(&validated.spec)),
        volume_mounts: Some(mounts.into_iter().chain(otlp::mounts(&validated.spec)).collect()),
        ..Container::default()
    }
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
    // With persistent storage, the StatefulSet adds the data volume from its PVC template.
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
        // Mount all keys, because a rebuild adds a fence file.
        secret("peer-tls", names.peer_tls_secret(), &[]),
        // Mount only the public keys: members must not see the signing key.
        secret("jwt", names.jwt_secret(), &[JWKS]),
    ];
    files.into_iter().chain(data).chain(otlp::volumes(&validated.spec)).collect()
}
