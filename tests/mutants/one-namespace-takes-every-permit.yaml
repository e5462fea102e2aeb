proves: a namespace that floods a shared cluster leaves call permits for the others
file: operator/src/runtime/call_limiter.rs
find: "held < max_share(held + free)"
replace: |2-
  held < held + free
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::call_limiter::tests::flooding_namespace_leaves_permits_for_others"]
