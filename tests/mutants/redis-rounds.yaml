name: a-scan-commits-without-a-barrier
proves: a write checks no range, so a round that scans needs a barrier
file: node/src/redis/executor/decision.rs
find: "run.has_changes && !run.has_scanned"
replace: "run.has_changes || run.has_scanned"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "redis::executor::decision"]
---
name: a-round-reports-an-unrecorded-expiry
proves: a key that a command has seen expired never returns
file: node/src/redis/executor/decision.rs
find: "if run.has_unrecorded_expiry"
replace: "if run.has_unrecorded_expiry && is_checked"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "redis::executor::decision"]
---
name: a-deposed-leader-publishes
proves: a result that depends on the executor's memory comes only from the leader
file: node/src/redis/executor/decision.rs
find: "Some(term) != own_term"
replace: "Some(term) < own_term"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, a_leader_change]
---
name: a-deposed-leader-answers-a-subscriber
proves: a reply to a subscriber is confirmed by a quorum
file: node/src/redis/connection/session/subscriptions.rs
find: "app.read_barrier(app.deadline(None).ok()?).await.ok()?;"
replace: ""
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, a_leader_change]
---
name: a-deposed-leader-ends-a-pop
proves: the timeout of a pop is confirmed by a quorum
file: node/src/redis/executor/blocked.rs
find: "Unit::Confirm(unit.name(), Reply::NilArray)"
replace: "Unit::Done(unit.name(), Ok(Reply::NilArray))"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -k, pop_needs_a_majority]
---
name: a-write-outlives-its-term
proves: a write that is bound to a term is not forwarded to the next leader
file: node/core/src/raft/write/propose.rs
find: "current.own_term() != Some(term)"
replace: "current.own_term() == Some(term)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "write_for_another_term"]
---
name: a-command-overtakes-a-blocked-pop
proves: blocked pops are served after each unit
file: node/src/redis/executor/round.rs
find: "if self.round.overlay.rows() <= Write::MAX_PARTS {"
replace: "if false {"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, cannot_take_the_element]
---
name: a-command-takes-a-rest-push
proves: blocked pops get an element from REST before any command
file: node/src/redis/executor/round.rs
find: "if !overtaken.is_empty()"
replace: "if overtaken.len() > 9"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, cannot_take_the_element]
---
name: a-served-pop-takes-from-another-list
proves: a blocked pop takes only from the list that is being served
file: node/src/redis/executor/round/serve.rs
find: "narrowed.as_ref().unwrap_or(unit)"
replace: "narrowed.map_or(unit, |_| unit)"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, order_of_their_creation]
---
name: a-reply-overtakes-a-message
proves: a subscriber's replies keep their place among its messages
file: node/src/redis/executor/round.rs
find: "self.round.effects.extend(job.mailbox.clone().map(Effect::MarkReply));"
replace: "self.round.effects.splice(..0, job.mailbox.clone().map(Effect::MarkReply));"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, "every_reply and kvnode"]
---
name: scripts-share-a-microsecond
proves: each reading of the clock is later than the previous one
file: node/src/redis/executor/keyspace.rs
find: "self.overlay.clock_us().max(self.state.last_clock_us.load(Relaxed) + 1)"
replace: "self.overlay.clock_us().min(self.overlay.now_ms * 1_000)"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, sliding_window]
---
name: a-key-outlives-the-clock
proves: a round ends before TIME passes the expiry of one of its keys
file: node/src/redis/executor/overlay.rs
find: " && at_ms < self.next_expiry_ms"
replace: ""
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, once_time_has_passed]
---
name: a-get-sees-half-a-flush
proves: no GET bypasses the executor during a flush
file: node/src/redis/executor/task.rs
find: "let _closed = self.shared.direct_reads.close();"
replace: ""
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, part_of_a_flush]
---
name: a-loaded-script-is-evicted
proves: EVAL evicts no loaded script
file: node/src/redis/scripting/scripts.rs
find: "if let Some(reservation) = reservation"
replace: "if let Some(reservation) = reservation.filter(|_| sha.is_empty())"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, no_loaded_script]
---
name: a-long-key-aliases-its-start
proves: a key that is too long names no stored key
file: node/src/redis/executor/keyspace.rs
find: "..=bounds::LONG_KEY"
replace: "..bounds::LONG_KEY"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, cannot_exist]
---
name: a-subscription-changes-during-a-commit
proves: the recipients that a round has chosen stay the same until its commit
file: node/src/redis/pubsub/channels.rs
find: "Some(publishing) => publishing.deferred.push((change, Arc::clone(mailbox))),"
replace: "Some(_) => self.apply(change, mailbox),"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_reads.py, -k, subscription_waits]
---
name: a-read-overtakes-a-publishing-script
proves: a round that has chosen recipients holds back reads until its commit
file: node/src/redis/pubsub/channels.rs
find: "self.publishing.lock().get_or_insert_default().written_keys = None;"
replace: ""
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_reads.py, -k, after_a_publish]
---
name: a-get-overtakes-a-message
proves: a client that subscribes and then reads gets the value or the message
file: node/src/redis/executor/shared.rs
find: "self.channels.announced()?"
replace: "None"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_reads.py, -k, after_a_publish]
---
name: an-unknown-write-drops-its-message
proves: a subscriber that may have missed a message is disconnected
file: node/src/redis/executor/task/commit.rs
find: "round.effects.iter().for_each"
replace: "round.effects.iter().take(0).for_each"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis, -x, -k, without_a_quorum]
---
name: a-late-subscriber-misses-its-result
fails_with: has missed its result
proves: Celery gets a result whose PUBLISH has overtaken its SUBSCRIBE
file: node/src/redis/pubsub/channels.rs
find: "if message.try_add_recipient() {"
replace: "if !message.try_add_recipient() {"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_pubsub.py, -k, last_celery_result]
---
name: a-late-subscriber-gets-a-deleted-result
fails_with: would get the old result
proves: a task that reuses an id does not get the deleted result of its predecessor
file: node/src/redis/pubsub/task_results.rs
find: "record.is_some_and(|record| record.value == self.message.payload)"
replace: "record.is_none_or(|record| record.value == self.message.payload)"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_pubsub.py, -k, whose_key_has_changed]
---
name: a-refused-round-stays-too-large
proves: repeated refusals halve a round until one unit runs alone
file: node/src/redis/executor/retry.rs
find: "(units / 2, Start::LatestView)"
replace: "(units / 2 + 1, Start::LatestView)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "executor::retry"]
