# The rules that keep a member safe with no settings: its links to other members, its lease and its files.
name: a-follower-that-cannot-call-is-ready
fails_with: an unready follower
proves: a follower that only receives heartbeats gets no clients
file: node/core/src/raft/read/leader_probe.rs
find: "Err(_) => self.failures.store(self.failures.load(Relaxed).saturating_add(1), Relaxed),"
replace: "Err(_) => {}"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_member_links.py, -k, cannot_call_its_leader]
---
name: a-paused-leader-makes-followers-unready
proves: a pause within the election timeout costs no follower its readiness
file: node/core/src/raft/read/leader_probe.rs
find: "core.leader_contact() != last_contact"
replace: "core.leader_contact() >= last_contact"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_member_links.py, -k, pause_of_the_leader]
---
name: a-dialed-connection-has-no-keepalive
fails_with: keepalive timers
proves: an idle connection to another member ends after a partition
file: node/core/src/net/connections.rs
find: "enable_keepalive(&stream)?;"
replace: ""
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_member_links.py, -k, has_keepalive]
---
name: the-lease-ignores-other-members
proves: a leader with a longer election timeout than its followers serves no stale read
file: node/core/src/raft/settings.rs
find: "Duration::min"
replace: "Duration::max"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_member_links.py, -k, unequal_timeouts]
---
name: a-restart-shortens-a-granted-lease
proves: a follower that restarts with a shorter election timeout honours its previous lease
file: node/src/lifecycle/previous_lease.rs
find: "let lease = previous / 3;"
replace: "let lease = election_timeout / 3;"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_member_links.py, -k, unequal_timeouts]
---
name: new-files-are-readable-by-all
proves: a member creates only private files
file: node/core/src/data_dir/permissions.rs
find: "umask(GROUP_AND_OTHERS)"
replace: "umask(Mode::WOTH)"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/rest/test_safe_defaults.py, -k, new_data_directory]
---
name: existing-directories-stay-readable
proves: the data of an earlier release becomes private
file: node/core/src/data_dir/permissions.rs
find: "NAMES.contains(&name) ||"
replace: "NAMES.contains(&name) &&"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/rest/test_safe_defaults.py, -k, existing_data_directory]
---
name: a-deleted-tenant-keeps-its-executor
fails_with: the end of the deleted tenant's child
proves: a deleted tenant's executor and script process end
file: node/src/redis/connection/port.rs
find: "if !app.serves(tenant) {"
replace: "if app.has_moved(tenant) {"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, end_with_their_tenant]
