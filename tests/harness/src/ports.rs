//! Loopback ports that no other test uses, in this process or in another one.

use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, bail};

/// The ports to choose from. They are below Linux's ephemeral range, where an outgoing connection could take a killed
/// member's port or connect to itself.
pub const CANDIDATES: Range<u16> = 12_000..32_000;

/// Ports that a process reserves at once.
const BLOCK_SIZE: u16 = 40;

static BLOCKS: Mutex<Vec<Block>> = Mutex::new(Vec::new());

/// Reserves `count` free loopback ports until this process ends. So a client that still dials a stopped server never
/// reaches another test's. A program that is not a test can still take such a port, so servers retry with new ones.
pub fn free(count: usize) -> Result<Vec<u16>> {
    let mut blocks = BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    let mut found = Vec::with_capacity(count);
    while found.len() < count {
        match blocks.last_mut().and_then(|block| block.unused.next()) {
            Some(port) if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() => found.push(port),
            Some(_) => {}
            None => blocks.push(Block::reserve_any()?),
        }
    }
    Ok(found)
}

/// Consecutive ports that one process has reserved.
struct Block {
    unused: Range<u16>,
    /// An abstract socket that is named after the block. Like a port, such a name belongs to a network namespace, has
    /// at most one owner among all users, and is free again when its owner dies.
    _reservation: UnixDatagram,
}

impl Block {
    /// Reserves a block, starting the search at a random one.
    fn reserve_any() -> Result<Block> {
        let mut first_ports: Vec<u16> = CANDIDATES.step_by(BLOCK_SIZE.into()).collect();
        let start = RandomState::new().hash_one(std::process::id()) as usize % first_ports.len();
        first_ports.rotate_left(start);
        for first in first_ports {
            if let Some(block) = Block::reserve(first)? {
                return Ok(block);
            }
        }
        bail!("all loopback ports in {CANDIDATES:?} are reserved: run fewer tests at once, each in its own process")
    }

    /// Reserves the block that starts at `first`. Returns `None` if it has an owner.
    fn reserve(first: u16) -> Result<Option<Block>> {
        let name = SocketAddr::from_abstract_name(format!("etcd-sync-test-ports-{first}"))?;
        match UnixDatagram::bind_addr(&name) {
            Ok(socket) => Ok(Some(Block { unused: first..first + BLOCK_SIZE, _reservation: socket })),
            Err(error) if error.kind() == ErrorKind::AddrInUse => Ok(None),
            Err(error) => Err(error).context("reserve ports"),
        }
    }
}
