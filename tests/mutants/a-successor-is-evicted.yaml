proves: only the observed pod is evicted, not a replacement with the same name
file: operator/src/cluster/execute/pods.rs
find: "if live.is_none_or(|live| live.metadata.uid != info.uid) {"
replace: "let _ = info; let info = live.map(|live| live.metadata).unwrap_or_default(); if info.uid.is_none() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_pod_does_not_get_its_replacement]
