//! The one way to give a read a time limit.

use std::time::Duration;

use common_etcd::{Error, Etcd};
use common_text::causes;
use etcd_sync_model::read_error::ReadError;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// Returns the result of `read`, or the reason why there is none within `limit`.
pub async fn read_within<T, E: Into<AnyError>>(
    limit: Duration,
    read: impl Future<Output = Result<T, E>>,
) -> Result<T, ReadError> {
    tokio::time::timeout(limit, read).await.map_err(|_| ReadError::TimedOut(limit))?.map_err(read_error)
}

/// Like [`read_within`], but gives up after `silence` if `etcd` has never answered. One that has is slow, not dead.
pub async fn read_unless_silent<T, E: Into<AnyError>>(
    etcd: &Etcd,
    silence: Duration,
    limit: Duration,
    read: impl Future<Output = Result<T, E>>,
) -> Result<T, ReadError> {
    let mut read = Box::pin(read_within(limit, read));
    match tokio::time::timeout(silence, &mut read).await {
        Ok(result) => result,
        Err(_) if etcd.has_answered() => read.await,
        Err(_) => Err(ReadError::TimedOut(silence)),
    }
}

/// Classifies the error of a read.
pub fn read_error(error: impl Into<AnyError>) -> ReadError {
    let error = error.into();
    if let Some(classified) = error.downcast_ref::<ReadError>() {
        return classified.clone();
    }
    let text = causes(&*error);
    match error.downcast_ref() {
        Some(Error::PermissionDenied { .. }) => ReadError::Denied(text),
        Some(Error::Timeout { .. }) => ReadError::RequestTimedOut(text),
        _ => ReadError::Failed(text),
    }
}
