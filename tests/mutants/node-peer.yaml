name: a-blank-member-of-another-shard-is-added
proves: a blank member of another shard is never added to a group
file: node/core/src/peer/transport.rs
find: "if info.shard != self.inner.member.shard {"
replace: "if info.shard != self.inner.member.shard && !info.blank {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::peer_rejection"]
---
name: a-delayed-refusal-cannot-be-shed
proves: clients without a token cannot fill a port with delayed refusals
file: node/core/src/net/connections/activity.rs
find: "REFUSING => Some((ShedClass::Slow, since)),"
replace: "REFUSING => None,"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::server::tests::waiting_refusal"]
---
name: a-dial-stays-with-the-old-address
proves: a member that returns under another address does not wait for a dial to the old one
file: node/core/src/peer/tls_dialer.rs
find: 'addresses.splice(..0, new);'
replace: 'addresses.extend(new);'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, dial_to_a_silent_address_follows_a_dns_change]
---
name: a-dial-waits-for-a-lookup-that-hangs
proves: a member that returns does not wait for a lookup that started while it had no DNS record
file: node/core/src/peer/tls_dialer.rs
find: ".take(MAX_EXTRA_LOOKUPS)"
replace: '.take(0)'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, hello_unblocks_a_dial_whose_lookups_hang]
---
name: a-frame-of-another-shard-is-served
proves: a member serves no frame of another shard
file: node/core/src/peer/session.rs
find: "    if header.shard != local.shard && !is_discovery {"
replace: "    if header.shard != local.shard && !is_discovery && header.target == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "peer::tests::frames"]
---
name: a-hello-has-no-timeout
proves: a peer that never sends a hello is disconnected
file: node/core/src/peer/hello.rs
find: "tokio::time::timeout(HELLO_TIMEOUT, exchange)"
replace: "tokio::time::timeout(HELLO_TIMEOUT * 1_000, exchange)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "peer::tests::hellos"]
---
name: a-response-of-another-shard-is-accepted
proves: a response from a member of another shard is rejected
file: node/core/src/peer/connection.rs
find: "if is_from_target && header.shard != endpoints.shard {"
replace: "if is_from_target && header.shard != endpoints.shard && endpoints.sender == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "peer::tests::frames"]
---
name: a-single-voter-follows-a-clock-jump
proves: a jump of the only voter's clock expires no record immediately
file: node/core/src/peer/clock.rs
find: |2-
          let may_jump = self.resumed || self.voters.len() > 1;
replace: |2-
          let may_jump = true;
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "peer::clock"]
---
name: an-evicted-connection-starts-a-request
proves: a connection that is closed to free a slot has not started a request
file: node/core/src/net/connections/activity.rs
find: "(phase != SHED).then_some(BUSY)"
replace: "(phase <= SHED).then_some(BUSY)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "net::connections::activity"]
---
name: an-expired-certificate-replaces-a-usable-one
proves: the data port keeps its last usable certificate
file: node/core/src/net/data_tls.rs
find: 'check_expiry(expires)?;'
replace: ''
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "net::data_tls"]
---
name: an-unknown-call-closes-the-connection
proves: a call that a member's binary does not support fails without closing the connection
file: node/core/src/peer/session.rs
find: "(RpcMethod::Unknown(_), _) => reply.refuse(PeerRefusal::Unknown),"
replace: "(RpcMethod::Unknown(_), _) => return Err(\"a call that is not known\".to_owned()),"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "peer::tests::frames"]
---
name: connections-are-not-counted-per-address
proves: a client address that fills a port loses its own connections before those of others
file: node/core/src/net/connections/limiter.rs
find: "count * HEAVY_DIVISOR > limit"
replace: "count * HEAVY_DIVISOR > HEAVY_DIVISOR * HEAVY_DIVISOR * limit"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "net::connections::limiter"]
---
name: frame-target-is-not-checked
proves: a member serves no frame that is addressed to another member
file: node/core/src/peer/session.rs
find: "    if header.target != local.id && !is_discovery {"
replace: "    if header.target != local.id && !is_discovery && header.target == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::peer_rejection"]
---
name: one-clock-moves-time
proves: correcting the shard's time takes a majority of all voters' clocks, not only of the known ones
file: node/core/src/peer/clock.rs
find: |2-
          let majority = self.voters.len().max(self.clocks.len() + 1) / 2 + 1;
replace: |2-
          let majority = 1;
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "peer::clock"]
---
name: reconnecting-avoids-the-refusal-delay
proves: a client that reconnects for each refused request is delayed too
file: node/core/src/net/connections/throttle.rs
find: ".max(of_address)"
replace: ".max(of_address.min(0))"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "throttle::tests::reconnecting"]
---
name: the-formats-of-a-hello-are-not-compared
proves: members without a common wire format do not connect
file: node/core/src/peer/hello.rs
find: ".filter(|_| common >= remote.lowest.max(self.local.lowest))"
replace: ".filter(|_| common >= remote.lowest.min(self.local.lowest))"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "peer::tests::hellos"]
---
name: the-source-of-a-hello-is-trusted
proves: a connection to the source address of a hello is used only if the expected member responds
file: node/core/src/peer/tls_dialer.rs
find: ".await.ok().filter(Established::reaches_target),"
replace: .await.ok(),
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "peer::tests::hellos"]
---
name: time-stands-still
proves: shard time that is ahead of the clocks slows down but does not stop
file: node/core/src/peer/clock.rs
find: "            Some((_, upper)) if upper < expected => upper.max(expected - elapsed / SLOWDOWN_DIVISOR),"
replace: "            Some((_, upper)) if upper < expected => upper.max(self.time),"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "peer::clock"]
---
name: an-outdated-clock-reading-counts
proves: two clocks that are wrong one after the other do not move the shard's time
file: node/core/src/peer/clock.rs
find: self.sort(wall_ms, self.stepped_at, now);
replace: self.sort(wall_ms, None, now);
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "peer::clock"]
