name: silent-member-counts-as-lost
proves: a rebuild is advised only on evidence that data is gone
file: operator/src/cluster/observe/data_loss.rs
find: "loss.map(DataLoss::Volume)"
replace: "loss.map(DataLoss::Volume).or(Some(DataLoss::ClaimMissing))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, majority_is_lost_only_on_evidence]
---
name: lost-minority-advises-a-rebuild
proves: a rebuild is not advised while the other voters can still form a quorum
file: operator/src/cluster/observe/data_loss.rs
find: " && survivors.len() <= lost.len()"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, majority_is_lost_only_on_evidence]
---
name: expired-certificate-counts-as-a-lost-quorum
proves: an expired certificate does not make a rebuild acceptable
file: operator/src/cluster/status/certificates.rs
find: "if self.has_quorum {"
replace: "if false {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, expired_certificate_is_not_reported_as_a_lost_quorum]
