name: a-life-is-promoted-at-an-outdated-point
proves: the test of whole lives detects the loss of the writes that follow a cancelled switchover
file: backup/src/restore/standby/promotion.rs
find: "if let Some(missing) = missing_proof(state) {"
replace: "if let Some(missing) = None::<String> {"
prepare: [[make, build]]
check: [dev/pytest, tests/model/lives]
environment: {KVFLEET_SEED: "5", KVFLEET_SIZE: quick}
minutes: 10
