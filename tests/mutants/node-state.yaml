name: a-commit-takes-the-rows-of-another-tenant
proves: a commit gives a tenant only the rows that were staged for it
file: node/state/src/state/transfers/commit.rs
find: .filter(|staged| staged.name == *name);
replace: .filter(|staged| staged.name.id == name.id);
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers"]
---
name: a-converted-put-counts-64-expired-records
proves: a converted put has the outcome that release 0.1.0 acknowledged
file: node/state/src/state/batch/expiry.rs
find: "while self.tables.has_uncounted() {"
replace: "while self.tables.has_uncounted() && self.tables.clock_ms == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::conversion::rows_converted"]
---
name: a-converted-reap-stops-elsewhere
proves: a converted reap leaves the rows that release 0.1.0 left
file: node/state/src/state/entries/command.rs
find: "Command::Reap { limit } => maintenance::reap::reap_legacy(batch, limit.rows)?,"
replace: "Command::Reap { limit } if limit.rows == 0 => maintenance::reap::reap_legacy(batch, 0)?,"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::conversion::rows_converted"]
---
name: a-corrupt-value-is-served-from-the-cache
proves: a corrupt large value is never returned, however often it is requested
file: node/state/src/state/view.rs
find: "let value = value.filter(|value| header.value_mismatch(Some(value)).is_none());"
replace: let value = value.filter(|_| true);
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::values"]
---
name: a-deleted-list-leaves-its-rows
proves: the elements of a deleted list are removed
file: node/state/src/state/batch/elements.rs
find: "      self.tables.deleted_lists_ms.get_or_insert(clock_ms);"
replace: |2-
        let _ = clock_ms;
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::elements"]
---
name: a-deleted-record-is-read
proves: a record that a range delete hides is not read by its key
file: node/state/src/state/view.rs
find: "let visible = !header.is_expired(self.effective_time(now_ms)) && !self.is_hidden(tenant, key, &header);"
replace: "let visible = !header.is_expired(self.effective_time(now_ms));"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::ranges"]
---
name: a-deleted-record-is-scanned
proves: a record that a range delete hides is in no page and no count
file: node/state/src/state/view/scan.rs
find: "!deletes.iter().any(|delete| delete.hides(key, header.revision))"
replace: "!deletes.iter().any(|delete| delete.hides(key, u64::MAX) && header.revision == 0)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::ranges"]
---
name: a-deleted-record-meets-a-condition
proves: a write treats a record that a range delete hides as absent
file: node/state/src/state/batch/records.rs
find: if self.tables.ranges.hiding(tenant, key, stored.revision).is_some() {
replace: if self.tables.ranges.hiding(tenant, key, u64::MAX).is_some() {
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::ranges"]
---
name: a-deletion-leaves-no-tombstone
proves: an older write does not bring a deleted record back
file: node/state/src/state/batch/records.rs
find: if let Some(timestamp_ms) = timestamp_ms {
replace: if let Some(timestamp_ms) = timestamp_ms.filter(|_| false) {
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::timestamps::older_write_does_not_resurrect_a_deleted_record"]
---
name: a-header-omits-the-value-hash
proves: members with different large values have different digests
file: node/state/src/state/rows/record.rs
find: 'hash: xxh3_128(value),'
replace: 'hash: value.len() as u128,'
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::values"]
---
name: a-join-token-works-twice
proves: a join token admits only the first member that presents it
file: node/state/src/state/entries/shard.rs
find: |2-
          return Response::TokenSpent { member: *holder };
replace: |2-
          let _ = holder;
          return Response::TokenSpent { member };
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::tenants::join_token_is_spent"]
---
name: a-large-value-is-not-verified
proves: a corrupt large value is neither returned nor replicated
file: node/state/src/state/rows/record.rs
find: (xxh3_128(found) != hash).then(
replace: (xxh3_128(found) != hash && found.is_empty()).then(
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::values"]
---
name: a-load-writes-into-a-served-tenant
proves: a load writes only under a staged storage id
file: node/state/src/state/transfers/stages.rs
find: .get(&storage_id)
replace: .values().next()
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers"]
---
name: a-page-of-keys-reads-values
proves: a page of keys reads no large value
file: node/state/src/state/view/scan.rs
find: "!header.is_self_contained() && page.needs_values()"
replace: "!header.is_self_contained()"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::bounds"]
---
name: a-range-delete-ends-too-early
proves: a range delete hides records until the last of them is removed
file: node/state/src/state/view/ranges.rs
find: "if scanned == MAX_SCAN_ROWS || !visit(key, &header) {"
replace: |-
  if !visit(key, &header) {
                  break;
              }
              if scanned == MAX_SCAN_ROWS {
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::ranges"]
---
name: a-range-delete-is-forgotten-at-a-restart
proves: records that a range delete hides stay hidden after a restart
file: node/state/src/state/tables.rs
find: self.ranges = Arc::new(ranges);
replace: let _ = ranges;
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::ranges"]
---
name: a-range-delete-removes-later-writes
proves: a record that is written after a range delete is neither hidden nor removed by it
file: node/state/src/state/rows/ranges.rs
find: revision < self.revision && key.starts_with(&self.prefix)
replace: revision != self.revision && key.starts_with(&self.prefix)
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::ranges"]
---
name: a-reap-leaves-large-values
proves: the large values of a deleted tenant are removed with its records
file: node/state/src/state/batch/records.rs
find: "if separate {"
replace: "if separate && row.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::values"]
---
name: a-refresh-token-is-reusable
proves: reuse of a refresh token after 30 seconds ends its session
file: node/state/src/state/accounts/sessions.rs
find: if is_recent && session.previous_refresh
replace: if (is_recent || now_ms > 0) && session.previous_refresh
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::accounts::users"]
---
name: a-refresh-token-opens-records
proves: a refresh token is never accepted as an access token
file: node/state/src/state/accounts/rows.rs
find: self.current.access == *hash ||
replace: self.current.access == *hash || self.current.refresh == *hash ||
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::accounts::users"]
---
name: a-refused-batch-evicts
proves: a rejected write evicts nothing, whatever the reason for the rejection
file: node/state/src/state/entries/write.rs
find: "operation.validates_first() && !batch.may_evict() {"
replace: "operation.validates_first() {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::evict"]
---
name: a-rejected-atomic-write-is-partly-applied
proves: an atomic write changes nothing when one of its operations is rejected
file: node/state/src/state/entries/write.rs
find: "    Ok(match with_savepoint(batch, apply_all)? {"
replace: "    Ok(match split_refusal(apply_all(batch))? {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::multi_op", "state::tests::model"]
---
name: a-rejected-operation-keeps-its-changes
proves: the changes of an operation are rolled back when it is rejected
file: node/state/src/state/entries/savepoint.rs
find: "        Err(_) => batch.roll_back(savepoint),"
replace: "        Err(_) => batch.release(savepoint),"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::multi_op", "state::tests::model"]
---
name: a-removed-grant-changes-accounts
proves: a change is refused if the configuration that admitted it has been replaced
file: node/state/src/state/accounts/commands.rs
find: "*revision != configured"
replace: "*revision > configured"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::accounts::tokens::actor_revoked"]
---
name: a-replaced-password-logs-in
proves: a login is refused if the password changed after it was verified
file: node/state/src/state/accounts/sessions.rs
find: row.user.password == *verified
replace: row.user.password == *verified || row.user.name == user
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::accounts::users"]
---
name: a-restart-counts-all-that-expired
proves: a restarted member decides quotas by the same count of expired records as the others
file: node/state/src/state/tables.rs
find: "Some(counted) => {\n                self.ttl_counted = counted.to_vec();\n                self.next_expiry_ms = self.clock_ms;\n            }"
replace: "Some(_) => self.mark_all_counted(),"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::bounds"]
---
name: a-restore-replaces-records-without-consent
proves: a commit replaces records only if the caller allows it
file: node/state/src/state/transfers/commit.rs
find: batch.usage(tenant).live_keys() > 0
replace: batch.usage(tenant).live_keys() == u64::MAX
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers"]
---
name: a-restore-reuses-revisions
proves: no revision of the source is used again after a restore
file: node/state/src/state/transfers/commit.rs
find: .max(newest_revision + REVISION_GAP);
replace: .max(newest_revision.min(REVISION_GAP));
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers"]
---
name: a-revoked-actor-changes-accounts
proves: a change is refused if its credential was revoked before it is applied
file: node/state/src/state/accounts/commands.rs
find: if !is_valid(editor, credential)? =>
replace: if !is_valid(editor, credential)? && editor.revision() == 0 =>
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::accounts::tokens::actor_revoked"]
---
name: a-revoked-credential-stays-cached
proves: every revocation invalidates the credentials that members have cached
file: node/state/src/state/accounts/editor.rs
find: self.summary.revoked = self.revision();
replace: self.summary.revoked = self.summary.revoked.min(self.revision());
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::accounts::model"]
---
name: a-revoked-own-token-comes-back
proves: the revocation of a tenant's own token is final
file: node/state/src/state/access.rs
find: "&& issued_at >= self.own_token_since.unwrap_or(0)"
replace: "&& issued_at > 0"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::grants::revoked_own"]
---
name: a-rollback-keeps-the-usage
proves: a rollback also restores the tenant's usage counters
file: node/state/src/state/batch/savepoint.rs
find: "Some(UndoEntry::Usage(tenant, old)) => self.tables.usage.change(tenant, |usage| *usage = old),"
replace: "Some(UndoEntry::Usage(..)) => {}"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::savepoints"]
---
name: a-row-omits-the-highest-rate-limit
proves: a row without a rate limit has the bytes and the meaning of release 0.2.0, so members of both releases have equal digests
file: node/state/src/state/codec/configuration.rs
find: "rate_limit: RateLimit::DEFAULT_0_2,"
replace: "rate_limit: RateLimit::default(),"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::golden"]
---
name: a-scan-reports-an-unrecorded-expiry
proves: a linearizable scan reports an expiry only after the log has recorded it
file: node/state/src/state/view/expired.rs
find: now_ms > self.tables.clock_ms && self.tables.next_expiry_ms <= now_ms
replace: now_ms < self.tables.clock_ms && self.tables.next_expiry_ms <= now_ms
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::expiry"]
---
name: a-shorter-prefix-is-allowed
proves: a rule allows no prefix that is shorter than its own
file: node/state/src/state/access.rs
find: "prefix.starts_with(&rule.prefix)"
replace: "(prefix.starts_with(&rule.prefix) || rule.prefix.starts_with(prefix))"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: a-token-is-accepted-with-any-hash
proves: a token counts only while its row holds its hash
file: node/state/src/state/view/accounts.rs
find: token.hash == *hash
replace: token.hash == *hash || token.id == *id
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::accounts::tokens"]
---
name: a-value-stays-without-its-record
proves: a large value is removed whenever its record is removed or replaced
file: node/state/src/state/batch/records.rs
find: "if old.is_some_and(|old| old.is_separate()) {"
replace: "if old.is_some_and(|old| old.is_separate() && old.revision == 0) {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::values"]
---
name: accounts-are-written-below-their-level
proves: a log of level 4 replays without account rows
file: node/state/src/state/accounts/commands.rs
find: batch.tables.level < Level::AUDIT_TRAIL
replace: batch.tables.level < Level(4)
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::accounts::audit"]
---
name: an-abandoned-scan-keeps-reading
proves: an abandoned scan stops at the next row
file: node/state/src/state/view/scan.rs
find: "loop {\n            if !is_needed() {"
replace: "loop {\n            if !is_needed() && last.is_none() {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::scan"]
---
name: an-adopted-tenant-keeps-its-accounts
proves: credentials of an earlier Tenant object do not open the tenant after its adoption
file: node/state/src/state/accounts/commands.rs
find: if old.is_some_and(|old| !old.awaits_owner()) && same_object.is_none() {
replace: if old.is_none() && same_object.is_some() {
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::accounts::lifecycle"]
---
name: an-error-quotes-a-password
proves: errors of password routes quote nothing
file: node/core/src/protocol/json.rs
find: 'if !error.is_data() ||'
replace: 'if error.is_data() ||'
prepare: [[make, build]]
check: [dev/pytest, tests/access, -k, test_errors_of_password_routes]
---
name: an-idempotency-key-is-not-stored
proves: a write that is retried with its idempotency key is applied once
file: node/state/src/state/entries/request_id.rs
find: "        batch.put_request(tenant, slot.unwrap_or(self.key), expires_ms, row)?;"
replace: "        batch.put_request(tenant, !slot.unwrap_or(self.key), expires_ms, row)?;"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::idempotency"]
---
name: an-internal-error-leaks-its-cause
proves: a tenant does not see the cause of an internal error
file: node/core/src/protocol/problem.rs
find: "ProposeError::Failed(reason) => internal_detail(reason),"
replace: "ProposeError::Failed(reason) => reason.clone(),"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "protocol::problem::tests"]
---
name: an-overwritten-expiry-is-not-reported
proves: the feed reports the expiry of a record that is overwritten before it is swept
file: node/state/src/state/batch/records.rs
find: "old.is_expired(self.tables.locked_since(tenant).unwrap_or(self.tables.clock_ms))"
replace: "old.is_expired(0)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, 'state::tests::ttl::write_over_an_unswept_record']
---
name: an-unsupported-level-is-applied
proves: a member applies no entry that raises the feature level above what its binary supports
file: node/state/src/state/entries/shard.rs
find: "batch.tables.max_level.ensure_supports(level)?"
replace: "batch.tables.max_level.ensure_supports(level).unwrap_or(level)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::level::raise_to"]
---
name: applied-is-not-in-the-batch
proves: rows and the id of the entry that wrote them become durable together
file: node/state/src/state/batch.rs
find: |2-
          self.put_meta(keys::APPLIED, encode_applied(applied));
replace: |2-
          let _ = encode_applied(applied);
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::crash"]
---
name: batch-is-limited-by-entry-count-alone
proves: a batch ends when it has touched enough rows or bytes, however few its entries are
file: node/state/src/state/machine.rs
find: "if batch.is_full() {"
replace: "if batch.is_full() && entries.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::bounds"]
---
name: checks-of-a-write-are-ignored
proves: a write with a failed check changes nothing
file: node/state/src/state/entries/write.rs
find: "        for (index, check) in (0..).zip(&self.checks) {"
replace: "        for (index, check) in (0..).zip(&self.checks).take(0) {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::multi_op", "state::tests::model"]
---
name: every-batch-wakes-all-readers
proves: a batch wakes only those readers that wait for its revision
file: node/state/src/state/publisher.rs
find: "self.waiters.revision.wait(revision, reached).await"
replace: |-
  let mut applied = self.applied.clone();
          while !reached() {
              applied.changed().await.map_err(|_| Stopped)?;
          }
          self.waiters.revision.wait(revision, reached).await
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::put"]
---
name: every-write-of-an-entry-counts-what-expired
proves: an entry of many writes counts no more expired records than an entry of one
file: node/state/src/state/machine.rs
find: "responses.push(apply_one(&mut batch, write, index == 0)?);"
replace: "responses.push(apply_one(&mut batch, write, index < usize::MAX)?);"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::multi_op"]
---
name: few-expired-records-are-searched
proves: a tenant's own expired records are found behind those of others
file: node/state/src/state/view/expired.rs
find: 'scanned == MAX_SEARCH_ROWS'
replace: 'scanned == 1_000'
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::bounds"]
---
name: list-elements-are-missing-from-the-digest
proves: list elements that are lost or changed on disk are detected
file: node/state/src/state/rows/list.rs
find: |2-
            && (next, sum) != (rows.end, rows.sum)
replace: |2-
            && next != rows.end
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::rows::list"]
---
name: popped-bytes-are-unbounded
proves: the bytes that one write pops from lists are bounded
file: node/state/src/state/batch/write_cost.rs
find: "if self.cost.popped_bytes > MAX_POPPED_BYTES {"
replace: "if bytes > MAX_POPPED_BYTES {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::elements"]
---
name: precondition-is-not-checked
proves: a write whose condition does not hold writes nothing
file: node/state/src/state/operation/checks.rs
find: |2-
      if holds {
          Ok(())
      } else {
          Err(Refusal::PreconditionFailed { current })
      }
replace: |2-
      let _ = (holds, Refusal::PreconditionFailed { current });
      Ok(())
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::put"]
---
name: reap-counts-rows-alone
proves: deleting a tenant reads a bounded number of bytes per step, however large its values are
file: node/state/src/state/batch/records.rs
find: "if removed.len() >= limit.rows as usize || bytes >= limit.bytes {"
replace: "if removed.len() >= limit.rows as usize {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::bounds"]
---
name: replayed-entries-are-applied-again
proves: an entry that the state machine has is skipped when the log offers it again
file: node/state/src/state/machine.rs
find: |2-
              if applied.is_some_and(|applied| id.index <= applied.index) {
replace: |2-
              if applied.is_some_and(|applied| id.index <= applied.index && id.index == u64::MAX) {
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::crash"]
---
name: rows-of-a-higher-level-are-opened
proves: a binary opens no rows of a feature level that it does not support
file: node/state/src/state/rows/meta.rs
find: "max_level.ensure_supports(Level(level))"
replace: "Ok(max_level.ensure_supports(Level(level)).unwrap_or(Level(level)))"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::level::rows"]
---
name: scopes-are-not-checked
proves: a token allows only what its scopes name
file: node/state/src/state/access.rs
find: "rule.scopes.contains(&scope) &&"
replace: "(rule.scopes.contains(&scope) || !rule.scopes.is_empty()) &&"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::access"]
---
name: sessions-survive-a-user-update
proves: a new password or new permissions end the sessions of the user
file: node/state/src/state/accounts/users.rs
find: row.sessions.clear();
replace: row.sessions.shrink_to_fit();
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::accounts::users"]
---
name: snapshot-digest-is-ignored
proves: a snapshot that was corrupted in transit is rejected
file: node/state/src/state/snapshot/receiver.rs
find: |2-
          if found != digest {
replace: |2-
          if false {
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::snapshot"]
---
name: stored-digest-is-ignored
proves: a member detects that its own rows are damaged, and does not send them to others
file: node/state/src/state/rows/digest.rs
find: |2-
          if found == self {
              return Ok(());
replace: |2-
          if found == self || found != self {
              return Ok(());
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::snapshot"]
---
name: the-level-of-a-snapshot-is-not-checked
proves: a snapshot of an unsupported feature level is rejected by its header
file: node/state/src/state/snapshot/receiver.rs
find: "max_level.ensure_supports(header.level)?;"
replace: "let _ = max_level.ensure_supports(header.level);"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::level::snapshot"]
---
name: a-kill-undoes-a-revocation
proves: a restarted member does not accept a credential whose revocation it had applied
file: node/state/src/state/machine.rs
find: "!finished.access.changed.is_empty() || "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::crash::kill_rolls_back"]
