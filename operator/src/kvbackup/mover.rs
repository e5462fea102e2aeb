//! The Job of a cluster that runs `kvbackup move --pending`. It takes its work from the shards, so one Job serves all moves.

use std::borrow::Cow;

use futures::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use k8s_openapi::{
    api::{batch::v1::Job, core::v1::Pod, networking::v1::NetworkPolicy},
    jiff::{SignedDuration, Timestamp},
};
use kube::{Api, ResourceExt, api::ListParams, core::Selector};
use kvfleet_api::moves::MoverStatus;
use kvfleet_crds::{
    KvCluster,
    backup::{PodSettings, Repository},
    names::ClusterNames,
};

use super::{
    diagnose,
    job::{self, JobOptions},
    network_policy, outcome, pod, poll,
    workload::{Component, Workload, is_hibernated, is_selected},
};
use crate::{
    cluster::moves::{BackupView, MoveJob},
    config::Config,
    error::Error,
    runtime::{
        apply::{adoption::controller, controller_of, delete_owned},
        context::Context,
        key::key,
        limit_ranges::limit_ranges,
    },
};

/// Time that a new Job has to respond. A failed Job is replaced at this age, because the Job controller's own backoff grows to minutes.
const START_TIME: SignedDuration = SignedDuration::from_secs(30);
/// Time for a pod that shows no problem to start, for example while its image is pulled.
const START_DEADLINE: SignedDuration = SignedDuration::from_mins(10);

static NO_REPOSITORY: Repository = Repository {
    s3: None,
    azure: None,
    gcs: None,
    volume: None,
    proxy: None,
};

pub struct Mover;

impl MoveJob for Mover {
    fn run<'a>(&self, context: &'a Context, cluster: &'a KvCluster) -> BoxFuture<'a, Result<MoverStatus, Error>> {
        run(context, cluster).boxed()
    }

    fn remove<'a>(&self, context: &'a Context, cluster: &'a KvCluster) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let workload = workload(cluster, &context.config)?;
            delete_owned::<Job>(context, cluster, &workload.cluster_names().move_job()).await?;
            delete_restored_pods(context, &workload).await?;
            delete_owned::<NetworkPolicy>(context, cluster, &workload.policy_name()).await
        })
    }

    fn backups<'a>(&self, context: &'a Context, cluster: &'a KvCluster) -> BoxFuture<'a, Vec<BackupView>> {
        Box::pin(async move {
            let Some(mut backups) = context.caches.backups_of(&key(cluster)) else {
                return vec![BackupView {
                    name: "of this cluster".to_owned(),
                    report: Err("the operator cannot list KvBackups: apply the CRDs and the RBAC of its chart".to_owned()),
                }];
            };
            backups.retain(|backup| !backup.spec.suspend && backup.metadata.deletion_timestamp.is_none());
            let mut names: Vec<_> = backups.iter().map(|backup| backup.name_any()).collect();
            names.sort();
            join_all(names.into_iter().map(|name| poll_agent(context, cluster, name))).await
        })
    }
}

/// A restored pod belongs to no Job, and would never end.
async fn delete_restored_pods(context: &Context, workload: &Workload<'_>) -> Result<(), Error> {
    let own = ListParams::default().labels_from(&Selector::from_iter(workload.own_labels()));
    let listed = Api::<Pod>::namespaced(context.client.clone(), &workload.namespace())
        .list(&own)
        .await;
    for pod in listed.map_err(Error::kubernetes("list the pods of moves"))? {
        if controller(&pod.metadata).is_none() {
            job::delete_pod(context, &pod).await?;
        }
    }
    Ok(())
}

async fn poll_agent(context: &Context, cluster: &KvCluster, name: String) -> BackupView {
    let cluster = key(cluster);
    let selector = Component::Backup.selector(&cluster.1, &name);
    let pods = context.caches.workloads(&cluster.0).map(|caches| caches.pods.of_cluster(&cluster));
    let mut pods = pods.unwrap_or_default();
    pods.retain(|pod| is_selected(pod.as_ref(), &selector) && pod.metadata.deletion_timestamp.is_none());
    pods.sort_by_key(|pod| pod.creation_timestamp());
    let report = match pods.last() {
        Some(pod) => poll::status(pod).await,
        None => Err(poll::PollError::NotRunning),
    };
    let report = report.map_err(|error| format!("its agent: {error}"));
    BackupView { name, report }
}

/// The pod reaches only the members and DNS.
fn workload<'a>(cluster: &'a KvCluster, config: &'a Config) -> Result<Workload<'a>, Error> {
    let spec = &cluster.spec;
    Ok(Workload {
        component: Component::Move,
        owner: controller_of(cluster)?,
        cluster,
        repository: &NO_REPOSITORY,
        settings: Cow::Owned(PodSettings {
            egress: spec.network_policy.enabled.then(Vec::new),
            ..PodSettings::default()
        }),
        certificate_secret: Some(ClusterNames::new(cluster.name_any()).transfer_tls_secret()),
        identity_secret: None,
        limit_ranges: &[],
        config,
    })
}

fn build(workload: &Workload) -> Result<Job, Error> {
    if workload.config.backup_image.is_none() {
        return Err(Error::Pending(
            "the operator has no image for the Job: start it with --backup-image".to_owned(),
        ));
    }
    let template = pod::template(workload, vec!["--pending".to_owned()])?;
    Ok(job::build(
        workload,
        workload.cluster_names().move_job(),
        template,
        JobOptions::default(),
    ))
}

async fn run(context: &Context, cluster: &KvCluster) -> Result<MoverStatus, Error> {
    if is_hibernated(cluster) {
        return Mover.remove(context, cluster).await.map(|()| MoverStatus::default());
    }
    let workload = Workload {
        limit_ranges: &limit_ranges(context, &key(cluster).0).await?,
        ..workload(cluster, &context.config)?
    };
    let desired = build(&workload)?;
    let (namespace, name) = key(&desired);
    Box::pin(network_policy::apply(context, &workload)).await?;
    let pods = context
        .caches
        .workloads(&namespace)
        .map(|caches| caches.pods.of_cluster(&key(cluster)));
    let pods = pods.unwrap_or_default();
    // The cache would not show a foreign Job of this name.
    let live = Api::<Job>::namespaced(context.client.clone(), &namespace).get_opt(&name).await;
    let Some(live) = live.map_err(Error::kubernetes(format!("read Job {namespace}/{name}")))? else {
        delete_restored_pods(context, &workload).await?;
        return Box::pin(job::create(context, &desired)).await.map(|()| MoverStatus::default());
    };
    if !is_selected(&live, &workload.own_labels()) {
        return Err(Error::NotOwned {
            kind: "Job".to_owned(),
            name,
        });
    }
    let age = live
        .creation_timestamp()
        .map_or(SignedDuration::MAX, |time| Timestamp::now().duration_since(time.0));
    let is_new = age < START_TIME;
    let is_current = controller(&live.metadata).is_some_and(|owner| owner.uid == workload.owner.uid) && !job::is_outdated(&live, &desired);
    let has_ended = outcome::outcome(&live, &pods).is_some();
    if !is_current || (has_ended && !is_new) {
        return job::delete(context, &live).await.map(|()| MoverStatus::default());
    }
    if has_ended {
        return Err(Error::Pending(format!(
            "the Job {name} has ended, and will be replaced: see its log"
        )));
    }
    let last_pod = outcome::last_pod(&live, &pods);
    let polled = match last_pod {
        Some(pod) => poll::status::<MoverStatus>(pod).await,
        None => Err(poll::PollError::NotRunning),
    };
    match polled {
        Ok(mut status) => {
            for blocked in &mut status.blocked {
                blocked.reason = outcome::truncated(&blocked.reason);
                blocked.message = outcome::truncated(&blocked.message);
            }
            Ok(status)
        }
        Err(_) if is_new => Ok(MoverStatus::default()),
        Err(error) => {
            let cause = Box::pin(diagnose::job(context, &live, last_pod)).await;
            if cause.is_none() && last_pod.is_some_and(job::is_starting) && age < START_DEADLINE {
                return Ok(MoverStatus::default());
            }
            Err(Error::Pending(cause.unwrap_or_else(|| format!("Job {name}: {error}"))))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{cluster::fixtures::config, kvbackup::fixtures::cluster};

    #[test]
    fn job_reaches_only_members_and_outlasts_a_change_of_shards() {
        let config = config();
        let two = cluster("shards: 2");
        let three = cluster("shards: 3");
        let [two, three] = [&two, &three].map(|cluster| workload(cluster, &config).unwrap());
        let job = build(&two).unwrap();
        assert_eq!(job, build(&three).unwrap());
        assert_eq!(
            job.spec.unwrap().template.spec.unwrap().containers[0]
                .args
                .as_ref()
                .unwrap()
                .join(" "),
            "move --log-format=json --status-address=[::]:8081 --member=prod-peers.storage.svc:9443 --certs=/etc/kvbackup/certs --pending"
        );
        let egress = network_policy::build(&two).unwrap().spec.unwrap().egress.unwrap();
        assert!(egress.len() == 2 && egress.iter().all(|rule| rule.ports.is_some()), "{egress:?}");
    }

    #[test]
    fn job_has_the_requests_and_limits_of_the_members_up_to_a_maximum() {
        let resources = |spec: &str| {
            let job = build(&workload(&cluster(spec), &config()).unwrap()).unwrap();
            json!(job)["spec"]["template"]["spec"]["containers"][0]["resources"].clone()
        };
        assert_eq!(resources("shards: 2"), json!({"requests": {"cpu": "20m", "memory": "64Mi"}}));
        assert_eq!(
            resources("resources: {requests: {cpu: 100m, memory: 8Gi}, limits: {cpu: '4', memory: 16Gi, hugepages-2Mi: 2Mi}}"),
            json!({"requests": {"cpu": "100m", "memory": "512Mi"}, "limits": {"cpu": "500m", "memory": "512Mi"}})
        );
    }
}
