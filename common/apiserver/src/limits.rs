//! Limits on the size and the rate of requests.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::extract::Request;
use hashlink::LruCache;
use http::StatusCode;

use crate::status::{Result, Status};

/// The most users or clusters whose recent requests are remembered.
const BUCKETS_MAX: usize = 10_000;

/// Refuses a request whose URL or head is too long. The head is measured as HTTP/1.1 writes it.
pub fn check_size(request: &Request, url_bytes_max: usize, head_bytes_max: usize) -> Result<()> {
    let refuse = |code, what, size, limit| {
        Err(Status::new(code, format!("the {what} has {size} bytes, and the limit is {limit}")))
    };
    let url = request.uri().path_and_query().map_or(0, |url| url.as_str().len());
    if url > url_bytes_max {
        return refuse(StatusCode::URI_TOO_LONG, "URL", url, url_bytes_max);
    }
    let fields = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len() + ": \r\n".len());
    let head = request.method().as_str().len() + url + "  HTTP/1.1\r\n\r\n".len() + fields.sum::<usize>();
    if head > head_bytes_max {
        return refuse(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "request head", head, head_bytes_max);
    }
    Ok(())
}

/// A token bucket for each user or cluster, stored as the time at which it is full again.
#[derive(Debug)]
pub struct RateLimiter {
    subject: &'static str,
    per_second: u32,
    burst: u32,
    buckets: Mutex<LruCache<String, Instant>>,
}

impl RateLimiter {
    /// Creates a limiter. `subject`, such as "user", names the limited party in errors.
    pub fn new(subject: &'static str, per_second: u32, burst: u32) -> RateLimiter {
        RateLimiter { subject, per_second, burst, buckets: Mutex::new(LruCache::new(BUCKETS_MAX)) }
    }

    /// Counts a request, or refuses it.
    pub fn admit(&self, name: &str, now: Instant) -> Result<()> {
        let RateLimiter { subject, per_second, burst, .. } = *self;
        let interval = Duration::from_secs(1) / per_second;
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        let full_at = buckets.get(name).map_or(now, |full_at| now.max(*full_at)) + interval;
        if full_at > now + interval * burst {
            return Err(Status::too_many_requests(format!(
                "this {subject} has exceeded {per_second} requests per second, or a burst of {burst}; try again later"
            )));
        }
        buckets.insert(name.to_owned(), full_at);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_is_rate_limited_after_a_burst() {
        let limiter = RateLimiter::new("user", 200, 1_000);
        let start = Instant::now();
        let admitted = |user, seconds| {
            (0..2_000).filter(|_| limiter.admit(user, start + Duration::from_secs(seconds)).is_ok()).count()
        };
        assert_eq!([admitted("a", 0), admitted("b", 0), admitted("a", 1), admitted("a", 60)], [1000, 1000, 200, 1000]);
    }
}
