//! Executes the steps of the signing key's rotation, and reports them in status and events.

use std::{collections::HashMap, time::Duration};

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{
    ResourceExt,
    runtime::{events::EventType, reflector::ObjectRef},
};
use kvfleet_api::access::file::TOKEN_KEY;
use kvfleet_crds::{
    Tenant,
    cluster::SigningKeyStatus,
    conditions::{ConditionStatus, ConditionType, find},
};

use super::{
    keyring::{Keyring, Step},
    plan::{self, Action, Change, LoadedKeys, PendingTenants, RotationInput},
};
use crate::{
    cluster::{
        execute::refresh::PodRefresh,
        observe::{LoadedAccess, Observed, claims},
        pki::{
            access::mounted_pods,
            store::{SecretManager, bytes},
        },
    },
    error::Error,
};

const DEFAULT_OVERLAP: Duration = Duration::from_secs(24 * 3_600);
/// Bounds the loop. Without pods and Tenants to wait for, this covers the rest of one rotation and all of the next.
const MAX_CHANGES: usize = 12;

/// State of the signing key that is kept between reconciles.
#[derive(Default)]
pub struct SigningKeyState {
    /// The result of the last check.
    pub status: Option<SigningKeyStatus>,
    /// The time of the next check, in Unix seconds.
    due: Option<i64>,
    refresh: PodRefresh,
}

impl SigningKeyState {
    /// Whether a check is due, even if nothing that the operator watches has changed.
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.due.is_some_and(|due| due <= now.as_second())
    }
}

/// Returns `maintenance.signingKeyRotatedAt` in Unix seconds.
fn rotated_at(observed: &Observed) -> Option<i64> {
    let time = observed.cluster.spec.maintenance.signing_key_rotated_at.as_ref()?;
    Some(time.0.as_second())
}

/// Like [`rotated_at`], but only once that time is reached.
pub(super) fn requested(observed: &Observed) -> Option<i64> {
    rotated_at(observed).filter(|at| *at <= observed.now.as_second())
}

impl SecretManager<'_> {
    /// Executes the steps of [`plan::next`] until one has to wait.
    pub(super) async fn rotate_signing_key(&self, keyring: Keyring, token_key: &str, state: &mut SigningKeyState) -> Result<(), Error> {
        let observed = self.observed;
        let spec = &observed.cluster.spec;
        let overlap = spec.auth.key_overlap.as_ref().and_then(|overlap| overlap.get().ok());
        let loaded = |access: &LoadedAccess| match access {
            LoadedAccess::Files(report) => LoadedKeys::Ids(report.signing_keys.clone()),
            LoadedAccess::Unknown => LoadedKeys::NoResponse,
        };
        let mut input = RotationInput {
            keyring,
            requested: requested(observed),
            overlap: overlap.unwrap_or(DEFAULT_OVERLAP),
            is_paused: observed.defers_changes(),
            pods: mounted_pods(observed).map(|(pod, access)| (pod.clone(), loaded(access))).collect(),
            tenants: PendingTenants::default(),
            now: observed.now.as_second(),
        };

        for _ in 0..MAX_CHANGES {
            input.tenants = self.pending_tenants(&input);
            let (rotation, until) = match plan::next(&input) {
                Action::Write(change) => {
                    Box::pin(self.execute(&mut input, change, token_key)).await?;
                    continue;
                }
                Action::Idle => (None, None),
                Action::Wait(message) => (Some(message), None),
                Action::WaitUntil(end) => (Some("step 3 of 4, waiting for the end of auth.keyOverlap".to_owned()), Some(end)),
            };

            let future_request = rotated_at(observed).filter(|at| *at > input.now);
            let next_check = rotation.as_ref().map(|_| until.unwrap_or(input.now));
            state.due = next_check.into_iter().chain(future_request).min();
            if rotation.is_some() && !input.is_paused {
                let lagging = input.lagging().filter(|(_, loaded)| matches!(loaded, LoadedKeys::Ids(_)));
                let pods: Vec<&String> = lagging.map(|(pod, _)| pod).collect();
                let version = input.keyring.published_ids().collect();
                state.refresh.trigger(self.context, observed, version, &pods).await;
            }

            state.status = Some(SigningKeyStatus {
                id: input.keyring.key_id().to_owned(),
                rotation,
                previous_valid_until: until.map(|end| Time(Timestamp::from_second(end).unwrap_or(Timestamp::MAX))),
            });
            return Ok(());
        }
        Err(Error::Pending("the signing key is being rotated".to_owned()))
    }

    pub(super) async fn write_keyring(&self, keyring: &Keyring, token_key: &str) -> Result<(), Error> {
        let mut files = bytes([(TOKEN_KEY, token_key.to_owned())]);
        files.extend(keyring.files().into_iter().flat_map(|file| bytes([file])));
        self.write_data(self.validated.names.jwt_secret(), files, self.data_owners()).await
    }

    async fn execute(&self, input: &mut RotationInput, change: Change, token_key: &str) -> Result<(), Error> {
        let event = |type_, reason, note| {
            self.context
                .event(self.observed.cluster.as_ref(), type_, reason, "RotateSigningKey", note)
        };
        // Publish the warning before the write: a duplicate is better than a lost event.
        if change == Change::DropOldKeys && !input.tenants.names.is_empty() {
            let note = format!(
                "auth.keyOverlap is 0s, so the old key is dropped although the Secrets of {} Tenants are not signed with the new one: check \
                 the conditions of {}",
                input.tenants.names.len(),
                plan::list(input.tenants.names.iter().cloned())
            );
            event(EventType::Warning, "SigningKeyDroppedEarly", note).await;
        }
        input.apply(change)?;
        self.write_keyring(&input.keyring, token_key).await?;
        let id = input.keyring.next_key_id().unwrap_or(input.keyring.key_id());
        let (reason, note) = match change {
            Change::Publish => (
                "SigningKeyPublished",
                format!("the new signing key {id} is published to the members"),
            ),
            Change::Switch => (
                "SigningKeySwitched",
                format!("the Tenants' Secrets are being signed with the key {id}"),
            ),
            Change::StartOverlap => (
                "SigningKeyOverlap",
                format!("all Tenants' Secrets are signed with the key {id}: clients must read them within auth.keyOverlap"),
            ),
            Change::DropOldKeys => return Ok(()),
            Change::Finish => ("SigningKeyRotated", format!("the members accept only the signing key {id}")),
        };
        event(EventType::Normal, reason, note).await;
        Ok(())
    }

    /// Returns the Tenants whose Secrets are not known to be signed with the new key. The first call for a key requeues all Tenants.
    fn pending_tenants(&self, input: &RotationInput) -> PendingTenants {
        let context = self.context;
        let cluster = self.observed.key();
        // No Tenant is reconciled during a pause, so that time must not count as a lack of progress.
        if input.keyring.step() != Some(Step::Signing) || input.is_paused {
            context.signed_tenants.stop(&cluster);
            return PendingTenants::default();
        }
        // Checked before the Tenants are read, so that a list that completes in between is not mistaken for an empty one.
        let namespaces = context.config.watch_namespaces.iter().chain([&cluster.0]);
        // A restore brings the Tenants back after their KvCluster, and they need the old key to prove their tokens.
        let is_restoring = claims::awaits_adoption(self.observed);
        let unlisted = namespaces.filter(|namespace| is_restoring || !context.caches.tenants_synced(namespace));
        let mut pending: HashMap<String, String> = unlisted.map(|namespace| (namespace.clone(), format!("{namespace}/*"))).collect();
        let is_new = context.signed_tenants.start(&cluster, input.keyring.key_id());
        if is_new {
            // The Tenant controller must not use its cached key until the watch of Secrets reports the change.
            context.secrets.record_change(&cluster);
        }
        for tenant in context.caches.tenants(&cluster) {
            if is_new {
                context.triggers.tenant(ObjectRef::from_obj(&*tenant));
            }
            if may_have_tokens(&tenant) {
                let name = format!("{}/{}", tenant.namespace().unwrap_or_default(), tenant.name_any());
                pending.insert(tenant.uid().unwrap_or_default(), name);
            }
        }
        let stalled_for = context.signed_tenants.remove_signed(&cluster, &mut pending);
        let mut names: Vec<String> = pending.into_values().collect();
        names.sort();
        PendingTenants { names, stalled_for }
    }
}

/// Returns false for a Tenant that is being deleted, or was rejected before it got a Secret. Anyone can create such a Tenant, so it must
/// not delay a rotation.
fn may_have_tokens(tenant: &Tenant) -> bool {
    let was_never_served = tenant.status.as_ref().is_some_and(|status| {
        let accepted = find(&status.conditions, ConditionType::ACCEPTED);
        let is_rejected = accepted.is_some_and(|accepted| accepted.status == ConditionStatus::False.as_str());
        is_rejected && status.credentials_secret.is_none() && status.applied_revision.is_none()
    });
    !was_never_served && tenant.metadata.deletion_timestamp.is_none()
}
