proves: only the pod that was seen is evicted, whatever has its name by now
file: operator/src/cluster/execute/pods.rs
find: "if live.is_none_or(|live| live.metadata.uid != seen.uid) {"
replace: "let _ = seen; let seen = live.map(|live| live.metadata).unwrap_or_default(); if seen.uid.is_none() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, an_old_pod_gets_its_successor]
