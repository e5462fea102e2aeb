name: a-tenant-that-has-left-is-admitted
proves: admission refuses a tenant that has left
file: node/core/src/app/principal.rs
find: "Some(tenant) if tenant.left_for().is_some()"
replace: "Some(tenant) if tenant.left_for() == Some(u32::MAX)"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_routing.py, -k, feeds_end]
---
name: a-cached-row-outlives-a-move
proves: a token that was revoked on another shard stays revoked when its tenant returns
file: node/core/src/app/principal.rs
find: "if tenant != self.id => None"
replace: "if tenant != self.id => Some(row)"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_routing.py, -k, revoked_elsewhere]
---
name: a-finished-move-denies-an-upload
proves: a request whose tenant disappears with a finished move gets no 401
file: node/core/src/app/moves.rs
find: "shards > 1"
replace: "shards > 16"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_routing.py, -k, upload_that]
---
name: a-consumed-body-is-replayed
proves: a request is not handled again without a part of its body
file: node/core/src/http/request/body.rs
find: "Replay::Copied(_) | Replay::Consumed => return false"
replace: "Replay::Copied(_) | Replay::Consumed => Vec::new()"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_routing.py, -k, upload_that]
---
name: a-new-token-names-the-current-shard
proves: tokens that members issue name the tenant's origin
file: node/core/src/auth/credential.rs
find: "tenant.token_identity(own_shard)"
replace: "(own_shard, tenant.permanent_id())"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_routing.py, -k, credentials_and_cursors]
---
name: a-silent-new-shard-counts-as-removed
proves: a token of a shard that is not counted yet gets no 401 while that shard is silent
file: node/core/src/ingress/relay.rs
find: "&& is_older_than(credential, SHARD_COUNT_DELAY)"
replace: "&& SHARD_COUNT_DELAY > 0"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_routing.py, -k, outlive_their_shard]
---
name: a-search-has-one-round
proves: a search finds a tenant that moves during it
file: node/core/src/ingress/relay/search.rs
find: '== EMPTY_ROUNDS.min'
replace: '== 1.min'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "ingress::relay::search"]
