name: slow-requests-ignore-the-rules
proves: a credential sees only entries whose key it may read
file: node/core/src/app/activity.rs
find: "may_read(request.key.as_deref().unwrap_or_default())"
replace: "request.key.is_none() || may_read(request.key.as_deref().unwrap_or_default())"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_activity.py, -k, rules_allow]
---
name: slow-requests-name-other-callers
proves: the callers of other entries need access to all keys
file: node/core/src/app/activity.rs
find: "request.caller != reader.subject"
replace: "request.caller == reader.subject"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_activity.py, -k, rules_allow]
---
name: hot-keys-ignore-the-rules
proves: a credential sees only hot keys that it may read
file: node/core/src/app/activity.rs
find: "permissions.allows(Scope::Read, &hot.key)"
replace: "!hot.key.is_empty()"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_activity.py, -k, rules_allow]
---
name: a-reader-resets-the-slow-log
proves: SLOWLOG RESET needs both scopes on all keys
file: node/core/src/app/activity.rs
find: "&& permissions.allows(Scope::Write, \"\")"
replace: "|| permissions.allows(Scope::Write, \"\")"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_activity.py, -k, rules_allow]
---
name: tenants-share-a-meter
proves: a tenant sees no entry of another
file: node/core/src/metering/table.rs
find: "meters.entry(tenant)"
replace: "meters.entry(tenant.min(TenantId(1)))"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_activity.py, -k, format_of_redis]
---
name: a-slow-command-shows-its-value
proves: an entry has a key, and no other argument
file: node/src/redis/timing.rs
find: "keys.and_then(|mut keys| keys.next())"
replace: "keys.and(words.last())"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_activity.py, -k, format_of_redis]
---
name: the-metrics-port-names-tenants
proves: the report is anonymous without tenant metrics
file: node/core/src/activity/routes.rs
find: "tenant.name = None"
replace: "tenant.uid.shrink_to_fit()"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_activity.py, -k, counted_once]
