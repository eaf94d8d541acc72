//! A compact 16-byte UID, to save memory.

/// The FNV-1a hash of a UID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Uid(u128);

impl Uid {
    pub fn of(text: &str) -> Self {
        Uid(text.bytes().fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d, |hash, byte| {
            (hash ^ u128::from(byte)).wrapping_mul(0x0000_0000_0100_0000_0000_0000_0000_013b)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinct_uids_do_not_collide() {
        let uuid = "0b1c2d3e-4f50-6172-8394-a5b6c7d8e9fa";
        let others = ["", "u", "u1", "0b1c2d3e4f5061728394a5b6c7d8e9fa", "0b1c2d3e-4f50-6172-8394-a5b6c7d8e9fg", "é"];
        for (index, other) in others.iter().enumerate() {
            assert_ne!(Uid::of(other), Uid::of(uuid));
            assert!(others[..index].iter().all(|before| Uid::of(before) != Uid::of(other)), "{other}");
        }
    }
}
