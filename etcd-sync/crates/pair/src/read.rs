//! The one way to give a read a time limit.

use std::time::Duration;

use common_etcd::Error;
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
