//! The random number generator that TLS uses.

/// Seeds the generator, unless it is already seeded. Call this when you create a TLS client, before any timeout starts.
///
/// AWS-LC otherwise seeds it in the first handshake. It collects CPU jitter for up to 150 ms of CPU time, which takes
/// seconds in a pod with a small share of a busy node. A healthy server would then seem unreachable.
pub fn seed() {
    // If the generator fails, the handshake reports it.
    let _ = aws_lc_rs::rand::fill(&mut [0]);
}
