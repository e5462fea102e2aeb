//! Simulated scheduler and kubelet for one pod. The pod starts once all its volume sources exist.
//!
//! The image tag `missing` cannot be pulled, the tag `crashing` exits at every start, and no Node has the label `nowhere`. An init
//! container runs while its pod has the annotation `filling`.
//! Pods that select the label `packed` all run on one Node.

use std::{net::IpAddr, sync::Arc, time::Duration};

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    access, admin_port,
    certificates::{file, material, trusts},
    group::SimGroup,
    state::{SharedState, SimProcess, SimState},
};
use crate::{
    harness::{control_plane::NODE_COUNT, crash_points::CrashPoints},
    objects::{CONFIG_MAP, JsonExt, POD, PVC, RestClient, SECRET},
};

const TICK: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
enum PodStage {
    Unschedulable(&'static str),
    Waiting(&'static str),
    Running(IpAddr),
    Ready(IpAddr),
}

struct Kubelet {
    rest: RestClient,
    shared: SharedState,
    crash_points: Arc<CrashPoints>,
    pod: Value,
    path: String,
    scheduled_at: Option<String>,
    address: Option<IpAddr>,
    reported: Option<PodStage>,
}

pub async fn run(rest: RestClient, shared: SharedState, crash_points: Arc<CrashPoints>, pod: Value) {
    let mut changes = shared.subscribe();
    let path = POD.path(pod.text("/metadata/namespace"), pod.name());
    let mut kubelet = Kubelet {
        rest,
        shared,
        crash_points,
        pod,
        path,
        scheduled_at: None,
        address: None,
        reported: None,
    };
    loop {
        let is_deleted = changes.borrow_and_update().current(POD, &kubelet.pod).map(JsonExt::is_deleted);
        let result = match is_deleted {
            None => return,
            Some(_) if kubelet.shared.borrow().unreachable_pods.contains(kubelet.pod.uid()) => return,
            Some(true) => kubelet.remove().await,
            Some(false) => kubelet.sync().await,
        };
        if result.is_err() || changes.borrow().groups.values().any(SimGroup::is_catching_up) {
            sleep(TICK).await;
            kubelet.shared.send_modify(SimState::advance);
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
        if self.scheduled_at.is_none() {
            if !self.pod.at("/spec/nodeSelector/nowhere").is_null() {
                return self
                    .report_stage(PodStage::Unschedulable(
                        "0/3 nodes are available: 3 node(s) didn't match Pod's node affinity/selector.",
                    ))
                    .await;
            }
            if claim(&self.shared.borrow(), &self.pod).is_none() {
                // The PVC's watch event may arrive just after the pod's.
                sleep(TICK).await;
            }
            if claim(&self.shared.borrow(), &self.pod).is_none() {
                return self
                    .report_stage(PodStage::Unschedulable("0/3 nodes are available: persistentvolumeclaim not found."))
                    .await;
            }
            let is_packed = !self.pod.at("/spec/nodeSelector/packed").is_null();
            let node = format!("node-{}", if is_packed { 0 } else { self.ordinal() % NODE_COUNT });
            let binding = json!({ "metadata": { "name": self.pod.name(), "uid": self.pod.uid() }, "target": { "name": node } });
            self.rest.call("POST", &format!("{}/binding", self.path), &binding).await?;
            self.scheduled_at = Some(now());
        }
        self.renew_certificates().await;
        self.renew_jwks().await;
        let is_filling = |pod: &Value| pod.at("/metadata/annotations/filling").is_string();
        let is_initializing = self.shared.borrow().current(POD, &self.pod).is_some_and(is_filling);
        let stage = match tag(&self.pod) {
            _ if is_initializing => PodStage::Waiting("PodInitializing"),
            "missing" => PodStage::Waiting("ImagePullBackOff"),
            "crashing" => PodStage::Waiting("CrashLoopBackOff"),
            _ => self.run_process(),
        };
        self.report_stage(stage).await
    }

    fn ordinal(&self) -> u64 {
        self.pod.number("/metadata/labels/apps.kubernetes.io~1pod-index")
    }

    /// Delivers a changed Secret to each pod at a different time, so that a rotation that does not wait for all pods partitions the
    /// members.
    async fn renew_certificates(&self) {
        let renewed = |state: &SimState| {
            let mounted = &state.processes.get(self.pod.uid())?.certificates;
            certificates(state, &self.pod).filter(|new| *new != mounted).cloned()
        };
        if renewed(&self.shared.borrow()).is_none() {
            return;
        }
        sleep(Duration::from_millis(300 * self.ordinal())).await;
        self.shared.send_modify(|state| {
            let Some(new) = renewed(state) else { return };
            state.processes.get_mut(self.pod.uid()).unwrap().certificates = new.clone();
            access::check_clients(state);
            for other in state.processes.values() {
                if !trusts(&new, &other.certificates) || !trusts(&other.certificates, &new) {
                    state
                        .violations
                        .insert(format!("{} and {} do not trust each other", self.pod.name(), other.name));
                }
            }
        });
    }

    /// Delivers a changed `jwks.json` to each pod at a different time.
    async fn renew_jwks(&self) {
        let renewed = |state: &SimState| {
            let mounted = &state.processes.get(self.pod.uid())?.jwks;
            jwks(state, &self.pod).filter(|new| new != mounted)
        };
        if renewed(&self.shared.borrow()).is_none() {
            return;
        }
        sleep(Duration::from_millis(300 * self.ordinal())).await;
        self.shared.send_modify(|state| {
            if let Some(new) = renewed(state) {
                state.processes.get_mut(self.pod.uid()).unwrap().jwks = new;
                access::check_tokens(state);
            }
        });
    }

    fn run_process(&mut self) -> PodStage {
        let uid = self.pod.uid();
        self.shared.send_if_modified(|state| {
            if self.address.is_some() || state.is_terminating {
                return false;
            }
            let Some(process) = new_process(state, &self.pod) else {
                return false;
            };
            state.start(uid, process);
            self.address = Some(admin_port::open(self.shared.clone(), self.crash_points.clone(), &self.pod));
            true
        });
        let state = self.shared.borrow();
        match self.address {
            None => PodStage::Waiting("ContainerCreating"),
            Some(address) if state.processes.get(uid).is_some_and(|process| state.is_serving(process)) => PodStage::Ready(address),
            Some(address) => PodStage::Running(address),
        }
    }

    async fn report_stage(&mut self, stage: PodStage) -> kube::Result<()> {
        if self.reported != Some(stage) {
            let change = json!({ "metadata": { "uid": self.pod.uid() }, "status": self.status(stage) });
            self.rest.merge(&format!("{}/status", self.path), &change).await?;
            self.reported = Some(stage);
        }
        Ok(())
    }

    fn status(&self, stage: PodStage) -> Value {
        let (phase, state, address) = match stage {
            PodStage::Unschedulable(message) => {
                let condition = json!({
                    "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message, "lastTransitionTime": now(),
                });
                return json!({ "conditions": [condition] });
            }
            PodStage::Waiting("CrashLoopBackOff") => ("Running", json!({ "waiting": { "reason": "CrashLoopBackOff" } }), None),
            PodStage::Waiting(reason) => ("Pending", json!({ "waiting": { "reason": reason } }), None),
            PodStage::Running(address) | PodStage::Ready(address) => {
                ("Running", json!({ "running": { "startedAt": self.scheduled_at } }), Some(address))
            }
        };
        let ready = matches!(stage, PodStage::Ready(_));
        let transition_time = if ready || matches!(self.reported, Some(PodStage::Ready(_))) {
            Some(now())
        } else {
            self.scheduled_at.clone()
        };
        let container = self.pod.at("/spec/containers/0");
        let init_status = |init: &Value| {
            let state = match stage {
                PodStage::Waiting("PodInitializing") => json!({ "running": {} }),
                _ => json!({ "terminated": { "exitCode": 0 } }),
            };
            json!({ "name": init["name"], "image": init["image"], "imageID": "", "ready": false, "restartCount": 0, "state": state })
        };
        json!({
            "initContainerStatuses": self.pod.items("/spec/initContainers").map(init_status).collect::<Value>(),
            "phase": phase, "podIP": address, "startTime": self.scheduled_at,
            "conditions": [
                { "type": "PodScheduled", "status": "True" },
                { "type": "Ready", "status": if ready { "True" } else { "False" }, "lastTransitionTime": transition_time },
            ],
            "containerStatuses": [{
                "name": container["name"], "image": container["image"], "imageID": "", "ready": ready, "state": state,
                "restartCount": if stage == PodStage::Waiting("CrashLoopBackOff") { 3 } else { 0 },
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

fn volume_sources<'a>(pod: &'a Value, pointer: &'a str) -> impl Iterator<Item = &'a str> {
    pod.items("/spec/volumes").filter_map(move |volume| volume.at(pointer).as_str())
}

fn claim<'a>(state: &'a SimState, pod: &Value) -> Option<&'a Value> {
    let name = volume_sources(pod, "/persistentVolumeClaim/claimName").next()?;
    state
        .get(PVC, name)
        .filter(|claim| !claim.is_deleted() && claim.text("/spec/storageClassName") != "broken")
}

/// Returns the Secret data to mount, or `None` if it is missing or corrupt. A running member then keeps its current certificates.
fn certificates<'a>(state: &'a SimState, pod: &Value) -> Option<&'a Value> {
    let name = volume_sources(pod, "/secret/secretName").find(|name| name.ends_with("-peer-tls"))?;
    let data = &state.get(SECRET, name)?["data"];
    let is_mounted = state.processes.get(pod.uid()).is_some_and(|process| process.certificates == *data);
    (is_mounted || material(data).is_ok()).then_some(data)
}

/// Returns the `jwks.json` to mount, or `None` if its Secret is missing.
fn jwks(state: &SimState, pod: &Value) -> Option<String> {
    let name = volume_sources(pod, "/secret/secretName").find(|name| name.ends_with("-jwt"))?;
    Some(file(&state.get(SECRET, name)?["data"], "jwks.json"))
}

fn new_process(state: &SimState, pod: &Value) -> Option<SimProcess> {
    state.current(POD, pod).filter(|pod| !pod.is_deleted())?;
    volume_sources(pod, "/secret/secretName").try_for_each(|name| state.get(SECRET, name).map(drop))?;
    let config_map = state.get(CONFIG_MAP, volume_sources(pod, "/configMap/name").next()?)?;
    let config: Value = serde_json::from_str(config_map.text("/data/node.yaml")).ok()?;
    Some(SimProcess {
        name: pod.name().to_owned(),
        cluster_id: config.text("/clusterId").to_owned(),
        shard: config.number("/shard"),
        version: tag(pod).to_owned(),
        volume: claim(state, pod)?.uid().to_owned(),
        certificates: certificates(state, pod)?.clone(),
        jwks: jwks(state, pod)?,
    })
}
