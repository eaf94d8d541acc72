//! Sends reviews to the cluster, and caches their results.

use std::fmt::Debug;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, digest};
use hashlink::LruCache;
use http::HeaderValue;
use http::header::AUTHORIZATION;
use kube::api::{PostParams, Request};
use kube::{Api, Client, Resource};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;
use tracing::warn;

use crate::status::{Result, Status};

const CACHED_MAX: usize = 10_000;
/// The most reviews in flight, so that a flood of requests is not passed on to the cluster.
const CONCURRENT_MAX: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest time between two log lines about failed reviews.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The SHA-256 digest of a review request, so that the cache holds no tokens.
type Key = [u8; 32];

/// Sends one kind of review, and caches its results of type `T`.
pub(super) struct Reviewer<T> {
    client: Client,
    cache: Mutex<LruCache<Key, (Instant, T)>>,
    slots: Semaphore,
    failure_logged_at: Mutex<Option<Instant>>,
}

impl<T: Clone> Reviewer<T> {
    pub fn new(client: Client) -> Reviewer<T> {
        Reviewer::with_capacity(client, CACHED_MAX)
    }

    pub fn with_capacity(client: Client, cached_max: usize) -> Reviewer<T> {
        let cache = Mutex::new(LruCache::new(cached_max));
        Reviewer { client, cache, slots: Semaphore::new(CONCURRENT_MAX), failure_logged_at: Mutex::default() }
    }

    /// Creates a review, unless its result is cached. `evaluate` gives the result and its lifetime. Failures are not cached.
    pub async fn submit_cached<R>(&self, review: &R, evaluate: impl FnOnce(R) -> (T, Duration)) -> Result<T>
    where
        R: Resource<DynamicType = ()> + Clone + Debug + Serialize + DeserializeOwned,
    {
        let body = serde_json::to_vec(review).map_err(|error| self.failure::<R>(&error.to_string()))?;
        let key = key(&body);
        if let Some(result) = self.cached(&key) {
            return Ok(result);
        }
        let asking = async {
            let _slot = self.slots.acquire().await;
            // Another request may have cached the result while this one waited.
            if let Some(result) = self.cached(&key) {
                return Ok(result);
            }
            let requested_at = Instant::now();
            let answer = Api::<R>::all(self.client.clone()).create(&PostParams::default(), review).await;
            let (result, lifetime) = evaluate(answer.map_err(|error| self.failure::<R>(&describe(&error)))?);
            self.cache
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(key, (requested_at + lifetime, result.clone()));
            Ok(result)
        };
        tokio::time::timeout(TIMEOUT, asking).await.unwrap_or_else(|_| Err(self.failure::<R>("no answer in time")))
    }

    /// Creates a review with a user's token, unless its result is cached. `evaluate` gets `None` after a failure.
    pub async fn submit_cached_with_token<R>(
        &self,
        token: &str,
        review: &R,
        evaluate: impl FnOnce(Option<R>) -> (T, Duration),
    ) -> T
    where
        R: Resource<DynamicType = ()> + Serialize + DeserializeOwned,
    {
        let body = serde_json::to_vec(review).unwrap_or_default();
        let key = key(&[&body, token.as_bytes()].concat());
        if let Some(result) = self.cached(&key) {
            return result;
        }
        let asking = async {
            let mut request = Request::new(R::url_path(&(), None)).create(&PostParams::default(), body).ok()?;
            let mut authorization = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
            authorization.set_sensitive(true);
            request.headers_mut().insert(AUTHORIZATION, authorization);
            let _slot = self.slots.acquire().await;
            self.client.request(request).await.ok()
        };
        let requested_at = Instant::now();
        let (result, lifetime) = evaluate(tokio::time::timeout(TIMEOUT, asking).await.ok().flatten());
        self.cache
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(key, (requested_at + lifetime, result.clone()));
        result
    }

    fn cached(&self, key: &Key) -> Option<T> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        cache.get(key).filter(|(expires, _)| Instant::now() < *expires).map(|(_, result)| result.clone())
    }

    /// Logs the cause. The response omits it, because the client may be unauthenticated.
    fn failure<R: Resource<DynamicType = ()>>(&self, cause: &str) -> Status {
        let kind = R::kind(&());
        let mut logged = self.failure_logged_at.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.is_none_or(|time| time.elapsed() >= LOG_INTERVAL) {
            *logged = Some(Instant::now());
            warn!(error = ?cause, "cannot create a {kind}; check the API server and the role system:auth-delegator");
        }
        Status::unavailable(format!(
            "the local cluster did not answer a {kind}; see this server's log. A client certificate in the group \
             system:masters works without that cluster"
        ))
    }
}

fn key(body: &[u8]) -> Key {
    let mut key = Key::default();
    key.copy_from_slice(digest(&SHA256, body).as_ref());
    key
}

/// The text of an error without the `Debug` form of a `Status`.
fn describe(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => format!("{} ({})", status.message, status.code),
        other => common_text::causes(other),
    }
}
