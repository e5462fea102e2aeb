proves: a claim belongs to the cluster only if its name matches exactly
file: operator/src/cluster/observe/claims.rs
find: |2-
  names.claim(names.shard(), *ordinal) == claim
replace: |2-
  claim.contains(&names.claim(names.shard(), *ordinal))
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::claims::"]
