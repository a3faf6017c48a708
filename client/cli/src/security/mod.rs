//! Implements the commands for authentication, authorization and quotas.
//!
//! | module | subject |
//! |---|---|
//! | [`login`] | `login`, `logout`, `whoami` |
//! | [`token`], [`user`], [`acl`], [`quota`], [`producer`] | the commands of these names |
//! | [`prompt`] | reading a password or a token |
//! | [`words`] | principals, operations and resources as text |

pub(crate) mod acl;
pub(crate) mod login;
pub(crate) mod producer;
pub(crate) mod prompt;
pub(crate) mod quota;
pub(crate) mod token;
pub(crate) mod user;
pub(crate) mod words;
