//! What a token with a scope may do in each operation. An operation that is not listed here is refused.

/// Where an operation is offered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// By its `operationId`.
    Http,
    /// By the `op` of its frame.
    Socket,
    /// By the name of its request.
    Kafka,
}

/// How an operation treats a token with a scope.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScopeRule {
    /// It shows no topic, group or user, and changes none.
    Open,
    /// The response leaves out what is outside the scope.
    Filtered,
    /// The scope must have the action, and each resource that the request uses.
    WithinScope,
    /// It reaches only the token and its descendants, its connection, and what was begun with the same scope.
    OwnState,
    /// No scope allows it.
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
         rotatePushSecret testPush deleteGroup deleteOffsets deleteQueue getMetrics getCluster getClusterStats \
         getQuorum planUpgrade planReassignment listReassignments getReassignment listUsers getUser \
         listFailedLogins listAcls checkAcl listQuotas listUsage listProducerNames getClusterConfig \
         alterClusterConfig addNode removeNode replaceNode drainNode undrainNode finalizeUpgrade electLeaders \
         createReassignment cancelReassignment",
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
    (ScopeRule::Refused, "CreateAcls DeleteAcls AlterClientQuotas"),
];

impl ScopeRule {
    /// The rule of an operation; `None` if nobody has stated one.
    pub fn of(protocol: Protocol, operation: &str) -> Option<Self> {
        let rules = match protocol {
            Protocol::Http => HTTP,
            Protocol::Socket => SOCKET,
            Protocol::Kafka => KAFKA,
        };
        rules.iter().find(|(_, names)| names.split(' ').any(|name| name == operation)).map(|(rule, _)| *rule)
    }
}
