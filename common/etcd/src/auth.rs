//! etcd's password authentication, and the cached token.

use std::time::Duration;

use common_runtime::input::read_password;
use tokio::sync::Mutex;
use tonic::metadata::AsciiMetadataValue;

use crate::connection::{Connection, Method, Token};
use crate::error::Error;
use crate::fault::{CallContext, Fault};
use crate::labels::Labels;
use crate::options::Auth;
use crate::rpc::{self, Rpc, Transport};

const AUTHENTICATE: Method = Method::new("the authentication");

pub(crate) struct Authenticator {
    labels: &'static Labels,
    auth: Auth,
    token: Mutex<CachedToken>,
}

#[derive(Default)]
enum CachedToken {
    #[default]
    Nothing,
    Token(AsciiMetadataValue),
    /// etcd's authentication is disabled. Requests are sent without a token, as in etcdctl.
    NotEnabled,
}

impl Authenticator {
    pub(crate) fn new(labels: &'static Labels, auth: Auth) -> Self {
        Authenticator { labels, auth, token: Mutex::default() }
    }

    /// Whether the password can be read now.
    pub(crate) fn check_file(&self) -> Result<(), Error> {
        read_password(&self.auth.password_file).map(drop).map_err(|error| self.unreadable(&error))
    }

    /// Returns the cached token, or authenticates over `connection`.
    pub(crate) async fn token(
        &self,
        connection: &Connection,
        endpoint: &str,
        timeout: Duration,
    ) -> Result<Token, Fault> {
        let mut cached = self.token.lock().await;
        match &*cached {
            CachedToken::Token(token) => return Ok(Some(token.clone())),
            CachedToken::NotEnabled => return Ok(None),
            CachedToken::Nothing => {}
        }
        let at = CallContext { labels: self.labels, endpoint, call: AUTHENTICATE.call };
        let password = self.password().await.map_err(Fault::unsent)?;
        let user = self.auth.user.clone();
        // Never log the response: its `Debug` output shows the token.
        let request = rpc::call(move |client| async move { client.auth_client().authenticate(user, password).await });
        let sent = request.send(Transport { connection, method: AUTHENTICATE, token: None });
        let response = match tokio::time::timeout(timeout, sent).await {
            Ok(Ok(response)) => response,
            Ok(Err(status)) if status.message().contains("authentication is not enabled") => {
                tracing::warn!(side = %self.labels, "etcd's authentication is off: {} is not used", self.labels.user);
                *cached = CachedToken::NotEnabled;
                return Ok(None);
            }
            // The caller's request has not been sent yet, so it had no effect.
            Ok(Err(status)) => return Err(Fault { no_effect: true, ..Fault::from_status(at, &status) }),
            Err(_) => return Err(Fault { no_effect: true, ..Fault::timeout(at, timeout) }),
        };
        let token = AsciiMetadataValue::try_from(response.token()).map_err(|_| {
            let problem = "etcd returned a token that is not printable".to_owned();
            Fault::unsent(Error::Unauthenticated { labels: self.labels, endpoint: endpoint.to_owned(), problem })
        })?;
        *cached = CachedToken::Token(token.clone());
        Ok(Some(token))
    }

    /// Discards a token that etcd rejected, unless it has already been replaced.
    pub(crate) async fn invalidate(&self, stale: &Token) {
        let mut cached = self.token.lock().await;
        let same = match &*cached {
            CachedToken::Token(token) => stale.as_ref() == Some(token),
            CachedToken::NotEnabled => stale.is_none(),
            CachedToken::Nothing => true,
        };
        if same {
            *cached = CachedToken::Nothing;
        }
    }

    /// Discards the cached token unconditionally.
    pub(crate) async fn clear_token(&self) {
        *self.token.lock().await = CachedToken::Nothing;
    }

    async fn password(&self) -> Result<String, Error> {
        let path = self.auth.password_file.clone();
        let read = tokio::task::spawn_blocking(move || read_password(&path)).await;
        read.unwrap_or_else(|failed| Err(failed.into())).map_err(|error| self.unreadable(&error))
    }

    fn unreadable(&self, error: &std::io::Error) -> Error {
        let path = self.auth.password_file.clone();
        Error::PasswordFile { labels: self.labels, path, problem: error.to_string() }
    }
}
