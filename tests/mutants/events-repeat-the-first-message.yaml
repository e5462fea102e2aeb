proves: the second event with the same reason has its own message
file: operator/src/runtime/events.rs
find: "    hash::short(format!(\"{data:?}\").as_bytes())"
replace: "    hash::short(format!(\"{:?} {}\", data.regarding, data.reason).as_bytes())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::events::tests::different_note_or_object_starts_a_new_series"]
