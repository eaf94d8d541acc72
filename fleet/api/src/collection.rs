//! Reads the objects of one resource into types of the caller's choice.

use common_kube::Error;
use common_kube::paging::continue_token;
use kube::api::{ApiResource, DynamicObject, GetParams, ListParams};
use kube::core::{ListMeta, Request, Status};
use kube::{Client, Resource};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The objects of one resource in one cluster.
pub struct Collection {
    pub(crate) cluster: &'static str,
    pub(crate) client: Client,
    pub(crate) resource: ApiResource,
    lists_only_metadata: bool,
}

#[derive(Deserialize)]
struct Page<T> {
    metadata: ListMeta,
    /// The API server returns null for an empty metadata-only list.
    items: Option<Vec<T>>,
}

impl Collection {
    /// The resource `K`. `cluster` is a name for messages.
    pub fn of<K: Resource<DynamicType = ()>>(cluster: &'static str, client: Client) -> Collection {
        Collection { cluster, client, resource: ApiResource::erase::<K>(&()), lists_only_metadata: K::metadata_api() }
    }

    /// A resource that has no type.
    pub fn new(cluster: &'static str, client: Client, resource: ApiResource) -> Collection {
        Collection { cluster, client, resource, lists_only_metadata: false }
    }

    /// Reads an object, if it exists.
    pub async fn get<T: DeserializeOwned>(&self, namespace: &str, name: &str) -> Result<Option<T>, Error> {
        let what = format!("read the {} {namespace}/{name}", self.resource.kind);
        match self.send(&what, self.path(Some(namespace)).get(name, &GetParams::default())).await {
            Err(error) if error.status() == Some(404) => Ok(None),
            result => result,
        }
    }

    /// Calls `on_item` with each object in one namespace or in all. Only one page of `params.limit` objects is in memory.
    pub async fn for_each<T: DeserializeOwned>(
        &self,
        namespace: Option<&str>,
        mut params: ListParams,
        mut on_item: impl FnMut(T),
    ) -> Result<(), Error> {
        let path = self.path(namespace);
        loop {
            let request = if self.lists_only_metadata { path.list_metadata(&params) } else { path.list(&params) };
            let page: Page<T> = self.send(&format!("list {}", self.resource.plural), request).await?;
            page.items.into_iter().flatten().for_each(&mut on_item);
            params.continue_token = continue_token(page.metadata.continue_);
            if params.continue_token.is_none() {
                return Ok(());
            }
        }
    }

    pub(crate) fn path(&self, namespace: Option<&str>) -> Request {
        Request::new(DynamicObject::url_path(&self.resource, namespace))
    }

    /// Sends a request, and parses the response. kube's own parser would log one that it cannot read, with any Secrets in it.
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        what: &str,
        request: Result<http::Request<Vec<u8>>, kube::core::request::Error>,
    ) -> Result<T, Error> {
        let response = async {
            let text = self.client.request_text(request.map_err(kube::Error::BuildRequest)?).await?;
            let malformed = || Status::failure("an object is malformed or nested too deeply", "Invalid").with_code(422);
            serde_json::from_str(&text).map_err(|_| kube::Error::Api(malformed().boxed()))
        };
        common_kube::request(self.cluster, what, response).await
    }
}
