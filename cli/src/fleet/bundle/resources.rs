//! Lists the Kubernetes objects of a cluster. They stay untyped, so that fields of a newer release are kept.

use std::collections::BTreeSet;

use futures::{FutureExt, future::join_all};
use k8s_openapi::api::{
    apps::v1::{Deployment, StatefulSet},
    batch::v1::Job,
    core::v1::{ConfigMap, Event, PersistentVolumeClaim, Pod, Service},
    networking::v1::NetworkPolicy,
    policy::v1::PodDisruptionBudget,
};
use kube::{
    Api, ResourceExt,
    api::{ApiResource, DynamicObject, ListParams},
};
use kvfleet_crds::{
    KvBackup, KvCluster, KvRestore,
    names::{LABEL_APPLICATION, LABEL_INSTANCE, LABEL_MANAGED_BY, MANAGER},
};
use serde::Serialize;
use serde_json::{Value, json};

use super::{archive::Entry, collector::Collector};
use crate::{
    connect::{ApiCall, Kind, Scope},
    error::{Error, ErrorKind, Result},
    fleet::related,
};

/// The namespace of the installation guide.
const OPERATOR_NAMESPACE: &str = "kvfleet-system";

pub fn as_list(items: Vec<impl Serialize>) -> Value {
    json!({"apiVersion": "v1", "kind": "List", "items": items})
}

/// Returns one entry per kind, and the pods.
pub async fn of_cluster(collector: &Collector<'_>) -> (Vec<Entry>, Vec<Pod>) {
    let Collector { kubernetes, cluster, .. } = *collector;
    let namespace = &kubernetes.namespace;
    let all = ListParams::default();
    let owned = all
        .clone()
        .labels(&format!("{LABEL_INSTANCE}={cluster},{LABEL_MANAGED_BY}={MANAGER}"));
    let named = all.clone().fields(&format!("metadata.name={cluster}"));
    let lists = join_all([
        list::<KvCluster>(collector, &named).boxed(),
        list::<KvBackup>(collector, &all).boxed(),
        list::<KvRestore>(collector, &all).boxed(),
        list::<StatefulSet>(collector, &owned).boxed(),
        list::<Deployment>(collector, &owned).boxed(),
        list::<Job>(collector, &owned).boxed(),
        list::<PersistentVolumeClaim>(collector, &owned).boxed(),
        list::<Service>(collector, &owned).boxed(),
        list::<ConfigMap>(collector, &owned).boxed(),
        list::<PodDisruptionBudget>(collector, &owned).boxed(),
        list::<NetworkPolicy>(collector, &owned).boxed(),
    ]);
    let (lists, pods, tenants, events) = tokio::join!(
        lists,
        collector.within_deadline(kubernetes.list::<Pod>(Scope::Namespace(namespace), owned.clone())),
        collector.within_deadline(related::tenant_objects(kubernetes, namespace, cluster)),
        collector.within_deadline(kubernetes.list::<Event>(Scope::Namespace(namespace), all.clone())),
    );

    let mut uids: BTreeSet<_> = lists
        .iter()
        .flat_map(|(_, objects)| objects)
        .flatten()
        .map(ResourceExt::uid)
        .collect();
    uids.extend(pods.iter().flatten().map(ResourceExt::uid));
    uids.extend(tenants.iter().flat_map(|(tenants, _)| tenants).map(ResourceExt::uid));
    let is_related = |event: &Event| related::is_event_of(event, cluster) || uids.contains(&event.involved_object.uid);
    let events = events.map(|events| events.into_iter().filter(is_related).collect());
    let tenant_gap = tenants.as_ref().ok().and_then(|(_, gap)| gap.clone());

    let entry = |plural: &str, list| Entry::document(format!("resources/{plural}.yaml"), list);
    let mut entries: Vec<_> = lists
        .into_iter()
        .map(|(plural, objects)| entry(&plural, objects.map(as_list)))
        .collect();
    entries.extend([
        entry("pods", pods.clone().map(as_list)),
        entry("tenants", tenants.map(|(tenants, _)| as_list(tenants))).with_gap(tenant_gap),
        entry("events", events.map(as_list)),
    ]);
    (entries, pods.unwrap_or_default())
}

/// Returns the plural of the kind, and its objects without those that refer to another cluster.
async fn list<K: Kind>(collector: &Collector<'_>, params: &ListParams) -> (String, Result<Vec<DynamicObject>>) {
    let kubernetes = collector.kubernetes;
    let resource = ApiResource::erase::<K>(&());
    let api = Api::<DynamicObject>::namespaced_with(kubernetes.client.clone(), &kubernetes.namespace, &resource);
    let call = ApiCall::new::<K>("list", Scope::Namespace(&kubernetes.namespace));
    let listed = collector.within_deadline(kubernetes.call(&call, api.list(params))).await;
    let is_of_cluster = |object: &DynamicObject| {
        object
            .data
            .pointer("/spec/clusterRef/name")
            .is_none_or(|name| name == collector.cluster)
    };
    (
        resource.plural,
        listed.map(|list| list.items.into_iter().filter(is_of_cluster).collect()),
    )
}

pub async fn operator_pods(collector: &Collector<'_>, namespace: Option<&str>) -> Result<Vec<Pod>> {
    let params = ListParams::default().labels(&format!("{LABEL_APPLICATION}={MANAGER}"));
    let list = |scope| collector.within_deadline(collector.kubernetes.list::<Pod>(scope, params.clone()));
    let pods = match list(namespace.map_or(Scope::AllNamespaces, Scope::Namespace)).await {
        Err(error) if error.kind == ErrorKind::Denied && namespace.is_none() => list(Scope::Namespace(OPERATOR_NAMESPACE)).await?,
        listed => listed?,
    };
    if pods.is_empty() {
        return Err(Error::not_found(
            "no pod of the operator was found; check that it runs, or set --operator-namespace",
        ));
    }
    Ok(pods)
}
