proves: an endpoint in the environment cannot make the target of a restore look empty
file: cli/src/operations/restore/targets.rs
find: context.options.is_for_one_tenant()
replace: context.options.is_direct()
prepare: [[make, programs]]
check: [cli/tests/run, api/test_target_names.py, -k, restore_does_not_count]
