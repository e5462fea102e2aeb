proves: the role backup cannot replace records
file: node/src/admin/access.rs
find: 'Role::Backup if is_discovery || is_copy =>'
replace: 'Role::Backup if is_discovery || is_copy || is_transfer =>'
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "copy::each_role"]
