proves: a member that returns under another address does not wait for a dial to the old one
file: node/src/peer/tls_dialer.rs
find: 'addresses.splice(..0, new);'
replace: 'addresses.extend(new);'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, dial_to_a_silent_address_follows_a_dns_change]
