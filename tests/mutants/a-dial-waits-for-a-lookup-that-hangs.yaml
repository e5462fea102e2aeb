proves: a member that returns does not wait for a lookup that started while it had no DNS record
file: node/src/peer/tls_dialer.rs
find: ".take(MAX_EXTRA_LOOKUPS)"
replace: '.take(0)'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, hello_unblocks_a_dial_whose_lookups_hang]
