name: an-export-reads-each-chunk-anew
proves: an export reads one view
file: node/core/src/app/snapshot.rs
find: "return Ok((admission, ReadPoint { view, now_ms, age: None }));"
replace: "return Ok((admission, current));"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_whole_replies.py, -k, moved_job]
---
name: a-failed-export-ends-normally
proves: the body of a failed export is aborted
file: node/core/src/http/resource/export.rs
find: "return Some(Err(io::ErrorKind::ConnectionAborted.into()));"
replace: "return None;"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_whole_replies.py, -k, failed_export]
---
name: a-continued-read-ignores-changes
proves: a continued read fails if a remaining record has changed
file: node/core/src/app/unchanged.rs
find: "has_changed |= remaining.contains(&change.key);"
replace: "has_changed &= remaining.contains(&change.key);"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_whole_replies.py, -k, resumed_export and PUT]
---
name: a-count-stops-after-one-page
proves: a count covers its whole range
file: node/core/src/app/count.rs
find: "Some(position) => rest = range.clone().after(position),"
replace: "Some(_) => return Ok((count, result.info)),"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_whole_replies.py, -k, whole_or_marked and count]
---
name: a-batch-get-omits-records
proves: without max_bytes, a read of several keys is whole or fails
file: node/core/src/http/resource/get_many.rs
find: "return Err(too_large());"
replace: "drop(too_large());"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_whole_replies.py, -k, whole_or_marked and large]
---
name: a-truncated-export-is-imported
proves: exported records need their end line
file: node/core/src/http/resource/import.rs
find: "self.needs_end |= parsed.is_exported();"
replace: "self.needs_end &= parsed.is_exported();"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_whole_replies.py, -k, without_its_end_line]
---
name: an-undeclared-update-removes-a-nested-field
proves: a value that may be meant as a patch removes no field
file: node/core/src/app/updates/ambiguity.rs
find: "new_value.starts_with('{')"
replace: "new_value.is_empty()"
prepare: [[make, build]]
check: [dev/pytest, tests/rest/test_ambiguous_updates.py, -k, only_a_declared]
---
name: an-undeclared-update-is-unconditional
proves: the check of an update holds when it is applied
file: node/core/src/app/updates.rs
find: "update.condition = checked;"
replace: "let _ = checked;"
prepare: [[make, build]]
check: [dev/pytest, tests/rest/test_ambiguous_updates.py, -k, concurrently_added]
---
name: a-merge-patch-replaces-the-document
proves: a merge patch is an object
file: node/core/src/http/resource/patch.rs
find: "if patch.get().starts_with('{') {"
replace: "if !patch.get().is_empty() {"
prepare: [[make, build]]
check: [dev/pytest, tests/rest/test_ambiguous_updates.py, -k, never_replaces]
---
name: only-the-start-of-a-collection-is-checked
proves: REST writes only collections that the Redis port can read
file: node/core/src/app/collections/shape.rs
find: "parts.all(|part|"
replace: "parts.any(|part|"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_shapes.py, -k, long_collection]
---
name: an-update-turns-a-collection-into-a-string
proves: an update keeps the media type of a collection
file: node/core/src/app/updates.rs
find: "new.content_type = None;"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_shapes.py, -k, redis_can_read]
---
name: the-python-client-returns-a-part
proves: get_many reads all keys
file: clients/python/src/kvfleet/bulk.py
find: "while found.left:"
replace: "while not found.items:"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_whole_replies.py, -k, client_reads_all]
