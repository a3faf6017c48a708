"""The JSON objects of the API. Generated from openapi.json by sdk/generate.py. Do not edit it: run `make openapi`."""

from typing import Any, Literal, NotRequired, TypeAlias, TypedDict


class AcceptedNode(TypedDict):
    """A node that has joined the cluster."""

    node_id: int


class AccountExport(TypedDict):
    """A consistent snapshot of all accounts (users, keys, tokens, ACLs and quotas), for a backup."""

    entries: list[str]
    export_id: str


class AccountImport(TypedDict):
    """A request to restore accounts from a backup. It carries all of an account export's `entries`, or a consecutive
    range of them."""

    entries: list[str]
    export_id: str
    first: int
    last: bool


class AckResult(TypedDict):
    """The result of one acknowledgement."""

    outcome: str
    receipt: str


class Acl(TypedDict):
    """An access control rule. An operation is allowed if an ACL allows it and none denies it."""

    host: NotRequired[str]
    name: NotRequired[str]
    operation: str
    pattern_type: NotRequired[str]
    permission: NotRequired[str]
    principal: str
    resource_type: str


class AclChanges(TypedDict):
    """The ACLs that a request changed."""

    added: list["AclDetail"]
    removed: list["AclDetail"]


class AclCheck(TypedDict):
    """A permission to check."""

    groups: NotRequired[list[str]]
    host: NotRequired[str]
    name: NotRequired[str]
    operation: str
    principal: str
    resource_type: str


class AclDecision(TypedDict):
    """Whether an operation is allowed, and why."""

    acls: list["AclDetail"]
    allowed: bool
    detail: str
    reason: str


class AclDetail(TypedDict):
    """An ACL in a response."""

    host: str
    name: str
    operation: str
    pattern_type: str
    permission: str
    principal: str
    resource_type: str


class AclPage(TypedDict):
    """A page of ACLs, ordered by principal."""

    items: list["AclDetail"]
    next_page_token: NotRequired[str]


class AddNode(TypedDict):
    """A node to be added."""

    peer_address: str


class AlterAcls(TypedDict):
    """Changes to ACLs, at most 1,000 in total."""

    add: NotRequired[list["Acl"]]
    grant: NotRequired[list["Grant"]]
    remove: NotRequired[list["Acl"]]
    revoke: NotRequired[list["Grant"]]


class AlterClusterConfig(TypedDict):
    """A change to the cluster's configs."""

    config: NotRequired[dict[str, str | None]]
    reset: NotRequired[list[str]]


class AlterTopic(TypedDict):
    """A change to a topic."""

    config: NotRequired[dict[str, str | None]]
    partitions: NotRequired[int]
    reset: NotRequired[list[str]]


class BackoffRequest(TypedDict):
    """How long a record waits before it is retried after a failure. Random jitter adds up to 20%. For a queue that is
    created with `push`, the defaults are `first_ms` 5000, `factor` 4 and `max_ms` 86400000."""

    factor: NotRequired[float]
    first_ms: NotRequired[int]
    max_ms: NotRequired[int]


class BatchesResponse(TypedDict):
    """The offsets of the written batches."""

    base_offset: NotRequired[int]
    durability: str
    last_offset: NotRequired[int]


class BeginRestore(TypedDict):
    """A topic's settings as recorded in its backup."""

    config: NotRequired[dict[str, str]]
    partitions: int
    replication_factor: NotRequired[int]
    topic_id: str


class BeginTransaction(TypedDict):
    """The options of a long transaction, which spans several requests."""

    epoch: NotRequired[int]
    timeout_ms: NotRequired[int]
    transactional_id: NotRequired[str]


class CallerDetail(TypedDict):
    """The caller of a request."""

    expires_at: NotRequired[int]
    groups: list[str]
    method: str
    principal: str
    scope: NotRequired["ScopeDetail"]
    super_user: bool
    token_id: NotRequired[str]


class ClusterChange(TypedDict):
    """A change of a node, a topic or the cluster's configs."""

    kind: str
    node_id: NotRequired[int]
    timestamp: int
    topic: NotRequired[str]


class ClusterConfig(TypedDict):
    """The configs of the cluster."""

    config: dict[str, "ConfigValue"]


class ClusterDetail(TypedDict):
    """The state of the cluster."""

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
    """Cluster statistics."""

    changes: list["ClusterChange"]
    nodes: list["NodeStats"]
    partition_count: int
    topic_count: int
    traffic: "TrafficHistory"


class CommitMemberOffsets(TypedDict):
    """Offsets that a member commits."""

    cursor: str
    offsets: list["OffsetItem"]


class CommitOffsets(TypedDict):
    """Offsets to commit."""

    offsets: list["OffsetItem"]


class CommitTransaction(TypedDict):
    """A request to commit a transaction that spans several requests."""

    steps: int


class CommittedOffset(TypedDict):
    """A committed offset."""

    metadata: str
    next_offset: int
    partition: int
    topic: str


class ConfigValue(TypedDict):
    """A config's value and its source."""

    source: str
    value: str


class CreateReassignment(TypedDict):
    """A request to move partitions."""

    partitions: list["WantedReplicas"]
    throttle_bytes_per_second: NotRequired[int]


class CreateTicket(TypedDict):
    """A request for a ticket, which is a credential that can be put in the URL of a GET request to one path."""

    expires_in_ms: NotRequired[int]
    path: str
    reusable: NotRequired[bool]
    signed: NotRequired[bool]


class CreateToken(TypedDict):
    """A token or an API key to create."""

    can_mint: NotRequired[bool]
    expires_in_ms: NotRequired[int]
    name: NotRequired[str]
    rate: NotRequired["Rate"]
    scope: NotRequired["TokenScope"]


class CreateTopic(TypedDict):
    """The topic to create."""

    config: NotRequired[dict[str, str]]
    name: str
    partitions: NotRequired[int]
    replication_factor: NotRequired[int]


DeadLetterOffset: TypeAlias = int


class DeadLetterRequest(TypedDict):
    """Selects dead letters by their offsets in the dead-letter topic. An empty or missing body selects all of them."""

    before_offset: NotRequired[int]
    offsets: NotRequired[list["DeadLetterOffset"]]


class DeadLettersChosen(TypedDict):
    """The response to a request that redrives (delivers again) or discards dead letters."""

    count: int


class EarlierPartitionCount(TypedDict):
    """A partition count that a topic had until partitions were added."""

    end_offsets: list[int]
    partitions: int
    until: int


class ElectLeaders(TypedDict):
    """A request to elect partition leaders."""

    kind: "ElectionKind"
    partitions: NotRequired[list["ElectionPartition"]]


ElectionKind: TypeAlias = Literal["preferred", "unclean"]


class ElectionPartition(TypedDict):
    """A partition for which to elect a leader."""

    partition: int
    topic: str


class ElectionResult(TypedDict):
    """The result of an election for one partition."""

    leader: NotRequired[int]
    partition: int
    result: str
    topic: str


class ElectionResults(TypedDict):
    """The results of elections."""

    partitions: list["ElectionResult"]


class EnsureTopic(TypedDict):
    """The settings with which to create the topic. If the topic already exists, it must match the settings that are
    given."""

    config: NotRequired[dict[str, str]]
    partitions: NotRequired[int]
    replication_factor: NotRequired[int]


class ExecuteTransaction(TypedDict):
    """A transaction in a single request. It contains records, group offsets, queue acknowledgements, or a
    combination."""

    epoch: NotRequired[int]
    group: NotRequired["TransactionGroup"]
    produce: NotRequired[list["TransactionPart"]]
    queue: NotRequired["TransactionQueue"]
    timeout_ms: NotRequired[int]
    transactional_id: NotRequired[str]


class ExtendItem(TypedDict):
    """A request to extend a queue record's lease, because the worker needs more time."""

    lease_ms: NotRequired[int]
    receipt: str


class FailedJobsChanged(TypedDict):
    """The result of a request that ends the backoff of all failed jobs."""

    count: int


class FailedLoginsItem(TypedDict):
    """The failed logins from one address."""

    address: str
    failures: int
    throttled: bool
    users: list[str]


class FailedLoginsList(TypedDict):
    """The addresses with recent failed logins."""

    items: list["FailedLoginsItem"]


class FaultDetail(TypedDict):
    """A health problem of a partition or a node, such as a missing leader or a full disk."""

    advice: str
    code: str
    detail: str
    node_id: NotRequired[int]
    partition: NotRequired[int]
    since: int
    topic: NotRequired[str]


class FetchPartitions(TypedDict):
    """The partitions to read, and how much to return."""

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
    """Records of one partition, and the offset for the next request."""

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
    """A header of a stored record. If `value` and `base64` are absent, the header has no value."""

    base64: NotRequired[str]
    name: str
    value: NotRequired[str]


class FetchedPartitions(TypedDict):
    """Records of several partitions, and the offsets for the next request."""

    caught_up: bool
    filter_errors: NotRequired[int]
    partitions: list["PartitionPosition"]
    poll_after_ms: int
    records: list["FetchedRecord"]
    scanned_records: NotRequired[int]
    stopped_by: NotRequired[str]


class FetchedRecord(TypedDict):
    """A record returned by a read. It has exactly one of the fields `value`, `text`, `base64` and `tombstone`, or
    `omitted` if it is too large for a live stream."""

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
    """A request to finish a restore."""

    history: str


class Grant(TypedDict):
    """A predefined set of ACLs (a template) for a common kind of client, such as a producer, applied to one
    principal."""

    group: NotRequired["NameOrPrefix"]
    host: NotRequired[str]
    principal: str
    template: str
    topic: NotRequired["NameOrPrefix"]


class GroupDetail(TypedDict):
    """A consumer group, with its members and its lag."""

    epoch: int
    group_id: str
    lag_records: int
    lag_seconds: NotRequired[float]
    members: list["GroupMemberItem"]
    partitions: list["GroupPartition"]
    state: str


class GroupHistory(TypedDict):
    """The lag and the rates of a group in the last hour, or since the node's start."""

    current: "GroupRates"
    interval_ms: int
    samples: list["GroupRates"]
    stalled_seconds: float


class GroupItem(TypedDict):
    """A group in a list."""

    group_id: str
    member_count: int
    owner: NotRequired[str]
    state: str


class GroupLag(TypedDict):
    """A group's lag."""

    partitions: list["GroupPartition"]
    records: int
    seconds: NotRequired[float]
    unavailable_partitions: int


class GroupMemberItem(TypedDict):
    """A member of a group."""

    assignment: list["PartitionName"]
    assignor: str
    away: bool
    client_id: str
    instance_id: NotRequired[str]
    kafka_protocol: NotRequired[str]
    member_epoch: int
    member_id: str
    revoking: list["PartitionName"]


class GroupOffsets(TypedDict):
    """The committed offsets of a group. This object can be sent unchanged to `commitOffsets`."""

    offsets: list["CommittedOffset"]


class GroupPage(TypedDict):
    """A list of consumer groups."""

    items: list["GroupItem"]


class GroupPartition(TypedDict):
    """A group's committed offset and lag in one partition."""

    lag_records: NotRequired[int]
    lag_seconds: NotRequired[float]
    latest_offset: NotRequired[int]
    member_id: NotRequired[str]
    metadata: NotRequired[str]
    next_offset: NotRequired[int]
    partition: int
    topic: str


class GroupRates(TypedDict):
    """How fast a group reads and its partitions grow, in offsets per second."""

    lag_records: NotRequired[int]
    read: float
    timestamp: NotRequired[int]
    written: float


class GroupStatsItem(TypedDict):
    """A group with its statistics, across all of its topics."""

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
    """A page of groups with their statistics."""

    items: list["GroupStatsItem"]
    total: int


class Health(TypedDict):
    """The health of the cluster or of a topic."""

    fault_count: int
    faults: list["FaultDetail"]
    status: str


class HealthReport(TypedDict):
    """The state of the node."""

    health: NotRequired["Health"]
    status: str


class Heartbeat(TypedDict):
    """A heartbeat from a group member."""

    ack: NotRequired[bool]
    cursor: str
    max_wait_ms: NotRequired[int]


class HistoryEpoch(TypedDict):
    """A past leader epoch and the offset at which it ended."""

    end_offset: int
    leader_epoch: int


class HistoryHole(TypedDict):
    """A range of offsets whose records were deleted before a backup could copy them."""

    from_offset: int
    to_offset: int


class HistoryLog(TypedDict):
    """One incarnation of a topic, from its creation to its deletion."""

    log_id: str
    partitions: list["HistoryPartition"]


class HistoryPartition(TypedDict):
    """A partition's end offset and leader epochs in one incarnation of a topic."""

    end_offset: int
    epochs: list["HistoryEpoch"]


class ImportQueue(TypedDict):
    """A request that uploads one part of an exported queue snapshot, to restore the queue's state in the listed
    partitions."""

    data: str
    import_id: int
    part: int
    sources: list["ImportQueueSource"]


class ImportQueueSource(TypedDict):
    """A partition whose state an import replaces."""

    index: int
    partition: int
    topic: str


class JobChange(TypedDict):
    """The result of a request that cancels, retries or resends a job."""

    before: "JobStatus"
    changed: bool


class JobStatus(TypedDict):
    """The delivery state of one record in a queue."""

    dead_letter_offset: NotRequired[int]
    due_at: NotRequired[int]
    error: NotRequired[str]
    failures: NotRequired[int]
    id: NotRequired[str]
    offset: int
    partition: int
    state: str
    topic: str
    worker: NotRequired[str]


class JoinGroup(TypedDict):
    """A request to join a consumer group, with the member's subscription and settings."""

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
    """One record's result in a Kafka REST proxy produce response: its partition and offset, or an error."""

    error: Any
    error_code: Any
    offset: Any
    partition: Any


class KeyPage(TypedDict):
    """A page of keys, ordered by their bytes."""

    items: list["KeySummary"]
    next_page_token: NotRequired[str]


class KeyRecordsPage(TypedDict):
    """Records of one key, and the offset for the next request."""

    caught_up: bool
    high_watermark: int
    key_end: int
    last_stable_offset: NotRequired[int]
    log_start_offset: int
    next_offset: int
    partition: int
    poll_after_ms: int
    records: list["FetchedRecord"]


class KeySummary(TypedDict):
    """A key in a list. It has exactly one of `key` and `key_base64`."""

    key: NotRequired[str]
    key_base64: NotRequired[str]
    key_end: int
    partition: int


class LastOffset(TypedDict):
    """The last record that a stream wrote to a partition."""

    offset: NotRequired[int]
    partition: int


class LeaveGroup(TypedDict):
    """A request to leave a group."""

    cursor: NotRequired[str]
    keep_partitions: NotRequired[bool]


class LimitsResponse(TypedDict):
    """The limits of a node. Later versions may add limits."""

    batch_bytes_default: int
    body_bytes: int
    body_idle_timeout_ms: int
    cached_files: int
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
    partition_files: int
    partition_in_flight_bytes: int
    partition_in_flight_requests: int
    partitions: int
    partitions_per_topic: int
    produce_timeout_ms: int
    push_connections: int
    records_per_request: int
    replication_bytes: int
    response_files: int
    topic_name_bytes: int


class MemberState(TypedDict):
    """A member of a group."""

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
    """A negative acknowledgement: the worker failed to process this queue record."""

    delay_ms: NotRequired[int]
    error: NotRequired[str]
    receipt: str


class NameOrPrefix(TypedDict):
    """Matches one name, or all names with a prefix. Specify exactly one field. There are no wildcard characters."""

    name: NotRequired[str]
    prefix: NotRequired[str]


class NodeDetail(TypedDict):
    """A node of the cluster."""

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
    """All nodes of the cluster."""

    items: list["NodeDetail"]


class NodeStats(TypedDict):
    """A node's statistics."""

    disk_free_bytes: NotRequired[int]
    disk_total_bytes: NotRequired[int]
    leader_count: int
    node_id: int
    replica_count: int
    size_bytes: NotRequired[int]


class NodeVersions(TypedDict):
    """A node's release and the cluster versions that it supports, as of the node's last start."""

    max_version: int
    min_version: int
    node_id: int
    release: str


class OffsetItem(TypedDict):
    """An offset to commit."""

    expected_next_offset: NotRequired[int]
    leader_epoch: NotRequired[int]
    metadata: NotRequired[str]
    next_offset: int
    partition: int
    topic: str


class OmittedRecord(TypedDict):
    """In a live stream, this replaces the key, value and headers of a record that is too large for a message."""

    bytes: int
    href: str


OpenApiDocument: TypeAlias = Any


class PartitionDetail(TypedDict):
    """A partition of a topic."""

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
    """A partition of a topic."""

    partition: int
    topic: str


class PartitionOffsets(TypedDict):
    """A partition's offsets."""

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
    """A position in a partition."""

    next_offset: int
    partition: int
    topic: str


class PartitionStart(TypedDict):
    """Where to begin in a partition. At most one of `next_offset` and `at` is given; the default is `\"at\":
    \"earliest\"`."""

    at: NotRequired[str]
    next_offset: NotRequired[int]
    partition: int
    topic: str


class PartitionTrimmed(TypedDict):
    """The partition's earliest offset after a trim."""

    earliest_offset: int


class PatternDetail(TypedDict):
    """Matches one name, or all names with a prefix. Exactly one field is present. There are no wildcard characters."""

    name: NotRequired[str]
    prefix: NotRequired[str]


class PausedPartition(TypedDict):
    """A partition from which a poll should return no records."""

    partition: int
    topic: str


class PeekedRecords(TypedDict):
    """The response to a peek, which shows a queue's records without leasing them."""

    next_offset: NotRequired[int]
    records: list["QueuedRecord"]


class PlannedOffset(TypedDict):
    """One partition's committed offset before and after a reset."""

    expected_next_offset: NotRequired[int]
    next_offset: int
    partition: int
    topic: str


class PollGroup(TypedDict):
    """A group member's request for its next records."""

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
    """Records for a member of a group."""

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
    """The body of an error response (RFC 9457). Which optional fields are present depends on `code`. Later versions may
    add fields."""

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
    expected_key_end: NotRequired[int]
    expected_offset: NotRequired[int]
    expected_seq: NotRequired[int]
    field: NotRequired[str]
    header: NotRequired[str]
    in_doubt: NotRequired[bool]
    index: NotRequired[int]
    instance: str
    key_end: NotRequired[int]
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
    """One validation error in a request."""

    code: str
    detail: str
    index: NotRequired[int]
    pointer: NotRequired[str]


class ProduceRecord(TypedDict):
    """A record to write, with exactly one of `value`, `text`, `base64` and `tombstone`."""

    base64: NotRequired[str]
    delay_ms: NotRequired[int]
    deliver_at: NotRequired[int]
    expected_key_end: NotRequired[int]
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
    """The records to write. If one is invalid, none is written."""

    records: list["ProduceRecord"]


class ProduceResponse(TypedDict):
    """The result of a produce."""

    durability: str
    results: list["ProduceResult"]


class ProduceResult(TypedDict):
    """The position of a written record."""

    offset: NotRequired[int]
    partition: int
    timestamp: NotRequired[int]


class ProducedPart(TypedDict):
    """The offsets written for one entry of a transaction's `produce` list."""

    results: list["ProduceResult"]
    topic: str


class Producer(TypedDict):
    """A producer's id and epoch."""

    epoch: int
    name: NotRequired[str]
    producer_id: int


class ProducerName(TypedDict):
    """A producer name to which `bindProducer` has assigned a producer id."""

    epoch: int
    name: str
    principal: str


class ProducerNamePage(TypedDict):
    """A page of producer names."""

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
    """An endpoint to which the queue pushes its records, signed according to Standard Webhooks. An update replaces the
    whole object, except as described for `headers`. Setting it requires `alter_configs` on the queue."""

    attempts_topic: NotRequired[str]
    concurrency: NotRequired[int]
    disable_after_ms: NotRequired[int]
    format: NotRequired[str]
    headers: NotRequired[dict[str, str]]
    max_records: NotRequired[int]
    timeout_ms: NotRequired[int]
    url: str


class PushResult(TypedDict):
    """The result of one request to a queue's push (webhook) endpoint."""

    duration_ms: int
    error: NotRequired[str]
    id: str
    records: int
    status: NotRequired[int]
    time: int


class PutUser(TypedDict):
    """A user's settings. Omitted fields keep their values."""

    groups: NotRequired[list[str]]
    password: NotRequired[str]


class QueueBackoff(TypedDict):
    """How long a record waits before it is retried after a failure."""

    factor: float
    first_ms: int
    max_ms: int


class QueueDetail(TypedDict):
    """A queue's settings and statistics. The settings have the same meaning as in the request that creates a queue."""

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


class QueueHistory(TypedDict):
    """The backlog and the rates of a queue in the last hour, or since the node's start."""

    interval_ms: int
    samples: list["QueueSample"]


class QueueKey(TypedDict):
    """A record key with a backlog in the queue, and the delivery state of the first record in that backlog."""

    error: NotRequired[str]
    failures: int
    key: str
    records: int
    state: str
    topic: str


class QueueOffsetRange(TypedDict):
    """A range of consecutive offsets."""

    end: int
    start: int


class QueuePage(TypedDict):
    """A page of queues."""

    items: list["QueueDetail"]
    next_page_token: NotRequired[str]


class QueuePartitionPosition(TypedDict):
    """A queue's position in one partition."""

    next_offset: int
    open: list["QueueOffsetRange"]
    partition: int
    topic: str


class QueuePositions(TypedDict):
    """A queue's progress in each partition."""

    positions: list["QueuePartitionPosition"]


class QueuePush(TypedDict):
    """The webhook endpoint to which a queue pushes its records."""

    attempts_topic: str
    concurrency: int
    disable_after_ms: int
    format: str
    header_names: list[str]
    max_records: int
    timeout_ms: int
    url: str


class QueuePushStatus(TypedDict):
    """The status of a queue's webhook deliveries, which only `getQueue` returns. Except for `failing_since`, the status
    is reset when the queue is changed or its coordinator moves."""

    attempts: list["PushResult"]
    breaker_open: bool
    failing_since: NotRequired[int]
    window: int


class QueueSample(TypedDict):
    """A queue's backlog at one time, and its rates since the previous sample."""

    acknowledged: float
    blocked: int
    dead_lettered: float
    ready: int
    timestamp: int


class QueueSeekPosition(TypedDict):
    """The position at which a queue resumes in one partition."""

    next_offset: int
    open: NotRequired[list["QueueSeekRange"]]
    partition: int
    topic: str


class QueueSeekRange(TypedDict):
    """A range of consecutive offsets to deliver."""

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
    "signing_secret": NotRequired[str],
    "topics": NotRequired[list[str]],
})


class QueueSnapshotPart(TypedDict):
    """One part of a snapshot of a queue's delivery state. A large snapshot is exported in several requests, one per
    part."""

    data: str
    part_count: int
    snapshot_id: int
    sources: list["QueueSnapshotSource"]


class QueueSnapshotSource(TypedDict):
    """A partition for which a queue's snapshot holds delivery state."""

    dead_letters: bool
    first_unfinished_offset: NotRequired[int]
    index: int
    partition: int
    topic: str


class QueueStall(TypedDict):
    """A problem that keeps a queue from reading, pushing or dead-lettering records."""

    cause: str
    detail: str


class QueueStatus(TypedDict):
    """A queue's statistics. The response to a change of the queue omits them. A list of queues omits them for each
    queue whose coordinator did not respond."""

    blocked: int
    dead: int
    dead_lettering: int
    delayed: int
    leased: int
    longest_keys: NotRequired[list["QueueKey"]]
    oldest_ready_seconds: NotRequired[float]
    push: NotRequired["QueuePushStatus"]
    ready: int
    share_consumers: int
    stalls: list["QueueStall"]
    totals: "QueueTotals"
    unread: int
    waiting_workers: int


class QueueTotals(TypedDict):
    """The number of records that the queue has finished since it was created, by outcome."""

    acknowledged: int
    cancelled: int
    compacted: int
    dead: int
    expired: int
    lost: int
    skipped: int


class QueuedRecord(TypedDict):
    """A record of a queue. It has exactly one of the fields `value`, `text`, `base64`, `tombstone` and `omitted`;
    `omitted` occurs only on a WebSocket. A dead letter is shown with the topic, partition, offset, timestamp and id of
    the original record that failed."""

    base64: NotRequired[str]
    dead_at: NotRequired[int]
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
    """The metadata quorum, as one node sees it."""

    controller: NotRequired[int]
    members: list["QuorumMember"]
    metadata_bytes: int
    metadata_hash: str
    metadata_version: int
    node_id: int
    role: str
    term: int


class QuorumMember(TypedDict):
    """A member of the metadata quorum."""

    matched_version: NotRequired[int]
    node_id: int
    peer_address: NotRequired[str]
    voter: bool


class Quota(TypedDict):
    """A user's rate limits, which apply to all of the user's credentials combined."""

    principal: str
    rate: "Rate"


class QuotaDetail(TypedDict):
    """A user's quota (rate limits)."""

    principal: str
    rate: "RateDetail"


class QuotaList(TypedDict):
    """All quotas, ordered by principal."""

    items: list["QuotaDetail"]


class Rate(TypedDict):
    """Rate limits, enforced separately on each node. An omitted field means no limit. Each rate allows a burst of one
    second."""

    bytes_in_per_second: NotRequired[int]
    bytes_out_per_second: NotRequired[int]
    in_flight: NotRequired[int]
    requests_per_second: NotRequired[int]


class RateDetail(TypedDict):
    """Rate limits, enforced separately on each node. An absent field means no limit. Each rate allows a burst of one
    second."""

    bytes_in_per_second: NotRequired[int]
    bytes_out_per_second: NotRequired[int]
    in_flight: NotRequired[int]
    requests_per_second: NotRequired[int]


class ReassignmentDetail(TypedDict):
    """A reassignment and its progress."""

    moving: list["MovingPartition"]
    partition_count: int
    reassignment_id: int
    state: str
    throttle_bytes_per_second: NotRequired[int]


class ReassignmentGoal(TypedDict):
    """A request for a reassignment plan: which topics to balance across which brokers."""

    min_replication_factor: NotRequired[int]
    nodes: NotRequired[list[int]]
    topics: NotRequired[list[str]]


class ReassignmentList(TypedDict):
    """A list of reassignments."""

    items: list["ReassignmentDetail"]


class ReassignmentPlan(TypedDict):
    """A proposed reassignment: the partition moves that would balance the requested topics."""

    partitions: list["ProposedMove"]


class ReceiveRecords(TypedDict):
    """A worker's request for records. The body can be left out."""

    ack: NotRequired[list[str]]
    encoding: NotRequired[str]
    lease_ms: NotRequired[int]
    max_bytes: NotRequired[int]
    max_records: NotRequired[int]
    max_wait_ms: NotRequired[int]
    per_key: NotRequired[int]
    worker: NotRequired[str]


class ReceivedRecords(TypedDict):
    """Records that are leased to the worker."""

    lease_ms: int
    records: list["QueuedRecord"]
    results: list["AckResult"]


class RecordHeader(TypedDict):
    """A header of a record. If `value` and `base64` are absent, the header has no value."""

    base64: NotRequired[str]
    name: str
    value: NotRequired[str]


class RecordOutcome(TypedDict):
    """The outcome for a record of a partly written request."""

    index: int
    offset: NotRequired[int]
    partition: int
    state: str


class RejectItem(TypedDict):
    """A rejection: this queue record can never be processed, so it becomes a dead letter without further retries."""

    error: NotRequired[str]
    receipt: str


class RemovedRecords(TypedDict):
    """Describes what is missing from the middle of a partition's log: offset ranges that a backup lacked, and
    tombstones that compaction removed."""

    holes: list["HistoryHole"]
    partition: int
    tombstone_horizon: int


class ReplaceNode(TypedDict):
    """A request to replace a node whose data directory is lost."""

    peer_address: NotRequired[str]


class ResetOffsets(TypedDict):
    """The position to reset a group to. Specify exactly one of `at`, `offset`, `timestamp`, `tail` and `shift_by`. An
    offset that is out of range is clamped to the start or the end of the partition."""

    at: NotRequired[str]
    dry_run: NotRequired[bool]
    offset: NotRequired[int]
    shift_by: NotRequired[int]
    tail: NotRequired[int]
    timestamp: NotRequired[int]
    topics: NotRequired[list[str]]


class ResetPlan(TypedDict):
    """A group's offsets before and after a reset."""

    applied: bool
    offsets: list["PlannedOffset"]


class Revocation(TypedDict):
    """The queues and transactions that were affected by revoking a credential."""

    aborted_transactions: NotRequired[list[str]]
    stalled_queues: list[str]


class ScopeDetail(TypedDict):
    """Restricts a token. An operation must be allowed by both the scope and the ACLs of the token's principal."""

    actions: list[str]
    cluster: NotRequired[bool]
    filter: NotRequired[str]
    groups: NotRequired[list["PatternDetail"]]
    keys: NotRequired[list["PatternDetail"]]
    topics: NotRequired[list["PatternDetail"]]
    transactional_ids: NotRequired[list["PatternDetail"]]
    writes: NotRequired["WritesDetail"]


class SearchPage(TypedDict):
    """Matching records, and the progress of the search."""

    filter_errors: int
    key_partition: NotRequired[int]
    ranges: list["UnsearchedRange"]
    records: list["FetchedRecord"]
    scanned_records: int
    stopped_by: str


class SearchRange(TypedDict):
    """The offsets to search in a partition."""

    from_offset: NotRequired[int]
    partition: int
    to_offset: NotRequired[int]


class SearchTopic(TypedDict):
    """What to search for. All given conditions must hold."""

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
    """The offset from which a member continues in a partition."""

    next_offset: int
    partition: int
    topic: str


class SeekQueue(TypedDict):
    """The position to seek a queue to. Specify exactly one of `to`, `timestamp` and `positions`."""

    positions: NotRequired[list["QueueSeekPosition"]]
    timestamp: NotRequired[int]
    to: NotRequired[str]
    topic: NotRequired[str]


class SettleRecords(TypedDict):
    """Acknowledgements for delivered records. They are applied in the order of these fields."""

    ack: NotRequired[list[str]]
    extend: NotRequired[list["ExtendItem"]]
    nack: NotRequired[list["NackItem"]]
    reject: NotRequired[list["RejectItem"]]
    release: NotRequired[list[str]]


class SettledRecords(TypedDict):
    """The results of the acknowledgements."""

    results: list["AckResult"]


class SignInMethods(TypedDict):
    """The available sign-in methods, in addition to tokens."""

    password: bool
    providers: list["SignInProvider"]


class SignInProvider(TypedDict):
    """An OpenID provider. A web page obtains an access token from the provider, using the authorization code flow with
    PKCE (RFC 7636), and sends that token to `createSession`."""

    client_id: str
    issuer: str
    name: str
    scope: str


class SigningSecret(TypedDict):
    """A newly generated secret for signing a queue's webhook requests."""

    signing_secret: str


class SkippedRecords(TypedDict):
    """A gap in a partition, caused by retention, truncation or compaction."""

    from_offset: int
    partition: int
    reason: str
    to_offset: int
    topic: str


class StepWritten(TypedDict):
    """The response to one write request (step) of an open transaction. Its records become visible only after the
    commit."""

    produced: list["ProducedPart"]


class StreamResponse(TypedDict):
    """The result of a streamed produce request."""

    committed_records: int
    last: list["LastOffset"]


class Ticket(TypedDict):
    """A credential that can be put in the URL of a GET request to one path."""

    expires_at: int
    ticket: str


class TokenDetail(TypedDict):
    """A token or an API key."""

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
    """A page of tokens and keys, ordered by id."""

    items: list["TokenDetail"]
    next_page_token: NotRequired[str]


class TokenScope(TypedDict):
    """Restricts a token. An operation must be allowed by both the scope and the ACLs of the token's principal."""

    actions: list[str]
    cluster: NotRequired[bool]
    filter: NotRequired[str]
    groups: NotRequired[list["NameOrPrefix"]]
    keys: NotRequired[list["NameOrPrefix"]]
    topics: NotRequired[list["NameOrPrefix"]]
    transactional_ids: NotRequired[list["NameOrPrefix"]]
    writes: NotRequired["TokenWrites"]


class TokenWrites(TypedDict):
    """Constraints on every record that a token writes."""

    headers: NotRequired[dict[str, str]]
    key: NotRequired[str]
    key_prefix: NotRequired[str]


class TopicDetail(TypedDict):
    """A topic, its partitions and all its configs."""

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
    """A difference between an existing topic and the requested one."""

    actual: str
    pointer: str
    wanted: str


class TopicHistory(TypedDict):
    """The metadata that a backup saves so that consumers' cursors (saved read positions) stay valid after a restore:
    the topic's leader epochs and missing offset ranges."""

    earlier_partition_counts: NotRequired[list["EarlierPartitionCount"]]
    logs: list["HistoryLog"]
    removed: list["RemovedRecords"]


class TopicPage(TypedDict):
    """A page of topics, ordered by name."""

    items: list["TopicSummary"]
    next_page_token: NotRequired[str]


class TopicStatsItem(TypedDict):
    """A topic with its statistics. Partitions that are offline count as empty."""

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
    """A page of topics with their statistics."""

    items: list["TopicStatsItem"]
    total: int


class TopicSummary(TypedDict):
    """A topic in a list."""

    internal: bool
    name: str
    partition_count: int
    replication_factor: int


class TrafficHistory(TypedDict):
    """Throughput over the last hour, or since the node started if that was more recent."""

    current: "TrafficRates"
    interval_ms: int
    samples: list["TrafficRates"]


class TrafficRates(TypedDict):
    """Throughput in records and stored bytes per second."""

    bytes_in: float
    bytes_out: float
    records_in: float
    records_out: float
    timestamp: NotRequired[int]


class TransactionAborted(TypedDict):
    """An aborted transaction."""

    reason: str
    state: str
    transaction_id: str


class TransactionBegun(TypedDict):
    """An open transaction."""

    expires_at: int
    transaction_id: str


class TransactionCommitted(TypedDict):
    """A committed transaction."""

    durability: str
    produced: list["ProducedPart"]
    state: str
    transaction_id: str
    visible: bool


class TransactionDetail(TypedDict):
    """A transaction's state and what it writes to. Once the transaction has completed, `partitions` and `groups` are
    empty."""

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
    """The consumer group offsets that a transaction commits. A group member sends `id`, `member_id`, `from_cursor` and
    `cursor`. For a group without members, send `id` and `offsets`."""

    cursor: NotRequired[str]
    from_cursor: NotRequired[str]
    id: NotRequired[str]
    member_id: NotRequired[str]
    offsets: NotRequired[list["OffsetItem"]]
    sub: NotRequired[int]


class TransactionPage(TypedDict):
    """A page of transactions."""

    items: list["TransactionDetail"]
    next_page_token: NotRequired[str]


class TransactionPart(TypedDict):
    """The records of a transaction for one topic. Several parts can have the same topic."""

    expected_offset: NotRequired[int]
    partition: NotRequired[int]
    records: list["ProduceRecord"]
    topic: str


class TransactionPartition(TypedDict):
    """A partition that a transaction writes."""

    first_offset: NotRequired[int]
    partition: int
    topic: str


class TransactionQueue(TypedDict):
    """The queue records that a transaction acknowledges. Their leases are extended until the transaction ends. If a
    record is no longer leased to the worker, the response is 409 `lease-over` or `lease-lost`. The same error is
    returned if a transaction that has already committed is retried without an idempotency key."""

    ack: list[str]
    name: str


class TransactionalIdClaimed(TypedDict):
    """A claimed transactional id. Pass both fields to `beginTransaction` or `executeTransaction`."""

    epoch: int
    transactional_id: str


class TrimPartition(TypedDict):
    """The records to delete."""

    before_offset: int


class UnsearchedRange(TypedDict):
    """The offsets of a partition that are not searched yet."""

    from_offset: int
    partition: int
    to_offset: int


class UpgradePlan(TypedDict):
    """The state of an upgrade: the cluster version (the version of the data formats in use), and the versions that each
    node supports."""

    cluster_version: int
    nodes: list["NodeVersions"]
    target_version: int


class UsageItem(TypedDict):
    """One user's usage of one resource."""

    limit: int
    principal: str
    resource: str
    used: int


class UsageList(TypedDict):
    """Resource usage by user."""

    items: list["UsageItem"]


class UserDetail(TypedDict):
    """A user that is stored in the cluster. Users who authenticate through an identity provider or with a certificate
    do not have to be stored in the cluster."""

    created_at: int
    groups: list[str]
    has_password: bool
    name: str
    principal: str


class UserPage(TypedDict):
    """A page of users, ordered by name."""

    items: list["UserDetail"]
    next_page_token: NotRequired[str]


class WantedReplicas(TypedDict):
    """The target replicas of a partition."""

    partition: int
    replicas: list[int]
    topic: str


class WriteStep(TypedDict):
    """One write request (step) of a multi-request transaction, with any of records, group offsets and queue
    acknowledgements."""

    group: NotRequired["TransactionGroup"]
    produce: NotRequired[list["TransactionPart"]]
    queue: NotRequired["TransactionQueue"]


class WritesDetail(TypedDict):
    """Constraints on every record that a token writes."""

    headers: NotRequired[dict[str, str]]
    key: NotRequired[str]
    key_prefix: NotRequired[str]
