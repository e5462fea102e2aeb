//! Kubernetes objects, kept current by watches.

use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};

use futures::StreamExt;
use k8s_openapi::{
    api::core::v1::{Event, Pod},
    jiff::{SignedDuration, Timestamp},
};
use kube::{
    ResourceExt,
    api::ListParams,
    core::DeserializeGuard,
    runtime::watcher::{self, watcher},
};
use kvfleet_crds::{KvBackup, KvCluster, KvRestore, Tenant};

use super::cache::Data;
use crate::{
    connect::{ApiCall, Kind, Kubernetes, Scope},
    console::{
        route::{ClusterId, TenantRef},
        source::{Loaded, Publisher},
    },
    error::{Error, ErrorKind, Result, chain},
    fleet::summary::ReadyPods,
};

/// A watch is silent both when nothing changes and when the API server hangs. A small request tells the two apart.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const CLOCK_INTERVAL: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Objects in the order of their namespaces and names.
pub struct Objects<K> {
    pub items: Vec<Arc<K>>,
    /// Set if other namespaces are missing: the namespace that is covered, and the reason.
    pub limited_to: Option<(String, Error)>,
}

#[derive(Clone, Debug)]
enum Selection {
    /// All namespaces, or only this one if the caller may not list them all.
    Everywhere {
        fallback: String,
    },
    Matching {
        namespace: String,
        fields: String,
    },
}

impl Data {
    pub fn clusters(&self, kubernetes: &Kubernetes) -> Loaded<Objects<DeserializeGuard<KvCluster>>> {
        let fallback = kubernetes.namespace.clone();
        self.watch(kubernetes, Selection::Everywhere { fallback })
    }

    pub fn tenants(&self, kubernetes: &Kubernetes, fallback: &str) -> Loaded<Objects<DeserializeGuard<Tenant>>> {
        let fallback = fallback.to_owned();
        self.watch(kubernetes, Selection::Everywhere { fallback })
    }

    pub fn backups(&self, kubernetes: &Kubernetes) -> Loaded<Objects<DeserializeGuard<KvBackup>>> {
        let fallback = kubernetes.namespace.clone();
        self.watch(kubernetes, Selection::Everywhere { fallback })
    }

    pub fn backups_in(&self, kubernetes: &Kubernetes, namespace: &str) -> Loaded<Objects<DeserializeGuard<KvBackup>>> {
        let namespace = namespace.to_owned();
        let fields = String::new();
        self.watch(kubernetes, Selection::Matching { namespace, fields })
    }

    pub fn restores(&self, kubernetes: &Kubernetes) -> Loaded<Objects<DeserializeGuard<KvRestore>>> {
        let fallback = kubernetes.namespace.clone();
        self.watch(kubernetes, Selection::Everywhere { fallback })
    }

    pub fn restores_in(&self, kubernetes: &Kubernetes, namespace: &str) -> Loaded<Objects<DeserializeGuard<KvRestore>>> {
        let namespace = namespace.to_owned();
        let fields = String::new();
        self.watch(kubernetes, Selection::Matching { namespace, fields })
    }

    /// Returns how far the API server's clock is ahead of the local one.
    pub fn clock_offset(&self, kubernetes: &Kubernetes) -> Loaded<SignedDuration> {
        let kubernetes = kubernetes.clone();
        self.sources.read("clock".to_owned(), |publisher| async move {
            loop {
                match kubernetes.server_time().await {
                    Ok(time) => {
                        publisher.publish(time.duration_since(Timestamp::now()));
                        tokio::time::sleep(CLOCK_INTERVAL).await;
                    }
                    Err(error) => publisher.fail(error).await,
                }
            }
        })
    }

    /// Has no items if the cluster does not exist.
    pub fn cluster(&self, kubernetes: &Kubernetes, id: &ClusterId) -> Loaded<Objects<DeserializeGuard<KvCluster>>> {
        let namespace = id.namespace.clone();
        let fields = format!("metadata.name={}", id.name);
        self.watch(kubernetes, Selection::Matching { namespace, fields })
    }

    pub fn events(&self, kubernetes: &Kubernetes, namespace: &str) -> Loaded<Objects<Event>> {
        let namespace = namespace.to_owned();
        let fields = String::new();
        self.watch(kubernetes, Selection::Matching { namespace, fields })
    }

    pub fn member_pods(&self, kubernetes: &Kubernetes) -> Loaded<Objects<Pod>> {
        let fallback = kubernetes.namespace.clone();
        self.watch_labelled(kubernetes, Selection::Everywhere { fallback }, ReadyPods::selector())
    }

    pub fn member_pods_in(&self, kubernetes: &Kubernetes, namespace: &str) -> Loaded<Objects<Pod>> {
        let namespace = namespace.to_owned();
        let fields = String::new();
        self.watch_labelled(kubernetes, Selection::Matching { namespace, fields }, ReadyPods::selector())
    }

    /// Polls, because a tenant's team may have only the permission to get its Tenant.
    pub fn tenant_object(&self, tenant: &TenantRef) -> Option<Loaded<Tenant>> {
        let kubernetes = self.kubernetes()?.clone();
        let id = tenant.id.clone()?;
        Some(self.sources.read(format!("{id:?}"), |publisher| async move {
            loop {
                publisher.refresh(kubernetes.get::<Tenant>(&id.namespace, &id.name)).await;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }))
    }

    fn watch<K: Kind + Send + Sync + 'static>(&self, kubernetes: &Kubernetes, selection: Selection) -> Loaded<Objects<K>> {
        self.watch_labelled(kubernetes, selection, String::new())
    }

    fn watch_labelled<K: Kind + Send + Sync + 'static>(
        &self,
        kubernetes: &Kubernetes,
        selection: Selection,
        labels: String,
    ) -> Loaded<Objects<K>> {
        let kubernetes = kubernetes.clone();
        self.sources.read(format!("{selection:?} {labels}"), |publisher| async move {
            loop {
                let follow = |scope, fields, limited_to| Box::pin(follow(&kubernetes, scope, fields, &labels, limited_to, &publisher));
                let error = match &selection {
                    Selection::Matching { namespace, fields } => follow(Scope::Namespace(namespace), fields.as_str(), None).await,
                    Selection::Everywhere { fallback } => match follow(Scope::AllNamespaces, "", None).await {
                        denied if denied.kind == ErrorKind::Denied => {
                            follow(Scope::Namespace(fallback), "", Some((fallback.clone(), denied))).await
                        }
                        error => error,
                    },
                };
                publisher.fail(error).await;
            }
        })
    }
}

/// Publishes the objects after every change, until a request fails.
async fn follow<K: Kind + Send + Sync + 'static>(
    kubernetes: &Kubernetes,
    scope: Scope<'_>,
    fields: &str,
    labels: &str,
    limited_to: Option<(String, Error)>,
    publisher: &Publisher<Objects<K>>,
) -> Error {
    let api = kubernetes.api::<K>(scope);
    let list = ApiCall::new::<K>("list", scope);
    let mut events = pin!(watcher(api.clone(), watcher::Config::default().fields(fields).labels(labels)));
    let mut objects = BTreeMap::new();
    let mut is_listed = false;
    let probe = ListParams::default().fields(fields).limit(1);
    let name = |object: &K| (object.namespace(), object.name_any());
    loop {
        let step: Result<()> = match tokio::time::timeout(PROBE_INTERVAL, events.next()).await {
            Err(_) => kubernetes.call(&list, api.list_metadata(&probe)).await.map(drop),
            Ok(None) => Err(Error::unavailable("the watch has ended")),
            Ok(Some(Ok(event))) => {
                match event {
                    watcher::Event::Init => {
                        objects = BTreeMap::new();
                        is_listed = false;
                    }
                    watcher::Event::InitDone => is_listed = true,
                    watcher::Event::Delete(object) => drop(objects.remove(&name(&object))),
                    watcher::Event::InitApply(mut object) | watcher::Event::Apply(mut object) => {
                        object.meta_mut().managed_fields = None;
                        objects.insert(name(&object), Arc::new(object));
                    }
                }
                Ok(())
            }
            Ok(Some(Err(error))) => match error {
                // The resource version is too old, and the watcher lists again.
                watcher::Error::WatchError(status) if status.code == 410 => continue,
                watcher::Error::InitialListFailed(error) => Err(list.error(&error)),
                watcher::Error::WatchStartFailed(error) | watcher::Error::WatchFailed(error) => {
                    Err(ApiCall::new::<K>("watch", scope).error(&error))
                }
                error => Err(Error::unavailable(chain(&error))),
            },
        };
        match step {
            Err(error) => return error,
            Ok(()) if is_listed => publisher.publish(Objects {
                items: objects.values().cloned().collect(),
                limited_to: limited_to.clone(),
            }),
            Ok(()) => {}
        }
    }
}
