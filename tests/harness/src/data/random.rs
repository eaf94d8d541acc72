//! A seeded random generator whose output is stable across machines and versions.

/// A SplitMix64 random number generator.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    pub fn new(seed: u64) -> Self {
        Random(seed)
    }

    pub fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number in the range, which must not be empty.
    pub fn range(&mut self, range: std::ops::Range<usize>) -> usize {
        range.start + (self.bits() % (range.end - range.start) as u64) as usize
    }

    /// True once in `n` times.
    pub fn one_in(&mut self, n: usize) -> bool {
        self.range(0..n) == 0
    }

    /// True with the given probability.
    pub fn chance(&mut self, probability: f64) -> bool {
        // An f64 has 53 bits of precision.
        ((self.bits() >> 11) as f64) < probability * (1u64 << 53) as f64
    }

    pub fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.range(0..choices.len())]
    }

    /// Printable filler.
    pub fn text(&mut self, bytes: usize) -> String {
        const LETTERS: &[u8; 64] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789 \n";
        let mut text = String::with_capacity(bytes);
        let mut bits = 0;
        for i in 0..bytes {
            // Ten letters of six bits from each draw.
            bits = if i % 10 == 0 { self.bits() } else { bits >> 6 };
            text.push(LETTERS[(bits & 63) as usize] as char);
        }
        text
    }

    /// A suffix of `n` characters, like those of `generateName`.
    pub fn suffix(&mut self, n: usize) -> String {
        (0..n).map(|_| *self.pick(b"bcdfghjklmnpqrstvwxz2456789") as char).collect()
    }

    /// A UUID of version 4.
    pub fn uid(&mut self) -> String {
        let a = self.bits();
        let b = self.bits();
        let time = a >> 32;
        let version = a & 0xfff;
        let variant = 0x8000 | ((b >> 48) & 0x3fff);
        let node = b & 0xffff_ffff_ffff;
        format!("{time:08x}-{:04x}-4{version:03x}-{variant:04x}-{node:012x}", (a >> 12) & 0xffff)
    }
}
