name: an-export-skips-a-large-collection
proves: an export has every key, whatever its size
file: node/core/src/http/resource/export.rs
find: "if record.omission().is_some() {"
replace: "if record.omission().is_some() {\n            return true;\n        } else if false {"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_large_records.py, -k, one_byte_above]
---
name: an-export-mixes-revisions-of-a-collection
proves: all parts of a collection are from one revision
file: node/core/src/app/snapshot.rs
find: "self.checked_revision = Some(point.view.revision());"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_large_records.py, -k, slow_export]
---
name: a-stalled-export-keeps-its-view
proves: a slow client cannot keep all later writes in memory
file: node/core/src/app/held_view.rs
find: "!is_old(view)"
replace: "!is_old(view) || true"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_large_records.py, -k, slow_export]
---
name: a-cut-import-stores-a-part
proves: a collection is stored only with all its parts
file: node/core/src/app/collections/draft.rs
find: "next == Some(Progress { part: parts, piece: 0 })"
replace: "next <= Some(Progress { part: parts, piece: 0 })"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_large_records.py, -k, cut_import]
---
name: an-import-skips-a-missing-part
proves: the parts of a collection have no gap
file: node/core/src/app/collections/draft.rs
find: "next != piece.start"
replace: "next > piece.start"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_large_records.py, -k, cut_import]
---
name: a-cut-import-reports-success
proves: an import that ends between two parts fails
file: node/core/src/http/resource/import.rs
find: "self.collections.check_end().map_err(|failure| self.at_line(failure))?;"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_large_records.py, -k, cut_import]
---
name: a-draft-takes-another-key
proves: the id of an upload gives no access to the elements of another key
file: node/core/src/app/collections/draft.rs
find: "{key}\\0{upload}"
replace: "{upload}"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_large_records.py, -k, upload_continues]
---
name: a-scan-returns-a-damaged-collection
proves: a damaged collection is an error in a scan
file: node/core/src/app/collections/omission.rs
find: "&& self.needs_values()"
replace: "&& false"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_pages.py, -k, damaged_page]
---
name: a-backup-export-skips-a-collection
proves: kvbackup export has every paged collection
file: backup/src/cli/export/collections.rs
find: "if line.starts_with(INTERNAL_START) {"
replace: "if line.starts_with(INTERNAL_START) || memchr::memmem::find(line, PAGED_FIELD).is_some() {"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_large_exports.py, -k, joined_pages]
---
name: the-import-command-stores-a-part
proves: kubectl kv import refuses a collection that lacks a line
file: cli/src/import/sink/upload.rs
find: "upload.received == parts"
replace: "upload.received <= parts"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/local/test_import.py, -k, in_parts]
