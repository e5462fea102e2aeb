proves: only the previous generation is accepted during an overlap
file: api/src/tenant.rs
find: |2-
  Some(1) => self.previous
replace: |2-
  Some(_) => self.previous
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::rotation::tests::members_accept_the_previous_token"]
