name: light-entries-starve-bulk-ones
proves: light entries drain when no bulk entry is in flight, so that the next one can start
file: node/core/src/raft/write/proposer.rs
find: "(bulk.active > 0 && self"
replace: "(bulk.active < 9 && self"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::write::tests"]
---
name: a-login-flood-pauses-other-tenants
proves: the pause after a wrong password does not grow while another tenant's login waits
file: node/core/src/auth/password.rs
find: ".all(|queue| queue.has_overflowed)"
replace: ".any(|queue| queue.has_overflowed)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "auth::password"]
---
name: a-long-line-doubles-its-buffer
proves: a long import line leaves no outgrown buffers behind
file: node/core/src/http/request/lines.rs
find: "self.searched >= LONG_LINE_BYTES"
replace: "self.searched >= 1_000 * LONG_LINE_BYTES"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::request::lines"]
---
name: a-long-line-is-not-charged
proves: the blocks of a long import line count against its tenant's memory
file: node/core/src/http/request/lines.rs
find: "2 * (self.line_start.len() + "
replace: "2 * ("
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::request::lines"]
