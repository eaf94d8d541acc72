//! Limits on the size and the rate of requests.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::extract::Request;
use common_apiserver::status::{Result, Status};
use hashlink::LruCache;
use http::StatusCode;

/// The largest request head that is read. It exceeds the limit, so that the refusal can name the size.
pub const HEAD_BYTES_READ: usize = 160 << 10;

const URL_BYTES_MAX: usize = 60 << 10;
const HEAD_BYTES_MAX: usize = 128 << 10;

const REQUESTS_PER_SECOND: u32 = 200;
const BURST: u32 = 1_000;
/// The most users whose recent requests are remembered.
const USERS_MAX: usize = 10_000;

/// Refuses a request whose URL or head is too long. The head is measured as HTTP/1.1 writes it.
pub fn check_size(request: &Request) -> Result<()> {
    let refuse = |code, what, size, limit| {
        Err(Status::new(code, format!("the {what} has {size} bytes, and the limit is {limit}")))
    };
    let url = request.uri().path_and_query().map_or(0, |url| url.as_str().len());
    if url > URL_BYTES_MAX {
        return refuse(StatusCode::URI_TOO_LONG, "URL", url, URL_BYTES_MAX);
    }
    let fields = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len() + ": \r\n".len());
    let head = request.method().as_str().len() + url + "  HTTP/1.1\r\n\r\n".len() + fields.sum::<usize>();
    if head > HEAD_BYTES_MAX {
        return refuse(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "request head", head, HEAD_BYTES_MAX);
    }
    Ok(())
}

/// A token bucket for each user, stored as the time at which it is full again.
#[derive(Debug)]
pub struct RateLimiter(Mutex<LruCache<String, Instant>>);

impl Default for RateLimiter {
    fn default() -> RateLimiter {
        RateLimiter(Mutex::new(LruCache::new(USERS_MAX)))
    }
}

impl RateLimiter {
    /// Counts a request, or refuses it.
    pub fn admit(&self, user: &str, now: Instant) -> Result<()> {
        let interval = Duration::from_secs(1) / REQUESTS_PER_SECOND;
        let mut buckets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let full_at = buckets.get(user).map_or(now, |full_at| now.max(*full_at)) + interval;
        if full_at > now + interval * BURST {
            return Err(Status::too_many_requests(format!(
                "this user has exceeded {REQUESTS_PER_SECOND} requests per second, or a burst of {BURST}; try again later"
            )));
        }
        buckets.insert(user.to_owned(), full_at);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_gets_a_burst_and_then_the_rate() {
        let (limiter, start) = (RateLimiter::default(), Instant::now());
        let admitted = |user, seconds| {
            (0..2_000).filter(|_| limiter.admit(user, start + Duration::from_secs(seconds)).is_ok()).count()
        };
        assert_eq!([admitted("a", 0), admitted("b", 0), admitted("a", 1), admitted("a", 60)], [1000, 1000, 200, 1000]);
    }
}
