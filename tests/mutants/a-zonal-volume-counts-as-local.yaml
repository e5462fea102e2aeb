proves: a network volume is never deleted because its node is lost
file: operator/src/cluster/observe/nodes.rs
find: |2-
  "In" && names_a_node
replace: |2-
  "In" || names_a_node
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_single_node_affinity_makes_volume_local]
