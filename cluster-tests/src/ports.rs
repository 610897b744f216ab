//! Reserves ports, so that they stay free between a node's kill and its restart.
//!
//! Blocks lie below the ephemeral range, so outgoing connections cannot take their ports. A guard
//! listener on each block keeps other tests from claiming it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use rand::Rng;

/// Ports of one block, the guard's own included. It divides the offsets that `roomcast dev` adds.
const BLOCK: u16 = 20;
/// First port of the range that is searched.
const LOWEST: u16 = 11_000;
/// The end of that range. With the 2,000 that `dev` adds, it is below Linux's ephemeral ports.
const HIGHEST: u16 = 29_000;
/// Blocks tried before giving up.
const ATTEMPTS: usize = 2_000;

/// A block of loopback ports; freed on drop.
#[derive(Debug)]
pub struct PortBlock {
    /// Listeners that never accept. Each marks one block as claimed.
    _guards: Vec<TcpListener>,
    /// The first guard's port. The usable ports follow it.
    base: u16,
}

impl PortBlock {
    /// Claims a block all of whose ports are free now.
    ///
    /// # Errors
    /// When no free block is found.
    pub fn claim() -> io::Result<Self> {
        Self::claim_with(&[])
    }

    /// Claims a block and the blocks at each of `offsets` from it, as `roomcast dev` needs.
    ///
    /// # Errors
    /// When no free block is found.
    ///
    /// # Panics
    /// When an offset is not a multiple of the block size.
    pub fn claim_with(offsets: &[u16]) -> io::Result<Self> {
        assert!(offsets.iter().all(|offset| offset % BLOCK == 0));
        let blocks = (HIGHEST - LOWEST) / BLOCK;
        for _ in 0..ATTEMPTS {
            let base = LOWEST + BLOCK * rand::rng().random_range(0..blocks);
            let guards = [0].iter().chain(offsets).map(|offset| guard(base + offset));
            if let Some(guards) = guards.collect() {
                return Ok(Self {
                    _guards: guards,
                    base,
                });
            }
        }
        Err(io::Error::new(
            io::ErrorKind::AddrInUse,
            "no free block of ports",
        ))
    }

    /// The address of a slot, 1 to 19.
    ///
    /// # Panics
    /// When the slot is not in the block.
    #[must_use]
    pub fn addr(&self, slot: u16) -> SocketAddr {
        assert!(
            (1..BLOCK).contains(&slot),
            "slot {slot} is outside the block"
        );
        loopback(self.base + slot)
    }
}

/// Claims the block that starts at `base`, if all of its ports are free.
fn guard(base: u16) -> Option<TcpListener> {
    let guard = TcpListener::bind(loopback(base)).ok()?;
    let is_free = |slot| TcpListener::bind(loopback(base + slot)).is_ok();
    (1..BLOCK).all(is_free).then_some(guard)
}

/// 127.0.0.1 with a port.
#[must_use]
pub fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claimed_block_is_not_given_twice_and_its_ports_can_be_bound() {
        let blocks: Vec<PortBlock> = (0..50).map(|_| PortBlock::claim().unwrap()).collect();
        let mut bases: Vec<u16> = blocks.iter().map(|block| block.base).collect();
        bases.sort_unstable();
        bases.dedup();
        assert_eq!(bases.len(), 50);
        TcpListener::bind(blocks[0].addr(1)).unwrap();
    }

    #[test]
    fn the_blocks_at_the_offsets_are_claimed_too() {
        let block = PortBlock::claim_with(&[1_000, 2_000]).unwrap();
        for offset in [0, 1_000, 2_000] {
            assert!(guard(block.base + offset).is_none(), "{offset}");
        }
    }
}
