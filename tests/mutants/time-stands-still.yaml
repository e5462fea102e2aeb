proves: shard time that is ahead of the clocks slows down but does not stop
file: node/src/peer/clock.rs
find: "            Some((_, upper)) if upper < expected => upper.max(expected - elapsed / SLOWDOWN_DIVISOR),"
replace: "            Some((_, upper)) if upper < expected => upper.max(self.time),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "peer::clock"]
