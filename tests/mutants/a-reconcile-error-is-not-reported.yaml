proves: a cluster is never Ready while an error keeps its spec from being applied
file: operator/src/cluster/status/conditions.rs
find: |2-
              Some(failure) if !self.is_transient(failure) => return yes(Reason::APPLYING, not_applied(failure)),
              _ => {}
          }
          if forming {
replace: |2-
              _ => {}
          }
          if forming {
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::status::tests::any_error_clears_ready_and_permanent_errors_degrade_immediately"]
