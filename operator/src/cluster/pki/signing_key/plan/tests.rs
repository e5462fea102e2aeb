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
    let (old, stale) = (input.keyring.key_id().to_owned(), input.pods[1].1.clone());
    step(&mut input, Change::Publish);
    load_everywhere(&mut input);
    for (loaded, text) in [
        (stale, "waiting for s1-0"),
        (LoadedKeys::NoResponse, "s1-0 (does not respond)"),
        (LoadedKeys::Unreported, "set a newer spec.image"),
    ] {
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
    (input.tenants.stalled_for, input.now) = (Duration::MAX, 10 * DAY);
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
    (input.overlap, input.tenants.names) = (Duration::ZERO, vec!["apps/acme".to_owned()]);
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
