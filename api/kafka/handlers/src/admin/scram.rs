//! Handles `DescribeUserScramCredentials` and `AlterUserScramCredentials`, which manage the passwords of users.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};
use serde_json::json;
use tidegate_cluster::{Gateway, Principal};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::text;
use tidegate_model::security::User;
use tidegate_model::security::password::{Password, ScramChange, ScramCredential, ScramMechanism};

use super::items::{Status, check_count, distinct};

/// Kafka's code for a mechanism.
const fn code_of(mechanism: ScramMechanism) -> i8 {
    match mechanism {
        ScramMechanism::Sha256 => 1,
        ScramMechanism::Sha512 => 2,
    }
}

fn mechanism_of(code: i8) -> Result<ScramMechanism, Status> {
    let found = ScramMechanism::ALL.into_iter().find(|mechanism| code_of(*mechanism) == code);
    let message = "the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512";
    found.ok_or_else(|| Status::new(ResponseError::UnsupportedSaslMechanism, message))
}

pub(crate) async fn describe_user_scram_credentials(
    context: &Context,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let results = describe(&context.gateway, request);
    let Status { code, message } = Status::of(&results);
    DescribeUserScramCredentialsResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_results(results.unwrap_or_default())
}

fn describe(
    gateway: &Gateway,
    request: DescribeUserScramCredentialsRequest,
) -> Result<Vec<DescribeUserScramCredentialsResult>, Status> {
    let accounts = gateway.describe_accounts()?;
    let result = |name| DescribeUserScramCredentialsResult::default().with_user(name).with_error_message(None);
    let info = |credential: &ScramCredential| {
        CredentialInfo::default()
            .with_mechanism(code_of(credential.mechanism))
            .with_iterations(credential.iterations.get().cast_signed())
    };
    let describe = |user: &User| {
        let infos = user.password.as_ref()?.credentials().iter().map(info);
        Some(result(text(user.principal.short_name())).with_credential_infos(infos.collect()))
    };

    let Some(named) = request.users.filter(|named| !named.is_empty()) else {
        return Ok(accounts.users(None).filter_map(describe).collect());
    };
    check_count(named.len(), "users")?;
    let results = distinct(&named, |user| &user.name).into_iter().map(|(user, admitted)| {
        let found = Principal::local_user(&user.name).and_then(|principal| describe(accounts.user(&principal)?));
        let found =
            admitted.or(Err(ResponseError::DuplicateResource)).and(found.ok_or(ResponseError::ResourceNotFound));
        found.unwrap_or_else(|error| result(user.name.clone()).with_error_code(error.code()))
    });
    Ok(results.collect())
}

/// The items of a request that concern one user. They are applied together or not at all.
#[derive(Default)]
struct UserItems<'r> {
    /// The codes of the mechanisms whose credentials are deleted.
    deletions: Vec<i8>,
    upsertions: Vec<&'r ScramCredentialUpsertion>,
}

pub(crate) async fn alter_user_scram_credentials(
    context: &Context,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let mut by_user = BTreeMap::<_, UserItems<'_>>::new();
    for deletion in &request.deletions {
        by_user.entry(&deletion.name).or_default().deletions.push(deletion.mechanism);
    }
    for upsertion in &request.upsertions {
        by_user.entry(&upsertion.name).or_default().upsertions.push(upsertion);
    }

    let admitted = admit(&context.gateway, &request).await;
    let mut results = Vec::new();
    for (name, items) in by_user {
        let altered = if admitted.is_ok() { alter(context, name, &items).await } else { admitted.clone() };
        let Status { code, message } = Status::of(&altered);
        let result = AlterUserScramCredentialsResult::default().with_user(name.clone());
        results.push(result.with_error_code(code).with_error_message(message));
    }
    AlterUserScramCredentialsResponse::default().with_results(results)
}

async fn admit(gateway: &Gateway, request: &AlterUserScramCredentialsRequest) -> Result<(), Status> {
    gateway.authorize_administrator()?;
    check_count(request.deletions.len() + request.upsertions.len(), "items")?;
    // Sync first, so that a credential that was just set through another node can be deleted.
    gateway.sync_metadata().await?;
    Ok(())
}

async fn alter(context: &Context, name: &str, items: &UserItems<'_>) -> Result<(), Status> {
    let rule = "a user name must have 1 to 64 letters, digits, '.', '_', '@' or '-', and must not be ANONYMOUS";
    let principal = Principal::local_user(name).ok_or_else(|| unacceptable(rule))?;
    let change = read(items)?;

    let accounts = context.gateway.describe_accounts()?;
    let password = accounts.user(&principal).and_then(|user| user.password.as_ref());
    let stored = password.map(Password::credentials).unwrap_or_default();
    if let Some(missing) = change.delete.iter().find(|wanted| stored.iter().all(|own| own.mechanism != **wanted)) {
        let message = format!("the user has no {} credential", missing.name());
        return Err(Status::new(ResponseError::ResourceNotFound, message));
    }

    let set = Vec::from_iter(change.set.iter().map(|credential| credential.mechanism.name()));
    let delete = Vec::from_iter(change.delete.iter().map(|mechanism| mechanism.name()));
    let body = json!({"set": set, "delete": delete});
    let path = principal.to_string();
    let alter = |gateway: Gateway| async move { gateway.alter_scram_credentials(principal, change).await };
    Ok(context.audited("AlterUserScramCredentials", &path, body, alter).await?)
}

fn read(items: &UserItems<'_>) -> Result<ScramChange, Status> {
    let mut seen = BTreeSet::new();
    let mut codes = items.deletions.iter().chain(items.upsertions.iter().map(|upsertion| &upsertion.mechanism));
    if !codes.all(|code| seen.insert(code)) {
        let message = "the request changes one of the user's credentials twice";
        return Err(Status::new(ResponseError::DuplicateResource, message));
    }

    let credential = |given: &ScramCredentialUpsertion| {
        let mechanism = mechanism_of(given.mechanism)?;
        let iterations = given.iterations.try_into().unwrap_or(0);
        ScramCredential::from_client(mechanism, &given.salt, iterations, &given.salted_password).map_err(unacceptable)
    };
    Ok(ScramChange {
        set: items.upsertions.iter().copied().map(credential).collect::<Result<_, _>>()?,
        delete: items.deletions.iter().copied().map(mechanism_of).collect::<Result<_, _>>()?,
    })
}

fn unacceptable(message: impl std::fmt::Display) -> Status {
    Status::new(ResponseError::UnacceptableCredential, message)
}
