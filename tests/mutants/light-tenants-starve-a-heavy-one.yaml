proves: requests of light tenants stop a heavy tenant for half of the time at most
file: node/src/limits/scheduler/gate.rs
find: (*until > now && self.pause_credit >= MAX_RESERVATION)
replace: (*until > now)
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "limits::scheduler"]
