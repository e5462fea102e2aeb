//! Decides whether Tenants and backups wait for the KvRestore that `spec.initialRestore` names.
//!
//! The wait can begin only before shard 0 is first formed. It is recorded in status and on that shard's PVCs, and removed from both when it
//! ends, so that it never begins again.

use std::sync::Arc;

use kube::ResourceExt;
use kvfleet_api::admin::MemberState;
use kvfleet_crds::{
    KvRestore,
    cluster::{Formation, InitialRestoreStatus},
    names::ANNOTATION_INITIAL_RESTORE,
};

use super::observe::{Observed, claims};

/// Returns the wait, if it continues. `observed` is shard 0, and `restores` are the KvRestores of the cluster.
pub fn status(observed: &Observed, restores: &[Arc<KvRestore>]) -> Option<InitialRestoreStatus> {
    let name = observed.cluster.spec.initial_restore.clone()?;
    if !applies(observed) {
        return None;
    }
    let cause = match restores.iter().find(|restore| restore.name_any() == name) {
        None => "this cluster has no KvRestore of that name: create it",
        Some(restore) if !restore.is_completed() => "it has not completed: see its conditions",
        Some(restore) if restore.status.as_ref().and_then(|status| status.cluster_id.clone()) == claims::cluster_id(observed).ok() => {
            return None;
        }
        Some(_) => "it has completed for an earlier KvCluster of this name: delete it and create it again",
    };
    let message =
        format!("Tenants and backups wait for the KvRestore {name}, but {cause}. To start without it, remove spec.initialRestore");
    Some(InitialRestoreStatus { name, message })
}

/// Whether the cluster is new, or has been waiting since it was.
fn applies(observed: &Observed) -> bool {
    if observed.formation() != Formation::Pending {
        return observed.status.initial_restore.is_some();
    }
    // Pending is also the state of an existing cluster whose status was lost.
    let mut formed = observed.claims.iter().filter(|claim| claims::is_formed(claim)).peekable();
    if formed.peek().is_some() {
        return formed.all(|claim| claim.annotations().contains_key(ANNOTATION_INITIAL_RESTORE));
    }
    let mut reports = observed.members.iter().filter_map(|member| member.report.as_ref());
    reports.all(|report| report.state != MemberState::Member)
}

#[cfg(test)]
mod tests {
    use kvfleet_api::admin::Role;
    use kvfleet_crds::cluster::ShardStatus;
    use serde_json::json;

    use super::*;
    use crate::cluster::fixtures::{claim, observed, report};

    fn cluster(formation: Formation) -> Observed {
        let mut observed = observed("{storage: {size: 1Gi}, initialRestore: first}");
        observed.status.cluster_id = Some("id".to_owned());
        observed.status.shards = vec![ShardStatus::new(0, formation)];
        observed
    }

    fn waiting() -> Observed {
        let mut formed = cluster(Formation::Formed);
        formed.status.initial_restore = status(&cluster(Formation::Pending), &[]);
        formed
    }

    #[test]
    fn wait_begins_only_in_a_new_cluster() {
        assert!(status(&cluster(Formation::Pending), &[]).is_some());
        assert!(status(&waiting(), &[]).is_some());
        assert_eq!(status(&cluster(Formation::Formed), &[]), None);
    }

    #[test]
    fn claims_or_members_decide_after_status_is_lost() {
        let mut observed = cluster(Formation::Pending);
        observed.claims = vec![claim("data-prod-s0-0", Some("id"), true)];
        assert_eq!(status(&observed, &[]), None);
        let annotations = Arc::make_mut(&mut observed.claims[0]).annotations_mut();
        annotations.insert(ANNOTATION_INITIAL_RESTORE.to_owned(), "true".to_owned());
        assert!(status(&observed, &[]).is_some());
        observed.claims.clear();
        observed.members[0].report = Some(report(0, Role::Primary));
        assert_eq!(status(&observed, &[]), None, "a running cluster without volumes");
    }

    #[test]
    fn wait_ends_with_a_restore_into_this_cluster_or_without_the_field() {
        let restore = |name: &str, ready: &str, id: &str| {
            let ready =
                json!({"type": "Ready", "status": ready, "reason": "R", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
            let spec = json!({"clusterRef": {"name": "prod"}, "from": {"backupRef": "prod"}});
            let restore = json!({"metadata": {"name": name}, "spec": spec, "status": {"clusterId": id, "conditions": [ready]}});
            [Arc::new(serde_json::from_value(restore).unwrap())]
        };
        let mut observed = waiting();
        assert_eq!(status(&observed, &restore("first", "True", "id")), None);
        for (restores, cause) in [
            (restore("other", "True", "id"), "create it"),
            (restore("first", "False", "id"), "has not completed"),
            (restore("first", "True", "lost"), "an earlier KvCluster"),
        ] {
            assert!(status(&observed, &restores).unwrap().message.contains(cause), "{cause}");
        }
        Arc::make_mut(&mut observed.cluster).spec.initial_restore = None;
        assert_eq!(status(&observed, &[]), None);
    }
}
