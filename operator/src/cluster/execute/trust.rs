//! The members' side of a rotation: what they have loaded, what is waited for, and the nudge that makes the kubelet refresh their files.
//!
//! In: the rule's evidence and its last act. Out: [`TrustStatus`], and an annotation on pods that lag. Absent: the Secrets (`apply::secrets`).

use std::time::{Duration, Instant};

use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use kvfleet_api::admin::Trust;
use kvfleet_crds::cluster::TrustStatus;
use serde_json::json;

use crate::{
    cluster::{
        observe::{Member, Observed},
        plan::trust::{Act, Evidence, Loaded},
    },
    runtime::context::Context,
};

/// The kubelet refreshes a mounted Secret when its pod changes, and otherwise only every 60 to 90 s.
const ANNOTATION_REFRESH: &str = "kvfleet.dev/tls-refresh";
/// It may see the pod's change before the Secret's, so a nudge is repeated: so often, so far apart.
const NUDGES: (u8, Duration) = (3, Duration::from_secs(5));

/// What is remembered of the certificates between looks.
#[derive(Default)]
pub struct Known {
    /// As found last.
    pub status: Option<TrustStatus>,
    /// What the spec asked for at that time.
    asked: (Option<i64>, bool),
    /// The files that pods were nudged for, how often, and when last.
    nudged: Option<(Trust, u8, Instant)>,
}

impl Known {
    /// Whether the Secrets need no look before their usual one.
    pub fn is_calm(&self, observed: &Observed) -> bool {
        self.asked == asked(observed) && !self.is_rotating(observed)
    }

    pub fn is_rotating(&self, observed: &Observed) -> bool {
        let status = self.status.as_ref().or(observed.status.trust.as_ref());
        status.is_some_and(|status| status.rotation.is_some())
    }
}

/// The generation, and whether the moment of `maintenance.trustRotatedAt` has come.
fn asked(observed: &Observed) -> (Option<i64>, bool) {
    let moment = observed.cluster.spec.maintenance.trust_rotated_at.as_ref();
    (observed.cluster.metadata.generation, moment.is_some_and(|at| at.0 <= observed.now))
}

/// What the pods of all shards have loaded. One without a node has mounted nothing.
pub fn loaded(observed: &Observed) -> Vec<(String, Loaded)> {
    let of = |member: &Member| {
        member.seen.as_ref().filter(|pod| pod.node.is_some() || pod.address.is_some())?;
        let loaded = match &member.report {
            Some(report) => report.trust.clone().map_or(Loaded::Unreported, Loaded::Files),
            None => Loaded::Silent,
        };
        Some((member.pod.clone(), loaded))
    };
    observed.all_members().filter_map(of).collect()
}

/// Notes how far the certificates are, and nudges the pods that a rotation waits for.
pub async fn follow(context: &Context, observed: &Observed, evidence: &Evidence, act: &Act, known: &mut Known) {
    let is_awaited = |(_, loaded): &(String, Loaded)| *loaded != Loaded::Unreported;
    let step = match act {
        Act::Wait(step) => Some(*step),
        // The old authority is accepted until the last member has loaded the last step.
        _ if known.is_rotating(observed) && evidence.behind().any(is_awaited) => Some("step 3 of 3, dropping the old authority"),
        _ => None,
    };
    let time = |seconds| Time(Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX));
    let ends = [&evidence.peer, &evidence.operator]
        .into_iter()
        .filter_map(|leaf| Some(leaf.certificate()?.expires));
    known.asked = asked(observed);
    known.status = ends.min().map(|end| TrustStatus {
        authority_expires_at: time(evidence.authority.expires),
        certificates_expire_at: time(end),
        rotation: step.map(|step| format!("{step}: waiting for {}", awaited(evidence))),
    });
    if step.is_some() {
        nudge(context, observed, evidence, known).await;
    }
}

/// The first few, so that the message stays short with many shards.
fn awaited(evidence: &Evidence) -> String {
    let pods = evidence.behind().take(7).map(|(pod, loaded)| match loaded {
        Loaded::Files(_) => pod.clone(),
        Loaded::Silent => format!("{pod} (does not answer)"),
        Loaded::Unreported => format!("{pod} (too old to report its certificates: set a newer spec.image)"),
    });
    pods.collect::<Vec<_>>().join(", ")
}

async fn nudge(context: &Context, observed: &Observed, evidence: &Evidence, known: &mut Known) {
    let files = evidence.peer.files();
    let count = match known.nudged.as_ref().filter(|(last, ..)| *last == files) {
        Some((_, count, at)) if *count >= NUDGES.0 || at.elapsed() < NUDGES.1 => return,
        Some((_, count, _)) => count + 1,
        None => 1,
    };
    known.nudged = Some((files, count, Instant::now()));
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &observed.namespace());
    let patch = Patch::Merge(json!({ "metadata": { "annotations": { ANNOTATION_REFRESH: Timestamp::now().to_string() } } }));
    for (pod, _) in evidence.behind() {
        // It only saves time, so a refusal holds nothing up.
        if let Err(error) = api.patch_metadata(pod, &PatchParams::default(), &patch).await {
            tracing::warn!(pod, %error, "the pod could not be annotated: it gets its certificates within 90 s");
        }
    }
}
