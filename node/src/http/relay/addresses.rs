//! Derives the addresses of other shards' members from this member's own. They differ only in shard and ordinal, so a shard can be added
//! without reconfiguring running members. Host names are not trusted: the certificate and the probe identify the peer.

/// Maximum number of members in a shard.
const MAX_MEMBERS: u32 = 7;

/// Returns the possible data ports of a shard's members as `host:port`, in the order to try them.
pub type ShardAddresses = Box<dyn Fn(u32) -> Vec<String> + Send + Sync>;

/// Returns `None` unless the member is advertised as `<cluster>-s<shard>-<ordinal>.<domain>:<port>`.
pub fn derive_addresses(advertised: &str, own_shard: u32, data_port: u16) -> Option<ShardAddresses> {
    let (host, _) = advertised.rsplit_once(':')?;
    let (pod, domain) = host.split_once('.')?;
    let (stateful_set, own_ordinal) = pod.rsplit_once('-')?;
    let own_ordinal: u32 = own_ordinal.parse().ok()?;
    let (cluster, domain) = (stateful_set.strip_suffix(&format!("-s{own_shard}"))?.to_owned(), domain.to_owned());
    Some(Box::new(move |shard| {
        // Each member prefers the one with its own ordinal, which preserves the load distribution of the Service.
        let ordinals = std::iter::once(own_ordinal).chain((0..MAX_MEMBERS).filter(|ordinal| *ordinal != own_ordinal));
        ordinals
            .map(|ordinal| format!("{cluster}-s{shard}-{ordinal}.{domain}:{data_port}"))
            .collect()
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_derived_from_the_advertised_name() {
        let addresses = derive_addresses("a-s1-s1-2.a-s1-peers.ns.svc:7400", 1, 8080).unwrap()(12);
        assert_eq!(
            addresses[..2],
            ["a-s1-s12-2.a-s1-peers.ns.svc:8080", "a-s1-s12-0.a-s1-peers.ns.svc:8080"]
        );
        assert_eq!(addresses.len(), 7);
        for other in ["127.0.0.1:7400", "[::1]:7400", "db-1.example:7400", "a-s0-2.example:7400"] {
            assert!(derive_addresses(other, 1, 8080).is_none(), "{other}");
        }
    }
}
