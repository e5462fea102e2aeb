proves: a second try and a rival go to the shard that was chosen for the name
file: operator/src/tenant/apply/loads.rs
find: |2-
  self.chosen.get(name)
replace: |2-
  self.chosen.get("")
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::loads::"]
