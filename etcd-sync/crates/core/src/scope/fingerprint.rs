//! The hash that identifies the scope in a checkpoint.

use std::fmt;

/// 64-bit FNV-1a. Unlike the standard library's hasher, it is stable across builds and machines.
#[derive(Clone, Copy, Debug)]
pub struct Fingerprint(u64);

impl Fingerprint {
    /// Adds a list. Lengths are hashed too, so that different lists never give the same byte sequence.
    pub fn list<'a>(&mut self, entries: impl Iterator<Item = &'a str>) {
        let mut count = 0;
        for entry in entries {
            self.bytes(&(entry.len() as u64).to_le_bytes());
            self.bytes(entry.as_bytes());
            count += 1;
        }
        self.bytes(&u64::MAX.to_le_bytes());
        self.bytes(&(count as u64).to_le_bytes());
    }

    fn bytes(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}

impl Default for Fingerprint {
    fn default() -> Self {
        Fingerprint(0xcbf2_9ce4_8422_2325)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
