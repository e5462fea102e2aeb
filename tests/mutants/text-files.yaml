name: unmarked-utf16-is-read-as-text
proves: UTF-16 without a byte order mark is rejected, and is never stored as text with NULs
file: lib/units/src/encoding.rs
find: "character == '\\0' || (is_malformed"
replace: "(is_malformed"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/local/test_updates.py, -k, stack_or_a_queue]
---
name: malformed-text-is-replaced
proves: a malformed character is an error, not U+FFFD
file: lib/units/src/encoding.rs
find: "(is_malformed && character"
replace: "(is_malformed && bytes.is_empty() && character"
check: [cargo, test, --locked, -p, kvfleet-units, --lib, --, "encoding::"]
---
name: yaml-aliases-are-unbounded
proves: aliases cannot expand a small file without bound
file: node/core/src/config/yaml.rs
find: "1_000_000 + 100 * file_bytes"
replace: "1_000_000_000 + 100 * file_bytes"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "expansion_of_aliases_is_bounded"]
---
name: the-temporary-data-directory-is-public
proves: only its owner can enter the temporary data directory
file: node/src/lifecycle/temp_dir.rs
find: "from_mode(0o700)"
replace: "from_mode(0o755)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "temp_dir::"]
