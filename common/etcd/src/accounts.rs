//! Reads the users and roles of a cluster.

use bytes::Bytes;
use common_etcd_core::accounts::{Accounts, Permission};
use etcd_client::{RoleGetResponse, UserGetResponse};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use crate::cluster::Etcd;
use crate::connection::Method;
use crate::error::Error;
use crate::proto::AuthStatusRequest;
use crate::rpc::{self, Rpc};

const AUTH_STATUS: Method = Method::new("the status of its authentication");
const USER_LIST: Method = Method::new("the list of its users");
const USER_GET: Method = Method::new("the roles of a user");
const ROLE_LIST: Method = Method::new("the list of its roles");
const ROLE_GET: Method = Method::new("the permissions of a role");

/// Maximum concurrent requests.
const CONCURRENCY: usize = 128;

impl Etcd {
    /// Reads the authentication status, and all users and roles if it is on.
    ///
    /// # Errors
    /// [`Error::PermissionDenied`] if authentication is on and the user lacks the root role, or no member responded.
    pub async fn accounts(&self) -> Result<Accounts, Error> {
        let status = self.call_auth(AUTH_STATUS, AuthStatusRequest {}).await?;
        let mut accounts = Accounts { is_enabled: status.enabled, ..Accounts::default() };
        if !accounts.is_enabled {
            return Ok(accounts);
        }
        let (users, roles) = tokio::try_join!(self.users(), self.roles())?;
        for (name, user) in users {
            accounts.users.insert(name, user.roles().iter().cloned().collect());
        }
        for (name, role) in roles {
            accounts.roles.insert(name, role.permissions().iter().map(convert_permission).collect());
        }
        Ok(accounts)
    }

    async fn users(&self) -> Result<Vec<(String, UserGetResponse)>, Error> {
        let list = self.call_auth(USER_LIST, rpc::call(|mut client| async move { client.user_list().await })).await?;
        let get = |name: String| rpc::call(move |mut client| async move { client.user_get(name).await });
        self.get_each(USER_GET, list.users().to_vec(), get).await
    }

    async fn roles(&self) -> Result<Vec<(String, RoleGetResponse)>, Error> {
        let list = self.call_auth(ROLE_LIST, rpc::call(|mut client| async move { client.role_list().await })).await?;
        let get = |name: String| rpc::call(move |mut client| async move { client.role_get(name).await });
        self.get_each(ROLE_GET, list.roles().to_vec(), get).await
    }

    /// Sends one request for each name.
    async fn get_each<Q: Rpc>(
        &self,
        method: Method,
        names: Vec<String>,
        request: fn(String) -> Q,
    ) -> Result<Vec<(String, Q::Response)>, Error> {
        let get = |name: String| async move {
            let response = self.call_auth(method, request(name.clone())).await?;
            Ok((name, response))
        };
        stream::iter(names).map(get).buffered(CONCURRENCY).try_collect().await
    }

    async fn call_auth<Q: Rpc>(&self, method: Method, request: Q) -> Result<Q::Response, Error> {
        self.inner.call(method, request, self.inner.request_timeout).await
    }
}

fn convert_permission(permission: &etcd_client::Permission) -> Permission {
    Permission {
        access: permission.get_type(),
        key: Bytes::copy_from_slice(permission.key()),
        range_end: Bytes::copy_from_slice(permission.range_end()),
    }
}
