//! Builds the pod template of kvbackup. It meets the Pod Security Standard "restricted", and has a read-only root file system.
//!
//! The author of the resource chooses the image and the names of the Secrets. So the pod gets only fixed keys of those Secrets, and never
//! an API token: the platforms that offer workload identity inject a token with their own audience.

use k8s_openapi::{
    api::core::v1::{
        ConfigMapVolumeSource, Container, ContainerPort, EmptyDirVolumeSource, EnvVar, EnvVarSource, HTTPGetAction, KeyToPath,
        ObjectFieldSelector, PersistentVolumeClaimVolumeSource, PodSpec, PodTemplateSpec, Probe, SecretVolumeSource, Volume, VolumeMount,
    },
    apimachinery::pkg::{apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};
use kvfleet_api::backup::{STATUS_PATH, STATUS_PORT};
use kvfleet_crds::{
    backup::IDENTITY_KEY,
    names::{ANNOTATION_SPEC_HASH, BACKUP_APPLICATION, LABEL_CLUSTER_ID, PORT_ADMIN},
};

use super::{
    bucket::{self, Bucket},
    inherit, resources,
    workload::{Component, Workload},
};
use crate::{cluster::objects::security, error::Error, hash};

const REPOSITORY_DIR: &str = "/repository";
const CERTS_DIR: &str = "/etc/kvbackup/certs";
const IDENTITY_DIR: &str = "/etc/kvbackup/identity";
const CA_DIR: &str = "/etc/kvbackup/s3";
const CA_FILE: &str = "ca.crt";
/// The kubelet copies this file into the container's status.
const REPORT_FILE: &str = "/dev/termination-log";
/// Lets a restore or a drill wait for the network, which an injected proxy may provide only after kvbackup has started.
const STARTUP_WAIT: (&str, &str) = ("KVBACKUP_STARTUP_WAIT", "30s");

/// The arguments, environment and volumes of the container.
#[derive(Default)]
struct Inputs {
    args: Vec<String>,
    env: Vec<EnvVar>,
    volumes: Vec<Volume>,
    mounts: Vec<VolumeMount>,
}

/// Builds the template. The subcommand and the repository, identity, member and status flags follow from `workload`. `flags` are appended.
///
/// # Errors
/// See [`Workload::image`].
pub fn template(workload: &Workload, flags: Vec<String>) -> Result<PodTemplateSpec, Error> {
    let cluster = &workload.cluster.spec;
    let image = workload.image()?;
    let mut inputs = Inputs::of(workload);
    inputs.args.extend(flags);
    let container = Container {
        name: BACKUP_APPLICATION.to_owned(),
        image: Some(image.to_owned()),
        image_pull_policy: Some(workload.config.node_image_pull_policy.clone()),
        // The kubelet would replace `$(NAME)` with a credential.
        args: Some(inputs.args.iter().map(|argument| argument.replace('$', "$$")).collect()),
        env: non_empty(inputs.env),
        ports: Some(vec![ContainerPort {
            name: Some("status".to_owned()),
            container_port: i32::from(STATUS_PORT),
            protocol: Some("TCP".to_owned()),
            ..ContainerPort::default()
        }]),
        readiness_probe: (workload.component == Component::Backup).then(|| probe(5, 3)),
        liveness_probe: (workload.component == Component::Backup).then(liveness_probe),
        resources: resources::of_kvbackup(workload).to_requirements(),
        security_context: Some(security::container(cluster)),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: non_empty(inputs.mounts),
        ..Container::default()
    };
    let spec = PodSpec {
        containers: vec![container],
        volumes: non_empty(inputs.volumes),
        ..inherit::spec(workload, image)
    };
    let labels = inherit::labels(workload);
    let mut annotations = inherit::annotations(workload);
    // The pod restarts for a new cluster of the same name, so that its status never describes the previous one.
    let cluster_id = workload.cluster.status.as_ref().and_then(|status| status.cluster_id.clone());
    annotations.extend(cluster_id.map(|id| (LABEL_CLUSTER_ID.to_owned(), id)));
    let content = serde_json::json!([labels, annotations, spec]).to_string();
    annotations.insert(ANNOTATION_SPEC_HASH.to_owned(), hash::short(content.as_bytes()));
    Ok(PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        }),
        spec: Some(spec),
    })
}

/// Passes a setting as a variable, which the image of an earlier release ignores. The hash does not cover it.
pub fn set_variable(template: &mut PodTemplateSpec, name: &str, value: &str) {
    for container in template.spec.iter_mut().flat_map(|spec| &mut spec.containers) {
        container.env.get_or_insert_default().push(bucket::variable(name, value));
    }
}

/// Like [`set_variable`], with the uid of each pod as the value.
pub fn set_uid_variable(template: &mut PodTemplateSpec, name: &str) {
    let variable = EnvVar {
        name: name.to_owned(),
        value: None,
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector {
                api_version: Some("v1".to_owned()),
                field_path: "metadata.uid".to_owned(),
            }),
            ..EnvVarSource::default()
        }),
    };
    for container in template.spec.iter_mut().flat_map(|spec| &mut spec.containers) {
        container.env.get_or_insert_default().push(variable.clone());
    }
}

/// Returns the hash that [`template`] put into the metadata of a template, and so of its pods.
pub fn spec_hash(metadata: &ObjectMeta) -> Option<&str> {
    metadata.annotations.as_ref()?.get(ANNOTATION_SPEC_HASH).map(String::as_str)
}

impl Inputs {
    fn of(workload: &Workload) -> Self {
        let mut inputs = Inputs::default();
        let command = match workload.component {
            Component::Backup => "run",
            Component::Restore => "restore",
            Component::Drill => "drill",
            Component::Move => "move",
        };
        inputs.args.push(command.to_owned());
        inputs.flag("log-format", "json");
        inputs.flag("status-address", &format!("[::]:{STATUS_PORT}"));
        if let Some(bucket) = bucket::of(workload.repository) {
            inputs.add_bucket(bucket);
            inputs
                .env
                .extend(workload.repository.proxy.iter().flat_map(bucket::proxy_variables));
        }
        if let Some(volume) = &workload.repository.volume {
            inputs.flag("repository", REPOSITORY_DIR);
            let source = Volume {
                persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                    claim_name: volume.claim_name.clone(),
                    read_only: None,
                }),
                ..Volume::default()
            };
            inputs.mount("repository", REPOSITORY_DIR, source, volume.directory());
        }
        if let Some(secret) = workload.identity_secret {
            inputs.flag("identity", &format!("{IDENTITY_DIR}/{IDENTITY_KEY}"));
            inputs.mount("identity", IDENTITY_DIR, secret_volume(workload, secret, &[IDENTITY_KEY]), None);
        }
        if let Some(secret) = &workload.certificate_secret {
            let service = workload.cluster_names().peers_service();
            let namespace = workload.namespace();
            inputs.flag("member", &format!("{service}.{namespace}.svc:{PORT_ADMIN}"));
            // A surplus shard has tenants until it is removed.
            let running = workload.cluster.status.as_ref().map_or(0, |status| status.shards.len());
            let shards = usize::try_from(workload.cluster.spec.shards).unwrap_or(1).max(running);
            // A new number would restart the Job of moves in the middle of a copy.
            if workload.component != Component::Move {
                inputs.flag("shards", &shards.to_string());
            }
            inputs.flag("certs", CERTS_DIR);
            let source = secret_volume(workload, secret, &["ca.crt", "tls.crt", "tls.key"]);
            inputs.mount("certs", CERTS_DIR, source, None);
        }
        if matches!(workload.component, Component::Restore | Component::Drill) {
            inputs.flag("report-file", REPORT_FILE);
            inputs.flag("temp-dir", "/tmp");
            inputs.env.push(bucket::variable(STARTUP_WAIT.0, STARTUP_WAIT.1));
            let source = Volume {
                empty_dir: Some(EmptyDirVolumeSource::default()),
                ..Volume::default()
            };
            inputs.mount("tmp", "/tmp", source, None);
        }
        inputs
    }

    fn add_bucket(&mut self, bucket: Bucket) {
        self.flag("repository", &bucket.url);
        for (name, value) in bucket.flags {
            value.into_iter().for_each(|value| self.flag(name, value));
        }
        if let Some(bundle) = bucket.ca_bundle {
            self.flag("s3-ca-file", &format!("{CA_DIR}/{CA_FILE}"));
            let source = Volume {
                config_map: Some(ConfigMapVolumeSource {
                    name: bundle.config_map.clone(),
                    items: Some(vec![item(&bundle.key, CA_FILE)]),
                    ..ConfigMapVolumeSource::default()
                }),
                ..Volume::default()
            };
            self.mount("s3-ca", CA_DIR, source, None);
        }
        if bucket.workload_identity {
            self.args.push("--s3-workload-identity".to_owned());
        }
        self.env.extend(bucket.credentials);
    }

    fn flag(&mut self, name: &str, value: &str) {
        self.args.push(format!("--{name}={value}"));
    }

    fn mount(&mut self, name: &str, path: &str, source: Volume, sub_path: Option<&str>) {
        let name = name.to_owned();
        self.mounts.push(VolumeMount {
            name: name.clone(),
            mount_path: path.to_owned(),
            sub_path: sub_path.map(str::to_owned),
            read_only: (source.secret.is_some() || source.config_map.is_some()).then_some(true),
            ..VolumeMount::default()
        });
        self.volumes.push(Volume { name, ..source });
    }
}

fn secret_volume(workload: &Workload, secret: &str, keys: &[&str]) -> Volume {
    Volume {
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret.to_owned()),
            default_mode: Some(security::secret_mode(&workload.cluster.spec)),
            items: Some(keys.iter().map(|key| item(key, key)).collect()),
            optional: None,
        }),
        ..Volume::default()
    }
}

fn item(key: &str, path: &str) -> KeyToPath {
    KeyToPath {
        key: key.to_owned(),
        path: path.to_owned(),
        mode: None,
    }
}

/// The status server responds regardless of the repository and the members, so only a hung process fails the probe.
pub fn liveness_probe() -> Probe {
    probe(10, 6)
}

fn probe(period_seconds: i32, failure_threshold: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(STATUS_PATH.to_owned()),
            port: IntOrString::String("status".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_seconds),
        failure_threshold: Some(failure_threshold),
        timeout_seconds: Some(5),
        ..Probe::default()
    }
}

fn non_empty<T>(items: Vec<T>) -> Option<Vec<T>> {
    (!items.is_empty()).then_some(items)
}
