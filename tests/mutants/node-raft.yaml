name: a-batch-counts-as-one-record
proves: the records in one log entry are bounded, because every member applies all of them at once
file: node/core/src/raft/write/prepared.rs
find: "records: (write.checks.len() + write.all_operations().map(Operation::rows).sum::<usize>() + write.victims.len()).max(1),"
replace: "records: 1,"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::write"]
---
name: a-broken-connection-ends-the-lease-at-once
proves: a follower waits for the short lease before it votes, because a leader without connections may still serve reads
file: node/core/src/raft/leadership/early_election.rs
find: "if leader.lost_at.elapsed() < core.settings.short_lease() {"
replace: "if leader.lost_at.elapsed() < core.settings.short_lease() / 100 {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::early_elections::follower_votes_only"]
---
name: a-full-disk-blocks-revocation
proves: a credential can be revoked while the disks are full
file: node/core/src/raft/leadership/disk_demand.rs
find: AccountChange::CreateToken(_) | AccountChange::CreateUser(_)
replace: AccountChange::CreateToken(_) | AccountChange::CreateUser(_) | AccountChange::DeleteAllTokens
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::accounts::full_disks"]
---
name: a-leader-reads-without-a-quorum-check
proves: the tests detect a stale read from a stopped and replaced leader that skips the quorum check
file: node/core/src/raft/read/linearizable.rs
find: "terms.confirm(core).await"
replace: "terms.confirm(core).now_or_never().flatten().or(core.views.peek().applied().map(|applied| applied.term))"
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, faults, --, "pauses::a_leader_that_was_stopped_serves_no_stale_read"]
environment: {KVFLEET_SIZE: full, KVFLEET_SCALE: "8"}
minutes: 10
---
name: a-leader-without-a-quorum-keeps-its-followers
proves: a leader that reaches no quorum stops renewing the leases of its followers
file: node/core/src/raft/leadership/heartbeats.rs
find: core.silence.tick();
replace: core.silence.reset();
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, leader_without_quorum_lets_follower_leases_expire]
---
name: a-snapshot-frame-counts-as-a-heartbeat
proves: a snapshot from a leader without a quorum does not block pre-votes
file: node/core/src/raft/snapshot/receive.rs
find: let active = current
replace: core.record_leader_contact(); let active = current
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, snapshot_frame_does_not_count_as_a_heartbeat]
---
name: a-learner-is-promoted-by-entry-count-alone
proves: a learner that lags by few entries but many bytes is not promoted
file: node/core/src/raft/membership/check.rs
find: "    if backlog.snapshot || backlog.entries > MAX_LAG_ENTRIES || backlog.bytes > MAX_LAG_BYTES {"
replace: "    if backlog.snapshot || backlog.entries > MAX_LAG_ENTRIES {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::log_retention"]
---
name: a-long-batch-is-a-stall
proves: a member that is applying a large batch is not reported as having a hung disk
file: node/core/src/raft/engine/state_machine/progress.rs
find: |2-
              *observed = None;
              return None;
          };
          let same_call = observed.filter(|(number, _)| *number == call.id);
replace: |2-
              return None;
          };
          let same_call = *observed;
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::engine::state_machine::tests"]
---
name: a-message-has-any-number-of-entries
proves: maxBatch bounds the entries of a message between members
file: node/core/src/raft/settings.rs
find: "max_payload_entries: self.max_batch.min(MAX_APPEND_ENTRIES),"
replace: "max_payload_entries: MAX_APPEND_ENTRIES,"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::batching::max_batch"]
---
name: a-read-key-is-evicted
proves: a recently read record is not evicted while a colder one exists
file: node/core/src/raft/lru/pool.rs
find: "if read || view.record_revision("
replace: "let _ = read; if view.record_revision("
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::eviction"]
---
name: a-replaced-member-fetches-no-remote-history
proves: a feed that a replaced member cannot serve is served by another
file: node/core/src/raft/remote_history.rs
find: "(request.before_ms.is_some() || changes.after > request.after).then_some(changes)"
replace: "None.or(changes.changes.is_empty().then_some(changes))"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::remote_history"]
---
name: a-stopped-process-has-a-hung-disk
proves: the time for which a process was stopped does not count as a hung disk
file: node/core/src/raft/leadership/disk_stall.rs
find: step.min(MAX_SAMPLE)
replace: step.max(MAX_SAMPLE)
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::leadership::disk_stall"]
---
name: a-storage-pause-stops-the-followers
proves: no member exits or leaves the Service while the leader's disk hangs too
file: node/core/src/raft/leadership/disk_stall.rs
find: " && !space.is_stalled(leader)"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::disk_faults::members_stay_ready_when_all_disks_hang"]
---
name: apply-runs-ahead-of-the-disk
proves: no member applies an entry that its own log does not have on disk
file: node/core/src/raft/engine/state_machine.rs
find: "matches!(durable, DurableEnd::Below(end) if last < *end)"
replace: "matches!(durable, DurableEnd::Below(end) if last < *end || last >= *end)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::storage_suite::entry_is_not_applied_before_it_is_locally_durable"]
---
name: deposed-leader-serves-stale-reads
proves: a leader that was replaced without knowing it serves no linearizable read
file: node/core/src/raft/read/linearizable.rs
find: |2-
          Barrier::Quorum => Duration::ZERO,
replace: |2-
          Barrier::Quorum => Duration::from_secs(60),
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::consistency::deposed_leader_serves_no_fresh_reads"]
---
name: follower-reads-without-waiting
proves: a read on a follower waits until the read index is applied there
file: node/core/src/raft/read/linearizable.rs
find: core.views.wait_applied(index)
replace: core.views.wait_applied(index.min(0))
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::consistency"]
---
name: followers-that-pause-together-exit
proves: followers whose disks pause together neither leave the Service nor exit, although the leader has no call that hangs
file: node/core/src/raft/leadership/disk_stall.rs
find: is_stalled || self.leads_stalled_quorum()
replace: is_stalled || (self.leads_stalled_quorum() && is_stalled)
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, faults, --, "pauses::followers_that_pause_together"]
---
name: forwarded-requests-bypass-the-rate-limit
proves: the leader counts the requests that other members forward, so a tenant's rate limit applies once
file: node/core/src/raft/core/rate_limit.rs
find: "core.rates.try_acquire_many(tenant, limit, RateScope::Leader, requests)"
replace: "core.rates.try_acquire_many(tenant, limit, RateScope::Leader, requests * 0)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::rate_limits"]
---
name: forwarded-writes-are-not-counted
proves: one tenant's writes that wait at the leader are bounded, whichever members forward them
file: node/core/src/raft/write/forward_budget.rs
find: ".try_acquire(tenant, cost.bytes.saturating_add(COMMAND_OVERHEAD))"
replace: '.try_acquire(tenant, COMMAND_OVERHEAD)'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::rate_limits::only_the_tenant"]
---
name: late-writes-are-proposed
proves: a write whose deadline passed while it waited is not applied, and never proposed
file: node/core/src/raft/write/queue.rs
find: "self.deadline <= now || self.responder.is_abandoned()"
replace: "self.deadline <= now && self.responder.is_abandoned()"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::write"]
---
name: lease-reads-outlast-the-short-lease
proves: a leader stops its lease reads well before an early election can replace it
file: node/core/src/raft/read/linearizable.rs
find: "Barrier::Lease => read_lease(core),"
replace: "Barrier::Lease => read_lease(core) * 4,"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::early_elections::live_leader"]
---
name: one-follower-starts-an-early-election
proves: one follower with a broken link does not depose a healthy leader
file: node/core/src/raft/leadership/early_election.rs
find: "count() > voters.len() / 2"
replace: "count() >= voters.len() / 2"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::early_elections::one_broken_link"]
---
name: refused-votes-are-counted
proves: a candidate without a majority of votes does not become leader (an off-by-one quorum)
file: node/core/src/raft/network.rs
find: "        self.call(RpcMethod::Vote, request.encode(), &option, RPCTypes::Vote).await"
replace: |2-
          let answer = self.call(RpcMethod::Vote, request.encode(), &option, RPCTypes::Vote).await;
          
          answer.map(|_: VoteResponse<Types>| VoteResponse::new(request.vote, None, true))
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, candidate_whose_votes_are_refused]
---
name: responses-of-an-entry-are-mixed-up
proves: each write of an entry gets its own response
file: node/core/src/raft/write/in_flight.rs
find: for (write, response) in writes.into_iter().zip(written.data.0) {
replace: for (write, response) in writes.into_iter().zip(written.data.0.into_iter().rev()) {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::batching"]
---
name: sweeps-starve-reaps
proves: the rows of deleted tenants are removed even while records expire continuously
file: node/core/src/raft/maintenance/sweep.rs
find: if sweep && !(self.swept_last && reap.is_some()) {
replace: if sweep && !(self.swept_last && reap.is_some() && !sweep_due) {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::maintenance::sweep"]
---
name: the-level-rises-without-a-query
proves: the feature level rises only after every member has just confirmed that it supports the next one
file: node/core/src/raft/maintenance/raise_level.rs
find: |2-
          if !held.is_empty() {
replace: "        if held.len() > reports.len() {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::feature_levels::level_rises_when_all_members_support_it", "raft::tests::feature_levels::rolled_back_member_is_queried_again"]
---
name: the-log-is-purged-before-the-flush
proves: no log entry is purged before the state machine has made it durable
file: node/core/src/raft/maintenance/purge_log/plan.rs
find: "        purge_to: desired.min(input.durable).min(input.min_kept_from),"
replace: "        purge_to: desired.min(input.min_kept_from),"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::maintenance::purge_log"]
---
name: the-write-queue-is-not-fair
proves: a write does not wait for another tenant's backlog
file: node/core/src/raft/write/queue.rs
find: "(prepared.payer(), prepared.bytes().len() > LARGE_BYTES)"
replace: "(None, prepared.bytes().len() > LARGE_BYTES)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::write"]
---
name: vote-is-not-saved
proves: openraft's storage suite detects an acknowledged vote that cannot be read back
file: node/core/src/raft/engine/log_store.rs
find: "        self.write_durably(|wal, done| wal.save_vote(vote, done)).await"
replace: |2-
          let _ = vote;
          Ok(())
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::storage_suite::save_vote"]
---
name: an-unfinished-membership-change-is-retried-at-once
proves: a leader that cannot leave a joint configuration does not retry in a busy loop
file: node/core/src/raft/membership/finish.rs
find: "tokio::time::sleep(RETRY_DELAY).await;"
replace: "let _ = RETRY_DELAY;"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::membership::finish"]
---
name: a-change-is-checked-against-a-joint-configuration
proves: a replacement that is retried between its two steps gets no final refusal
file: node/core/src/raft/membership/check.rs
find: "if group.is_joint {"
replace: "if group.is_joint && group.members.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::membership_changes::replacement_is_retried"]
---
name: followers-apply-ahead-of-the-leader
proves: no member shows an entry beyond the read index, which is the leader's applied index
file: node/core/src/raft/network.rs
find: "request.leader_commit = self.shared.commits.limit(request.leader_commit);"
replace: "request.leader_commit = request.leader_commit.take();"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::read_index::entry_that"]
---
name: a-higher-term-confirms-the-leader
proves: a voter with a higher term does not confirm a read
file: node/core/src/raft/read/term_check.rs
find: "(response.term <= term)"
replace: "(response.term <= term + 1)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::read_index::term_check"]
---
name: half-of-the-voters-confirm-the-leader
proves: a read needs a majority, also of an even number of voters
file: node/core/src/raft/read/term_check.rs
find: "peers.len().div_ceil(2)"
replace: "peers.len() / 2"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::read_index::term_check"]
---
name: a-leader-ignores-its-own-vote
proves: a leader that has voted for a successor does not count itself for a read
file: node/core/src/raft/read/term_check.rs
find: "own_term(core) != term"
replace: "own_term(core) < term"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::read_index::term_check"]
---
name: a-joint-configuration-is-checked-as-one
proves: a read in a joint configuration is not confirmed by one of its majorities
file: node/core/src/raft/read/term_check.rs
find: "let [voters] ="
replace: "let [voters, ..] ="
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::read::term_check"]
---
name: a-withheld-commit-index-is-never-sent
proves: an idle follower learns the commit index without waiting for a heartbeat
file: node/core/src/raft/network/commit_pacer.rs
find: "reset(now + NOTICE_INTERVAL)"
replace: "reset(now + NOTICE_INTERVAL * 100)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::network::pipeline"]
---
name: light-writes-queue-with-heavy-ones
proves: a light tenant's write goes ahead of a heavy tenant's backlog
file: node/core/src/limits/scheduler.rs
find: "is_light && throttle.is_mostly_heavy()"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, 'raft::tests::batching::light_writer']
---
name: persisted-end-advances-early
proves: the log is purged only up to entries that the store has flushed
file: node/state/src/state/machine.rs
find: "on_durable: Box::new(move || on_durable(view)),"
replace: "on_durable: { on_durable(view); Box::new(|| ()) },"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::engine::state_machine::tests::persisted_end"]
---
name: a-hung-commit-is-no-stall
proves: a disk that hangs under a commit thread is reported
file: node/core/src/raft/engine/state_machine/progress.rs
find: "self.timers.iter()"
replace: "self.timers.iter().take(1)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::engine::state_machine::tests::hanging_commit"]
---
name: a-new-leader-reads-at-its-applied-index
proves: a leader uses its applied index for reads only once it has applied an entry of its term
file: node/core/src/raft/core/commit_gate.rs
find: "(applied.term == term)"
replace: "(applied.term <= term)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::core::commit_gate"]
---
name: reads-miss-what-a-new-leader-announced
proves: the read index covers the entries that a new leader announced before it applied them
file: node/core/src/raft/core/commit_gate.rs
find: "fetch_max(id.index, SeqCst)"
replace: "fetch_min(id.index, SeqCst)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::core::commit_gate"]
---
name: a-busy-follower-reports-false-staleness
proves: a follower that is rarely read reports its true staleness under continuous writes
file: node/core/src/raft/read/freshness.rs
find: "coverage.complete_at(applied);"
replace: "coverage.complete_at(applied.min(1));"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::read::freshness"]
