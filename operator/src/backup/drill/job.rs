//! Builds the Job of a drill. Its pod has a scratch member of the cluster's image, which listens only on loopback and has its own
//! authority. So the pod needs neither a certificate of the cluster nor access to its members.

use std::time::Duration;

use k8s_openapi::api::{
    batch::v1::Job,
    core::v1::{Container, EmptyDirVolumeSource, PodSpec, Volume, VolumeMount},
};
use kube::ResourceExt;
use kvfleet_api::backup::{MAX_AGE_VARIABLE, PREFERRED_WRITER_VARIABLE};
use kvfleet_crds::{
    KvCluster,
    names::{ANNOTATION_DRILL_REQUESTED, NODE_APPLICATION, PORT_ADMIN},
    variant_name,
};

use crate::{
    backup::validate::Validated,
    cluster::objects::security,
    config::Config,
    error::Error,
    kvbackup::{
        job::{self, JobOptions},
        pod, resources,
        workload::{Component, Workload},
    },
};

const SCRATCH_VOLUME: &str = "scratch";
const SCRATCH_DIR: &str = "/scratch";
const SCRATCH_CLUSTER_ID: &str = "00000000-0000-4000-8000-000000000000";
const CLIENT_CERTS_DIR: &str = "/etc/kvbackup/scratch";
/// The files of `kvnode certs`, with the names that kvbackup expects.
const CLIENT_FILES: [(&str, &str); 3] = [("ca.crt", "ca.crt"), ("operator.crt", "tls.crt"), ("operator.key", "tls.key")];

pub fn workload<'a>(validated: &Validated<'a>, cluster: &'a KvCluster, config: &'a Config) -> Workload<'a> {
    let encryption = validated.backup.spec.encryption.as_ref();
    Workload {
        identity_secret: encryption.and_then(|encryption| encryption.identity_secret.as_deref()),
        ..validated.workload(Component::Drill, cluster, config)
    }
}

/// `request` is the value of the KvBackup's annotation, which the Job carries until its result is recorded.
pub fn build(workload: &Workload, name: String, request: Option<&String>, timeout: Duration, node: Option<String>) -> Result<Job, Error> {
    let status = workload.cluster.status.as_ref();
    let known = status.and_then(|status| status.cluster_id.as_ref().zip(status.shards.first()?.image.as_ref()));
    let (cluster_id, image) = known.ok_or_else(|| Error::Pending("no member of the cluster has run yet".to_owned()))?;
    let flags = vec![
        format!("--cluster-id={cluster_id}"),
        format!("--member=127.0.0.1:{PORT_ADMIN}"),
        "--shards=1".to_owned(),
        format!("--certs={CLIENT_CERTS_DIR}"),
    ];
    let mut template = pod::template(workload, flags)?;
    pod::set_variable(&mut template, PREFERRED_WRITER_VARIABLE, &workload.owner.uid);
    // The condition `Current` reports a backup that has stopped. A pinned image of an earlier release would reject this value as a flag.
    pod::set_variable(&mut template, MAX_AGE_VARIABLE, "none");
    add_scratch_member(template.spec.get_or_insert_default(), workload, image);
    let options = JobOptions {
        backoff_limit: 1,
        deadline_seconds: i64::try_from(timeout.as_secs()).ok(),
        node,
    };
    let mut job = job::build(workload, name, template, options);
    job.annotations_mut()
        .extend(request.map(|request| (ANNOTATION_DRILL_REQUESTED.to_owned(), request.clone())));
    Ok(job)
}

fn add_scratch_member(pod: &mut PodSpec, workload: &Workload, image: &str) {
    let cluster = &workload.cluster.spec;
    let mount = |path: String| VolumeMount {
        name: SCRATCH_VOLUME.to_owned(),
        mount_path: path,
        ..VolumeMount::default()
    };
    let pull_policy = cluster.image.pull_policy.as_ref().map(variant_name);
    let container = |name: &str, args: String| Container {
        name: name.to_owned(),
        image: Some(image.to_owned()),
        image_pull_policy: pull_policy.clone().or_else(|| Some(workload.config.node_image_pull_policy.clone())),
        args: Some(args.split(' ').map(str::to_owned).collect()),
        resources: resources::of_scratch_member(workload).to_requirements(),
        security_context: Some(security::container(cluster)),
        volume_mounts: Some(vec![mount(SCRATCH_DIR.to_owned())]),
        ..Container::default()
    };
    let certs = container(
        "certs",
        format!("certs --out={SCRATCH_DIR}/certs --cluster-id={SCRATCH_CLUSTER_ID}"),
    );
    // kvbackup's status server has the default health port.
    let member = format!(
        "--name=drill --cluster-id={SCRATCH_CLUSTER_ID} --data-dir={SCRATCH_DIR}/data --tls-dir={SCRATCH_DIR}/certs \
         --token-keys={SCRATCH_DIR}/certs/jwks.json --listen=127.0.0.1:8080 --health-listen=127.0.0.1:8082 \
         --metrics-listen=127.0.0.1:9090 --admin-listen=127.0.0.1:{PORT_ADMIN} --peer-listen=127.0.0.1:7400 \
         --peer-advertise=127.0.0.1:7400 --history-bytes=0 --drain-delay=0s"
    );
    let sidecar = Container {
        restart_policy: Some("Always".to_owned()),
        ..container(NODE_APPLICATION, member)
    };
    pod.init_containers = Some(vec![certs, sidecar]);
    pod.volumes.get_or_insert_default().push(Volume {
        name: SCRATCH_VOLUME.to_owned(),
        empty_dir: Some(EmptyDirVolumeSource::default()),
        ..Volume::default()
    });
    for kvbackup in &mut pod.containers {
        let files = CLIENT_FILES.map(|(source, target)| VolumeMount {
            sub_path: Some(format!("certs/{source}")),
            read_only: Some(true),
            ..mount(format!("{CLIENT_CERTS_DIR}/{target}"))
        });
        kvbackup.volume_mounts.get_or_insert_default().extend(files);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        backup::validate::validate,
        cluster::fixtures::config,
        kvbackup::{
            fixtures::{backup, cluster},
            network_policy,
        },
    };

    #[test]
    fn drill_builds_expected_job_without_access_to_the_cluster() {
        let backup =
            backup("repository: {volume: {claimName: backups}}, encryption: {recipients: [age1x], identitySecret: key}, pod: {egress: []}");
        let cluster = cluster("");
        let config = config();
        let workload = workload(&validate(&backup).unwrap(), &cluster, &config);
        let job = build(
            &workload,
            "job".to_owned(),
            Some(&"now".to_owned()),
            Duration::from_secs(3_600),
            None,
        )
        .unwrap();
        let text = serde_yaml::to_string(&(job, network_policy::build(&workload))).unwrap();
        assert!(!text.contains("secretName: prod-") && !text.contains("port: 9443"));
        insta::assert_snapshot!(text);
    }
}
