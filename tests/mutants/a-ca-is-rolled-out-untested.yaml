proves: a CA whose certificates fail a handshake reaches no member
file: operator/src/cluster/pki/trust.rs
find: "test_handshakes(&self.validated.cluster_id, &hosts)"
replace: "test_handshakes(&self.validated.cluster_id, &[])"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, ca_is_rolled_out_only]
