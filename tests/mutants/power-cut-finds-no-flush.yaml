proves: without fdatasync a power cut of real file systems loses acknowledged writes
file: node/src/log/writer.rs
find: "        self.active.file.flush().map_err(StopReason::Fatal)?;"
replace: ""
prepare: [[cargo, build, --locked, -p, kvfleet-node, --bin, kvnode]]
check: [cargo, test, --locked, -p, kvfleet-proof, --test, faults, --, "power::a_power_cut_loses_no_acknowledged_write"]
environment: {KVFLEET_CUTS: "3", KVFLEET_SEED: "2"}
minutes: 10
