name: a-password-opens-another-tenant
proves: a password matches only the hash of its own tenant
file: node/core/src/auth/grant_password.rs
find: 'password::check(tenant, text)'
replace: 'password::check(password::prefix(text).unwrap_or(tenant), text)'
prepare: [[make, build]]
check: [dev/pytest, tests/moves, -k, test_password_opens_no_other]
---
name: any-password-matches-a-grant
proves: a wrong password is refused
file: node/core/src/auth/grant_password.rs
find: 'eq(&hash.0, &self.hash.0)'
replace: 'eq(&hash.0, &hash.0) || hash.0 == self.hash.0'
prepare: [[make, build]]
check: [dev/pytest, tests/moves, -k, test_password_opens_no_other]
---
name: a-connection-keeps-the-tenant-of-its-password
proves: each request chooses the tenant of a reused password
file: node/core/src/auth/grant_password.rs
find: 'named.map_or(self.has_prefix,'
replace: 'named.map_or(self.has_prefix || named.is_none(),'
prepare: [[make, build]]
check: [dev/pytest, tests/moves, -k, test_reused_password]
---
name: a-removed-password-keeps-its-connections
proves: each command of an open connection needs the grant
file: node/core/src/app/principal.rs
find: 'grants.filter(|grant| password.is(&grant.holder))'
replace: 'grants.filter(|grant| password.is(&grant.holder) || tenant.access.grants.len() == 1)'
prepare: [[make, build]]
check: [dev/pytest, tests/moves, -k, test_removed_password]
---
name: an-expired-password-is-accepted
proves: expiresAt applies to a password
file: node/core/src/app/principal.rs
find: 'password.is(&grant.holder)).filter(is_live)'
replace: 'password.is(&grant.holder))'
prepare: [[make, build]]
check: [dev/pytest, tests/moves, -k, test_password_opens_no_other]
---
name: a-wrong-password-causes-a-read-barrier
proves: a wrong password causes no work for the group
file: node/core/src/app/principal.rs
find: 'password().is_some() => true'
replace: 'password().is_some() => false'
prepare: [[make, build]]
check: [dev/pytest, tests/moves, -k, test_wrong_password_needs]
---
name: a-backup-has-password-hashes
proves: backups omit the grants with a password
file: node/state/src/state/view/copy.rs
find: '.without_passwords()'
replace: ''
prepare: [[make, build]]
check: [dev/pytest, tests/moves, -k, test_backup_omits_passwords]
---
name: a-dump-prints-unlisted-bytes
proves: dump-log --values prints no bytes that may hold a hash
file: node/src/dump_log/command.rs
find: 'self.show_values && VALUE_FIELDS.contains(&self.field)'
replace: 'self.show_values'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "dump_log::"]
---
name: a-dump-prints-unlisted-text
proves: dump-log hides the elements of a restored list
file: node/src/dump_log/command.rs
find: 'Outline::Text(text) if TEXT_FIELDS.contains(&self.field)'
replace: 'Outline::Text(text)'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "dump_log::"]
---
name: a-dump-prints-a-salt
proves: dump-log hides salts and 128-bit hashes
file: node/src/dump_log/command.rs
find: 'Outline::Bits(drift) if self.field == "drift"'
replace: 'Outline::Bits(drift)'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "dump_log::"]
---
name: the-operators-secret-serves-as-a-password
proves: passwordFrom reads only ordinary Secrets of the user
file: operator/src/tenant/validate/password.rs
find: 'is_foreign && matches!'
replace: 'is_foreign || matches!'
prepare: [[make, build]]
environment: {KVFLEET_SIZE: full}
check: [dev/pytest, tests/access, -k, test_unusable_secrets]
---
name: redis-address-is-published-before-the-rollout
proves: Secrets name the Redis port only once members serve it
file: operator/src/tenant/observe/redis_port.rs
find: "} else {\n            RedisPort::Pending"
replace: "} else {\n            RedisPort::Published"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, "redis::redis_address_is_published"]
---
name: an-unread-secret-revokes-the-password
proves: a grant keeps its stored password while its Secret cannot be read
file: operator/src/tenant/validate/grants.rs
find: 'grant.name == name && grant.holder.is_password()'
replace: 'grant.name != name && grant.holder.is_password()'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::validate::grants"]
