//! Tracks which certificates the members have loaded during a rotation, and makes the kubelet refresh the files of lagging pods.
//!
//! Produces the [`TrustStatus`]. `pki` writes the Secrets.

use std::time::{Duration, Instant};

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kvfleet_crds::cluster::{CertificateStatus, MoveStatus, TrustStatus};

use super::refresh::PodRefresh;
use crate::{
    cluster::{
        observe::{Member, Observed},
        plan::trust::{Action, LoadedTls, TrustInput},
    },
    runtime::context::Context,
};

/// Time for a changed Secret to take effect in a backup or restore pod. The kubelet needs up to 90 s.
const CLIENT_LOAD_TIME: Duration = Duration::from_secs(120);

/// Whether the certificates of backups, and of restores and moves, are needed. `None` until the cache of that kind has synced.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct ClientDemand {
    pub backup: Option<bool>,
    pub transfer: Option<bool>,
}

impl ClientDemand {
    pub fn of(context: &Context, observed: &Observed) -> Self {
        let caches = &context.caches;
        let cluster = observed.key();
        let restores = caches.restores_of(&cluster);
        ClientDemand {
            backup: caches.backups_of(&cluster).map(|backups| !backups.is_empty()),
            transfer: if observed.status.moves.iter().any(MoveStatus::is_active) {
                Some(true)
            } else {
                restores.map(|restores| restores.iter().any(|restore| !restore.is_completed()))
            },
        }
    }
}

/// Certificate state that is kept between reconciles.
#[derive(Default)]
pub struct TrustState {
    /// The result of the last check.
    pub status: Option<TrustStatus>,
    /// The expiries of all certificates at the last complete check.
    pub certificates: Option<Vec<CertificateStatus>>,
    /// The value of `rotation_request` at the last check.
    request: (Option<i64>, bool),
    refresh: PodRefresh,
    /// The demand at the last check.
    pub demand: ClientDemand,
    /// The last write of a backup or restore certificate. After a restart of the operator, the first check counts as one.
    clients_written: Option<Instant>,
}

impl TrustState {
    /// Whether the Secrets can wait for their next regular check.
    pub fn is_settled(&self, observed: &Observed, demand: ClientDemand) -> bool {
        self.request == rotation_request(observed) && self.demand == demand && !self.is_rotating(observed)
    }

    pub fn record_client_write(&mut self) {
        self.clients_written = Some(Instant::now());
    }

    pub fn have_clients_loaded(&mut self) -> bool {
        self.clients_written.get_or_insert_with(Instant::now).elapsed() >= CLIENT_LOAD_TIME
    }

    pub fn is_rotating(&self, observed: &Observed) -> bool {
        let status = self.status.as_ref().or(observed.status.trust.as_ref());
        status.is_some_and(|status| status.rotation.is_some())
    }
}

/// The generation, and whether the time in `maintenance.trustRotatedAt` has been reached.
fn rotation_request(observed: &Observed) -> (Option<i64>, bool) {
    let rotated_at = observed.cluster.spec.maintenance.trust_rotated_at.as_ref();
    (
        observed.cluster.metadata.generation,
        rotated_at.is_some_and(|time| time.0 <= observed.now),
    )
}

/// Returns the TLS files that the pods of all shards have loaded. Unscheduled pods are skipped, because they have mounted nothing.
pub fn loaded_by_pods(observed: &Observed) -> Vec<(String, LoadedTls)> {
    let to_entry = |member: &Member| {
        member.pod_info.as_ref().filter(|pod| pod.node.is_some() || pod.address.is_some())?;
        let loaded = match &member.report {
            Some(report) => report.trust.clone().map_or(LoadedTls::Unreported, LoadedTls::Files),
            None => LoadedTls::NoResponse,
        };
        Some((member.pod.clone(), loaded))
    };
    observed.all_members().filter_map(to_entry).collect()
}

/// Updates the trust status, and triggers a refresh of the pods that a rotation waits for.
pub async fn track_rotation(context: &Context, observed: &Observed, input: &TrustInput, action: &Action, state: &mut TrustState) {
    let is_awaited = |(_, loaded): &(String, LoadedTls)| *loaded != LoadedTls::Unreported;
    let step = match action {
        Action::Wait(step) => Some(*step),
        // The old CA is accepted until every member has loaded the last step.
        _ if state.is_rotating(observed) && input.lagging().any(is_awaited) => Some("step 3 of 3, dropping the old authority"),
        _ => None,
    };
    let time = |seconds| Time(Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX));
    let expiries = [&input.peer, &input.operator]
        .into_iter()
        .filter_map(|leaf| Some(leaf.certificate()?.expires));
    state.request = rotation_request(observed);
    state.status = expiries.min().map(|expiry| TrustStatus {
        authority_expires_at: time(input.authority.expires),
        certificates_expire_at: time(expiry),
        rotation: step.map(|step| format!("{step}: waiting for {}", lagging_pods(input))),
        signing_key: None,
    });
    if step.is_some() {
        let files = input.peer.files();
        let pods = input.lagging().map(|(pod, _)| pod).collect::<Vec<_>>();
        state
            .refresh
            .trigger(context, observed, files.bundle + &files.certificate, &pods)
            .await;
    }
}

/// Lists only the first seven pods, so that the message stays short with many shards.
fn lagging_pods(input: &TrustInput) -> String {
    if input.lagging().next().is_none() {
        return "the pods of backups and restores, which get 2 minutes to load their certificates".to_owned();
    }
    let pods = input.lagging().take(7).map(|(pod, loaded)| match loaded {
        LoadedTls::Files(_) => pod.clone(),
        LoadedTls::NoResponse => format!("{pod} (does not respond)"),
        LoadedTls::Unreported => format!("{pod} (too old to report its certificates)"),
    });
    pods.collect::<Vec<_>>().join(", ")
}
