//! Scheduler and kubelet of one pod. It starts when all that it mounts is there.
//!
//! The image tag `missing` cannot be pulled, the tag `crashing` ends at every start, and no Node has the label `nowhere`. A tag that
//! starts with `0.1.0` behaves like that release.

use std::{net::IpAddr, sync::Arc, time::Duration};

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    admin_port,
    certificates::{material, trusts},
    group::Group,
    site::{Process, Shared, Site},
};
use crate::{
    objects::{CLAIM, CONFIG_MAP, Json, POD, Rest, SECRET},
    rig::{control_plane::NODES, crash_points::CrashPoints},
};

const TICK: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Unschedulable(&'static str),
    Waiting(&'static str),
    Running(IpAddr),
    Ready(IpAddr),
}

struct Kubelet {
    rest: Rest,
    shared: Shared,
    crash_points: Arc<CrashPoints>,
    pod: Value,
    path: String,
    scheduled: Option<String>,
    address: Option<IpAddr>,
    told: Option<Stage>,
}

pub async fn run(rest: Rest, shared: Shared, crash_points: Arc<CrashPoints>, pod: Value) {
    let mut changes = shared.subscribe();
    let path = POD.path(pod.text("/metadata/namespace"), pod.name());
    let mut kubelet = Kubelet {
        rest,
        shared,
        crash_points,
        pod,
        path,
        scheduled: None,
        address: None,
        told: None,
    };
    loop {
        let is_deleted = changes.borrow_and_update().current(POD, &kubelet.pod).map(Json::is_deleted);
        let result = match is_deleted {
            None => return,
            Some(_) if kubelet.shared.borrow().cut_off.contains(kubelet.pod.uid()) => return,
            Some(true) => kubelet.remove().await,
            Some(false) => kubelet.sync().await,
        };
        if result.is_err() || changes.borrow().groups.values().any(Group::is_moving) {
            sleep(TICK).await;
            kubelet.shared.send_modify(Site::advance);
        }
        changes.changed().await.unwrap();
    }
}

impl Kubelet {
    async fn remove(&self) -> kube::Result<()> {
        let options = json!({ "gracePeriodSeconds": 0, "preconditions": { "uid": self.pod.uid() } });
        self.rest.call("DELETE", &self.path, &options).await.map(drop)
    }

    async fn sync(&mut self) -> kube::Result<()> {
        if self.scheduled.is_none() {
            if !self.pod.at("/spec/nodeSelector/nowhere").is_null() {
                return self
                    .tell(Stage::Unschedulable(
                        "0/3 nodes are available: 3 node(s) didn't match Pod's node affinity/selector.",
                    ))
                    .await;
            }
            if claim(&self.shared.borrow(), &self.pod).is_none() {
                // The claim's event may be just behind the pod's.
                sleep(TICK).await;
            }
            if claim(&self.shared.borrow(), &self.pod).is_none() {
                return self
                    .tell(Stage::Unschedulable("0/3 nodes are available: persistentvolumeclaim not found."))
                    .await;
            }
            let node = format!("node-{}", self.ordinal() % NODES);
            let binding = json!({ "metadata": { "name": self.pod.name(), "uid": self.pod.uid() }, "target": { "name": node } });
            self.rest.call("POST", &format!("{}/binding", self.path), &binding).await?;
            self.scheduled = Some(now());
        }
        self.renew_certificates().await;
        let stage = match tag(&self.pod) {
            "missing" => Stage::Waiting("ImagePullBackOff"),
            "crashing" => Stage::Waiting("CrashLoopBackOff"),
            _ => self.run_process(),
        };
        self.tell(stage).await
    }

    fn ordinal(&self) -> u64 {
        self.pod.number("/metadata/labels/apps.kubernetes.io~1pod-index")
    }

    /// Each pod gets a changed Secret at another time, so a rotation that does not wait for all parts the members.
    async fn renew_certificates(&self) {
        let renewed = |site: &Site| {
            let mounted = &site.processes.get(self.pod.uid())?.certificates;
            certificates(site, &self.pod).filter(|new| *new != mounted).cloned()
        };
        if renewed(&self.shared.borrow()).is_none() {
            return;
        }
        sleep(Duration::from_millis(300 * self.ordinal())).await;
        self.shared.send_modify(|site| {
            let Some(new) = renewed(site) else { return };
            site.processes.get_mut(self.pod.uid()).unwrap().certificates = new.clone();
            for other in site.processes.values() {
                if !trusts(&new, &other.certificates) || !trusts(&other.certificates, &new) {
                    site.violations
                        .insert(format!("{} and {} do not trust each other", self.pod.name(), other.name));
                }
            }
        });
    }

    fn run_process(&mut self) -> Stage {
        let uid = self.pod.uid();
        self.shared.send_if_modified(|site| {
            if self.address.is_some() {
                return false;
            }
            let Some(process) = mount(site, &self.pod) else { return false };
            site.start(uid, process);
            self.address = Some(admin_port::open(self.shared.clone(), self.crash_points.clone(), uid.to_owned()));
            true
        });
        let site = self.shared.borrow();
        match self.address {
            None => Stage::Waiting("ContainerCreating"),
            Some(address) if site.processes.get(uid).is_some_and(|process| site.is_serving(process)) => Stage::Ready(address),
            Some(address) => Stage::Running(address),
        }
    }

    async fn tell(&mut self, stage: Stage) -> kube::Result<()> {
        if self.told != Some(stage) {
            let change = json!({ "metadata": { "uid": self.pod.uid() }, "status": self.status(stage) });
            self.rest.merge(&format!("{}/status", self.path), &change).await?;
            self.told = Some(stage);
        }
        Ok(())
    }

    fn status(&self, stage: Stage) -> Value {
        let (phase, state, address) = match stage {
            Stage::Unschedulable(message) => {
                let refused = json!({
                    "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message, "lastTransitionTime": now(),
                });
                return json!({ "conditions": [refused] });
            }
            Stage::Waiting("CrashLoopBackOff") => ("Running", json!({ "waiting": { "reason": "CrashLoopBackOff" } }), None),
            Stage::Waiting(reason) => ("Pending", json!({ "waiting": { "reason": reason } }), None),
            Stage::Running(address) | Stage::Ready(address) => {
                ("Running", json!({ "running": { "startedAt": self.scheduled } }), Some(address))
            }
        };
        let ready = matches!(stage, Stage::Ready(_));
        let moved = match ready || matches!(self.told, Some(Stage::Ready(_))) {
            true => Some(now()),
            false => self.scheduled.clone(),
        };
        let container = self.pod.at("/spec/containers/0");
        json!({
            "phase": phase, "podIP": address, "startTime": self.scheduled,
            "conditions": [
                { "type": "PodScheduled", "status": "True" },
                { "type": "Ready", "status": if ready { "True" } else { "False" }, "lastTransitionTime": moved },
            ],
            "containerStatuses": [{
                "name": container["name"], "image": container["image"], "imageID": "", "ready": ready, "state": state,
                "restartCount": if stage == Stage::Waiting("CrashLoopBackOff") { 3 } else { 0 },
            }],
        })
    }
}

fn now() -> String {
    format!("{:.0}", Timestamp::now())
}

fn tag(pod: &Value) -> &str {
    pod.text("/spec/containers/0/image").rsplit(':').next().unwrap()
}

fn sources<'a>(pod: &'a Value, pointer: &'a str) -> impl Iterator<Item = &'a str> {
    pod.items("/spec/volumes").filter_map(move |volume| volume.at(pointer).as_str())
}

fn claim<'a>(site: &'a Site, pod: &Value) -> Option<&'a Value> {
    let name = sources(pod, "/persistentVolumeClaim/claimName").next()?;
    site.get(CLAIM, name).filter(|claim| !claim.is_deleted())
}

/// A member keeps the certificates that it has when their files are spoilt.
fn certificates<'a>(site: &'a Site, pod: &Value) -> Option<&'a Value> {
    let name = sources(pod, "/secret/secretName").find(|name| name.ends_with("-peer-tls"))?;
    let data = &site.get(SECRET, name)?["data"];
    let is_mounted = site.processes.get(pod.uid()).is_some_and(|process| process.certificates == *data);
    (is_mounted || material(data).is_ok()).then_some(data)
}

fn mount(site: &Site, pod: &Value) -> Option<Process> {
    site.current(POD, pod).filter(|pod| !pod.is_deleted())?;
    sources(pod, "/secret/secretName").try_for_each(|name| site.get(SECRET, name).map(drop))?;
    let file = site.get(CONFIG_MAP, sources(pod, "/configMap/name").next()?)?;
    let config: Value = serde_json::from_str(file.text("/data/node.yaml")).ok()?;
    Some(Process {
        name: pod.name().to_owned(),
        cluster_id: config.text("/clusterId").to_owned(),
        shard: config.number("/shard"),
        version: tag(pod).to_owned(),
        volume: claim(site, pod)?.uid().to_owned(),
        certificates: certificates(site, pod)?.clone(),
    })
}
