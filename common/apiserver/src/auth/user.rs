//! The sender of a request.

use std::collections::BTreeMap;

/// The group of all users who have authenticated.
const AUTHENTICATED: &str = "system:authenticated";
/// The group whose members Kubernetes allows everything without asking an authorizer.
const MASTERS: &str = "system:masters";

/// An authenticated user.
#[derive(Clone, Debug, Default)]
pub struct User {
    /// The user's name.
    pub name: String,
    /// The user's ID; empty if unknown.
    pub uid: String,
    /// The user's groups.
    pub groups: Vec<String>,
    /// Further attributes for the authorizer, such as the scopes of a token.
    pub extra: BTreeMap<String, Vec<String>>,
    /// Whether the request came through the front proxy, which has authorized its path.
    pub proxied: bool,
}

impl User {
    /// Adds the group `system:authenticated`. `None`: there is no name, or it is that of anonymous requests.
    pub(super) fn authenticated(mut self) -> Option<User> {
        if matches!(self.name.as_str(), "" | "system:anonymous") || self.is_in("system:unauthenticated") {
            return None;
        }
        if !self.is_in(AUTHENTICATED) {
            self.groups.push(AUTHENTICATED.to_owned());
        }
        Some(self)
    }

    /// Whether the user needs no permissions.
    pub fn is_master(&self) -> bool {
        self.is_in(MASTERS)
    }

    fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|own| own == group)
    }
}
