name: a-change-of-recipients-keeps-the-old-copy
proves: the new key alone restores the newest point
file: backup/src/agent/recipients.rs
find: "tenant.request_full(*changed_ms);"
replace: "let _ = changed_ms;"
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, each_change_of_recipients]
---
name: a-point-of-the-old-copy-clears-the-needed-key
proves: the status names the old key until a new copy has a point
file: backup/src/agent/progress.rs
find: "completed != OVERDUE"
replace: "completed >= OVERDUE"
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, status_names_the_old_key]
---
name: a-stalled-download-waits-forever
proves: a download without progress times out
file: backup/src/repository/transport.rs
find: "timeout(limit, body.frame())"
replace: "timeout(Duration::MAX, body.frame())"
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, stalled_upload_and_download]
---
name: an-upload-has-a-total-deadline
proves: a slow upload that makes progress completes
file: backup/src/repository/transport.rs
find: "*self.0.lock() = Instant::now();"
replace: "let _ = &self;"
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, upload_outlasts]
fails_with: without progress
---
name: the-audit-ignores-other-recipients
proves: a copy that another agent wrote for other keys is replaced
file: backup/src/agent/audit.rs
find: "if recipients::differ("
replace: "if false && recipients::differ("
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, agent_with_other_recipients]
fails_with: a third copy
---
name: unrecorded-recipients-are-trusted
proves: the encrypted copies of an earlier release are replaced
file: backup/src/agent/recipients.rs
find: "summary.has_encrypted_increments || !context"
replace: "summary.has_encrypted_increments && !context"
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, unrecorded_recipients]
