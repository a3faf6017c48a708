//! Requests that manage the user accounts stored in the cluster.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use super::tokens::Revocation;
use crate::auth::secret::Secret;
use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, PAGE_ITEMS};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub name: String,
    /// The name that identifies the user in ACLs and quotas: `User:NAME`.
    pub principal: String,
    /// The names of the user's groups, without `Group:`.
    #[serde(default)]
    pub groups: Vec<String>,
    /// Whether the user can log in with a password.
    pub has_password: bool,
    /// When the user was created.
    pub created_at: i64,
}

/// The changes for [`Client::put_user`]. A field that is `None` is left unchanged.
#[derive(Debug, Clone, Default, Serialize)]
pub struct UserChange {
    /// The password, 8 to 1,024 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<Secret>,
    /// The names of all groups of the user, without `Group:`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
}

/// The failed password logins from one address. Includes only those that a node still counts towards throttling.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedLogins {
    /// An IPv4 address, or an IPv6 network such as `2001:db8::/64`.
    pub address: String,
    /// The number of failed logins.
    pub failures: u32,
    /// Whether logins from this address are currently rejected for at least one user name.
    pub throttled: bool,
    /// The existing user names that were tried from this address.
    pub users: Vec<String>,
}

impl Client {
    /// Returns the 1,000 addresses with the most wrong passwords on the node that responds.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn list_failed_logins(&self) -> Result<Vec<FailedLogins>, Error> {
        self.pages(|| Call::new(Method::GET, ["security", "failed-logins"]).query("limit", &PAGE_ITEMS)).await
    }

    /// Returns all users, by name.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn list_users(&self) -> Result<Vec<User>, Error> {
        self.pages(|| Call::new(Method::GET, ["security", "users"]).query("limit", &PAGE_ITEMS)).await
    }

    /// Returns a user.
    ///
    /// # Errors
    /// Fails with `user-not-found`. The common request errors also apply.
    pub async fn describe_user(&self, name: &str) -> Result<User, Error> {
        self.send(&Call::new(Method::GET, ["security", "users", name])).await?.json()
    }

    /// Creates or changes a user. A name consists of 1 to 64 characters from `A-Za-z0-9._@-`. Returns the user, and
    /// whether it is new.
    ///
    /// # Errors
    /// Fails with `validation-failed`. The common request errors also apply.
    pub async fn put_user(&self, name: &str, change: &UserChange) -> Result<(User, bool), Error> {
        let response = self.send(&Call::new(Method::PUT, ["security", "users", name]).json(change)?).await?;
        Ok((response.json()?, response.status == 201))
    }

    /// Deletes a user with its tokens, ACLs, quota and producer names.
    ///
    /// # Errors
    /// Fails with `user-not-found`. The common request errors also apply.
    pub async fn delete_user(&self, name: &str) -> Result<Revocation, Error> {
        self.send(&Call::new(Method::DELETE, ["security", "users", name])).await?.json()
    }
}
