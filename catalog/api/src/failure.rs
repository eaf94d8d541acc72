//! The catalog's errors as `Status` objects.

use common_apiserver::status::Status;
use etcd_sync_catalog_core::query::QueryError;
use etcd_sync_catalog_store as store;
use http::StatusCode;

/// The response to an invalid query.
pub fn invalid_query(error: QueryError) -> Status {
    Status::new(StatusCode::from_u16(error.status()).unwrap_or(StatusCode::BAD_REQUEST), error.to_string())
}

/// The response to a failed call of the store.
pub fn store_failure(error: store::Error) -> Status {
    match error {
        store::Error::BadQuery(message) => Status::bad_request(message),
        other => Status::unavailable(common_text::causes(&other)),
    }
}
