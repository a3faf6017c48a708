//! Connection handling, TLS and credential verification, shared by the listeners of all protocols.
//!
//! This crate serves no protocol. Each module uses only those below it.
//!
//! | module | subject |
//! |---|---|
//! | [`auth`] | verifying a token, a password or a certificate |
//! | [`jwt`] | tokens of identity providers |
//! | [`client`] | the other end of a connection, and its last verified credential |
//! | [`stream`] | the bytes of a connection, with or without TLS |
//! | [`tls`] | settings, handshakes, the subjects of certificates |
//! | [`sendfile`] | sending parts of files without a copy |
//! | [`accept`] | accepting connections up to a limit, and ending them at a shutdown |
//! | [`lookup`] | the addresses of a host |
//! | [`refusal_log`] | a limited number of warnings about refused clients |

pub mod accept;
pub mod auth;
pub mod client;
pub mod jwt;
pub mod lookup;
pub mod refusal_log;
pub mod sendfile;
pub mod stream;
pub mod tls;
