name: event-ignores-the-prefix
proves: a subscriber gets only events of keys that it may read
file: node/src/redis/executor/notifier/fanout.rs
find: "recipient.may_read_all || mailbox"
replace: "!recipient.may_read_all || mailbox"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, prefix_credential]
---
name: event-uses-the-replaced-credential
proves: AUTH changes the keys whose events a subscriber gets
file: node/src/redis/connection/session.rs
find: "*subscriptions.mailbox.principal.lock() = principal.clone();"
replace: "let _ = subscriptions;"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, prefix_credential]
---
name: publish-reaches-every-event-subscriber
proves: PUBLISH to a channel of events needs access to the channel from each recipient
file: node/src/redis/executor/keyspace/pubsub.rs
find: "let may_read = mailbox.may_read("
replace: "let may_read = subscription.is_for_events() || mailbox.may_read("
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, prefix_credential]
---
name: prefix-credential-sets-notifications
proves: the setting needs write access to all keys
file: node/src/redis/executor/keyspace/notify.rs
find: "self.admit(Keys::None)?;"
replace: "self.admit(Keys::InBody)?;"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, prefix_credential]
---
name: pubsub-lists-every-name
proves: PUBSUB reveals no name outside the prefix
file: node/src/redis/executor/keyspace/pubsub.rs
find: "problem.code == Code::ScopeMissing => {}"
replace: "problem.code == Code::ScopeMissing => names.push(name.clone()),"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_pubsub.py, -k, shows_no_name]
---
name: failed-unit-keeps-its-notification-setting
proves: a transaction that fails changes no setting
file: node/src/redis/executor/round.rs
find: "round.events.flags = flags;"
replace: "let _ = flags;"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, discarded_work]
---
name: own-write-notifies-twice
proves: a command does not also send the events of a REST write
file: node/src/redis/executor/notifier.rs
find: "_ if self.revisions.contains(&change.revision) => {}"
replace: "_ if self.revisions.contains(&0) => {}"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, expired_precedes]
---
name: replaced-key-sends-no-expired
proves: a put over an expired record sends `expired`
file: node/state/src/state/publisher/tenant_watches.rs
find: "replaces_expired: change.replaces_expired,"
replace: "replaces_expired: false,"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, expired_precedes]
---
name: expired-follows-the-new-key
proves: a round sweeps the expired keys that it has accessed
file: node/src/redis/executor/notifier.rs
find: "if round.events.unswept.is_empty() {"
replace: "if !round.events.unswept.is_empty() {"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, expired_precedes]
---
name: evicted-follows-its-write
proves: queued changes precede the events of the round
file: node/src/redis/executor/notifier.rs
find: "earlier.chain(later)"
replace: "later.into_iter().chain(earlier)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, evicted_precedes]
---
name: message-overtakes-events
proves: events, messages and replies keep their order
file: node/src/redis/executor/notifier/fanout.rs
find: "!matches!(effect, Effect::Notify(_)) || "
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, ordered_with]
---
name: flush-sends-del
proves: the late removals of a flush send no events
file: node/state/src/state/publisher/tenant_watches.rs
find: "|removal| removal.range_revision"
replace: "|removal| removal.revision.max(removal.range_revision)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, flushes_and_pages]
---
name: stalled-subscriber-keeps-its-events
proves: a stalled subscriber cannot disconnect the others
file: node/src/redis/pubsub/channels.rs
find: "self.events.lock().clear();"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, only_the_stalled]
---
name: unknown-outcome-keeps-event-subscribers
proves: a subscriber that may have missed an event is disconnected
file: node/src/redis/executor/task/commit.rs
find: "self.notifier.after_unknown_outcome(&round);"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_notifications.py, -k, unknown_outcome]
---
name: hidden-keys-notify
proves: pages and drafts send no events
file: node/state/src/state/publisher/tenant_watches.rs
find: "change.is_in_feed(\"\")"
replace: "!change.key.is_empty()"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::notifications::tenant_watch_gets_only"]
---
name: lost-changes-are-not-reported
proves: an overflow of the queue is reported
file: node/state/src/state/publisher/tenant_watches.rs
find: "largest.has_overflowed |= dropped"
replace: "largest.has_overflowed &= dropped"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::notifications::tenant_watch_reports"]
---
name: new-configuration-resets-notifications
proves: an edit of the Tenant keeps the setting
file: node/state/src/state/tenants/commands.rs
find: ".map(|stored| stored.notifications)"
replace: ".and(None)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::notifications::notification_setting_survives"]
---
name: refused-write-sets-notifications
proves: a refused write changes no setting
file: node/state/src/state/entries/write.rs
find: "(Some(flags), Response::Written { .. })"
replace: "(Some(flags), _)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::notifications::refused_write_keeps"]
