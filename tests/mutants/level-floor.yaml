name: a-peer-below-the-floor-is-accepted
proves: no member shares a group with a release that cannot follow it to the floor
file: node/core/src/peer/hello.rs
find: if remote.levels.highest < Level::FLOOR.0 {
replace: if remote.levels.highest + 1 < Level::FLOOR.0 {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "peer::tests::hellos::peer_below_the_floor"]
fails_with: waiting for 1 refusals
---
name: the-floor-waits-for-all-members
proves: a leader reaches the floor despite holds and absent members
file: node/core/src/raft/maintenance/raise_level.rs
find: if self.level() < Level::FLOOR {
replace: if self.level() < Level::FIRST {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::feature_levels::new_group_reaches_the_floor"]
---
name: a-command-is-refused-while-the-level-rises
proves: the first command of a new group waits for the floor
file: node/core/src/raft/write/propose.rs
find: view.level() >= Level::FLOOR;
replace: view.level() >= Level::FIRST;
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::feature_levels::new_group_reaches_the_floor"]
---
name: a-command-is-proposed-below-the-floor
proves: a follower below the floor proposes nothing
file: node/core/src/raft/write/propose.rs
find: if needs > level {
replace: if needs > level.next() {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::feature_levels::member_below_the_floor"]
---
name: a-member-below-the-floor-is-ready
proves: no client is routed to a member that refuses every write
file: node/core/src/raft/read/readiness.rs
find: if level >= Level::FLOOR ||
replace: if level.next() >= Level::FLOOR ||
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::feature_levels::member_below_the_floor"]
---
name: max-level-may-be-below-the-floor
proves: no member starts with a highest level at which it would never serve
file: node/core/src/config/value.rs
find: let supported = Level::FLOOR..=Level::NEWEST;
replace: let supported = Level::FIRST..=Level::NEWEST;
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "config::value::tests::levels"]
