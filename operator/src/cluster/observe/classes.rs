//! The StorageClass and VolumeAttributesClass of a spec, a PVC template or a PVC, and whether they exist.

use std::sync::Arc;

use k8s_openapi::{
    api::{apps::v1::StatefulSet, core::v1::PersistentVolumeClaim},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, Client, ResourceExt,
    core::{ApiResource, DynamicObject, GroupVersionKind},
};
use kvfleet_crds::cluster::Storage;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::error::chain;

/// StatefulSet annotation: the classes of the PVC template as the operator wrote them. Admission may change the template, and comparing
/// with the result would recreate the StatefulSet forever.
const ANNOTATION_CLASSES: &str = "kvfleet.dev/volume-classes";
const ANNOTATION_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeClasses {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attributes: Option<String>,
}

/// The reason why no volume may get a class now. Each variant holds the message for status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClassProblem {
    Unusable(String),
    Forbidden(String),
    /// The read failed, and is retried.
    Unknown(String),
}

impl ClassProblem {
    pub fn message(&self) -> &str {
        let (ClassProblem::Unusable(message) | ClassProblem::Forbidden(message) | ClassProblem::Unknown(message)) = self;
        message
    }
}

impl VolumeClasses {
    pub fn of_spec(storage: &Storage) -> Self {
        VolumeClasses {
            storage: storage.storage_class_name.clone(),
            attributes: storage.volume_attributes_class_name.clone(),
        }
    }

    pub fn of_claim(claim: &PersistentVolumeClaim) -> Self {
        let spec = claim.spec.as_ref();
        VolumeClasses {
            storage: spec.and_then(|spec| spec.storage_class_name.clone()),
            attributes: spec.and_then(|spec| spec.volume_attributes_class_name.clone()),
        }
    }

    /// Returns `None` without a PVC template.
    pub fn of_template(set: &StatefulSet) -> Option<Self> {
        let claim = set.spec.as_ref()?.volume_claim_templates.as_ref()?.first()?;
        let written = set
            .annotations()
            .get(ANNOTATION_CLASSES)
            .and_then(|text| serde_json::from_str(text).ok());
        Some(written.unwrap_or_else(|| VolumeClasses::of_claim(claim)))
    }

    pub fn annotate(&self, set: &mut ObjectMeta) {
        let annotations = set.annotations.get_or_insert_default();
        annotations.insert(ANNOTATION_CLASSES.to_owned(), json!(self).to_string());
    }

    /// Checks that both classes exist and have the same driver. Without a StorageClass, the driver is that of the current `claims`.
    pub async fn check(&self, client: &Client, claims: &[Arc<PersistentVolumeClaim>]) -> Result<(), ClassProblem> {
        let text = |class: DynamicObject, field: &str| Some(class.data.get(field)?.as_str()?.to_owned());
        let provisioner = match &self.storage {
            Some(name) => text(read(client, "StorageClass", "storageClassName", name).await?, "provisioner"),
            None => claims
                .iter()
                .find_map(|claim| claim.annotations().get(ANNOTATION_PROVISIONER).cloned()),
        };
        let Some(name) = &self.attributes else { return Ok(()) };
        let driver = text(
            read(client, "VolumeAttributesClass", "volumeAttributesClassName", name).await?,
            "driverName",
        );
        match driver.zip(provisioner) {
            // Kubernetes redirects its built-in provisioners to drivers of other names.
            Some((driver, provisioner)) if driver != provisioner && !provisioner.starts_with("kubernetes.io/") => {
                Err(ClassProblem::Unusable(format!(
                    "the VolumeAttributesClass {name} is for the driver {driver}, not for {provisioner}, so no volume is changed: correct \
                     storage.volumeAttributesClassName"
                )))
            }
            _ => Ok(()),
        }
    }
}

/// Untyped, because the oldest supported Kubernetes has no VolumeAttributesClass.
async fn read(client: &Client, kind: &str, field: &str, name: &str) -> Result<DynamicObject, ClassProblem> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("storage.k8s.io", "v1", kind));
    let class = Api::<DynamicObject>::all_with(client.clone(), &resource).get(name).await;
    class.map_err(|error| match error {
        kube::Error::Api(status) if status.code == 404 => ClassProblem::Unusable(format!(
            "the {kind} {name} does not exist, so no volume is changed: create it, or correct storage.{field}"
        )),
        kube::Error::Api(status) if status.code == 403 => ClassProblem::Forbidden(format!(
            "the operator may not read the {kind} {name}, so no volume is changed: bind a ClusterRole with `get` on {} to its \
             ServiceAccount, or set storage.{field} back",
            resource.plural
        )),
        error => ClassProblem::Unknown(format!("cannot read the {kind} {name}: {}", chain(&error))),
    })
}
