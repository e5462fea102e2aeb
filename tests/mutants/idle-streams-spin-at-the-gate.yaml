proves: a heavy tenant's idle stream uses no CPU
file: node/src/limits/scheduler/work.rs
find: self.waiting = polled.is_pending().then_some(wakeup);
replace: drop(wakeup);
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "limits::scheduler"]
