name: limited-credential-sees-activity
proves: INFO shows the activity of a tenant only to a reader of all keys
file: node/src/redis/executor/info.rs
find: "if reads_all_keys {"
replace: "if reads_all_keys || true {"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, learns_only_the_usage]
---
name: memory-usage-ignores-rules
proves: MEMORY USAGE authorises its key
file: node/src/redis/executor/keyspace.rs
find: "Footprint>, Error> {\n        let key = self.key(key)?;"
replace: "Footprint>, Error> {\n        let key = lookup_key(self.database, key);"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, learns_only_the_usage]
---
name: reader-interrupts-connections
proves: CLIENT KILL and UNBLOCK of another credential need the write scope
file: node/src/redis/connection/session/client.rs
find: "&[Verb::Get, Verb::Put]"
replace: "&[Verb::Get]"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, full_access_interrupts]
---
name: script-kill-ignores-rules
proves: a limited credential cannot end the script of another
file: node/src/redis/scripting/running_script.rs
find: "reach.covers(&run.owner)"
replace: "reach.covers(&run.owner) || true"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, spares_the_scripts_of_others]
---
name: client-announces-its-address
proves: only a member can set the address of a connection
file: node/src/redis/connection/login.rs
find: "may_announce = origin.is_member()"
replace: "may_announce = true"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, on_every_route]
---
name: wait-counts-lagging-followers
proves: WAIT counts only followers that have the writes
file: node/src/redis/executor/replication.rs
find: "followers_with(self.index)"
replace: "followers_with(self.index.min(1))"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, stopped_follower]
---
name: read-only-eval-writes
proves: EVAL_RO cannot write
file: node/src/redis/executor/eval.rs
find: "_ => Access::Read,"
replace: "_ => Access::Modify,"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, same_bytes]
---
name: discarded-round-is-counted
proves: INFO counts a command once
file: node/src/redis/executor/task/commit.rs
find: "round.overlay.retain(&self.state.values, &[], &[]);"
replace: "self.shared.statistics.add_round(&round.overlay.counts);"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, each_command_once]
