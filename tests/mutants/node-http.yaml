name: a-broken-body-keeps-its-connection
proves: a connection is not reused after a body with invalid framing
file: node/core/src/http/server/request_body.rs
find: "self.return_to = None;"
replace: "self.return_to = self.return_to.take();"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::server::tests::body_that_cannot"]
---
name: a-busy-http2-connection-counts-as-idle
proves: an HTTP/2 connection is not shed as idle while one of its streams is open
file: node/core/src/http/server/http2/streams.rs
find: 'if state.open.is_empty() {'
replace: 'if state.open.len() < 2 {'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http2::tests::connection_is_idle"]
---
name: a-connection-accepts-any-token
proves: a connection reuses a credential only for the same token
file: node/core/src/auth/last_token.rs
find: "constant_time_eq(&known.header, header)"
replace: "true"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, 'auth::tests::connection_remembers']
---
name: a-connection-loses-a-wakeup
proves: a connection that is woken during its last poll is polled again
file: node/core/src/http/server/polling.rs
find: "context.waker().wake_by_ref();\n        Poll::Pending"
replace: "Poll::Pending"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::server::polling"]
---
name: a-cut-off-http2-body-is-complete
proves: the body of a reset HTTP/2 stream is never taken for the whole value
file: node/core/src/http/server/http2/request_body.rs
find: 'None if !self.is_end_stream() =>'
replace: 'None if !self.is_end_stream() && false =>'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http2::tests::body_of_a_reset"]
---
name: a-decompression-bomb-is-fully-decoded
proves: a compressed body uses no more memory than the limit on its decoded size
file: node/core/src/http/request/body.rs
find: if length > limit {
replace: if length == u64::MAX {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::request::body::tests::decompression_bomb_is_bounded_by_the_limit"]
---
name: a-request-takes-a-third-hop
proves: a request takes two hops between shards at most
file: node/core/src/ingress/relay.rs
find: "head.headers.contains_key(SECOND_HOP)"
replace: |2-
  false
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::shards::request_takes"]
---
name: a-forwarded-write-is-repeated
proves: a forwarded write whose outcome is unknown is not sent again
file: node/core/src/ingress/relay.rs
find: |2-
  matches!(head.method, Method::GET | Method::HEAD)
replace: |2-
  (head.method != Method::PUT)
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::shards::write_with_a_lost_response"]
---
name: a-page-drops-bytes-at-a-chunk-border
proves: bytes that cross the border of a response chunk continue in the next chunk
file: node/core/src/http/response/body.rs
find: "bytes = rest;"
replace: "bytes = rest.split_at(rest.len()).1;"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::response::body::tests"]
---
name: a-page-is-limited-by-value-bytes
proves: a page is limited by its size as JSON, not by the size of its values
file: node/core/src/http/response/page.rs
find: "let length = item::encoded_len(key, record, self.now_ms, self.options.detail);"
replace: "let length = record.charge(key);"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::ranges"]
---
name: a-plain-feed-outlives-required-tls
proves: an open plain feed sends nothing once TLS is required
file: node/core/src/ingress/plain.rs
find: 'self.tls.mode() > TlsMode::Optional'
replace: 'self.tls.mode() > TlsMode::Required'
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "tls::required_tls_rejects"]
---
name: a-plain-request-passes-required-tls
proves: a plain request is rejected while TLS is required
file: node/core/src/ingress/plain.rs
find: 'head.extensions.get::<LacksTls>().is_some()'
replace: 'head.extensions.get::<LacksTls>().is_some() && head.method == "PUT"'
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "tls::required_tls_rejects"]
---
name: a-push-reveals-metadata
proves: a push returns a list's metadata only to a reader
file: node/core/src/http/resource/list.rs
find: "if !request.may_read(ctx).await? {"
replace: "if !request.may_read(ctx).await? && request.key.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::grants::push_returns"]
---
name: a-refused-body-is-drained-without-limit
proves: a member discards a bounded number of bytes of a refused body
file: node/core/src/http/server/socket.rs
find: "self.discarded >= MAX_DRAIN_BYTES"
replace: "self.discarded >= 2 * MAX_DRAIN_BYTES"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::server::socket"]
---
name: a-rejected-body-is-discarded-without-limit
proves: a member discards a bounded number of bytes to keep a connection
file: node/core/src/http/server/request_body.rs
find: "while discarded <= MAX_DISCARD_BYTES"
replace: "while discarded <= 4 * MAX_DISCARD_BYTES"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::server::tests::body_that_cannot"]
---
name: a-remembered-token-never-expires
proves: the token that a connection remembers still expires
file: node/core/src/auth.rs
find: " && known.check_current().is_ok()"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "auth::tests::remembered_token"]
---
name: a-response-has-the-headers-of-a-request
proves: a reused header map keeps nothing of another request
file: node/core/src/http/response/spare_headers.rs
find: "headers.clear();"
replace: "headers.remove(\"host\");"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::request_cost::response_has"]
---
name: a-response-releases-its-memory-too-early
proves: the memory of a large response is counted until the response is written to the socket
file: node/core/src/http/response/body.rs
find: "Some(share) => Body::from(with_share(bytes, &Arc::new(share))),"
replace: "Some(_) => Body::from(bytes),"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::isolation"]
---
name: a-revoked-token-counts-for-its-tenant
proves: only a request with an accepted token counts in a tenant's metrics
file: node/core/src/http/handle.rs
find: status.as_u16() < 400 || ctx.port.app.is_authenticated(principal);
replace: status.as_u16() != 401 || ctx.port.app.is_authenticated(principal);
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::tenant_metrics"]
---
name: a-revoked-token-takes-its-tenants-permits
proves: a revoked token takes none of its successor's relay permits
file: node/core/src/ingress/relay/share_keys.rs
find: "TenantId(newest.key ^ ALTERNATE_BIT)"
replace: "TenantId(newest.key)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::shards::earlier_tokens"]
---
name: a-service-account-matches-any-namespace
proves: a ServiceAccount grant applies to one namespace
file: node/core/src/auth/external.rs
find: "self.service_account() == Some((namespace, name))"
replace: "self.service_account().is_some_and(|own| own.1 == name && !namespace.is_empty())"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: a-silent-shard-has-no-tenants
proves: a tenant is not reported absent while a shard does not respond
file: node/core/src/ingress/relay/search.rs
find: "is_complete &= has_tenant.is_some();"
replace: "is_complete |= has_tenant.is_some();"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::grants::tenant_is_not_reported"]
---
name: a-stalled-http2-stream-keeps-its-memory
proves: a client that does not read an HTTP/2 response is disconnected
file: node/core/src/http/server/http2/streams.rs
find: 'progress.unsent_chunks > 0'
replace: 'progress.unsent_chunks > 1'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http2::tests::stalled_response"]
---
name: a-stored-page-is-not-sandboxed
proves: a browser does not run a stored value on the origin of Swagger UI
file: node/core/src/http/resource/get.rs
find: |2-
  !content_type.contains(',')
replace: |2-
  !content_type.is_empty()
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::representations::browser"]
---
name: a-tag-list-does-not-guard-its-write
proves: a write with a list of entity tags fails if the record changes after the list was resolved
file: node/core/src/http/request/condition.rs
find: |2-
  Condition::Revision(current)
replace: |2-
  Condition::Present
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::request::condition"]
---
name: a-tls-client-counts-as-a-member
proves: a client without a member's certificate is never treated as a member
file: node/core/src/ingress/tls.rs
find: '(self.clients.http1(), Peer::Http1Client)'
replace: '(self.clients.http1(), if wants_http2 { Peer::Http1Client } else { Peer::Member })'
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "tls::only_a_member_certificate"]
---
name: a-token-opens-another-shard
proves: a token never gives access to the tenant with the same id on another shard
file: node/core/src/app/moves.rs
find: "tenant.token_identity(shard) == origin"
replace: "tenant.token_identity(shard).1 == origin.1"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::shards::token_"]
---
name: a-token-stays-rejected
proves: a cached rejection of a token expires
file: node/core/src/auth/rejected.rs
find: "rejected_at.elapsed() < TTL"
replace: "rejected_at.elapsed() < 100 * TTL"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "auth::rejected"]
---
name: a-token-without-a-shard-opens-every-shard
proves: where members forward between shards, a token without a shard opens only shard 0
file: node/core/src/ingress/relay.rs
find: |2-
  claimed == 0 && self.links.is_none() &&
replace: |2-
  claimed == 0 &&
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::shards::token_without"]
---
name: a-truncated-body-is-accepted
proves: a truncated compressed value is never stored
file: node/core/src/http/request/decoder.rs
find: "if self.in_stream || self.streams == 0 {"
replace: if self.streams == 0 {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::bodies::hostile"]
---
name: an-atomic-batch-is-sliced
proves: an atomic batch is one log entry
file: node/core/src/http/resource/batch.rs
find: "if parsed.atomic {"
replace: "if has_else {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::slices::indivisible"]
---
name: an-import-window-is-not-charged
proves: the zstd window of an import counts against its tenant's memory
file: node/core/src/http/request/lines.rs
find: "decoder_bytes(0) + window;"
replace: "decoder_bytes(0) + window.min(1);"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::request::lines"]
---
name: an-incomplete-snapshot-can-be-resumed
proves: a stream that ends among its initial records offers no revision to resume from
file: node/core/src/http/resource/changes/stream.rs
find: "=> states.has_all_records(),"
replace: "=> states.has_all_records() || true,"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::feeds::interrupted_initial_records"]
---
name: an-unverified-email-matches-a-grant
proves: an unverified email matches no grant
file: node/core/src/auth/external.rs
find: '*name != "email" || is_email_verified'
replace: '*name != "mail" || is_email_verified'
prepare: [[make, build]]
check: [dev/pytest, tests/access, -k, test_claims_select_grants]
---
name: one-required-claim-is-enough
proves: a grant needs all of its claims
file: node/core/src/auth/external.rs
find: 'claims.iter().all(|one|'
replace: 'claims.iter().any(|one|'
prepare: [[make, build]]
check: [dev/pytest, tests/access, -k, test_grant_requires_all]
---
name: patch-cost-is-unbounded
proves: a patch of a JSON value has a bound on what it reads, copies and moves
file: node/core/src/http/request/patch.rs
find: "      self.work = self.work.checked_sub(work).ok_or(PatchError::TooCostly)?;"
replace: "      self.work = self.work.checked_sub(work / 64).ok_or(PatchError::TooCostly)?;"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::request::patch"]
---
name: tenants-share-one-relay-limit
proves: a tenant's forwarded requests leave capacity for those of others
file: node/core/src/ingress/relay/share_keys.rs
find: |2-
  None => claims.shard.reverse_bits() ^ claims.tid
replace: |2-
  None => claims.shard
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::shards::relayed_feeds"]
---
name: the-data-port-takes-the-operator-for-a-member
proves: the member's server name on the data port requires a member's certificate
file: node/core/src/ingress/tls.rs
find: '?.peer_port()'
replace: '?.admin_port()'
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "tls::only_a_member_certificate"]
---
name: an-upload-counts-as-latency
proves: a client that sends its body slowly does not make the store look slow
file: node/core/src/http/handle.rs
find: start.elapsed().saturating_sub(ctx.body.upload_time())
replace: start.elapsed()
prepare: [[make, build]]
check: [dev/pytest, tests/incidents/test_verdicts.py, -k, slow_uploads]
