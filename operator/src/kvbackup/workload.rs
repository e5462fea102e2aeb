//! The description of the pods of one agent or Job, and the metadata of their objects.

use std::borrow::Cow;

use k8s_openapi::{
    api::core::v1::LimitRangeItem,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::ResourceExt;
use kvfleet_crds::{
    KvCluster,
    backup::{PodSettings, Repository},
    conditions::{ConditionType, Reason, find},
    names::{
        BACKUP_APPLICATION, ClusterNames, LABEL_APPLICATION, LABEL_COMPONENT, LABEL_INSTANCE, LABEL_MANAGED_BY, LABEL_OWNER, Labels,
        MANAGER, with_label,
    },
};

use crate::{
    config::{Config, split_image},
    error::Error,
};

/// The purpose of a kvbackup pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Component {
    Backup,
    Restore,
    Drill,
    Move,
}

impl Component {
    /// Returns the value of the component label.
    pub fn as_str(self) -> &'static str {
        match self {
            Component::Backup => "backup",
            Component::Restore => "restore",
            Component::Drill => "drill",
            Component::Move => "move",
        }
    }

    /// Returns the selector for the pods of the resource `owner`. It never changes.
    pub fn selector(self, cluster: &str, owner: &str) -> Labels {
        let labels = [
            (LABEL_APPLICATION, BACKUP_APPLICATION),
            (LABEL_INSTANCE, cluster),
            (LABEL_COMPONENT, self.as_str()),
            (LABEL_OWNER, owner),
        ];
        labels.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }
}

/// The inputs of the builders in this module.
#[derive(Clone, Debug)]
pub struct Workload<'a> {
    pub component: Component,
    /// The controller reference to the custom resource. Its name becomes a label value, so it has at most 63 characters.
    pub owner: OwnerReference,
    pub cluster: &'a KvCluster,
    pub repository: &'a Repository,
    pub settings: Cow<'a, PodSettings>,
    /// The Secret with the client certificate for the cluster's members. With `None`, the pod gets no member flags and no access to them.
    pub certificate_secret: Option<String>,
    /// The Secret with the age identities.
    pub identity_secret: Option<&'a str>,
    /// The entries of the namespace's LimitRanges.
    pub limit_ranges: &'a [LimitRangeItem],
    pub config: &'a Config,
}

impl Workload<'_> {
    pub fn namespace(&self) -> String {
        self.cluster.namespace().unwrap_or_default()
    }

    pub fn cluster_names(&self) -> ClusterNames {
        ClusterNames::new(self.cluster.name_any())
    }

    pub fn selector(&self) -> Labels {
        self.component.selector(&self.cluster.name_any(), &self.owner.name)
    }

    /// Returns the name of the NetworkPolicy. That of a KvCluster has no dot, so the two never collide.
    pub(super) fn policy_name(&self) -> String {
        format!("{}.{}", self.owner.name, self.component.as_str())
    }

    pub(super) fn own_labels(&self) -> Labels {
        with_label(self.selector(), LABEL_MANAGED_BY, MANAGER)
    }

    /// Builds an object's metadata, including the cluster's `inheritedMetadata`.
    pub fn metadata(&self, name: String) -> ObjectMeta {
        let mut labels = self.cluster.spec.inherited_metadata.labels.clone();
        labels.extend(self.own_labels());
        ObjectMeta {
            name: Some(name),
            namespace: Some(self.namespace()),
            labels: Some(labels),
            annotations: Some(self.cluster.spec.inherited_metadata.annotations.clone()).filter(|entries| !entries.is_empty()),
            owner_references: Some(vec![self.owner.clone()]),
            ..ObjectMeta::default()
        }
    }

    /// Returns the kvbackup image.
    ///
    /// # Errors
    /// [`Error::InvalidSpec`] if there is none, or if a foreign image would get a volume.
    pub fn image(&self) -> Result<&str, Error> {
        let invalid = |problem: &str| Error::InvalidSpec {
            field: "pod.image",
            problem: problem.to_owned(),
        };
        let image = self.settings.image.as_ref().or(self.config.backup_image.as_ref());
        let image = image.ok_or_else(|| invalid("the operator has no default: start it with --backup-image, or set this field"))?;
        // Otherwise the author of the resource could run any program on any claim of the namespace, which a KvCluster does not allow.
        if self.repository.volume.is_some() && !self.is_operator_image(image) {
            return Err(invalid(
                "repository.volume needs an image from the repository of the operator's --backup-image: remove this field, or change only the tag",
            ));
        }
        Ok(image)
    }

    /// Whether an image is from the same repository as the default.
    pub(super) fn is_operator_image(&self, image: &str) -> bool {
        let default = self.config.backup_image.as_deref();
        default.is_some_and(|default| split_image(default).0 == split_image(image).0)
    }
}

/// Whether hibernation has stopped the members. The spec does not tell: a pause or a lost volume can keep them running.
pub fn is_hibernated(cluster: &KvCluster) -> bool {
    let available = cluster
        .status
        .as_ref()
        .and_then(|status| find(&status.conditions, ConditionType::AVAILABLE));
    available.is_some_and(|available| available.reason == Reason::HIBERNATED.as_str())
}

/// Whether an object has all labels of `selector`.
pub fn is_selected(object: &impl ResourceExt, selector: &Labels) -> bool {
    selector.iter().all(|(key, value)| object.labels().get(key) == Some(value))
}
