name: a-split-miscounts
proves: each page has the count that its parent records
file: lib/collections/src/tree/edit.rs
find: "child.count = node.count();"
replace: "child.count += usize::from(replaced.is_none());"
check: [cargo, test, --locked, -p, kvfleet-collections, --lib, --, tiny_pages]
---
name: a-merged-page-stays
proves: every page of a collection is reachable
file: lib/collections/src/tree/edit.rs
find: "self.freed.extend(child.page);"
replace: "self.freed.extend(child.page.filter(|_| child.is_changed));"
check: [cargo, test, --locked, -p, kvfleet-collections, --lib, --, tiny_pages]
---
name: a-damaged-page-is-served
proves: a page that contradicts its parent fails the command
file: lib/collections/src/tree/pages.rs
find: " && node.count() == child.count"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-collections, --lib, --, damaged_pages]
---
name: a-change-respells-other-elements
proves: an element that REST wrote keeps its text
file: lib/collections/src/tree/flat.rs
find: "item.name_json() != last.name_json()"
replace: "item.name_json() == last.name_json()"
check: [cargo, test, --locked, -p, kvfleet-collections, --lib, --, text_from_rest]
---
name: rename-starts-a-new-collection
proves: a renamed key keeps its pages
file: node/src/redis/executor/overlay/plan.rs
find: "(paged, Vec::new())"
replace: "(Paged { id: 0, ..paged }, Vec::new())"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_collections.py, -x, -k, through_renames]
---
name: a-producer-exceeds-the-quota
proves: only consumers may use the margin above the quota
file: node/src/redis/executor/draining.rs
find: "(self.has_producer, self.has_consumer)"
replace: "(false, self.has_consumer)"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_collections.py, -x, -k, by_a_margin]
---
name: a-long-removal-reports-its-last-step
proves: a removal in several writes reports all of its elements
file: node/src/redis/job.rs
find: "Reply::Integer(removed + count)"
replace: "Reply::Integer(count.min(*removed))"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_collections.py, -x, -k, long_removal]
---
name: deleted-pages-pile-up
proves: a tenant that adds pages reaps its unowned ones first
file: node/core/src/app/collections/page_debt.rs
find: "debt >= MIN_DEBT_BYTES"
replace: "debt >= MIN_DEBT_BYTES << 20"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_pages.py, -k, faster_than]
