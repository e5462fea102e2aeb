//! Chooses the advice for a shard without a quorum. A rebuild can lose acknowledged writes, so it needs evidence from [`data_loss`].

use crate::cluster::observe::{
    Observed,
    data_loss::{self, MajorityLoss},
};
use crate::cluster::plan::rollout;

pub(super) fn advice(observed: &Observed) -> String {
    if let Some(loss) = data_loss::of_majority(observed) {
        return after_data_loss(observed, &loss);
    }

    let mut pods = observed.members.iter().flat_map(|member| &member.pod_info);
    let advice = if pods.any(|pod| pod.state.is_pull_failure()) {
        "An image cannot be pulled, which loses no data: fix the image or the registry access"
    } else if observed.members.len() == 1 && (observed.restarting.is_some() || rollout::stuck(observed).is_some()) {
        "The only member is restarting, which loses no data. If its pod cannot start, revert the edit, or wait up to ten minutes for \
         the rollback"
    } else {
        "Nothing shows that a majority has lost its data, so keep every volume claim. Check the events, logs and nodes of the pods that \
         are not ready, and the network between them: see QuorumLost in docs/operations/troubleshooting.md"
    };
    advice.to_owned()
}

fn after_data_loss(observed: &Observed, loss: &MajorityLoss) -> String {
    let evidence: Vec<String> = loss.lost.iter().map(|(pod, loss)| format!("{pod}: {loss}")).collect();
    let recovery = if observed.cluster.spec.storage.is_in_memory() {
        "It cannot be recovered"
    } else {
        "Restore those volumes if you can"
    };
    let fallback = if loss.survivors.is_empty() {
        "To continue without it, restore a backup".to_owned()
    } else {
        let survivors = loss.survivors.join(", ");
        format!("To continue without it, use spec.rebuild with {survivors}, which loses the writes that no survivor has")
    };

    format!("The data of a majority is gone ({}). {recovery}. {fallback}", evidence.join("; "))
}
