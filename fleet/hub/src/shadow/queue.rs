//! Limits the requests in progress, which bounds the memory for their objects.

use std::time::Duration;

use common_apiserver::status::{Result, Status};
use etcd_sync_fleet_deployer::KeyedSemaphore;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

const REQUESTS_MAX: usize = 8;
/// The limit on concurrent requests per user, so that stalled uploads do not block other users.
const USER_REQUESTS_MAX: usize = 3;
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Limits concurrent requests, in total and per user.
pub struct Queue {
    all: Semaphore,
    users: KeyedSemaphore,
    wait: Duration,
}

impl Default for Queue {
    fn default() -> Queue {
        Queue { all: Semaphore::new(REQUESTS_MAX), users: KeyedSemaphore::new(USER_REQUESTS_MAX), wait: WAIT_MAX }
    }
}

impl Queue {
    /// Waits for the permits that a request holds while it runs.
    pub async fn enter(&self, user: &str) -> Result<(OwnedSemaphorePermit, SemaphorePermit<'_>)> {
        let permits = async { Some((self.users.acquire(user.to_owned()).await, self.all.acquire().await.ok()?)) };
        tokio::time::timeout(self.wait, permits).await.ok().flatten().ok_or_else(|| {
            Status::too_many_requests(format!(
                "the limit is {REQUESTS_MAX} requests at once, and {USER_REQUESTS_MAX} per user; try again later"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;

    use super::*;

    #[tokio::test]
    async fn requests_are_limited_for_each_user_and_in_total() {
        let queue = Queue { wait: Duration::ZERO, ..Queue::default() };
        let mut running = Vec::new();
        for (user, admitted) in [("a", 3), ("b", 3), ("c", 2)] {
            for _ in 0..admitted {
                running.push(queue.enter(user).await.unwrap());
            }
            let refusal = queue.enter(user).await.unwrap_err();
            assert!(refusal.to_string().contains("8 requests at once, and 3 per user"));
            assert_eq!(refusal.into_response().status(), 429);
        }
        drop(running.remove(0));
        assert!(queue.enter("b").await.is_err() && queue.enter("c").await.is_ok());
    }
}
