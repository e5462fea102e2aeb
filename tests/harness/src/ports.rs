//! Finds free TCP ports on this machine.

use std::{
    collections::VecDeque,
    net::{Ipv4Addr, TcpListener, UdpSocket},
    ops::Range,
};

use anyhow::{Result, bail, ensure};
use kvfleet_sync::locked::Locked;

/// The range lies above the ports of well-known services, and below those of `dev/cluster/api-server` and the kernel's ephemeral ports.
const PORTS: Range<u16> = 12_000..30_000;
const BLOCK_PORTS: u16 = 200;
/// Blocks that one process holds. It then releases its oldest.
const MAX_BLOCKS: usize = 20;

/// Consecutive ports that one process hands out. A UDP socket on the first keeps the other processes out, until this one exits.
struct Block {
    unused: Range<u16>,
    _claim: UdpSocket,
}

/// Returns the first of `count` consecutive free ports. No concurrent test gets them, even while they are not bound.
pub fn find_free(count: u16) -> Result<u16> {
    static BLOCKS: Locked<VecDeque<Block>> = Locked::new(VecDeque::new());
    ensure!((1..=BLOCK_PORTS).contains(&count), "count must be from 1 to {BLOCK_PORTS}");
    let mut blocks = BLOCKS.lock();
    if let Some(first) = blocks.back_mut().and_then(|block| block.take(count)) {
        return Ok(first);
    }
    for mut block in PORTS.step_by(BLOCK_PORTS.into()).filter_map(Block::claim) {
        let Some(first) = block.take(count) else { continue };
        if blocks.len() == MAX_BLOCKS {
            blocks.pop_front();
        }
        blocks.push_back(block);
        return Ok(first);
    }
    bail!("no {count} consecutive free ports in {PORTS:?}")
}

impl Block {
    fn claim(first: u16) -> Option<Block> {
        Some(Block {
            unused: first..first + BLOCK_PORTS,
            _claim: UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?,
        })
    }

    fn take(&mut self, count: u16) -> Option<u16> {
        let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        let first = (self.unused.start..=self.unused.end - count).find(|first| (*first..first + count).all(is_free))?;
        self.unused.start = first + count;
        Some(first)
    }
}
