proves: heavy tenants get CPU time in proportion to their weights
file: node/src/limits/scheduler/account.rs
find: self.gate.enqueue(self.tenant, cost, self.weight.load(Relaxed))
replace: self.gate.enqueue(self.tenant, cost, 1)
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "limits::scheduler"]
