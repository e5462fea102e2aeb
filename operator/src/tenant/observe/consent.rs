//! Decides whether a cluster's `tenancy.allowedNamespaces` allows the Tenants of a namespace, and requeues Tenants when namespace labels
//! change.
//!
//! A [`TenantRejection`] reveals nothing about the cluster. The placement step carries out the suspension.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use futures::StreamExt;
use k8s_openapi::api::core::v1::Namespace;
use kube::{
    Api, ResourceExt,
    core::{PartialObjectMeta, Selector, SelectorExt},
    runtime::{reflector::ObjectRef, watcher::Event},
};
use kvfleet_crds::{KvCluster, cluster::FromNamespaces, conditions::Reason};
use tokio::sync::Notify;

use crate::{
    error::{Error, chain},
    runtime::{
        caches::{tenants::cluster_of, watch},
        context::Context,
        locked::Locked,
    },
    tenant::validate::rejection::TenantRejection,
};

type Labels = BTreeMap<String, String>;

pub type Consent = Result<(), TenantRejection>;

pub struct ConsentChecker {
    context: Arc<Context>,
    labels: Locked<HashMap<String, Labels>>,
    /// Starts the namespace watch when the first selector is evaluated. Most installations have none.
    start_watch: Notify,
}

impl ConsentChecker {
    pub fn new(context: Arc<Context>) -> Self {
        ConsentChecker {
            context,
            labels: Locked::default(),
            start_watch: Notify::new(),
        }
    }

    /// Checks consent against the cached labels.
    pub fn is_allowed(&self, cluster: &KvCluster, namespace: &str) -> bool {
        allows(cluster, namespace, self.labels.lock().get(namespace))
    }

    /// Checks consent. A denial suspends the tenant, so one that depends on labels is confirmed by an uncached read.
    pub async fn check(&self, cluster: &KvCluster, namespace: &str) -> Result<Consent, Error> {
        if self.is_allowed(cluster, namespace) {
            return Ok(Ok(()));
        }
        self.check_live(cluster, namespace).await
    }

    /// Checks consent, and reads the namespace's labels from the API server if a selector applies.
    pub async fn check_live(&self, cluster: &KvCluster, namespace: &str) -> Result<Consent, Error> {
        if allows(cluster, namespace, None) {
            return Ok(Ok(()));
        }
        let reads_labels = self.context.config.watch_namespaces.is_empty();
        if reads_labels && cluster.spec.tenancy.allowed_namespaces.from == FromNamespaces::Selector {
            self.start_watch.notify_one();
            let api: Api<Namespace> = Api::all(self.context.client.clone());
            let live = api.get_metadata(namespace).await;
            let live = live.map_err(Error::kubernetes(format!("read the labels of namespace {namespace}")))?;
            if allows(cluster, namespace, Some(live.labels())) {
                return Ok(Ok(()));
            }
        }
        let hint = if reads_labels {
            ""
        } else {
            " (from: All, because an operator with watchNamespaces refuses from: Selector)"
        };
        Ok(Err(TenantRejection {
            reason: Reason::NAMESPACE_NOT_ALLOWED,
            message: format!(
                "the KvCluster does not allow Tenants of namespace {namespace}: ask the team that runs it to allow the namespace in \
                 spec.tenancy.allowedNamespaces{hint}"
            ),
        }))
    }

    /// Watches namespace labels until the future is dropped.
    pub async fn run(&self) {
        self.start_watch.notified().await;
        let api: Api<PartialObjectMeta<Namespace>> = Api::all(self.context.client.clone());
        let mut events = watch::events(api, watch::config()).boxed();
        while let Some(event) = events.next().await {
            match event {
                Ok(Event::Init) => self.labels.lock().clear(),
                Ok(Event::InitApply(namespace) | Event::Apply(namespace)) => self.update_labels(&namespace.name_any(), namespace.labels()),
                Ok(Event::Delete(namespace)) => drop(self.labels.lock().remove(&namespace.name_any())),
                Ok(Event::InitDone) => {}
                Err(error) => tracing::warn!(error = %chain(&error), "the namespace watch failed; restarting it"),
            }
        }
    }

    fn update_labels(&self, namespace: &str, labels: &Labels) {
        let before = self.labels.lock().insert(namespace.to_owned(), labels.clone());
        if before.as_ref() == Some(labels) {
            return;
        }
        for tenant in self.context.caches.tenants_in(namespace) {
            if cluster_of(&tenant).0 != namespace {
                self.context.triggers.tenant(ObjectRef::from_obj(&*tenant));
            }
        }
    }
}

/// Unknown labels match no selector, not even one that requires the absence of a label.
fn allows(cluster: &KvCluster, namespace: &str, labels: Option<&Labels>) -> bool {
    if cluster.metadata.namespace.as_deref() == Some(namespace) {
        return true;
    }
    let allowed = &cluster.spec.tenancy.allowed_namespaces;
    match allowed.from {
        FromNamespaces::Same => false,
        FromNamespaces::All => true,
        FromNamespaces::Selector => {
            let selector = allowed.selector.clone().and_then(|selector| Selector::try_from(selector).ok());
            selector.zip(labels).is_some_and(|(selector, labels)| selector.matches(labels))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(allowed: &str) -> KvCluster {
        let spec = format!("{{storage: {{size: 1Gi}}, tenancy: {{allowedNamespaces: {{{allowed}}}}}}}");
        serde_yaml::from_str(&format!("{{metadata: {{name: prod, namespace: storage}}, spec: {spec}}}")).unwrap()
    }

    #[test]
    fn another_namespace_needs_consent() {
        let labels = Labels::from([("team".to_owned(), "a".to_owned())]);
        for (allowed, expected) in [
            ("", false),
            ("from: Same, selector: {}", false),
            ("from: All", true),
            ("from: Selector, selector: {}", true),
            ("from: Selector, selector: {matchLabels: {team: a}}", true),
            ("from: Selector, selector: {matchLabels: {team: b}}", false),
            (
                "from: Selector, selector: {matchExpressions: [{key: team, operator: NotIn, values: [a]}]}",
                false,
            ),
        ] {
            assert_eq!(allows(&cluster(allowed), "apps", Some(&labels)), expected, "{allowed}");
            assert!(allows(&cluster(allowed), "storage", None), "{allowed}");
        }
    }

    #[test]
    fn unknown_labels_and_invalid_selectors_deny() {
        let with = |operator| {
            cluster(&format!(
                "from: Selector, selector: {{matchExpressions: [{{key: a, operator: {operator}}}]}}"
            ))
        };
        assert!(allows(&with("DoesNotExist"), "apps", Some(&Labels::new())));
        assert!(!allows(&with("DoesNotExist"), "apps", None));
        assert!(!allows(&with("Misspelt"), "apps", Some(&Labels::new())));
        assert!(!allows(&cluster("from: Selector"), "apps", Some(&Labels::new())));
    }
}
