//! Reads lists of objects from an API server.

use common_kube::paging::{continue_token, page_params};
use kube::api::{ListParams, ObjectList};

/// Requests all pages of a list, and keeps what `keep` returns for each object.
pub async fn list_all<Object: Clone, Kept, E, F: Future<Output = Result<ObjectList<Object>, E>>>(
    request: impl Fn(ListParams) -> F,
    mut keep: impl FnMut(Object) -> Option<Kept>,
) -> Result<Vec<Kept>, E> {
    let mut kept = Vec::new();
    let mut token = None;
    loop {
        let list = request(page_params(token)).await?;
        kept.extend(list.items.into_iter().filter_map(&mut keep));
        token = continue_token(list.metadata.continue_);
        if token.is_none() {
            return Ok(kept);
        }
    }
}
