proves: a damaged backup is not current
file: backup/src/agent/status.rs
find: "self.has_all_shards && damage.is_none()"
replace: "self.has_all_shards"
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, not_current]
