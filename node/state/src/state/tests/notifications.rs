//! The setting for keyspace notifications, and the queue of changed keys.

use kvfleet_collections::event::EventFlags;

use super::*;
use crate::fixtures::pages::new_list;

pub(super) fn set_flags(letters: &str) -> Write {
    Write {
        notifications: EventFlags::parse(letters.as_bytes()),
        ..Write::new(ACME, Vec::new())
    }
}

fn keys(watch: &TenantWatch) -> Option<Vec<String>> {
    Some(watch.take(|_| true)?.iter().map(|change| change.key.to_string()).collect())
}

#[test]
fn refused_write_keeps_the_notification_setting() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let delete = Delete {
        key: "absent".to_owned(),
        condition: Condition::Revision(1),
    };
    shard.run(Command::Write(Write {
        operations: vec![Operation::Delete(delete)],
        all_or_nothing: true,
        ..set_flags("KEA")
    }));
    assert!(!shard.view().has_notifications());
}

#[test]
fn notification_setting_survives_a_new_configuration_and_a_restart() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run_all([Command::Write(set_flags("Ex")), put_weight(Weight::MAX)]);
    let mut shard = shard.reopen();
    let tenant = shard.view().tenant("acme").unwrap();
    assert_eq!((tenant.weight, tenant.notifications.to_string()), (Weight::MAX, "xE".to_owned()));
    assert!(shard.view().has_notifications());
    shard.view().scrub().unwrap();
    shard.run(Command::Write(set_flags("")));
    assert!(!shard.view().has_notifications());
}

#[test]
fn tenant_watch_gets_only_visible_keys_while_notifications_are_enabled() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let replaced = shard.views.watch_tenant(ACME);
    let watch = shard.views.watch_tenant(ACME);
    drop(replaced);
    shard.put("before", "v");
    assert!(!watch.is_pending());
    shard.run(Command::Write(set_flags("KEA")));
    shard.run_all(["list", &draft_key(1)].map(|key| pages::put_paged(new_list(key, &[]))));
    assert_eq!(keys(&watch).unwrap(), ["list"]);
}

#[test]
fn tenant_watch_reports_an_overflow_once() {
    let mut shard = TestShard::with_tenant(TenantLimits {
        max_key_length: 8_192,
        ..TenantLimits::default()
    });
    let watch = shard.views.watch_tenant(ACME);
    shard.run(Command::Write(set_flags("KEA")));
    for (writes, expected) in [(2_000, Some(2_000)), (2_100, None), (1, Some(1))] {
        shard.run_all(std::iter::repeat_n(put(&"k".repeat(8_192), ""), writes));
        assert_eq!(keys(&watch).map(|keys| keys.len()), expected);
    }
}
