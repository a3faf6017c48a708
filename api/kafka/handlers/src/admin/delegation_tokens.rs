//! Responds to the requests for delegation tokens like a Kafka broker on which they are disabled, which is the default.
//!
//! Tools that are built on franz-go, such as kcl and kminion, guess a broker's release from the requests that it
//! offers. Kafka has had these requests since 1.1, so a node without them would be taken for Kafka 1.0.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use tidegate_kafka::context::Context;

fn refusal(context: &Context) -> i16 {
    let is_scoped = context.gateway.identity().scope.is_some();
    if is_scoped { ResponseError::ClusterAuthorizationFailed } else { ResponseError::DelegationTokenAuthDisabled }
        .code()
}

pub(crate) async fn create_delegation_token(
    context: &Context,
    _: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    CreateDelegationTokenResponse::default().with_error_code(refusal(context))
}

pub(crate) async fn renew_delegation_token(
    context: &Context,
    _: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    RenewDelegationTokenResponse::default().with_error_code(refusal(context))
}

pub(crate) async fn expire_delegation_token(
    context: &Context,
    _: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    ExpireDelegationTokenResponse::default().with_error_code(refusal(context))
}

pub(crate) async fn describe_delegation_token(
    context: &Context,
    _: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    DescribeDelegationTokenResponse::default().with_error_code(refusal(context))
}
