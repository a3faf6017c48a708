//! Users that the cluster stores.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use super::tokens::Revocation;
use crate::auth::secret::Secret;
use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, PAGE_ITEMS};

/// A user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The name.
    pub name: String,
    /// `User:` and the name.
    pub principal: String,
    /// The names of the user's groups, without `Group:`.
    #[serde(default)]
    pub groups: Vec<String>,
    /// Whether the user can log in with a password.
    pub has_password: bool,
    /// When the user was created.
    pub created_at: i64,
}

/// What [`Client::put_user`] sets. `None` keeps a value.
#[derive(Debug, Clone, Default, Serialize)]
pub struct UserChange {
    /// The password, 8 to 1,024 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<Secret>,
    /// The names of all groups of the user, without `Group:`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
}

/// The wrong passwords from one address that a node still counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedLogins {
    /// An IPv4 address, or an IPv6 network such as `2001:db8::/64`.
    pub address: String,
    /// Their number.
    pub failures: u32,
    /// Whether the address is refused now for some name.
    pub throttled: bool,
    /// The existing users that it has tried.
    pub users: Vec<String>,
}

impl Client {
    /// Returns the 1,000 addresses with the most wrong passwords on the node that answers.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn list_failed_logins(&self) -> Result<Vec<FailedLogins>, Error> {
        self.pages(|| Call::new(Method::GET, ["security", "failed-logins"]).query("limit", &PAGE_ITEMS)).await
    }

    /// Returns all users, by name.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn list_users(&self) -> Result<Vec<User>, Error> {
        self.pages(|| Call::new(Method::GET, ["security", "users"]).query("limit", &PAGE_ITEMS)).await
    }

    /// Returns a user.
    ///
    /// # Errors
    /// A problem `user-not-found`; else as any call.
    pub async fn describe_user(&self, name: &str) -> Result<User, Error> {
        self.send(&Call::new(Method::GET, ["security", "users", name])).await?.json()
    }

    /// Creates or changes a user. A name has 1 to 64 of `A-Za-z0-9._@-`. Returns the user, and whether it is new.
    ///
    /// # Errors
    /// A problem `validation-failed`; else as any call.
    pub async fn put_user(&self, name: &str, change: &UserChange) -> Result<(User, bool), Error> {
        let answer = self.send(&Call::new(Method::PUT, ["security", "users", name]).json(change)?).await?;
        Ok((answer.json()?, answer.status == 201))
    }

    /// Deletes a user with its tokens, ACLs, quota and producer names.
    ///
    /// # Errors
    /// A problem `user-not-found`; else as any call.
    pub async fn delete_user(&self, name: &str) -> Result<Revocation, Error> {
        self.send(&Call::new(Method::DELETE, ["security", "users", name])).await?.json()
    }
}
