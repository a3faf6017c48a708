//! Defines how each API operation treats a token with a scope. Such a token can use only the operations listed here.

/// The protocol that offers an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// An HTTP operation, identified by its `operationId`.
    Http,
    /// A WebSocket frame, identified by its `op`.
    Socket,
    /// A Kafka request, identified by its name.
    Kafka,
}

/// How an API operation treats a scoped token, that is, an access token that is restricted to certain actions and
/// resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScopeRule {
    /// The operation is allowed whatever the token's scope is, because the operation neither reveals nor changes any
    /// topic, group or user.
    Open,
    /// The operation is allowed, but its response omits the resources that the token's scope does not cover.
    Filtered,
    /// The operation is allowed only if the token's scope includes the action and every resource that the request uses.
    WithinScope,
    /// A scoped token may use the operation, because the operation affects only what belongs to that token: the token
    /// itself, tokens created from it, its connection, and anything that was started with the same scope, such as a
    /// transaction.
    OwnState,
    /// A token with a scope can never use the operation.
    Refused,
}

const HTTP: &[(ScopeRule, &str)] = &[
    (
        ScopeRule::Open,
        "getLiveness getOpenApi getSignInMethods getReadiness openSocket getLimits listNodes getNode initProducer",
    ),
    (
        ScopeRule::Filtered,
        "listTopics listTopicStats kafkaRestListTopics listGroups listGroupStats listQueues listTransactions listTokens",
    ),
    (
        ScopeRule::OwnState,
        "getCaller createToken createTicket revokeToken createSession deleteSession \
         commitTransaction getTransaction abortTransaction",
    ),
    (
        ScopeRule::WithinScope,
        "getTopic getTopicStats getTopicHistory getOffsets ensureTopic alterTopic createTopic beginRestore \
         finishRestore deleteTopic trimPartition produceRecords produceToPartition produceRaw produceValues \
         produceStream produceBatches kafkaRestProduce kafkaRestProduceToPartition fetchRecords fetchValue \
         fetchBatches fetchPartitions followTopic searchTopic exportCsv exportNdjson executeTransaction \
         beginTransaction writeTransactionStep claimTransactionalId getGroup getGroupLag getGroupOffsets \
         getGroupStats joinGroup heartbeat pollGroup leaveGroup leaveGroupByPost commitMemberOffsets commitOffsets \
         resetOffsets getQueue getQueuePositions exportQueue importQueue receiveRecords receiveValue settleRecords \
         settleRecord peekQueue ensureQueue seekQueue redriveDeadLetters discardDeadLetters alterQueue deletePush \
         getQueueStats getJob cancelJob retryJob resendJob retryFailedJobs deadLetterFailedJobs \
         rotatePushSecret testPush deleteGroup deleteOffsets deleteQueue getMetrics getCluster getClusterStats \
         getQuorum planUpgrade planReassignment listReassignments getReassignment listUsers getUser \
         listFailedLogins listAcls checkAcl listQuotas listUsage listProducerNames getClusterConfig \
         alterClusterConfig addNode removeNode replaceNode drainNode undrainNode finalizeUpgrade electLeaders \
         createReassignment cancelReassignment fetchKeyValue fetchKeyRecords listKeys deleteKey \
         createStream appendToStream readStream deleteStream \
         createTopicStream appendToTopicStream readTopicStream deleteTopicStream",
    ),
    (
        ScopeRule::Refused,
        "bindProducer unbindProducer putUser deleteUser createKey alterAcls setQuota unbindProducerNames \
         exportAccounts importAccounts",
    ),
];

const SOCKET: &[(ScopeRule, &str)] = &[
    (ScopeRule::WithinScope, "produce subscribe join execute begin step receive settle"),
    (ScopeRule::OwnState, "credit ack hello auth pause resume unsubscribe seek commit abort"),
    (ScopeRule::Open, "ping pong"),
];

const KAFKA: &[(ScopeRule, &str)] = &[
    (
        ScopeRule::WithinScope,
        "Produce Fetch FindCoordinator ListOffsets OffsetForLeaderEpoch DeleteRecords JoinGroup SyncGroup Heartbeat \
         LeaveGroup ConsumerGroupHeartbeat DescribeGroups ConsumerGroupDescribe DeleteGroups OffsetCommit \
         OffsetFetch OffsetDelete TxnOffsetCommit ShareGroupHeartbeat ShareGroupDescribe ShareFetch \
         ShareAcknowledge DescribeShareGroupOffsets AlterShareGroupOffsets DeleteShareGroupOffsets InitProducerId \
         AddPartitionsToTxn AddOffsetsToTxn EndTxn DescribeProducers DescribeTransactions CreateTopics DeleteTopics \
         CreatePartitions DescribeConfigs AlterConfigs IncrementalAlterConfigs ListConfigResources DescribeAcls \
         ElectLeaders AlterPartitionReassignments ListPartitionReassignments AlterReplicaLogDirs DescribeLogDirs \
         DescribeQuorum DescribeClientQuotas DescribeUserScramCredentials",
    ),
    (ScopeRule::Filtered, "Metadata DescribeTopicPartitions ListGroups ListTransactions"),
    (ScopeRule::Open, "ApiVersions SaslHandshake SaslAuthenticate DescribeCluster"),
    (
        ScopeRule::Refused,
        "CreateAcls DeleteAcls AlterClientQuotas AlterUserScramCredentials CreateDelegationToken \
         RenewDelegationToken ExpireDelegationToken DescribeDelegationToken",
    ),
];

impl ScopeRule {
    /// Returns how an API operation treats scoped (restricted) tokens; `None` if the operation is not listed.
    pub fn of(protocol: Protocol, operation: &str) -> Option<Self> {
        let rules = match protocol {
            Protocol::Http => HTTP,
            Protocol::Socket => SOCKET,
            Protocol::Kafka => KAFKA,
        };
        rules.iter().find(|(_, names)| names.split(' ').any(|name| name == operation)).map(|(rule, _)| *rule)
    }
}
