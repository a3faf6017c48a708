"""The JSON objects of the API. Generated from openapi.json by sdk/generate.py. Do not edit it: run `make openapi`."""

from typing import Any, Literal, NotRequired, TypeAlias, TypedDict


class AcceptedNode(TypedDict):
    'A node that has become a member.'

    node_id: int


class AccountExport(TypedDict):
    'All accounts at one moment.'

    entries: list[str]
    export_id: str


class AccountImport(TypedDict):
    'Consecutive entries of an export.'

    entries: list[str]
    export_id: str
    first: int
    last: bool


class Acl(TypedDict):
    'A rule. An operation is allowed if an ACL allows it and none denies it.'

    host: NotRequired[str]
    name: NotRequired[str]
    operation: str
    pattern_type: NotRequired[str]
    permission: NotRequired[str]
    principal: str
    resource_type: str


class AclDecision(TypedDict):
    'Whether an operation is allowed, and why.'

    acls: list["AclDetail"]
    allowed: bool
    detail: str
    reason: str


class AclChanges(TypedDict):
    'What has changed.'

    added: list["AclDetail"]
    removed: list["AclDetail"]


class AclDetail(TypedDict):
    'An ACL in a response.'

    host: str
    name: str
    operation: str
    pattern_type: str
    permission: str
    principal: str
    resource_type: str


class AclPage(TypedDict):
    'A page of ACLs, ordered by principal.'

    items: list["AclDetail"]
    next_page_token: NotRequired[str]


class AclCheck(TypedDict):
    'A question about a right.'

    groups: NotRequired[list[str]]
    host: NotRequired[str]
    name: NotRequired[str]
    operation: str
    principal: str
    resource_type: str


class AddNode(TypedDict):
    'A node to be added.'

    peer_address: str


class AlterAcls(TypedDict):
    'Changes of ACLs, at most 1,000 in all.'

    add: NotRequired[list["Acl"]]
    grant: NotRequired[list["Grant"]]
    remove: NotRequired[list["Acl"]]
    revoke: NotRequired[list["Grant"]]


class AlterClusterConfig(TypedDict):
    "A change to the cluster's configs."

    config: NotRequired[dict[str, str | None]]
    reset: NotRequired[list[str]]


class AlterTopic(TypedDict):
    'A change to a topic.'

    config: NotRequired[dict[str, str | None]]
    partitions: NotRequired[int]
    reset: NotRequired[list[str]]


class BackoffRequest(TypedDict):
    'How long a record waits after a failure. Chance adds up to a fifth. A queue that is created with `push` has 5000, 4 and 86400000 by default.'

    factor: NotRequired[float]
    first_ms: NotRequired[int]
    max_ms: NotRequired[int]


class BatchesResponse(TypedDict):
    'The position of written batches.'

    base_offset: NotRequired[int]
    durability: str
    last_offset: NotRequired[int]


class BeginRestore(TypedDict):
    'A topic as its backup has it.'

    config: NotRequired[dict[str, str]]
    partitions: int
    replication_factor: NotRequired[int]
    topic_id: str


class BeginTransaction(TypedDict):
    'How a long transaction begins.'

    epoch: NotRequired[int]
    timeout_ms: NotRequired[int]
    transactional_id: NotRequired[str]


class CallerDetail(TypedDict):
    'The caller of a request.'

    expires_at: NotRequired[int]
    groups: list[str]
    method: str
    principal: str
    scope: NotRequired["ScopeDetail"]
    super_user: bool
    token_id: NotRequired[str]


class ClusterChange(TypedDict):
    "A change of a node, a topic or the cluster's configs."

    kind: str
    node_id: NotRequired[int]
    timestamp: int
    topic: NotRequired[str]


class ClusterConfig(TypedDict):
    'The configs of the cluster.'

    config: dict[str, "ConfigValue"]


class ClusterDetail(TypedDict):
    'The state of the cluster.'

    cluster_id: NotRequired[str]
    controller: NotRequired[int]
    health: "Health"
    metadata_version: int
    nodes: list["NodeDetail"]
    offline_partitions: int
    partitions_lacking_racks: NotRequired[list["PartitionName"]]
    topics_below_default_replication: NotRequired[list[str]]
    under_replicated_partitions: int
    voters: list[int]


class ClusterStats(TypedDict):
    'The numbers of the cluster.'

    changes: list["ClusterChange"]
    nodes: list["NodeStats"]
    partition_count: int
    topic_count: int
    traffic: "TrafficHistory"


class CommitMemberOffsets(TypedDict):
    'Offsets that a member commits.'

    cursor: str
    offsets: list["OffsetItem"]


class CommitOffsets(TypedDict):
    'Offsets to commit.'

    offsets: list["OffsetItem"]


class CommitTransaction(TypedDict):
    'The end of a long transaction.'

    steps: int


class CommittedOffset(TypedDict):
    'A committed offset.'

    metadata: str
    next_offset: int
    partition: int
    topic: str


class ConfigValue(TypedDict):
    "A config's value and its source."

    source: str
    value: str


class CreateReassignment(TypedDict):
    'A request to move partitions.'

    partitions: list["WantedReplicas"]
    throttle_bytes_per_second: NotRequired[int]


class CreateTicket(TypedDict):
    'A ticket to make.'

    path: str
    reusable: NotRequired[bool]


class CreateToken(TypedDict):
    'A token or an API key to make.'

    can_mint: NotRequired[bool]
    expires_in_ms: NotRequired[int]
    name: NotRequired[str]
    rate: NotRequired["Rate"]
    scope: NotRequired["TokenScope"]


class CreateTopic(TypedDict):
    'The topic to create.'

    config: NotRequired[dict[str, str]]
    name: str
    partitions: NotRequired[int]
    replication_factor: NotRequired[int]


DeadLetterOffset: TypeAlias = int


class DeadLetterRequest(TypedDict):
    'Some dead letters, by their offsets in the dead-letter topic. Without a field or a body: all that are there.'

    before_offset: NotRequired[int]
    offsets: NotRequired[list["DeadLetterOffset"]]


class DeadLettersChosen(TypedDict):
    'The effect of a redrive or a discard.'

    count: int


class ElectLeaders(TypedDict):
    'A request for elections.'

    kind: "ElectionKind"
    partitions: NotRequired[list["ElectionPartition"]]


ElectionKind: TypeAlias = Literal["preferred", "unclean"]


class ElectionPartition(TypedDict):
    'A partition of an election.'

    partition: int
    topic: str


class ElectionResult(TypedDict):
    'The result of an election for one partition.'

    leader: NotRequired[int]
    partition: int
    result: str
    topic: str


class ElectionResults(TypedDict):
    'The results of elections.'

    partitions: list["ElectionResult"]


class EnsureTopic(TypedDict):
    'The settings that the topic must have. Omitted settings are not compared.'

    config: NotRequired[dict[str, str]]
    partitions: NotRequired[int]
    replication_factor: NotRequired[int]


class ExecuteTransaction(TypedDict):
    'A whole transaction. It has records, a group, a queue, or several of these.'

    epoch: NotRequired[int]
    group: NotRequired["TransactionGroup"]
    produce: NotRequired[list["TransactionPart"]]
    queue: NotRequired["TransactionQueue"]
    timeout_ms: NotRequired[int]
    transactional_id: NotRequired[str]


class ExtendItem(TypedDict):
    'A record that needs more time.'

    lease_ms: NotRequired[int]
    receipt: str


class FailedLoginsItem(TypedDict):
    'The wrong passwords from one address.'

    address: str
    failures: int
    throttled: bool
    users: list[str]


class FailedLoginsList(TypedDict):
    'Addresses with wrong passwords.'

    items: list["FailedLoginsItem"]


class FaultDetail(TypedDict):
    'A fault of a partition or a node.'

    advice: str
    code: str
    detail: str
    node_id: NotRequired[int]
    partition: NotRequired[int]
    since: int
    topic: NotRequired[str]


class FetchPartitions(TypedDict):
    'The partitions to read, and how much to return.'

    contains: NotRequired[str]
    encoding: NotRequired[str]
    filter: NotRequired[str]
    header: NotRequired[list[str]]
    isolation: NotRequired[str]
    key: NotRequired[str]
    key_prefix: NotRequired[str]
    max_bytes: NotRequired[int]
    max_records: NotRequired[int]
    max_wait_ms: NotRequired[int]
    min_bytes: NotRequired[int]
    offset_reset: NotRequired[str]
    partitions: list["PartitionStart"]
    skip_expired: NotRequired[bool]


class FetchResponse(TypedDict):
    'Records of one partition, and the offset for the next request.'

    caught_up: bool
    filter_errors: NotRequired[int]
    high_watermark: int
    last_stable_offset: NotRequired[int]
    log_start_offset: int
    next_offset: int
    poll_after_ms: int
    records: list["FetchedRecord"]
    scanned_records: NotRequired[int]
    stopped_by: NotRequired[str]


class FetchedHeader(TypedDict):
    'A header of a stored record. If `value` and `base64` are absent, the header has no value.'

    base64: NotRequired[str]
    name: str
    value: NotRequired[str]


class FetchedPartitions(TypedDict):
    'Records of several partitions, and the offsets for the next request.'

    caught_up: bool
    filter_errors: NotRequired[int]
    partitions: list["PartitionPosition"]
    poll_after_ms: int
    records: list["FetchedRecord"]
    scanned_records: NotRequired[int]
    stopped_by: NotRequired[str]


class FetchedRecord(TypedDict):
    'A stored record, with exactly one of `value`, `text`, `base64`, `tombstone` and, in live streams, `omitted`.'

    base64: NotRequired[str]
    headers: NotRequired[list["FetchedHeader"]]
    key: NotRequired[str]
    key_base64: NotRequired[str]
    offset: int
    omitted: NotRequired["OmittedRecord"]
    partition: int
    text: NotRequired[str]
    timestamp: int
    tombstone: NotRequired[bool]
    topic: NotRequired[str]
    value: NotRequired[Any]


class FinishRestore(TypedDict):
    'The end of a restore.'

    history: str


class Grant(TypedDict):
    'The ACLs of a common role.'

    group: NotRequired["NameOrPrefix"]
    host: NotRequired[str]
    principal: str
    template: str
    topic: NotRequired["NameOrPrefix"]


class GroupDetail(TypedDict):
    'A group, with its members and how far it is.'

    epoch: int
    group_id: str
    lag_records: int
    lag_seconds: NotRequired[float]
    members: list["GroupMemberItem"]
    partitions: list["GroupPartition"]
    state: str


class GroupHistory(TypedDict):
    "The lag and the rates of a group in the last hour, or since the node's start."

    current: "GroupRates"
    interval_ms: int
    samples: list["GroupRates"]
    stalled_seconds: float


class GroupItem(TypedDict):
    'A group in a list.'

    group_id: str
    member_count: int
    owner: NotRequired[str]
    state: str


class GroupLag(TypedDict):
    'How far a group is behind.'

    partitions: list["GroupPartition"]
    records: int
    seconds: NotRequired[float]
    unavailable_partitions: int


class GroupMemberItem(TypedDict):
    'A member of a group.'

    assignment: list["PartitionName"]
    assignor: str
    client_id: str
    away: bool
    instance_id: NotRequired[str]
    kafka_protocol: NotRequired[str]
    member_epoch: int
    member_id: str
    revoking: list["PartitionName"]


class GroupOffsets(TypedDict):
    'The committed offsets of a group. `commitOffsets` accepts the same object.'

    offsets: list["CommittedOffset"]


class GroupPage(TypedDict):
    'The groups of the node.'

    items: list["GroupItem"]


class GroupPartition(TypedDict):
    'How far a group is in a partition.'

    lag_records: NotRequired[int]
    lag_seconds: NotRequired[float]
    latest_offset: NotRequired[int]
    member_id: NotRequired[str]
    metadata: NotRequired[str]
    next_offset: NotRequired[int]
    partition: int
    topic: str


class GroupRates(TypedDict):
    'How fast a group moves, in offsets per second.'

    lag_records: NotRequired[int]
    read: float
    timestamp: NotRequired[int]
    written: float


class GroupStatsItem(TypedDict):
    'A group with its numbers, in all of its topics.'

    current: "GroupRates"
    group_id: str
    lag_records: int
    lag_seconds: NotRequired[float]
    member_count: int
    stalled_seconds: float
    state: str
    topic_count: int
    topics: list[str]
    unavailable_partitions: int


class GroupStatsPage(TypedDict):
    'A page of groups with their numbers.'

    items: list["GroupStatsItem"]
    total: int


class Health(TypedDict):
    'The health of the cluster or of a topic.'

    fault_count: int
    faults: list["FaultDetail"]
    status: str


class HealthReport(TypedDict):
    'The state of the node.'

    health: NotRequired["Health"]
    status: str


class Heartbeat(TypedDict):
    'A sign of life.'

    ack: NotRequired[bool]
    cursor: str
    max_wait_ms: NotRequired[int]


class HistoryEpoch(TypedDict):
    'The end of a leader epoch.'

    end_offset: int
    leader_epoch: int


class HistoryHole(TypedDict):
    'Offsets whose records are missing.'

    from_offset: int
    to_offset: int


class HistoryLog(TypedDict):
    'The records that a topic had between its creation and its deletion.'

    log_id: str
    partitions: list["HistoryPartition"]


class HistoryPartition(TypedDict):
    'One partition of a log.'

    end_offset: int
    epochs: list["HistoryEpoch"]


class ImportQueue(TypedDict):
    'One part of a snapshot, and the partitions whose state it replaces.'

    data: str
    import_id: int
    part: int
    sources: list["ImportQueueSource"]


class ImportQueueSource(TypedDict):
    'A partition whose state an import replaces.'

    index: int
    partition: int
    topic: str


class JoinGroup(TypedDict):
    'What a member subscribes to.'

    assignor: NotRequired[str]
    client_id: NotRequired[str]
    cursor: NotRequired[str]
    instance_id: NotRequired[str]
    join_id: NotRequired[str]
    max_poll_interval_ms: NotRequired[int]
    offset_reset: NotRequired[str]
    rack: NotRequired[str]
    session_timeout_ms: NotRequired[int]
    takeover: NotRequired[bool]
    topic_regex: NotRequired[str]
    topics: NotRequired[list[str]]


class KafkaRestOffset(TypedDict):
    'The position of a record, or why it has none.'

    error: Any
    error_code: Any
    offset: Any
    partition: Any


class LastOffset(TypedDict):
    'The last record that a stream wrote to a partition.'

    offset: NotRequired[int]
    partition: int


class LeaveGroup(TypedDict):
    'The end of a membership.'

    cursor: NotRequired[str]
    keep_partitions: NotRequired[bool]


class LimitsResponse(TypedDict):
    'The limits of a node. Later versions may add limits.'

    batch_bytes_default: int
    body_bytes: int
    body_idle_timeout_ms: int
    connections: int
    head_bytes: int
    head_timeout_ms: int
    header_bytes_per_record: int
    headers_per_record: int
    in_flight_bytes: int
    json_depth: int
    key_bytes: int
    max_bytes: int
    max_wait_ms: int
    partition_in_flight_bytes: int
    partition_in_flight_requests: int
    partitions: int
    partitions_per_topic: int
    produce_timeout_ms: int
    push_connections: int
    records_per_request: int
    response_files: int
    topic_name_bytes: int


class MemberState(TypedDict):
    'A member of a group.'

    assignment: list["PartitionPosition"]
    cursor: str
    max_poll_interval_ms: int
    member_epoch: int
    member_id: str
    rejected: list["PartitionName"]
    session_timeout_ms: int
    skipped: list["SkippedRecords"]


MovingPartition = TypedDict("MovingPartition", {
    "from": list[int],
    "partition": int,
    "to": list[int],
    "topic": str,
    "waiting_for": list[int],
})


class NackItem(TypedDict):
    'A record that has failed.'

    delay_ms: NotRequired[int]
    error: NotRequired[str]
    receipt: str


class NameOrPrefix(TypedDict):
    'One name, or all names with a prefix. Exactly one field is given. No character has a special meaning.'

    name: NotRequired[str]
    prefix: NotRequired[str]


class NodeDetail(TypedDict):
    'A node of the cluster.'

    client_address: str
    kafka_address: NotRequired[str]
    leaders: int
    node_id: int
    peer_address: NotRequired[str]
    rack: NotRequired[str]
    replicas: int
    roles: list[str]
    state: str


class NodeList(TypedDict):
    'All nodes of the cluster.'

    items: list["NodeDetail"]


class NodeStats(TypedDict):
    'The numbers of a node.'

    disk_free_bytes: NotRequired[int]
    disk_total_bytes: NotRequired[int]
    leader_count: int
    node_id: int
    replica_count: int
    size_bytes: NotRequired[int]


class NodeVersions(TypedDict):
    'The program of a node, as of its last start.'

    max_version: int
    min_version: int
    node_id: int
    release: str


class OffsetItem(TypedDict):
    'An offset to commit.'

    expected_next_offset: NotRequired[int]
    leader_epoch: NotRequired[int]
    metadata: NotRequired[str]
    next_offset: int
    partition: int
    topic: str


class OmittedRecord(TypedDict):
    'In a live stream, this stands for the key, value and headers of a record that does not fit into a message.'

    bytes: int
    href: str


OpenApiDocument: TypeAlias = Any


class PartitionDetail(TypedDict):
    'A partition of a topic.'

    earliest_offset: NotRequired[int]
    in_sync_replicas: list[int]
    last_stable_offset: NotRequired[int]
    latest_offset: NotRequired[int]
    leader: NotRequired[int]
    leader_epoch: int
    partition: int
    records_end: NotRequired[int]
    replicas: list[int]
    size_bytes: NotRequired[int]
    state: str


class PartitionName(TypedDict):
    'A partition of a topic.'

    partition: int
    topic: str


class PartitionOffsets(TypedDict):
    "A partition's offsets."

    earliest_offset: int
    end_unknown: NotRequired[bool]
    last_stable_offset: int
    latest_offset: int
    leader_epoch: int
    offset: NotRequired[int]
    partition: int
    records_end: int
    timestamp: NotRequired[int]


class PartitionPosition(TypedDict):
    'A position in a partition.'

    next_offset: int
    partition: int
    topic: str


class PartitionStart(TypedDict):
    'Where to begin in a partition. At most one of `next_offset` and `at` is given; the default is `"at": "earliest"`.'

    at: NotRequired[str]
    next_offset: NotRequired[int]
    partition: int
    topic: str


class PartitionTrimmed(TypedDict):
    "The partition's earliest offset after a trim."

    earliest_offset: int


class PatternDetail(TypedDict):
    'One name, or all names with a prefix. Exactly one field is given. No character has a special meaning.'

    name: NotRequired[str]
    prefix: NotRequired[str]


class PausedPartition(TypedDict):
    'A partition to leave out.'

    partition: int
    topic: str


class PeekedRecords(TypedDict):
    'Some records of a queue.'

    records: list["QueuedRecord"]


class PlannedOffset(TypedDict):
    'The change of one offset.'

    expected_next_offset: NotRequired[int]
    next_offset: int
    partition: int
    topic: str


class PollGroup(TypedDict):
    'The request for new records.'

    ack: NotRequired[bool]
    contains: NotRequired[str]
    cursor: str
    encoding: NotRequired[str]
    filter: NotRequired[str]
    header: NotRequired[list[str]]
    key: NotRequired[str]
    key_prefix: NotRequired[str]
    max_bytes: NotRequired[int]
    max_records: NotRequired[int]
    max_wait_ms: NotRequired[int]
    paused: NotRequired[list["PausedPartition"]]
    seek: NotRequired[list["SeekPosition"]]
    sends_heartbeats: NotRequired[bool]
    skip_expired: NotRequired[bool]


class PollResponse(TypedDict):
    'Records for a member of a group.'

    assignment: list["PartitionPosition"]
    cursor: str
    filter_errors: NotRequired[int]
    member_epoch: int
    records: list["FetchedRecord"]
    rejected: list["PartitionName"]
    scanned_records: NotRequired[int]
    skipped: list["SkippedRecords"]
    stopped_by: NotRequired[str]


class Problem(TypedDict):
    'The body of an error response (RFC 9457). Which optional fields are present depends on `code`. Later versions may add fields.'

    actual: NotRequired[int]
    assignor: NotRequired[str]
    batch: NotRequired[int]
    cause: NotRequired[str]
    checks: NotRequired[list[str]]
    code: str
    column: NotRequired[int]
    committed_records: NotRequired[int]
    config: NotRequired[str]
    current_epoch: NotRequired[int]
    cursor: NotRequired[str]
    detail: str
    did_you_mean: NotRequired[str]
    differences: NotRequired[list["TopicDifference"]]
    earliest_offset: NotRequired[int]
    error_code: NotRequired[int]
    errors: NotRequired[list["ProblemItem"]]
    expected_offset: NotRequired[int]
    expected_seq: NotRequired[int]
    field: NotRequired[str]
    header: NotRequired[str]
    in_doubt: NotRequired[bool]
    index: NotRequired[int]
    instance: str
    last: NotRequired[list["LastOffset"]]
    latest_offset: NotRequired[int]
    leader: NotRequired[int]
    limit: NotRequired[int]
    line: NotRequired[int]
    log_end_offset: NotRequired[int]
    member_id: NotRequired[str]
    members: NotRequired[int]
    message: NotRequired[str]
    next_offset: NotRequired[int]
    node_id: NotRequired[int]
    offset: NotRequired[int]
    offsets: NotRequired[list["KafkaRestOffset"]]
    operation: NotRequired[str]
    parameter: NotRequired[str]
    partition: NotRequired[int]
    partition_count: NotRequired[int]
    pointer: NotRequired[str]
    quota: NotRequired[str]
    reason: NotRequired[str]
    received_seq: NotRequired[int]
    records_end: NotRequired[int]
    request_id: str
    requested_offset: NotRequired[int]
    resource: NotRequired[str]
    resource_type: NotRequired[str]
    results: NotRequired[list["RecordOutcome"]]
    retry_after_ms: NotRequired[int]
    retryable: bool
    side_effects: str
    status: int
    supported: NotRequired[list[str]]
    timed_out: NotRequired[bool]
    title: str
    topic: NotRequired[str]
    type: str


class ProblemItem(TypedDict):
    'A rule that the request breaks.'

    code: str
    detail: str
    index: NotRequired[int]
    pointer: NotRequired[str]


class ProduceRecord(TypedDict):
    'A record to write, with exactly one of `value`, `text`, `base64` and `tombstone`.'

    base64: NotRequired[str]
    delay_ms: NotRequired[int]
    deliver_at: NotRequired[int]
    headers: NotRequired[list["RecordHeader"]]
    key: NotRequired[str]
    key_base64: NotRequired[str]
    partition: NotRequired[int]
    priority: NotRequired[int]
    text: NotRequired[str]
    timestamp: NotRequired[int]
    tombstone: NotRequired[bool]
    ttl_ms: NotRequired[int]
    value: NotRequired[Any]


class ProduceRequest(TypedDict):
    'The records to write. If one is invalid, none is written.'

    records: list["ProduceRecord"]


class ProduceResponse(TypedDict):
    'The result of a produce.'

    durability: str
    results: list["ProduceResult"]


class ProduceResult(TypedDict):
    'The position of a written record.'

    offset: NotRequired[int]
    partition: int
    timestamp: NotRequired[int]


class ProducedPart(TypedDict):
    'The result of one part of a transaction.'

    results: list["ProduceResult"]
    topic: str


class Producer(TypedDict):
    "A producer's id and epoch."

    epoch: int
    name: NotRequired[str]
    producer_id: int


class ProducerName(TypedDict):
    'A name that `bindProducer` has bound.'

    epoch: int
    name: str
    principal: str


class ProducerNamePage(TypedDict):
    'A page of producer names.'

    items: list["ProducerName"]
    next_page_token: NotRequired[str]


ProposedMove = TypedDict("ProposedMove", {
    "from": list[int],
    "partition": int,
    "size_bytes": NotRequired[int],
    "to": list[int],
    "topic": str,
})


class PushRequest(TypedDict):
    'An endpoint to which the queue sends its records, signed as Standard Webhooks. It is always replaced as a whole, and needs `alter_configs` on the queue.'

    concurrency: NotRequired[int]
    format: NotRequired[str]
    max_records: NotRequired[int]
    timeout_ms: NotRequired[int]
    url: str


class PushResult(TypedDict):
    'One request to an endpoint.'

    duration_ms: int
    error: NotRequired[str]
    id: str
    records: int
    status: NotRequired[int]
    time: int


class PutUser(TypedDict):
    'The settings of a user. A missing field stays as it is.'

    groups: NotRequired[list[str]]
    password: NotRequired[str]


class QueueBackoff(TypedDict):
    'How long a record waits after a failure.'

    factor: float
    first_ms: int
    max_ms: int


class QueueDetail(TypedDict):
    'A queue. The fields up to `push` have the meanings of its request.'

    backoff: "QueueBackoff"
    created_at: int
    credential_ended: NotRequired[bool]
    dead_letter_topic: str
    filter: NotRequired[str]
    lease_ms: int
    max_deliveries: int
    name: str
    on_expiry: str
    order: str
    paused: bool
    push: NotRequired["QueuePush"]
    runs_as: NotRequired[str]
    signing_secret: NotRequired[str]
    status: NotRequired["QueueStatus"]
    topics: list[str]


class QueueKey(TypedDict):
    'A key with open records, and the first of them.'

    error: NotRequired[str]
    failures: int
    key: str
    records: int
    state: str
    topic: str


class QueueOffsetRange(TypedDict):
    'Consecutive offsets.'

    end: int
    start: int


class QueuePage(TypedDict):
    'Some queues.'

    items: list["QueueDetail"]
    next_page_token: NotRequired[str]


class QueuePartitionPosition(TypedDict):
    'Where a queue is in a partition.'

    next_offset: int
    open: list["QueueOffsetRange"]
    partition: int
    topic: str


class QueuePositions(TypedDict):
    'The positions of a queue.'

    positions: list["QueuePartitionPosition"]


class QueuePush(TypedDict):
    'The endpoint of a queue.'

    concurrency: int
    format: str
    max_records: int
    timeout_ms: int
    url: str


class QueuePushStatus(TypedDict):
    'In `getQueue`: how the pushes fare. It begins anew when the queue changes, or its coordinator moves.'

    attempts: list["PushResult"]
    breaker_open: bool
    window: int


class QueueSeekPosition(TypedDict):
    'Where a queue goes on in a partition.'

    next_offset: int
    open: NotRequired[list["QueueSeekRange"]]
    partition: int
    topic: str


class QueueSeekRange(TypedDict):
    'Consecutive offsets that are delivered.'

    end: int
    start: int


QueueSettingsRequest = TypedDict("QueueSettingsRequest", {
    "backoff": NotRequired["BackoffRequest"],
    "dead_letter_topic": NotRequired[str],
    "filter": NotRequired[str],
    "from": NotRequired[str],
    "from_timestamp": NotRequired[int],
    "lease_ms": NotRequired[int],
    "max_deliveries": NotRequired[int],
    "on_expiry": NotRequired[str],
    "order": NotRequired[str],
    "paused": NotRequired[bool],
    "push": NotRequired["PushRequest"],
    "runs_as": NotRequired[str],
    "topics": NotRequired[list[str]],
})


class QueueSnapshotPart(TypedDict):
    'One part of the state of a queue.'

    data: str
    part_count: int
    snapshot_id: int
    sources: list["QueueSnapshotSource"]


class QueueSnapshotSource(TypedDict):
    'A partition in the snapshot of a queue.'

    dead_letters: bool
    first_unfinished_offset: NotRequired[int]
    index: int
    partition: int
    topic: str


class QueueStall(TypedDict):
    "Why a part of a queue's work has stopped."

    cause: str
    detail: str


class QueueStatus(TypedDict):
    'How far a queue is. It is absent after a change, and in a list if the coordinator has not answered.'

    dead: int
    dead_lettering: int
    leased: int
    longest_keys: NotRequired[list["QueueKey"]]
    oldest_ready_seconds: NotRequired[float]
    push: NotRequired["QueuePushStatus"]
    ready: int
    share_consumers: int
    stalls: list["QueueStall"]
    delayed: int
    totals: "QueueTotals"
    unread: int
    blocked: int
    waiting_workers: int


class QueueTotals(TypedDict):
    'The records that have ended since the queue was created.'

    acknowledged: int
    compacted: int
    dead: int
    expired: int
    lost: int
    skipped: int


class QueuedRecord(TypedDict):
    'A record of a queue, with exactly one of `value`, `text`, `base64`, `tombstone` and, on a socket, `omitted`. A dead letter appears with the topic, partition, offset, timestamp and id of its original.'

    base64: NotRequired[str]
    dead_letter_offset: NotRequired[int]
    delivery: NotRequired[int]
    due_at: NotRequired[int]
    error: NotRequired[str]
    failures: NotRequired[int]
    headers: NotRequired[list["FetchedHeader"]]
    id: str
    key: NotRequired[str]
    key_base64: NotRequired[str]
    offset: int
    omitted: NotRequired["OmittedRecord"]
    partition: int
    receipt: NotRequired[str]
    state: NotRequired[str]
    text: NotRequired[str]
    timestamp: int
    tombstone: NotRequired[bool]
    topic: str
    value: NotRequired[Any]
    worker: NotRequired[str]


class QuorumDetail(TypedDict):
    'The metadata quorum, as one node sees it.'

    controller: NotRequired[int]
    members: list["QuorumMember"]
    metadata_bytes: int
    metadata_hash: str
    metadata_version: int
    node_id: int
    role: str
    term: int


class QuorumMember(TypedDict):
    'A member of the metadata quorum.'

    matched_version: NotRequired[int]
    node_id: int
    peer_address: NotRequired[str]
    voter: bool


class Quota(TypedDict):
    'The limits of a user, for all its credentials together.'

    principal: str
    rate: "Rate"


class QuotaDetail(TypedDict):
    'The limits of a user.'

    principal: str
    rate: "RateDetail"


class QuotaList(TypedDict):
    'All quotas, ordered by principal.'

    items: list["QuotaDetail"]


class Rate(TypedDict):
    'Limits on each node. A missing field is no limit. Each rate allows a burst of one second.'

    bytes_in_per_second: NotRequired[int]
    bytes_out_per_second: NotRequired[int]
    in_flight: NotRequired[int]
    requests_per_second: NotRequired[int]


class RateDetail(TypedDict):
    'Limits on each node. A missing field is no limit. Each rate allows a burst of one second.'

    bytes_in_per_second: NotRequired[int]
    bytes_out_per_second: NotRequired[int]
    in_flight: NotRequired[int]
    requests_per_second: NotRequired[int]


class ReassignmentDetail(TypedDict):
    'A reassignment and its progress.'

    moving: list["MovingPartition"]
    partition_count: int
    reassignment_id: int
    state: str
    throttle_bytes_per_second: NotRequired[int]


class ReassignmentGoal(TypedDict):
    'What a plan is to achieve.'

    min_replication_factor: NotRequired[int]
    nodes: NotRequired[list[int]]
    topics: NotRequired[list[str]]


class ReassignmentList(TypedDict):
    'Reassignments.'

    items: list["ReassignmentDetail"]


class ReassignmentPlan(TypedDict):
    'The moves that achieve a goal.'

    partitions: list["ProposedMove"]


class ReceiveRecords(TypedDict):
    "A worker's request for records. The body can be left out."

    ack: NotRequired[list[str]]
    encoding: NotRequired[str]
    lease_ms: NotRequired[int]
    max_bytes: NotRequired[int]
    max_records: NotRequired[int]
    max_wait_ms: NotRequired[int]
    per_key: NotRequired[int]
    worker: NotRequired[str]


class ReceivedRecords(TypedDict):
    'Records under one lease.'

    lease_ms: int
    records: list["QueuedRecord"]
    results: list["AckResult"]


class RecordHeader(TypedDict):
    'A header of a record. If `value` and `base64` are absent, the header has no value.'

    base64: NotRequired[str]
    name: str
    value: NotRequired[str]


class RecordOutcome(TypedDict):
    'The outcome for a record of a partly written request.'

    index: int
    offset: NotRequired[int]
    partition: int
    state: str


class RejectItem(TypedDict):
    'A record that can never succeed.'

    error: NotRequired[str]
    receipt: str


class RemovedRecords(TypedDict):
    'The records that a partition lacks between its start and its end.'

    holes: list["HistoryHole"]
    partition: int
    tombstone_horizon: int


class ReplaceNode(TypedDict):
    'The node that replaces a lost one.'

    peer_address: NotRequired[str]


class ResetOffsets(TypedDict):
    "Where a group continues: exactly one of `at`, `offset`, `timestamp`, `tail` and `shift_by`. An offset outside a partition becomes the partition's nearest end."

    at: NotRequired[str]
    dry_run: NotRequired[bool]
    offset: NotRequired[int]
    shift_by: NotRequired[int]
    tail: NotRequired[int]
    timestamp: NotRequired[int]
    topics: NotRequired[list[str]]


class ResetPlan(TypedDict):
    'The offsets of a group before and after a reset.'

    applied: bool
    offsets: list["PlannedOffset"]


class Revocation(TypedDict):
    'What has stopped together with a credential.'

    aborted_transactions: NotRequired[list[str]]
    stalled_queues: list[str]


class ScopeDetail(TypedDict):
    'What a token is limited to. It may do only what the ACLs of its principal allow as well.'

    actions: list[str]
    cluster: NotRequired[bool]
    filter: NotRequired[str]
    groups: NotRequired[list["PatternDetail"]]
    topics: NotRequired[list["PatternDetail"]]
    transactional_ids: NotRequired[list["PatternDetail"]]
    writes: NotRequired["WritesDetail"]


class SearchPage(TypedDict):
    'Matching records, and the progress of the search.'

    filter_errors: int
    key_partition: NotRequired[int]
    ranges: list["UnsearchedRange"]
    records: list["FetchedRecord"]
    scanned_records: int
    stopped_by: str


class SearchRange(TypedDict):
    'The offsets to search in a partition.'

    from_offset: NotRequired[int]
    partition: int
    to_offset: NotRequired[int]


class SearchTopic(TypedDict):
    'What to search for. All given conditions must hold.'

    contains: NotRequired[str]
    encoding: NotRequired[str]
    filter: NotRequired[str]
    from_timestamp: NotRequired[int]
    header: NotRequired[list[str]]
    isolation: NotRequired[str]
    key: NotRequired[str]
    key_partition_only: NotRequired[bool]
    key_prefix: NotRequired[str]
    max_record_bytes: NotRequired[int]
    max_records: NotRequired[int]
    order: NotRequired[str]
    ranges: NotRequired[list["SearchRange"]]
    skip_expired: NotRequired[bool]
    to_timestamp: NotRequired[int]


class SeekPosition(TypedDict):
    'Where a member goes on in a partition.'

    next_offset: int
    partition: int
    topic: str


class SeekQueue(TypedDict):
    'Where a queue goes on: exactly one of `to`, `timestamp` and `positions`.'

    positions: NotRequired[list["QueueSeekPosition"]]
    timestamp: NotRequired[int]
    to: NotRequired[str]
    topic: NotRequired[str]


class SettleRecords(TypedDict):
    'What has become of delivered records. The verdicts are taken in the order of these fields.'

    ack: NotRequired[list[str]]
    extend: NotRequired[list["ExtendItem"]]
    nack: NotRequired[list["NackItem"]]
    reject: NotRequired[list["RejectItem"]]
    release: NotRequired[list[str]]


class SettledRecords(TypedDict):
    'The results of verdicts.'

    results: list["AckResult"]


class SignInMethods(TypedDict):
    'The ways to sign in, besides a token.'

    password: bool
    providers: list["SignInProvider"]


class SignInProvider(TypedDict):
    'An OpenID provider. A page gets an access token there with an authorization code and PKCE (RFC 7636), and sends it to `createSession`.'

    client_id: str
    issuer: str
    name: str
    scope: str


class SigningSecret(TypedDict):
    'A new secret.'

    signing_secret: str


class SkippedRecords(TypedDict):
    'A change of a partition that concerns the group.'

    from_offset: int
    partition: int
    reason: str
    to_offset: int
    topic: str


class StepWritten(TypedDict):
    'A written step. No reader gets its records before the commit.'

    produced: list["ProducedPart"]


class StreamResponse(TypedDict):
    'The result of a stream.'

    committed_records: int
    last: list["LastOffset"]


class Ticket(TypedDict):
    'A ticket.'

    expires_at: int
    ticket: str


class TokenDetail(TypedDict):
    'A token or an API key.'

    can_mint: bool
    created_at: int
    expires_at: NotRequired[int]
    id: str
    kind: str
    name: NotRequired[str]
    parent_id: NotRequired[str]
    principal: str
    rate: NotRequired["RateDetail"]
    scope: NotRequired["ScopeDetail"]
    token: NotRequired[str]


class TokenPage(TypedDict):
    'A page of tokens and keys, ordered by id.'

    items: list["TokenDetail"]
    next_page_token: NotRequired[str]


class TokenScope(TypedDict):
    'What a token is limited to. It may do only what the ACLs of its principal allow as well.'

    actions: list[str]
    cluster: NotRequired[bool]
    filter: NotRequired[str]
    groups: NotRequired[list["NameOrPrefix"]]
    topics: NotRequired[list["NameOrPrefix"]]
    transactional_ids: NotRequired[list["NameOrPrefix"]]
    writes: NotRequired["TokenWrites"]


class TokenWrites(TypedDict):
    'What each record that a token writes must have.'

    headers: NotRequired[dict[str, str]]
    key: NotRequired[str]
    key_prefix: NotRequired[str]


class TopicDetail(TypedDict):
    'A topic, its partitions and all its configs.'

    config: dict[str, "ConfigValue"]
    health: "Health"
    internal: bool
    name: str
    owner: NotRequired[str]
    partitions: list["PartitionDetail"]
    replication_factor: int
    restoring: NotRequired[bool]
    topic_id: str


class TopicDifference(TypedDict):
    'A difference between an existing topic and the requested one.'

    actual: str
    pointer: str
    wanted: str


class TopicHistory(TypedDict):
    'What the records of a topic do not show of its past.'

    logs: list["HistoryLog"]
    removed: list["RemovedRecords"]


class TopicPage(TypedDict):
    'A page of topics, ordered by name.'

    items: list["TopicSummary"]
    next_page_token: NotRequired[str]


class TopicStatsItem(TypedDict):
    'A topic with its numbers. Partitions that are offline count as empty.'

    group_count: int
    internal: bool
    lag_records: int
    name: str
    partition_count: int
    rates: "TrafficRates"
    records: int
    size_bytes: int
    under_replicated_partitions: int
    unwritable_partitions: int


class TopicStatsPage(TypedDict):
    'A page of topics with their numbers.'

    items: list["TopicStatsItem"]
    total: int


class TopicSummary(TypedDict):
    'A topic in a list.'

    internal: bool
    name: str
    partition_count: int
    replication_factor: int


class TrafficHistory(TypedDict):
    "The rates of the last hour, or since the node's start."

    current: "TrafficRates"
    interval_ms: int
    samples: list["TrafficRates"]


class TrafficRates(TypedDict):
    'Records and stored bytes per second.'

    bytes_in: float
    bytes_out: float
    records_in: float
    records_out: float
    timestamp: NotRequired[int]


class TransactionAborted(TypedDict):
    'An aborted transaction.'

    reason: str
    state: str
    transaction_id: str


class TransactionBegun(TypedDict):
    'An open transaction.'

    expires_at: int
    transaction_id: str


class TransactionCommitted(TypedDict):
    'A committed transaction.'

    durability: str
    produced: list["ProducedPart"]
    state: str
    transaction_id: str
    visible: bool


class TransactionDetail(TypedDict):
    'A transaction. One that has ended has no partitions and no groups.'

    age_ms: int
    begun_at: int
    caller: NotRequired[str]
    expires_at: NotRequired[int]
    groups: list[str]
    partitions: list["TransactionPartition"]
    reason: NotRequired[str]
    state: str
    steps: int
    transaction_id: str
    transactional_id: NotRequired[str]


class TransactionGroup(TypedDict):
    'How far a transaction moves a consumer group. A member sends `id`, `member_id` and both cursors. For a group without members, the fields are `id` and `offsets`.'

    cursor: NotRequired[str]
    from_cursor: NotRequired[str]
    id: NotRequired[str]
    member_id: NotRequired[str]
    offsets: NotRequired[list["OffsetItem"]]
    sub: NotRequired[int]


class TransactionPage(TypedDict):
    'A page of transactions.'

    items: list["TransactionDetail"]
    next_page_token: NotRequired[str]


class TransactionPart(TypedDict):
    'The records of a transaction for one topic. Several parts can have the same topic.'

    expected_offset: NotRequired[int]
    partition: NotRequired[int]
    records: list["ProduceRecord"]
    topic: str


class TransactionPartition(TypedDict):
    'A partition that a transaction writes.'

    first_offset: NotRequired[int]
    partition: int
    topic: str


class TransactionQueue(TypedDict):
    'The records of a queue that a transaction acknowledges. Each must be under its lease, which lasts until the transaction ends. Otherwise the answer is 409 `lease-over` or `lease-lost`, also to a repetition without a key.'

    ack: list[str]
    name: str


class TransactionalIdClaimed(TypedDict):
    'The new holder of a name. `beginTransaction` and `executeTransaction` take both fields.'

    epoch: int
    transactional_id: str


class TrimPartition(TypedDict):
    'The records to delete.'

    before_offset: int


class UnsearchedRange(TypedDict):
    'The offsets of a partition that are not searched yet.'

    from_offset: int
    partition: int
    to_offset: int


class UpgradePlan(TypedDict):
    'The cluster version, and the versions of the nodes.'

    cluster_version: int
    nodes: list["NodeVersions"]
    target_version: int


class UsageItem(TypedDict):
    'What one user holds of one pool.'

    limit: int
    resource: str
    principal: str
    used: int


class UsageList(TypedDict):
    'What users hold.'

    items: list["UsageItem"]


class UserDetail(TypedDict):
    'A user that the cluster knows itself. Users of identity providers and of certificates need no entry.'

    created_at: int
    groups: list[str]
    has_password: bool
    name: str
    principal: str


class UserPage(TypedDict):
    'A page of users, ordered by name.'

    items: list["UserDetail"]
    next_page_token: NotRequired[str]


class AckResult(TypedDict):
    'What a verdict has done.'

    outcome: str
    receipt: str


class WantedReplicas(TypedDict):
    'The replicas that a partition is to have.'

    partition: int
    replicas: list[int]
    topic: str


class WriteStep(TypedDict):
    'A step of a long transaction. It has records, a group, a queue, or several of these.'

    group: NotRequired["TransactionGroup"]
    produce: NotRequired[list["TransactionPart"]]
    queue: NotRequired["TransactionQueue"]


class WritesDetail(TypedDict):
    'What each record that a token writes must have.'

    headers: NotRequired[dict[str, str]]
    key: NotRequired[str]
    key_prefix: NotRequired[str]
