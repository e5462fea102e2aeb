name: a-command-retries-with-a-new-idempotency-key
proves: a command whose response is lost changes a record only once
file: cli/src/records/update/request.rs
find: 'format!("\"{id}\"")'
replace: "random_id().unwrap()"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/local/test_updates.py, -k, lost_response]
---
name: a-console-link-works-twice
proves: the code for a browser is useless after its first use
file: cli/src/console/access.rs
find: codes.browser.take_if(|(code, _)| self.matches(code, given))?
replace: codes.browser.clone().filter(|(code, _)| self.matches(code, given))?
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "console::access::tests::code_works_once"]
---
name: a-credential-plugin-reads-piped-data
proves: a credential plugin never consumes the data on stdin
file: cli/src/connect/transport/exec.rs
find: "Stdio::null()"
replace: "Stdio::inherit()"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_kubeconfig.py, -k, gets_stdin]
---
name: a-failover-succeeds-with-another-primary
proves: kubectl kv failover reports success only when the requested member is the primary
file: cli/src/operations/failover/handover.rs
find: Some(target) if target != primary
replace: Some(target) if target.is_empty()
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "operations::failover"]
---
name: a-rejected-write-is-retried-into-its-deadline
proves: a write that was certainly rejected exits with 6, not 7
file: cli/src/connect/retry.rs
find: "start.elapsed() * 2 >"
replace: "start.elapsed() / 100 >"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/local/test_connect.py, -k, keeps_its_outcome]
---
name: a-restart-succeeds-with-old-pods
proves: kubectl kv restart reports success only when every pod was created after the request
file: cli/src/operations/restart/progress.rs
find: created.0 >= self.restarted_at
replace: created.0 >= Timestamp::UNIX_EPOCH
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "operations::restart"]
---
name: a-restore-counts-the-keys-of-another-cluster
proves: an endpoint in the environment cannot make the target of a restore look empty
file: cli/src/operations/restore/targets.rs
find: context.options.is_for_one_tenant()
replace: context.options.is_direct()
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_target_names.py, -k, restore_does_not_count]
---
name: a-stale-status-is-called-healthy
proves: kubectl kv calls a cluster healthy only if its status describes the current spec
file: cli/src/fleet/summary/health.rs
find: (observed != current).then(
replace: (observed > current).then(
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "fleet::summary::health"]
---
name: a-support-bundle-keeps-environment-values
proves: a support bundle holds no value of an environment variable
file: cli/src/fleet/bundle/redact.rs
find: ("env" | "httpHeaders", Value
replace: ("httpHeaders", Value
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "fleet::bundle::redact"]
---
name: a-trusted-server-certificate-fits-any-name
proves: a server certificate in the CA bundle is valid only for its own names
file: cli/src/connect/transport/tls.rs
find: "verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;"
replace: "let _ = verify_server_name(&ParsedCertificate::try_from(leaf)?, name);"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_kubeconfig.py, -k, leaf]
---
name: an-empty-prefix-allows-all-keys
proves: an unset shell variable in --allow gives no access to all keys
file: cli/src/accounts/permissions.rs
find: Some("") => Err(
replace: Some("") if scopes.is_empty() => Err(
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "accounts::permissions"]
---
name: an-import-joins-csv-rows-at-a-stray-quote
proves: a stray quotation mark in a CSV file stops an import, instead of joining the following rows into one value
file: cli/src/import/source/csv/rows.rs
find: doubled.chain(b"\"").all(|byte| raw.next() == Some(byte))
replace: doubled.chain(b"\"").all(|byte| raw.next() == Some(byte)) || !cell.is_empty()
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "import::source::csv::rows"]
---
name: an-import-misses-a-repeated-key
proves: an import reports a key that its source has twice, instead of overwriting the first value
file: cli/src/import/duplicates.rs
find: if key > self.greatest.as_str() {
replace: if key >= self.greatest.as_str() {
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "import::duplicates"]
---
name: an-import-stores-base64-from-consul
proves: an array whose values are all base64 is not imported without --from, because it may be a file for Consul
file: cli/src/import/source/detect/stores.rs
find: return document.is_array().then(|| consul.to_owned());
replace: return document.is_null().then(|| consul.to_owned());
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "import::source::detect"]
---
name: an-unsent-retry-hides-an-unknown-outcome
proves: a write to the API server stays unknown if only its retry was not sent
file: cli/src/connect/transport.rs
find: "response.status().is_server_error()"
replace: "false"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_kubeconfig.py, -k, outcome_is_unknown]
---
name: the-console-accepts-a-foreign-host
proves: a page of another site cannot reach the console by rebinding its own host name to loopback
file: cli/src/console/access.rs
find: is_own_host && origin.is_none_or(
replace: (is_own_host || origin.is_none()) && origin.is_none_or(
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "console::access::tests::foreign_host"]
---
name: the-console-expires-a-replaced-key
proves: the console changes the TTL only of the revision that its dialog showed
file: cli/src/console/edit.rs
find: |-
  .header("prefer", "return=minimal");
          match send(request.header("if-match", entity_tag(revision)?)).await {
replace: |-
  .header("prefer", "return=minimal");
          match send(entity_tag(revision).map(|_| request)?).await {
prepare: [[make, build]]
check: [dev/pytest, cli/tests/local/test_console_server.py, -k, ttl_edit]
---
name: a-move-overwrites-a-concurrent-pin
proves: kubectl kv move keeps the pins that others write at the same time
file: cli/src/operations/cluster.rs
find: '{"resourceVersion": read.resource_version()}'
replace: '{"name": read.name_any()}'
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_move_pin.py, -k, concurrent_commands]
---
name: a-move-pins-the-name-of-a-rejected-tenant
proves: kubectl kv move -t never moves another team's tenant of the same name
file: cli/src/operations/placement/selection.rs
find: if tenant.shard.is_some() {
replace: if tenant.object.is_some() {
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_move_pin.py, -k, rejected_tenant]
---
name: a-move-succeeds-before-its-commit
proves: kubectl kv move reports success only when the target serves the tenant
file: cli/src/operations/placement/progress.rs
find: entry.phase == MovePhase::Finishing
replace: entry.phase != MovePhase::Copying
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "operations::placement"]
---
name: own-credential-goes-to-a-published-address
proves: an address in a Secret gets only the token of that Secret
file: cli/src/connect/tenant.rs
find: '.filter(|_| sends_only_its_token)'
replace: '.filter(|_| sends_only_its_token || options.grant.is_none())'
check: [dev/pytest, cli/tests/api/test_team_access.py, -k, only_the_token_of_its_secret]
---
name: a-slow-cluster-is-called-healthy
proves: kubectl kv does not call a cluster healthy whose clients wait for a member
file: cli/src/fleet/diagnosis.rs
find: diagnosis.tenant.is_none() || are_others_slow
replace: diagnosis.tenant.is_some() && are_others_slow
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "fleet::diagnosis"]
---
name: a-stalling-member-is-called-fast
proves: the diagnosis counts the time for which a member does not run
file: cli/src/fleet/diagnosis/evidence.rs
find: self.signals.stalls >= MIN_STALLS ||
replace: self.signals.stalls == MIN_STALLS ||
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "fleet::diagnosis"]
