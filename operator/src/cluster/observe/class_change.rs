//! Compares the classes of the PVC template and of the PVCs with the spec.
//!
//! A PVC is replaced only after an edit of the spec, which status records. A restored or adopted PVC may have had another class all along,
//! and an operator upgrade must leave it alone.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kvfleet_crds::{cluster::VolumeChangeStatus, conditions::PROGRESS_DEADLINE_SECONDS};

use super::{Observed, classes::VolumeClasses};
use crate::cluster::shard::shard;

/// The class-related state of a shard.
#[derive(Clone, Debug, Default)]
pub struct ClassChange {
    pub desired: VolumeClasses,
    /// `None` without a StatefulSet, and with the memory engine.
    pub template: Option<VolumeClasses>,
    /// `None` until a class has been edited. Its `remaining` is not filled in.
    pub record: Option<VolumeChangeStatus>,
}

/// The way in which a PVC differs from the classes of the spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClassDrift {
    /// It has a volume of another StorageClass.
    Outdated,
    /// It requests previous classes and has no volume, so it holds no data.
    Unused,
    /// It was created from the current template, but has another StorageClass. So would its replacement.
    Rewritten,
    /// It has no volume yet.
    Provisioning,
    /// It has got no volume within the progress deadline.
    Unprovisioned,
    /// It requests another VolumeAttributesClass.
    Attributes,
    /// The storage driver has not applied the VolumeAttributesClass yet.
    Modifying,
    /// The storage driver has rejected the VolumeAttributesClass.
    Infeasible,
}

impl ClassChange {
    pub fn of(observed: &Observed) -> Self {
        let desired = VolumeClasses::of_spec(&observed.cluster.spec.storage);
        let template = observed.stateful_set.as_ref().and_then(|set| set.claim_classes.clone());
        let status = shard(&observed.status);
        let previous = status.and_then(|status| status.volume_change.as_ref());
        let is_class_edited = match &template {
            Some(template) => template.storage != desired.storage,
            // The edit may arrive while the StatefulSet is being recreated.
            None => {
                // The first spec of a restored KvCluster is no edit.
                let seen = observed.status.observed_generation;
                let is_new_spec = status.is_some() && seen > Some(0) && seen != observed.cluster.metadata.generation;
                let mut classes = observed.claims.iter().map(|claim| VolumeClasses::of_claim(claim).storage);
                is_new_spec && desired.storage.is_some() && classes.any(|class| class != desired.storage)
            }
        };
        let is_edited = is_class_edited || template.as_ref().is_some_and(|template| *template != desired);
        let moves_members = is_class_edited || previous.is_some_and(|previous| previous.storage_class_name.is_some());
        let record = (is_edited || previous.is_some()).then(|| VolumeChangeStatus {
            storage_class_name: desired.storage.clone().filter(|_| moves_members),
            remaining: Vec::new(),
        });
        ClassChange { desired, template, record }
    }

    pub fn is_template_outdated(&self) -> bool {
        self.template.as_ref().is_some_and(|template| *template != self.desired)
    }

    pub fn is_template_current(&self) -> bool {
        self.template.as_ref() == Some(&self.desired)
    }

    /// The StorageClass that all members move to.
    pub fn target(&self) -> Option<&str> {
        self.record.as_ref()?.storage_class_name.as_deref()
    }

    pub fn drift(&self, observed: &Observed, claim: &PersistentVolumeClaim) -> Option<ClassDrift> {
        let classes = VolumeClasses::of_claim(claim);
        let status = claim.status.as_ref();
        let created = claim.metadata.creation_timestamp.as_ref().map(|at| at.0);
        let set_created = observed.stateful_set.as_ref().and_then(|set| set.created);
        let is_from_template = self.is_template_current() && created.zip(set_created).is_some_and(|(claim, set)| claim > set);
        if status
            .and_then(|status| status.phase.as_deref())
            .is_none_or(|phase| phase == "Pending")
        {
            self.record.as_ref()?;
            let spec = claim.spec.as_ref()?;
            let may_get_data = spec.volume_name.is_some() || spec.data_source_ref.is_some() || spec.selector.is_some();
            let is_overdue = created.is_some_and(|at| observed.now.as_second() - at.as_second() >= PROGRESS_DEADLINE_SECONDS);
            return Some(if classes != self.desired && !is_from_template && !may_get_data {
                ClassDrift::Unused
            } else if is_overdue {
                ClassDrift::Unprovisioned
            } else {
                ClassDrift::Provisioning
            });
        }
        if self.target().is_some() && classes.storage != self.desired.storage {
            return Some(if is_from_template {
                ClassDrift::Rewritten
            } else {
                ClassDrift::Outdated
            });
        }
        let attributes = self.desired.attributes.as_ref()?;
        if classes.attributes.as_ref() != Some(attributes) {
            return Some(ClassDrift::Attributes);
        }
        let modification = status?.modify_volume_status.as_ref();
        match modification.filter(|modification| modification.target_volume_attributes_class_name.as_ref() == Some(attributes)) {
            Some(modification) if modification.status == "Infeasible" => Some(ClassDrift::Infeasible),
            _ => (status?.current_volume_attributes_class_name.as_ref() != Some(attributes)).then_some(ClassDrift::Modifying),
        }
    }
}
