name: a-wrong-header-overwrites-pages
proves: a wrong header destroys no page and keeps the digest
file: node/state/src/state/operation/key_slot.rs
find: "batch.tables.level >= Level::CHECKED_PAGES"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "wrong_header"]
---
name: pages-are-checked-at-level-8
proves: a member applies an entry of level 8 as release 0.5.0 does
file: node/state/src/state/operation/key_slot.rs
find: ">= Level::CHECKED_PAGES"
replace: ">= Level(8)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "wrong_header"]
---
name: the-redis-port-trusts-a-header
proves: a Redis write to a torn collection destroys nothing
file: node/src/redis/executor/overlay/plan.rs
find: "put.paged.id != stored.id || put.pages.is_empty()"
replace: "true"
check: [dev/pytest, tests/compat/members/test_wrong_digest.py, -k, torn_collection]
prepare: [[make, build]]
---
name: a-digest-is-corrected-twice
proves: a repeated correction changes nothing
file: node/state/src/state/entries/shard.rs
find: "batch.tables.digest_corrected_ms == previous_ms"
replace: "true"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "wrong_header"]
---
name: a-shared-drift-is-damage
proves: members with the same rows keep serving
file: node/core/src/raft/maintenance/drift.rs
find: "return Verdict::Shared"
replace: "return Verdict::Damaged"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "wrong_digest_stops_only"]
---
name: damaged-rows-keep-serving
proves: a member whose rows differ from the others is quarantined
file: node/core/src/raft/maintenance/drift.rs
find: "Verdict::Damaged\n    } else {"
replace: "Verdict::Undecided\n    } else {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "maintenance::drift"]
---
name: an-old-scrub-is-evidence
proves: a scrub of another log index quarantines no member
file: node/core/src/raft/maintenance/drift.rs
find: " && own.since.max(other.since) <= own.index.min(other.index)"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "maintenance::drift"]
---
name: a-sole-voter-corrects-its-digest
proves: a correction needs a second copy of the rows
file: node/core/src/raft/maintenance/drift.rs
find: "return Verdict::SoleVoter"
replace: "return Verdict::Unanimous"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "maintenance::drift"]
---
name: a-snapshot-has-any-drift
proves: rows that no majority has confirmed are not sent
file: node/state/src/state/snapshot/stream.rs
find: "drift != self.allowed_drift"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "unconfirmed_rows_are_not_sent"]
---
name: every-quarantine-is-lifted
proves: a damaged member stays quarantined after a restart
file: node/core/src/data_dir/quarantine.rs
find: ".filter(is_unconfirmed)"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "unconfirmed_digest_is_lifted"]
---
name: a-quarantined-shard-gets-no-new-image
proves: a rollout reaches a shard whose members are all quarantined
file: operator/src/cluster/plan/restart.rs
find: "state == MemberState::Quarantined && !has_outdated_leader"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "new_image_reaches_a_quarantined"]
