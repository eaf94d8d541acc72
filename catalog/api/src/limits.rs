//! Limits on the size and the rate of requests.

use common_apiserver::limits::RateLimiter;

/// The largest request head that is read. It exceeds the limit, so that the refusal can name the size.
pub const HEAD_BYTES_READ: usize = 160 << 10;

/// The longest URL.
pub const URL_BYTES_MAX: usize = 60 << 10;
/// The largest request head.
pub const HEAD_BYTES_MAX: usize = 128 << 10;

const REQUESTS_PER_SECOND: u32 = 200;
const BURST: u32 = 1_000;

/// The rate limit of each user.
pub fn per_user() -> RateLimiter {
    RateLimiter::new("user", REQUESTS_PER_SECOND, BURST)
}
