# The rules that keep the store, exports, TLS, backups and rollouts safe with no settings.
name: a-full-memtable-is-sealed-unsynced
proves: the batch that fills a memtable is synced before fjall can flush it
file: node/state/src/storage/sealing.rs
find: "needs_sync |= memtable.size() + added > limit;"
replace: "needs_sync |= memtable.size() > limit;"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, only_the_batch_that_fills_a_memtable]
---
name: a-late-request-seals-an-unsynced-memtable
proves: a memtable that a queued request may name is synced
file: node/state/src/storage/sealing.rs
find: "= Some(active(keyspace).id());"
replace: "= None;"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, successor_of_a_memtable]
---
name: a-flush-overtakes-the-journal
proves: the member syncs the journal before it seals a memtable
file: node/state/src/storage/sealing.rs
find: ".get_highest_seqno() >= Some(self.synced_seqno) {"
replace: ".get_highest_seqno() >= Some(u64::MAX) {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, sealed_behind_a_pending_flush]
---
name: fjall-seals-for-the-journal-limit
proves: fjall seals no unsynced memtable to delete a journal
file: node/state/src/storage/engine.rs
find: ".max_journaling_size(u64::MAX)"
replace: ".max_journaling_size(JOURNAL_BYTES)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, memtables_that_keep_two_full_journals]
---
name: journals-grow-without-a-limit
proves: the member flushes the memtables that keep two full journals
file: node/state/src/storage/engine.rs
find: "> JOURNAL_BYTES / JOURNAL_FILE_BYTES {"
replace: "> JOURNAL_BYTES {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, memtables_that_keep_two_full_journals]
---
name: an-export-uses-http-1-0
proves: no export is sent where its abort would look like its end
file: node/core/src/http/handle.rs
find: "if route_label == path::EXPORT {"
replace: "if route_label == path::IMPORT {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, http_1_0_gets_no_body]
---
name: an-http-1-0-body-loses-its-length
proves: a large value keeps its length in HTTP/1.0
file: node/core/src/http/handle.rs
find: "head.headers.remove(header::ACCEPT_ENCODING);"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, http_1_0_gets_no_body]
---
name: lost-settings-turn-tls-off
proves: a member that has lost access.json does not start
file: node/core/src/auth/files.rs
find: "check_settings_not_lost(directory)?;"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, settings_may_be_absent_only]
---
name: lost-settings-are-generated-again
proves: kvnode certs and --dev do not replace a lost access.json with a weaker one
file: node/core/src/standalone/certificates.rs
find: "check_settings_not_lost(directory).map_err(CertificatesError::LostSettings)?;"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, do_not_replace_lost_settings]
---
name: generated-settings-turn-tls-off
proves: a member with the files of kvnode certs serves TLS
file: node/core/src/standalone/certificates.rs
find: "settings.tls = TlsMode::Optional;"
replace: "settings.tls = TlsMode::Off;"
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, certs_are_generated_once]
---
name: a-stopped-backup-passes-its-drill
proves: a drill without --max-age fails for a backup that has stopped
file: backup/src/cli/drill.rs
find: "max_age: arguments.max_age.0,"
replace: "max_age: arguments.max_age.0.filter(|limit| limit.as_secs() != 3_600),"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_choices.py, -k, stopped_backup]
---
name: prune-assumes-a-week
proves: prune without --retention keeps what the recorded retention keeps
file: backup/src/cli/prune.rs
find: ".or(recorded.retention(writer))"
replace: ".or(Some(Duration::from_hours(168)))"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_omitted_flags.py, -k, back_up_without_flags]
---
name: prune-accepts-an-unknown-retention
proves: prune without --retention fails if a backup has recorded none
file: backup/src/cli/prune.rs
find: "recorded.retention(writer).is_none()) =>"
replace: "recorded.retention(writer).is_none() && self.now) =>"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_omitted_flags.py, -k, remove_notes and prune]
---
name: an-encrypted-writer-stores-readable-records
proves: an existing encrypted backup needs --recipient
file: backup/src/cli/run.rs
find: "is_recipient_omitted: arguments.recipient.is_empty(),"
replace: "is_recipient_omitted: false,"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_omitted_flags.py, -k, forget_all]
---
name: the-own-token-reads-with-write
proves: the tenant's own token needs the scope read for a write that returns stored data
file: node/core/src/app/admission.rs
find: "action.check(&rights.permissions)?;\n    action.meter_key();"
replace: "if !(matches!(principal.credential().kind, CredentialKind::Own { .. }) && action.verb.is_write()) {\n        action.check(&rights.permissions)?;\n    }\n    action.meter_key();"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_credentials.py, -k, own_token_with_only_the_write_scope]
---
name: a-cluster-is-exposed-without-a-tls-mode
proves: an existing cluster cannot be exposed while tls.mode is unset
file: crds/src/cluster/tls.rs
find: "oldSelf.spec.service.type != 'ClusterIP'"
replace: "oldSelf.spec.service.type != 'NodePort'"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, existing_cluster_is_exposed_only]
---
name: a-new-cluster-is-plain
proves: a new cluster without tls.mode serves TLS
file: operator/src/cluster/pki/access.rs
find: "ServiceType::ClusterIP => TlsMode::Optional,"
replace: "ServiceType::ClusterIP => TlsMode::Off,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, unset_mode_is_that_of_an_existing_cluster]
---
name: a-new-exposed-cluster-accepts-plain-clients
proves: a new cluster with a NodePort or a LoadBalancer requires TLS
file: operator/src/cluster/pki/access.rs
find: "ServiceType::LoadBalancer => TlsMode::Required,"
replace: "ServiceType::LoadBalancer => TlsMode::Optional,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, unset_mode_is_that_of_an_existing_cluster]
---
name: a-member-is-evicted-despite-a-limit-range
proves: no member is evicted while a LimitRange forbids its new pod
file: operator/src/cluster/observe/admission.rs
find: "ranges.iter().find_map(|range| broken_rule(range, name, new))"
replace: "ranges.iter().skip(1).find_map(|range| broken_rule(range, name, new))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, replacement_must_fit_the_limit_range]
---
name: a-member-is-evicted-without-its-priority-class
proves: no member is evicted while its new pod names a missing PriorityClass
file: operator/src/cluster/observe/admission.rs
find: "if let Some(None) = if_permitted(found,"
replace: "if let None = if_permitted(found,"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, new_cluster_gets_requests_and_priority]
---
name: an-fs-group-volume-loses-its-group
proves: the mount point of an fsGroup volume keeps its group access, so the kubelet does not open every file to the group
file: node/core/src/data_dir/permissions.rs
find: "        Mode::RWXO\n"
replace: "        GROUP_AND_OTHERS\n"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/rest/test_safe_defaults.py, -k, existing_data_directory_becomes_private]
