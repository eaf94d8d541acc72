//! The state of the server and of one request.

use std::collections::HashMap;
use std::sync::Arc;

use common_apiserver::auth::{Authenticator, Authorizer, Permission, Rules, RulesReader, User, bearer_token};
use common_apiserver::limits::RateLimiter;
use common_apiserver::status::Result;
use common_http::Peer;
use etcd_sync_catalog_core::query::{ListOptions, parse_list};
use http::header::ACCEPT;
use http::request::Parts;
use tokio::sync::Mutex;

use crate::args::ServerArgs;
use crate::database::Database;
use crate::failure::invalid_query;
use crate::format::Format;
use crate::forward::Forwarder;
use crate::local_version::LocalVersion;
use crate::warnings::Warnings;
use crate::watchers::Watchers;

/// Maximum number of namespaces whose rules one request keeps in memory.
const RULE_SETS_MAX: usize = 64;

/// The state that all requests share.
pub struct Api {
    pub args: ServerArgs,
    /// Identifies users.
    pub authenticator: Authenticator,
    /// Checks users' permissions.
    pub authorizer: Authorizer,
    /// Reads all permissions of a user at once; `None` if their tokens cannot be used for that.
    pub rules_reader: Option<RulesReader>,
    /// The Kubernetes version of the local cluster.
    pub local_version: LocalVersion,
    /// Limits each user's request rate.
    pub rate_limiter: RateLimiter,
    /// Sends requests to live clusters.
    pub forwarder: Forwarder,
    pub database: Arc<Database>,
    /// The running watches.
    pub watchers: Watchers,
}

/// An authenticated request.
pub struct Context<'a> {
    pub api: &'a Api,
    pub user: User,
    /// The warnings of the response.
    pub warnings: &'a Warnings,
    /// The time of the request in Unix milliseconds.
    pub now_ms: i64,
    accept: &'a str,
    token: Option<&'a str>,
    /// The requesting user's authorization rules by namespace, loaded on demand.
    rules: Mutex<HashMap<String, Option<Arc<Rules>>>>,
    parameters: Vec<(String, String)>,
}

impl<'a> Context<'a> {
    /// Creates the request context and decodes the URL parameters.
    pub fn new(api: &'a Api, user: User, head: &'a Parts, warnings: &'a Warnings) -> Context<'a> {
        let parameters = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        let accept = head.headers.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        // Ignore the bearer token if the client has a certificate. The certificate takes precedence in authentication,
        // so the token was not verified and may be meant for another cluster.
        let has_no_certificate = head.extensions.get::<Peer>().is_some_and(|peer| peer.certificates.is_empty());
        let token = bearer_token(&head.headers).filter(|_| has_no_certificate);
        let now_ms = common_runtime::clock::now_ms().signed();
        Context { api, user, warnings, now_ms, accept, token, rules: Mutex::default(), parameters }
    }

    /// The first URL parameter with this name.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.iter().find(|(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    /// The requested form of the response.
    pub fn format(&self) -> Result<Format> {
        Format::negotiate(self.accept, self.parameter("includeObject"))
    }

    /// The search parameters.
    pub fn options(&self) -> Result<ListOptions> {
        let mut options = parse_list(&self.parameters).map_err(invalid_query)?;
        let selector = self.parameter("labelSelector").unwrap_or_default();
        let is_count_explicit = self.parameter("withRemainingCount").is_some()
            || selector.contains("search.clusterpedia.io/with-remaining-count");
        options.with_remaining_count |= self.api.args.remaining_item_count && !is_count_explicit;
        Ok(options)
    }

    /// Whether the sender has a permission.
    pub async fn is_allowed(&self, permission: &Permission) -> Result<bool> {
        self.api.authorizer.allows(&self.user, permission).await
    }

    /// As [`Context::is_allowed`], for a permission that is checked for each cluster, API group or kind. If the sender's rules
    /// are available, one review answers all of those checks.
    pub async fn is_allowed_using_rules(&self, permission: &Permission) -> Result<bool> {
        if let Permission::Resource { namespace, .. } = permission
            && let Some(allowed) = self.rules(namespace).await.and_then(|rules| rules.allow(permission))
        {
            return Ok(allowed);
        }
        self.is_allowed(permission).await
    }

    /// The sender's complete rules in a namespace, or the cluster-wide ones if it is empty.
    pub async fn rules(&self, namespace: &str) -> Option<Arc<Rules>> {
        let (reader, token) = self.api.rules_reader.as_ref().zip(self.token).filter(|_| !self.user.is_master())?;
        // The lock makes concurrent checks wait for one review.
        let mut cached_rules = self.rules.lock().await;
        if !cached_rules.contains_key(namespace)
            && cached_rules.len() < RULE_SETS_MAX
            && cached_rules.values().all(Option::is_some)
        {
            cached_rules.insert(namespace.to_owned(), reader.read(&self.user, token, namespace).await);
        }
        cached_rules.get(namespace)?.clone()
    }
}
