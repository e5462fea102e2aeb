proves: the author of a KvBackup cannot run an image of their own on a claim
file: operator/src/kvbackup/workload.rs
find: 'self.repository.volume.is_some() && !self.is_operator_image(image)'
replace: 'self.repository.volume.is_some() && image.is_empty()'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "kvbackup::tests::foreign_image"]
