//! Plans the rotation of the signing key, without I/O.
//!
//! Every member accepts every token in a Tenant's Secret at all times: a key signs only after all members report it, and is dropped only
//! after no Secret depends on it. The one exception is an overlap of zero, with which the user puts removing a leaked key first.

use std::{collections::BTreeSet, time::Duration};

use kvfleet_identity::SignerError;

use super::keyring::{Keyring, Step};

/// With an overlap of zero, the time without progress after which the remaining Tenants are no longer waited for.
pub const TENANT_TIMEOUT: Duration = Duration::from_secs(60);
/// A further request waits for the running rotation once this many keys are published.
const MAX_PUBLISHED_KEYS: usize = 8;
/// Maximum number of pods or Tenants in a message.
const MAX_NAMES: usize = 7;

/// The keys in a member's `jwks.json`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadedKeys {
    Ids(Vec<String>),
    NoResponse,
}

/// The Tenants whose Secrets may hold tokens of an old key.
#[derive(Clone, Debug, Default)]
pub struct PendingTenants {
    /// As `namespace/name`.
    pub names: Vec<String>,
    /// The time for which this operator process has seen their number not fall.
    pub stalled_for: Duration,
}

pub struct RotationInput {
    pub keyring: Keyring,
    /// `maintenance.signingKeyRotatedAt` in Unix seconds, if that time has been reached.
    pub requested: Option<i64>,
    pub overlap: Duration,
    pub is_paused: bool,
    /// The pods of all shards that may have mounted the Secret.
    pub pods: Vec<(String, LoadedKeys)>,
    /// Read only in [`Step::Signing`].
    pub tenants: PendingTenants,
    pub now: i64,
}

/// A change of the Secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Publish,
    Switch,
    StartOverlap,
    DropOldKeys,
    Finish,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// No rotation is running or due.
    Idle,
    Write(Change),
    /// Wait for members, Tenants or the end of a pause. Holds the message for status.
    Wait(String),
    /// Wait until this Unix time, when the overlap ends.
    WaitUntil(i64),
}

pub fn next(input: &RotationInput) -> Action {
    match next_unless_paused(input) {
        Action::Write(_) | Action::Wait(_) if input.is_paused => {
            Action::Wait("waiting for the end of maintenance.paused, or of StopRequired".to_owned())
        }
        action => action,
    }
}

fn next_unless_paused(input: &RotationInput) -> Action {
    let RotationInput { keyring, tenants, .. } = input;
    let is_requested = input.requested > keyring.requested_at();
    let after_members = |change, step: &str| match input.lagging().next() {
        None => Action::Write(change),
        Some(_) => Action::Wait(format!(
            "{step}: waiting for {}",
            list(input.lagging().map(|(pod, loaded)| describe_pod(pod, loaded)))
        )),
    };
    match keyring.step() {
        None if is_requested => Action::Write(Change::Publish),
        None => Action::Idle,
        Some(Step::Publishing) if keyring.next_key_id().is_none() => Action::Write(Change::Publish),
        Some(Step::Publishing) => after_members(Change::Switch, "step 1 of 4, publishing the new key"),
        // The new key may have leaked too, so a further request does not wait for the overlap.
        Some(_) if is_requested && keyring.published_ids().count() < MAX_PUBLISHED_KEYS => Action::Write(Change::Publish),
        Some(Step::Signing) if tenants.names.is_empty() => Action::Write(Change::StartOverlap),
        Some(Step::Signing) if input.overlap.is_zero() && tenants.stalled_for >= TENANT_TIMEOUT => Action::Write(Change::DropOldKeys),
        Some(Step::Signing) => Action::Wait(format!(
            "step 2 of 4, signing the Tenants' Secrets: waiting for {}; if that lasts, check their conditions, or set auth.keyOverlap to \
             0s to invalidate their tokens",
            list(tenants.names.iter().cloned())
        )),
        Some(Step::Overlap(since)) => match since.saturating_add_unsigned(input.overlap.as_secs()) {
            end if input.now < end && !input.overlap.is_zero() => Action::WaitUntil(end),
            _ => Action::Write(Change::DropOldKeys),
        },
        Some(Step::Dropping) => after_members(Change::Finish, "step 4 of 4, dropping the old key"),
    }
}

impl RotationInput {
    /// Makes a change to the keyring in memory.
    pub fn apply(&mut self, change: Change) -> Result<(), SignerError> {
        match change {
            Change::Publish => self.keyring.publish_next(self.requested.max(self.keyring.requested_at()))?,
            Change::Switch => self.keyring.switch(),
            Change::StartOverlap => self.keyring.start_overlap(self.now),
            Change::DropOldKeys => self.keyring.drop_old_keys(),
            Change::Finish => self.keyring.finish(),
        }
        Ok(())
    }

    /// Returns the pods that are not known to accept exactly the published keys.
    pub fn lagging(&self) -> impl Iterator<Item = &(String, LoadedKeys)> {
        let published: BTreeSet<&str> = self.keyring.published_ids().collect();
        self.pods.iter().filter(move |(_, loaded)| match loaded {
            LoadedKeys::Ids(ids) => ids.iter().map(String::as_str).collect::<BTreeSet<_>>() != published,
            LoadedKeys::NoResponse => true,
        })
    }
}

fn describe_pod(pod: &str, loaded: &LoadedKeys) -> String {
    match loaded {
        LoadedKeys::Ids(_) => pod.to_owned(),
        LoadedKeys::NoResponse => format!("{pod} (does not respond)"),
    }
}

/// Joins the first [`MAX_NAMES`] names.
pub fn list(mut names: impl Iterator<Item = String>) -> String {
    let first = names.by_ref().take(MAX_NAMES).collect::<Vec<_>>().join(", ");
    match names.next() {
        Some(_) => format!("{first} and others"),
        None => first,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::cluster::pki::signing_key::keyring::JWKS;

    const DAY: i64 = 86_400;

    /// Returns a cluster with two pods that have loaded its only key, and a request for a rotation.
    fn requested() -> RotationInput {
        let mut input = RotationInput {
            keyring: Keyring::generate(None).unwrap(),
            requested: Some(100),
            overlap: Duration::from_secs(86_400),
            is_paused: false,
            pods: ["s0-0", "s1-0"].map(|pod| (pod.to_owned(), LoadedKeys::NoResponse)).into(),
            tenants: PendingTenants::default(),
            now: 100,
        };
        load_everywhere(&mut input);
        input
    }

    fn published(input: &RotationInput) -> Vec<String> {
        let mut ids: Vec<_> = input.keyring.published_ids().map(str::to_owned).collect();
        ids.sort();
        ids
    }

    fn load_everywhere(input: &mut RotationInput) {
        let ids = LoadedKeys::Ids(published(input));
        input.pods.iter_mut().for_each(|(_, loaded)| *loaded = ids.clone());
    }

    /// Stores the keyring, lets `edit` change the files, and loads it again, as a restarted operator does.
    fn reload(input: &mut RotationInput, edit: impl FnOnce(&mut BTreeMap<&str, String>)) {
        let mut files = input.keyring.files().into_iter().collect();
        edit(&mut files);
        input.keyring = Keyring::load(|name| files.get(name).cloned()).unwrap();
    }

    /// Asserts that `change` is next, and makes it.
    #[track_caller]
    fn step(input: &mut RotationInput, change: Change) {
        assert_eq!(next(input), Action::Write(change));
        input.apply(change).unwrap();
        reload(input, |_| ());
    }

    #[track_caller]
    fn assert_waits_for(input: &RotationInput, text: &str) {
        let action = next(input);
        assert!(matches!(&action, Action::Wait(message) if message.contains(text)), "{action:?}");
    }

    fn signing() -> RotationInput {
        let mut input = requested();
        step(&mut input, Change::Publish);
        load_everywhere(&mut input);
        step(&mut input, Change::Switch);
        input
    }

    #[test]
    fn new_key_signs_only_after_every_member_reports_it() {
        let mut input = requested();
        let old = input.keyring.key_id().to_owned();
        let stale = input.pods[1].1.clone();
        step(&mut input, Change::Publish);
        load_everywhere(&mut input);
        for (loaded, text) in [(stale, "waiting for s1-0"), (LoadedKeys::NoResponse, "s1-0 (does not respond)")] {
            input.pods[1].1 = loaded;
            assert_waits_for(&input, text);
            assert_eq!(input.keyring.key_id(), old);
        }
        load_everywhere(&mut input);
        step(&mut input, Change::Switch);
        assert!(input.keyring.key_id() != old && published(&input).contains(&old));
    }

    #[test]
    fn old_key_is_dropped_only_after_all_secrets_and_the_overlap() {
        let mut input = signing();
        input.tenants.names = vec!["apps/acme".to_owned()];
        input.tenants.stalled_for = Duration::MAX;
        input.now = 10 * DAY;
        assert_waits_for(&input, "apps/acme");
        input.tenants.names.clear();
        step(&mut input, Change::StartOverlap);
        input.now = 11 * DAY - 1;
        assert_eq!(next(&input), Action::WaitUntil(11 * DAY));
        input.now += 1;
        step(&mut input, Change::DropOldKeys);
        assert_eq!(published(&input), [input.keyring.key_id()]);
        assert_waits_for(&input, "step 4 of 4");
        load_everywhere(&mut input);
        step(&mut input, Change::Finish);
        for request in [Some(100), Some(99), None] {
            input.requested = request;
            assert_eq!(next(&input), Action::Idle);
        }
    }

    #[test]
    fn stuck_tenant_does_not_keep_a_leaked_key_valid() {
        let mut input = signing();
        input.overlap = Duration::ZERO;
        input.tenants.names = vec!["apps/acme".to_owned()];
        assert_waits_for(&input, "apps/acme");
        input.tenants.stalled_for = TENANT_TIMEOUT;
        step(&mut input, Change::DropOldKeys);
    }

    #[test]
    fn request_during_the_overlap_starts_at_once_and_keeps_all_keys() {
        let mut input = signing();
        for count in 3..=MAX_PUBLISHED_KEYS {
            step(&mut input, Change::StartOverlap);
            input.requested = input.requested.map(|at| at + 1);
            step(&mut input, Change::Publish);
            load_everywhere(&mut input);
            step(&mut input, Change::Switch);
            assert_eq!(published(&input).len(), count);
        }
        input.requested = Some(200);
        step(&mut input, Change::StartOverlap);
        assert!(matches!(next(&input), Action::WaitUntil(_)));
    }

    #[test]
    fn pause_holds_a_rotation_and_a_new_cluster_needs_none() {
        let mut input = requested();
        input.is_paused = true;
        assert_waits_for(&input, "maintenance.paused");
        input.keyring = Keyring::generate(input.requested).unwrap();
        reload(&mut input, |_| ());
        assert_eq!(next(&input), Action::Idle);
    }

    #[test]
    fn damage_during_a_rotation_invalidates_no_token() {
        let mut publishing = requested();
        step(&mut publishing, Change::Publish);
        for input in [&mut publishing, &mut signing()] {
            let before = published(input);
            reload(input, |files| drop(files.insert(JWKS, "{".to_owned())));
            assert!(input.keyring.is_repaired);
            assert_eq!(published(input), before);
        }
        for lost in ["next-signing-key.pem", "rotation.json"] {
            let before = published(&publishing);
            reload(&mut publishing, |files| drop(files.remove(lost).unwrap()));
            step(&mut publishing, Change::Publish);
            assert!(before.iter().all(|id| published(&publishing).contains(id)));
        }
    }
}
