//! The names, labels, selectors and DNS names of all objects created for a KvCluster or a Tenant. No other module spells them out. Each
//! object is in the namespace of its resource.

use std::collections::BTreeMap;

/// The label with the application, whose value on members is [`NODE_APPLICATION`].
pub const LABEL_APPLICATION: &str = "app.kubernetes.io/name";
/// The label with the KvCluster's name.
pub const LABEL_INSTANCE: &str = "app.kubernetes.io/instance";
/// The label with the manager of an object, whose value is [`MANAGER`].
pub const LABEL_MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// The label with the purpose of a kvbackup pod: `backup`, `restore`, `drill` or `move`.
pub const LABEL_COMPONENT: &str = "app.kubernetes.io/component";
/// The label with the shard's index.
pub const LABEL_SHARD: &str = "kvfleet.dev/shard";
/// The label of a shard's primary pod, with the value [`ROLE_PRIMARY`]. It is a hint for users and for the `<cluster>-primary` Service.
pub const LABEL_ROLE: &str = "kvfleet.dev/role";
/// The label of PVCs with the id of the cluster that they belong to.
pub const LABEL_CLUSTER_ID: &str = "kvfleet.dev/cluster-id";
/// The label of a credentials Secret with the name of its Tenant's KvCluster.
pub const LABEL_CLUSTER: &str = "kvfleet.dev/cluster";
/// The label of a kvbackup pod with the name of its KvBackup, KvRestore or KvCluster.
pub const LABEL_OWNER: &str = "kvfleet.dev/owner";
/// The label of a grant's Secret with the uid of its Tenant.
pub const LABEL_GRANT_OF: &str = "kvfleet.dev/grant-of";
/// The annotation in which `kubectl apply` stores the manifest as compact JSON.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The annotation of a grant's Secret with the grant's name.
pub const ANNOTATION_GRANT: &str = "kvfleet.dev/grant";
/// The label that the operator adds to a RoleBinding or StatefulSet after creating it. The chart's policies admit a restored object with this
/// label before its KvCluster or Tenant exists, and forbid the operator to create one.
pub const LABEL_ADMITTED: &str = "kvfleet.dev/admitted";

/// The annotation of a volume claim whose shard has been formed.
pub const ANNOTATION_FORMED: &str = "kvfleet.dev/formed";
/// The annotation of a volume claim whose shard was empty and is removed.
pub const ANNOTATION_RETIRED: &str = "kvfleet.dev/retired";
/// The annotation of a volume claim of shard 0 while its cluster waits for `spec.initialRestore`.
pub const ANNOTATION_INITIAL_RESTORE: &str = "kvfleet.dev/initial-restore";
/// The annotation of a pod with the hash of the spec fields that affect it.
pub const ANNOTATION_SPEC_HASH: &str = "kvfleet.dev/spec-hash";
/// The annotation with the keys of the labels that an object has from `inheritedMetadata`, separated by commas.
pub const ANNOTATION_INHERITED_LABELS: &str = "kvfleet.dev/inherited-labels";
/// The annotation with the keys of the annotations that an object has from `inheritedMetadata`, separated by commas.
pub const ANNOTATION_INHERITED_ANNOTATIONS: &str = "kvfleet.dev/inherited-annotations";

/// The annotation of a KvBackup that starts a drill each time its value changes.
pub const ANNOTATION_DRILL_REQUESTED: &str = "kvfleet.dev/drill-requested-at";
/// The annotation of a KvBackup that starts a full copy of each tenant each time its value changes.
pub const ANNOTATION_FULL_REQUESTED: &str = "kvfleet.dev/full-requested-at";
/// On a KvRestore: renews `acknowledgeDataLoss`. The message of the stalled restore has the value, which is valid once.
pub const ANNOTATION_CONFIRM: &str = "kvfleet.dev/confirm";
/// The prefix of [`adoption_annotation`].
pub const ANNOTATION_ADOPT_PREFIX: &str = "adopt.kvfleet.dev/";

/// The finalizer of a Tenant whose data is to be destroyed with it.
pub const FINALIZER_TENANT_DATA: &str = "kvfleet.dev/tenant-data";

/// The application label of members.
pub const NODE_APPLICATION: &str = "kvnode";
/// The application label of the pods that back up and restore.
pub const BACKUP_APPLICATION: &str = "kvbackup";
/// The managed-by label of every object that the operator creates.
pub const MANAGER: &str = "kvfleet-operator";
/// The role label of a pod that leads its shard.
pub const ROLE_PRIMARY: &str = "primary";

/// The ClusterRole that the operator binds in a namespace to access its Secrets. The chart creates it.
pub const NAMESPACE_ROLE: &str = "kvfleet-namespace";

/// The RoleBinding of [`NAMESPACE_ROLE`] in a namespace that holds a KvCluster. The chart's admission policies let the operator write it
/// only in such a namespace, and allow no other binding except [`NAMESPACE_BINDING_TENANTS`].
pub const NAMESPACE_BINDING_CLUSTERS: &str = "kvfleet-clusters";
/// The RoleBinding of [`NAMESPACE_ROLE`] in a namespace that holds a Tenant.
pub const NAMESPACE_BINDING_TENANTS: &str = "kvfleet-tenants";

/// The data port.
pub const PORT_DATA: u16 = 8080;
/// The Redis port, if `spec.redis` enables it.
pub const PORT_REDIS: u16 = 6379;
/// The health port.
pub const PORT_HEALTH: u16 = 8081;
/// The metrics port.
pub const PORT_METRICS: u16 = 9090;
/// The admin port, mTLS.
pub const PORT_ADMIN: u16 = 9443;
/// The peer port, mTLS.
pub const PORT_PEER: u16 = 7400;

/// Returns the annotation of a KvCluster that gives the data of `tenant` to a Tenant in a recreated namespace. Its value is that Tenant's uid.
pub fn adoption_annotation(tenant: &str) -> String {
    format!("{ANNOTATION_ADOPT_PREFIX}{tenant}")
}

/// Labels, sorted by key.
pub type Labels = BTreeMap<String, String>;

/// The names of everything that belongs to one KvCluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNames {
    cluster: String,
    shard: u32,
}

impl ClusterNames {
    /// Creates the names for the KvCluster with this name.
    pub fn new(cluster: impl Into<String>) -> Self {
        Self {
            cluster: cluster.into(),
            shard: 0,
        }
    }

    /// Sets the shard, for code that works on one shard.
    #[must_use]
    pub fn in_shard(self, shard: u32) -> Self {
        Self { shard, ..self }
    }

    /// The current shard: 0, unless [`Self::in_shard`] set another.
    pub fn shard(&self) -> u32 {
        self.shard
    }

    /// The KvCluster's own name.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The StatefulSet of a shard.
    pub fn stateful_set(&self, shard: u32) -> String {
        format!("{}-s{shard}", self.cluster)
    }

    /// A pod of a shard.
    pub fn pod(&self, shard: u32, ordinal: u32) -> String {
        format!("{}-s{shard}-{ordinal}", self.cluster)
    }

    /// The PVC of a pod, created from the claim template [`Self::claim_template`].
    pub fn claim(&self, shard: u32, ordinal: u32) -> String {
        Self::claim_of(&self.pod(shard, ordinal))
    }

    /// The volume claim of the pod of this name.
    pub fn claim_of(pod: &str) -> String {
        format!("{}-{pod}", Self::claim_template())
    }

    /// The claim template of every StatefulSet.
    pub fn claim_template() -> &'static str {
        "data"
    }

    /// The PodDisruptionBudget of a shard.
    pub fn disruption_budget(&self, shard: u32) -> String {
        self.stateful_set(shard)
    }

    /// The headless Service, through which members find each other.
    pub fn peers_service(&self) -> String {
        format!("{}-peers", self.cluster)
    }

    /// The Service of all ready members, which clients use.
    pub fn client_service(&self) -> String {
        self.cluster.clone()
    }

    /// The Service that follows the primary's label.
    pub fn primary_service(&self) -> String {
        format!("{}-primary", self.cluster)
    }

    /// The ServiceAccount of the members, unless the spec sets one.
    pub fn service_account(&self) -> String {
        self.cluster.clone()
    }

    /// The NetworkPolicy that protects the peer and admin ports.
    pub fn network_policy(&self) -> String {
        self.cluster.clone()
    }

    /// The Job that copies tenants between shards.
    pub fn move_job(&self) -> String {
        format!("{}-move", self.cluster)
    }

    /// The pod that relays connections to the data port. The chart creates it for each entry of `relays`.
    pub fn relay_pod(&self) -> String {
        format!("{}-relay-0", self.cluster)
    }

    /// The PodMonitor of the members of all shards.
    pub fn pod_monitor(&self) -> String {
        self.cluster.clone()
    }

    /// The immutable ConfigMap with the members' configuration file, named after the hash of its content.
    pub fn config_map(&self, hash: &str) -> String {
        format!("{}-{hash}", self.cluster)
    }

    /// Whether `name` has the form of [`Self::config_map`].
    pub fn is_config_map(&self, name: &str) -> bool {
        let hash = name.strip_prefix(&self.config_map(""));
        hash.is_some_and(|hash| hash.len() == 16 && hash.bytes().all(|digit| digit.is_ascii_hexdigit()))
    }

    /// The Secret with the authority's certificate and key, for the operator only.
    pub fn authority_secret(&self) -> String {
        format!("{}-ca", self.cluster)
    }

    /// The Secret with the authority that issues the certificate of the data port, unless the spec names a certificate.
    pub fn data_authority_secret(&self) -> String {
        format!("{}-data-ca", self.cluster)
    }

    /// The Secret with the members' certificates, keys and access settings.
    pub fn peer_tls_secret(&self) -> String {
        format!("{}-peer-tls", self.cluster)
    }

    /// The Secret with the operator's certificate and key.
    pub fn operator_tls_secret(&self) -> String {
        format!("{}-operator-tls", self.cluster)
    }

    /// The Secret with the certificate and key of backup agents. It exists while the cluster has a KvBackup.
    pub fn backup_tls_secret(&self) -> String {
        format!("{}-backup-tls", self.cluster)
    }

    /// The Secret with the certificate and key of restores and moves. It exists while one of them is unfinished.
    pub fn transfer_tls_secret(&self) -> String {
        format!("{}-transfer-tls", self.cluster)
    }

    /// The Secret with the key that signs tokens.
    pub fn jwt_secret(&self) -> String {
        format!("{}-jwt", self.cluster)
    }

    /// A pod's DNS name inside the Kubernetes cluster, without the cluster domain.
    pub fn pod_host(&self, namespace: &str, pod: &str) -> String {
        format!("{pod}.{}.{namespace}.svc", self.peers_service())
    }

    /// The wildcard DNS name in members' certificates. It matches every pod behind the headless Service.
    pub fn peer_wildcard(&self, namespace: &str) -> String {
        format!("*.{}.{namespace}.svc", self.peers_service())
    }

    /// The URL of the data port through the client Service.
    pub fn endpoint(&self, namespace: &str) -> String {
        format!("http://{}.{namespace}.svc:{PORT_DATA}", self.client_service())
    }

    /// The selector for the members of all shards. It never changes.
    pub fn selector(&self) -> Labels {
        let application = with_label(Labels::new(), LABEL_APPLICATION, NODE_APPLICATION);
        with_label(application, LABEL_INSTANCE, &self.cluster)
    }

    /// The selectors for the cluster's backup agents, restores and moves. Drills are not included: they use a scratch member.
    pub fn admin_client_selectors(&self) -> [Labels; 3] {
        let kvbackup = with_label(self.selector(), LABEL_APPLICATION, BACKUP_APPLICATION);
        ["backup", "restore", "move"].map(|component| with_label(kvbackup.clone(), LABEL_COMPONENT, component))
    }

    /// The selector for the members of one shard. It never changes.
    pub fn shard_selector(&self, shard: u32) -> Labels {
        with_label(self.selector(), LABEL_SHARD, &shard.to_string())
    }

    /// The selector for the primary pods of all shards.
    pub fn primary_selector(&self) -> Labels {
        with_label(self.selector(), LABEL_ROLE, ROLE_PRIMARY)
    }

    /// The labels of every object created for the cluster.
    pub fn labels(&self) -> Labels {
        with_label(self.selector(), LABEL_MANAGED_BY, MANAGER)
    }

    /// The labels of every object created for one shard.
    pub fn shard_labels(&self, shard: u32) -> Labels {
        with_label(self.shard_selector(shard), LABEL_MANAGED_BY, MANAGER)
    }

    /// [`Self::selector`] as text, for `status.selector` and list requests.
    pub fn selector_text(&self) -> String {
        let labels = self.selector();
        let texts: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        texts.join(",")
    }
}

/// The default name of a Tenant's credentials Secret.
pub fn credentials_secret(tenant_object: &str) -> String {
    format!("{tenant_object}-kv-credentials")
}

/// The URL of a tenant, given the endpoint of its cluster.
pub fn tenant_endpoint(cluster_endpoint: &str, tenant_name: &str) -> String {
    format!("{cluster_endpoint}/api/v1/tenants/{tenant_name}")
}

/// Returns `labels` with one label added.
pub fn with_label(mut labels: Labels, key: &str, value: &str) -> Labels {
    labels.insert(key.to_owned(), value.to_owned());
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_fit_kubernetes_at_the_longest_cluster_name() {
        let names = ClusterNames::new("c".repeat(40));
        // A pod's name is used as a label value and as a DNS label, so it is limited to 63 characters.
        assert!(names.pod(99, 6).len() <= 63);
        // The controller adds `-` and a hash of ten characters to the StatefulSet's name, as a label of its pods.
        assert!(names.stateful_set(99).len() + 11 <= 63);
        assert!(names.operator_tls_secret().len() <= 63);
        assert!(names.config_map(&"0".repeat(16)).len() <= 63);
    }

    #[test]
    fn selectors_are_part_of_the_labels() {
        let names = ClusterNames::new("prod");
        let labels = names.shard_labels(0);
        for selector in [names.selector(), names.shard_selector(0)] {
            for (key, value) in selector {
                assert_eq!(labels.get(&key), Some(&value), "{key}");
            }
        }
        assert_eq!(
            names.selector_text(),
            "app.kubernetes.io/instance=prod,app.kubernetes.io/name=kvnode"
        );
    }

    #[test]
    fn addresses_match_the_documented_format() {
        let names = ClusterNames::new("prod");
        assert_eq!(names.pod_host("storage", &names.pod(0, 2)), "prod-s0-2.prod-peers.storage.svc");
        assert_eq!(names.claim(0, 2), "data-prod-s0-2");
        assert_eq!(
            tenant_endpoint(&names.endpoint("storage"), "acme"),
            "http://prod.storage.svc:8080/api/v1/tenants/acme"
        );
        assert_eq!(credentials_secret("acme"), "acme-kv-credentials");
    }
}
