//! Checks that a namespace has converged, using only the specs of its resources.

use anyhow::{Context, Result, ensure};

use crate::{
    objects::{CONFIG_MAP, JsonExt, NETWORK_POLICY, POD, PVC, SECRET, SERVICE, STS, TENANT},
    simulator::{
        readiness::{check_cluster_applied, check_tenant_applied, tls_mode},
        state::{PROD, SimState},
    },
};

/// Returns the first mismatch between the specs and the observed state as an error.
pub fn converged(state: &SimState) -> Result<()> {
    let cluster = state.cluster();
    ensure!(cluster.is_ready(), "the KvCluster is not Ready");
    check_cluster_applied(state, cluster)?;
    check_tenants(state)?;
    check_members(state)?;
    let service = state.get(SERVICE, PROD).context("there is no Service")?;
    ensure!(
        service["spec"]["type"] == cluster["spec"]["service"]["type"],
        "the Service has the wrong type"
    );
    // The Services follow `status.tls`, so they change one reconcile after the cluster is Ready.
    let protocol = match tls_mode(cluster) {
        "Required" => "https",
        "Optional" => "tcp",
        _ => "http",
    };
    for port in state.all(SERVICE).flat_map(|service| service.items("/spec/ports")) {
        ensure!(
            port["name"] != "data" || port["appProtocol"] == protocol,
            "a Service has the wrong appProtocol"
        );
    }
    ensure!(
        cluster["spec"]["networkPolicy"]["enabled"] == state.get(NETWORK_POLICY, PROD).is_some(),
        "networkPolicy.enabled is not applied"
    );
    for object in [SERVICE, STS, POD, PVC].into_iter().flat_map(|kind| state.all(kind)) {
        ensure!(
            object.at("/metadata/labels/team") == cluster.at("/spec/inheritedMetadata/labels/team"),
            "{} has the wrong inherited labels",
            object.name()
        );
    }
    for map in state.all(CONFIG_MAP) {
        let mut volumes = state.all(POD).flat_map(|pod| pod.items("/spec/volumes"));
        ensure!(
            volumes.any(|volume| volume["configMap"]["name"] == map.name()),
            "no pod mounts the ConfigMap {}",
            map.name()
        );
    }
    Ok(())
}

fn check_members(state: &SimState) -> Result<()> {
    let cluster = state.cluster();
    let member_count = state.groups.values().map(|group| group.members.len()).sum::<usize>();
    ensure!(state.all(POD).count() == member_count, "expected {member_count} pods");
    let memory = cluster.at("/spec/resources/requests/memory");
    for pod in state.all(POD).filter(|_| !memory.is_null()) {
        ensure!(
            pod.at("/spec/containers/0/resources/requests/memory") == memory,
            "{} has the wrong memory request",
            pod.name()
        );
    }
    ensure!(state.all(STS).count() == state.groups.len(), "a StatefulSet is missing");
    for set in state.all(STS) {
        ensure!(
            set["spec"]["replicas"] == cluster["spec"]["replicas"],
            "{} has the wrong replica count",
            set.name()
        );
    }
    if cluster.text("/spec/storage/retention/whenScaled") == "Delete" {
        ensure!(state.all(PVC).count() == member_count, "expected {member_count} claims");
    }
    for (index, group) in &state.groups {
        let status = cluster.at(&format!("/status/shards/{index}"));
        for (id, member) in &group.members {
            let name = &member.name;
            let is_leader = group.leader == Some(*id);
            ensure!(
                status.items("/members").any(|status| status.number("/id") == *id),
                "status lacks the id of {name}"
            );
            ensure!((status["primary"] == *name) == is_leader, "status reports the wrong primary");
            let is_labelled = state
                .get(POD, name)
                .map(|pod| pod["metadata"]["labels"]["kvfleet.dev/role"] == "primary");
            ensure!(is_labelled == Some(is_leader), "the role label of {name} is wrong");
            let size = state
                .get(PVC, &format!("data-{name}"))
                .map(|claim| claim.at("/status/capacity/storage"));
            ensure!(
                size == Some(cluster.at("/spec/storage/size")),
                "the claim of {name} has the size {size:?}"
            );
        }
    }
    Ok(())
}

fn check_tenants(state: &SimState) -> Result<()> {
    for tenant in state.all(TENANT) {
        ensure!(
            tenant.is_ready() && !tenant.is_deleted(),
            "the Tenant {} is not Ready",
            tenant.name()
        );
    }
    for tenant in state.all(TENANT) {
        check_tenant_applied(state, tenant)?;
        let secret = state.get(SECRET, tenant.text("/status/credentialsSecret"));
        ensure!(secret.is_some(), "the Tenant {} has no Secret", tenant.name());
    }
    let secrets = state.all(SECRET).filter(|secret| !secret["data"]["token"].is_null());
    let own = state.all(TENANT).filter(|tenant| tenant["spec"]["credentials"]["token"] != false);
    let grants = state.all(TENANT).flat_map(|tenant| tenant.items("/spec/grants"));
    let declared = own.count() + grants.filter(|grant| grant["secretName"].is_string()).count();
    ensure!(secrets.count() == declared, "expected exactly {declared} Secrets with a token");
    for (name, stored) in state.groups.values().flat_map(|group| &group.tenants) {
        ensure!(
            !state.erasable.contains(stored.text("/config/uid")),
            "the data of {name} is not deleted"
        );
        ensure!(
            stored["state"] == "Released" || state.get(TENANT, name).is_some(),
            "{name} is not released"
        );
    }
    Ok(())
}
