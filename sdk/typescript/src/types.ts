// The JSON objects of the API. Generated from openapi.json by sdk/generate.py. Do not edit it: run `make openapi`.

/** A node that has become a member. */
export type AcceptedNode = {
  /** The node's id. */
  node_id: number;
};

/** All accounts at one moment. */
export type AccountExport = {
  /** Users, keys, tokens, ACLs and quotas, as opaque texts. They have the hashes of passwords: store them encrypted. */
  entries: Array<string>;
  /** A new id for these entries. */
  export_id: string;
};

/** Consecutive entries of an export. */
export type AccountImport = {
  /** The entries in their order, at most 1 MiB. */
  entries: Array<string>;
  /** The id of the export. */
  export_id: string;
  /** The number of entries before these. */
  first: number;
  /** Whether no entry follows. */
  last: boolean;
};

/** A rule. An operation is allowed if an ACL allows it and none denies it. */
export type Acl = {
  /** The IP address from which the client connects, or `*` (the default) for all. */
  host?: string;
  /** The name or the prefix. The literal `*` means all. The cluster needs none. */
  name?: string;
  /** The operation. Allowing any also allows `describe`. Groups have `read`, `delete` and `describe`; the cluster has `alter`, `describe` and the two for configs; transactional ids have `write` and `describe`. */
  operation: string;
  /** `literal` (the default) or `prefixed`. */
  pattern_type?: string;
  /** `allow` (the default) or `deny`. */
  permission?: string;
  /** `User:NAME`, `Group:NAME`, or `User:*` for every user. */
  principal: string;
  /** `topic`, `group`, `transactional_id` or `cluster`. */
  resource_type: string;
};

/** Whether an operation is allowed, and why. */
export type AclDecision = {
  /** The ACLs that deny it, else those that allow it. */
  acls: Array<AclDetail>;
  /** Whether it is allowed. */
  allowed: boolean;
  /** The reason as a sentence. */
  detail: string;
  /** `super_user`, `allowed`, `denied`, `no_acl` or `internal_topic`. */
  reason: string;
};

/** What has changed. */
export type AclChanges = {
  /** The ACLs that did not exist before. */
  added: Array<AclDetail>;
  /** The ACLs that existed before. */
  removed: Array<AclDetail>;
};

/** An ACL in a response. */
export type AclDetail = {
  /** An IP address, or `*`. */
  host: string;
  /** The name, the prefix, or `*`. */
  name: string;
  /** The operation. */
  operation: string;
  /** `literal` or `prefixed`. */
  pattern_type: string;
  /** `allow` or `deny`. */
  permission: string;
  /** `User:NAME`, `Group:NAME` or `User:*`. */
  principal: string;
  /** `topic`, `group`, `transactional_id` or `cluster`. */
  resource_type: string;
};

/** A page of ACLs, ordered by principal. */
export type AclPage = {
  /** The ACLs of this page. */
  items: Array<AclDetail>;
  /** The token for the next page; absent on the last page. */
  next_page_token?: string;
};

/** A question about a right. */
export type AclCheck = {
  /** The groups that its identity provider states, as `Group:NAME`. Those of a user of the cluster are added. */
  groups?: Array<string>;
  /** Its IP address. Without one, ACLs for one address do not apply. */
  host?: string;
  /** The name of the topic, the group or the transactional id. */
  name?: string;
  /** As in an ACL. */
  operation: string;
  /** `User:NAME`. */
  principal: string;
  /** As in an ACL. */
  resource_type: string;
};

/** A node to be added. */
export type AddNode = {
  /** The address of the node's peer listener, as `host:port`. */
  peer_address: string;
};

/** Changes of ACLs, at most 1,000 in all. */
export type AlterAcls = {
  /** ACLs to add. */
  add?: Array<Acl>;
  /** Templates whose ACLs are added. */
  grant?: Array<Grant>;
  /** ACLs to remove. All their fields must be equal. */
  remove?: Array<Acl>;
  /** Templates whose ACLs are removed. */
  revoke?: Array<Grant>;
};

/** A change to the cluster's configs. */
export type AlterClusterConfig = {
  /** Configs to set, with their values as strings. `null` resets a config to its default. */
  config?: { [name: string]: string | null };
  /** Names of configs to reset to their defaults, like `null` in `config`. */
  reset?: Array<string>;
};

/** A change to a topic. */
export type AlterTopic = {
  /** Configs to set, with their values as strings. `null` resets a config to its default. */
  config?: { [name: string]: string | null };
  /** The new number of partitions. Partitions cannot be removed. */
  partitions?: number;
  /** Names of configs to reset to their defaults, for clients that cannot send `null`. */
  reset?: Array<string>;
};

/** How long a record waits after a failure. Chance adds up to a fifth. A queue that is created with `push` has 5000, 4 and 86400000 by default. */
export type BackoffRequest = {
  /** Each further failure multiplies the time by this. */
  factor?: number;
  /** The time after the first failure, in ms. */
  first_ms?: number;
  /** The longest time, in ms. */
  max_ms?: number;
};

/** The position of written batches. */
export type BatchesResponse = {
  /** The offset of the first record. Absent with `acks=none`, and for a duplicate whose offsets the partition no longer stores. */
  base_offset?: number;
  /** The durability that the request waited for: `none`, `leader`, `replicated` or `fsync`. */
  durability: string;
  /** The offset of the last record. Absent without `base_offset`. */
  last_offset?: number;
};

/** A topic as its backup has it. */
export type BeginRestore = {
  /** Configs to set, with their values as strings. */
  config?: { [name: string]: string };
  /** Number of partitions. */
  partitions: number;
  /** Number of replicas of each partition. The default is 3, or the number of nodes if there are fewer. */
  replication_factor?: number;
  /** The topic's id. The topic keeps it unless another topic has it. */
  topic_id: string;
};

/** How a long transaction begins. */
export type BeginTransaction = {
  /** With `transactional_id`: the result of `claimTransactionalId`. An older epoch gets 409 `producer-fenced`. */
  epoch?: number;
  /** The time until the transaction is aborted, in ms; by default 30000. More than 60000 needs a `transactional_id`. */
  timeout_ms?: number;
  /** The name under which the transaction runs. A name has one transaction at a time. */
  transactional_id?: string;
};

/** The caller of a request. */
export type CallerDetail = {
  /** The end of its credential, in ms since 1970-01-01 UTC. */
  expires_at?: number;
  /** Its groups. */
  groups: Array<string>;
  /** The kind of its credential: `token`, `password`, `jwt`, `certificate`, or `none` on a node that needs none. */
  method: string;
  /** Its user. */
  principal: string;
  scope?: ScopeDetail;
  /** Whether no ACL applies to it. A scope still does. */
  super_user: boolean;
  /** The id of its token or key. */
  token_id?: string;
};

/** A change of a node, a topic or the cluster's configs. */
export type ClusterChange = {
  /** `node-added`, `node-online`, `node-stopping`, `node-down`, `node-drained`, `node-undrained`, `node-removed`, `topic-created`, `topic-changed`, `topic-deleted` or `config-changed`. Later versions may add kinds. */
  kind: string;
  /** The node, for the kinds that begin with `node-`. */
  node_id?: number;
  /** When the answering node has seen it, in ms since 1970-01-01 UTC. */
  timestamp: number;
  /** The topic, for the kinds that begin with `topic-`. */
  topic?: string;
};

/** The configs of the cluster. */
export type ClusterConfig = {
  /** All configs by name: `num.partitions`, and the defaults for topic configs under the names that Kafka's brokers use. */
  config: { [name: string]: ConfigValue };
};

/** The state of the cluster. */
export type ClusterDetail = {
  /** The cluster's id, generated at the first start of its first node. */
  cluster_id?: string;
  /** The id of the controller, which leads the metadata quorum. Absent while there is no controller. */
  controller?: number;
  /** Faults of partitions and nodes. */
  health: Health;
  /** The index of the last metadata log entry that this state includes. */
  metadata_version: number;
  /** The nodes, ordered by id. */
  nodes: Array<NodeDetail>;
  /** Number of partitions that can be neither read nor written, because they have no leader or cannot be opened. */
  offline_partitions: number;
  /** Up to 100 partitions whose replicas are in fewer racks than they could be. Absent if there are none. */
  partitions_lacking_racks?: Array<PartitionName>;
  /** Up to 100 topics whose replication factor is below the default, which is the smaller of 3 and the number of brokers. Absent if there are none. */
  topics_below_default_replication?: Array<string>;
  /** Number of partitions with fewer in-sync replicas than replicas. */
  under_replicated_partitions: number;
  /** The ids of the nodes that vote in the metadata quorum. */
  voters: Array<number>;
};

/** The numbers of the cluster. */
export type ClusterStats = {
  /** The last 100 changes that the answering node has seen since its start, the newest first. */
  changes: Array<ClusterChange>;
  /** The nodes, ordered by id. */
  nodes: Array<NodeStats>;
  /** The number of their partitions. */
  partition_count: number;
  /** The number of topics, with the internal ones. */
  topic_count: number;
  /** The rates of all topics together. */
  traffic: TrafficHistory;
};

/** Offsets that a member commits. */
export type CommitMemberOffsets = {
  /** The cursor of the member's last answer. */
  cursor: string;
  /** The offsets. All are committed, or none. */
  offsets: Array<OffsetItem>;
};

/** Offsets to commit. */
export type CommitOffsets = {
  /** The offsets. All are committed, or none. */
  offsets: Array<OffsetItem>;
};

/** The end of a long transaction. */
export type CommitTransaction = {
  /** The number of the transaction's steps, so that a lost step cannot be left out. */
  steps: number;
};

/** A committed offset. */
export type CommittedOffset = {
  /** The text that was committed with the offset. */
  metadata: string;
  /** The offset of the next record to read. */
  next_offset: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** A config's value and its source. */
export type ConfigValue = {
  /** Where the value is set: `topic` (on this topic), `cluster` (for all topics) or `default` (nowhere). */
  source: string;
  /** The value, as a string. */
  value: string;
};

/** A request to move partitions. */
export type CreateReassignment = {
  /** 1 to 10,000 partitions. */
  partitions: Array<WantedReplicas>;
  /** The limit for copying, for each node that gets replicas. By default there is none. */
  throttle_bytes_per_second?: number;
};

/** A ticket to make. */
export type CreateTicket = {
  /** The path of the request, as the node receives it, without a query. */
  path: string;
  /** Whether it opens the path any number of times, until the caller's credential ends. An `EventSource` needs that to reconnect. The path must begin with `/v1/topics/`, and the credential must have an end. */
  reusable?: boolean;
};

/** A token or an API key to make. */
export type CreateToken = {
  /** Whether it may mint tokens. By default it may unless it has a scope. */
  can_mint?: boolean;
  /** How long it is valid, in ms. A token has 10 minutes by default and 30 days at most, and ends no later than the credential that mints it. A key does not expire by default. */
  expires_in_ms?: number;
  /** A label for people. */
  name?: string;
  rate?: Rate;
  scope?: TokenScope;
};

/** The topic to create. */
export type CreateTopic = {
  /** Configs to set, with their values as strings. */
  config?: { [name: string]: string };
  /** The topic's name: 1 to 249 of the characters `a-z A-Z 0-9 . _ -`. */
  name: string;
  /** Number of partitions. The default is the cluster's `num.partitions`. */
  partitions?: number;
  /** Number of replicas of each partition. The default is 3, or the number of nodes if there are fewer. */
  replication_factor?: number;
};

/** An offset in a dead-letter topic. */
export type DeadLetterOffset = number;

/** Some dead letters, by their offsets in the dead-letter topic. Without a field or a body: all that are there. */
export type DeadLetterRequest = {
  /** All before this offset. */
  before_offset?: number;
  /** These. */
  offsets?: Array<DeadLetterOffset>;
};

/** The effect of a redrive or a discard. */
export type DeadLettersChosen = {
  /** The number of the dead letters that were neither redriven nor discarded before. */
  count: number;
};

/** A request for elections. */
export type ElectLeaders = {
  /** The kind of election. */
  kind: ElectionKind;
  /** Up to 10,000 partitions. By default all. */
  partitions?: Array<ElectionPartition>;
};

/** The kind of an election. */
export type ElectionKind = "preferred" | "unclean";

/** A partition of an election. */
export type ElectionPartition = {
  /** The partition, counted from 0. */
  partition: number;
  /** The topic's name. */
  topic: string;
};

/** The result of an election for one partition. */
export type ElectionResult = {
  /** The leader after the election, if there is one. */
  leader?: number;
  /** The partition, counted from 0. */
  partition: number;
  /** `elected`; `not-needed` if the partition had such a leader; `not-available` if no such replica can lead now. */
  result: string;
  /** The topic's name. */
  topic: string;
};

/** The results of elections. */
export type ElectionResults = {
  /** The results, ordered by topic and partition. */
  partitions: Array<ElectionResult>;
};

/** The settings that the topic must have. Omitted settings are not compared. */
export type EnsureTopic = {
  /** Configs to set, with their values as strings. */
  config?: { [name: string]: string };
  /** Number of partitions. If it is omitted and the topic is created, the cluster's `num.partitions` applies. */
  partitions?: number;
  /** Number of replicas of each partition. */
  replication_factor?: number;
};

/** A whole transaction. It has records, a group, a queue, or several of these. */
export type ExecuteTransaction = {
  /** With `transactional_id`: the result of `claimTransactionalId`. An older epoch gets 409 `producer-fenced`. */
  epoch?: number;
  group?: TransactionGroup;
  /** The records, in parts. All parts together have the limits of one produce, and at most 1,000 partitions. */
  produce?: Array<TransactionPart>;
  queue?: TransactionQueue;
  /** The time until the transaction is aborted, in ms; by default 10000. More than 60000 needs a `transactional_id`. */
  timeout_ms?: number;
  /** The name under which the transaction runs. A name has one transaction at a time. */
  transactional_id?: string;
};

/** A record that needs more time. */
export type ExtendItem = {
  /** The new length of the lease in ms. By default it keeps its length. */
  lease_ms?: number;
  /** The receipt of the delivery. */
  receipt: string;
};

/** The wrong passwords from one address. */
export type FailedLoginsItem = {
  /** An IPv4 address, or an IPv6 network such as `2001:db8::/64`. */
  address: string;
  /** The wrong passwords that still count, and those that wait for their check. For each name, one is forgotten in six seconds. */
  failures: number;
  /** Whether it gets 429 now for some name. */
  throttled: boolean;
  /** The users that it has tried. Names of no user are left out, because they may be passwords. */
  users: Array<string>;
};

/** Addresses with wrong passwords. */
export type FailedLoginsList = {
  /** The addresses, the one with the most failures first. */
  items: Array<FailedLoginsItem>;
};

/** A fault of a partition or a node. */
export type FaultDetail = {
  /** How to repair the fault. */
  advice: string;
  /** The kind of fault: `node-lease-expired`, `metadata-differs`, `no-controller`, `node-unresponsive`, `partition-offline`, `no-leader`, `partition-read-only`, `not-enough-replicas`, `replica-diverged`, `replica-damaged`, `peer-unreachable`, `disk-stalled`, `disk-full`, `replica-stalled`, `limit-exhausted` or `compaction-failed`. Later versions may add kinds. */
  code: string;
  /** The cause, with the path of the file. */
  detail: string;
  /** The node that has the fault. Absent for `no-leader` and `not-enough-replicas`. */
  node_id?: number;
  /** The affected partition. Absent if the fault concerns the whole node. */
  partition?: number;
  /** The time at which the fault was detected, in ms since 1970-01-01 UTC. */
  since: number;
  /** The affected topic. Absent if the fault concerns the whole node. */
  topic?: string;
};

/** The partitions to read, and how much to return. */
export type FetchPartitions = {
  /** Only records whose key, value or header values contain this text, in any case. */
  contains?: string;
  /** The shape of the values, as in `fetchRecords`. */
  encoding?: string;
  /** Only records for which this CEL expression is true, such as `value.total > 100`. */
  filter?: string;
  /** Only records with all of these headers, each given as `name:value`. */
  header?: Array<string>;
  /** `read_committed` (the default) or `read_uncommitted`, as in `fetchRecords`. */
  isolation?: string;
  /** Only records with this key. */
  key?: string;
  /** Only records whose key begins with this text. */
  key_prefix?: string;
  /** Maximum size of the records in the response, in bytes. The first record is returned even if it is larger. */
  max_bytes?: number;
  /** Maximum number of records. */
  max_records?: number;
  /** Maximum time to wait for `min_bytes`, in ms. After that, the response can be smaller or empty. */
  max_wait_ms?: number;
  /** Number of bytes to wait for, in all partitions together. */
  min_bytes?: number;
  /** The reaction to an offset that is out of range, as in `fetchRecords`. */
  offset_reset?: string;
  /** The partitions, each at most once. To continue, send the `partitions` of the last response. */
  partitions: Array<PartitionStart>;
  /** Whether to leave out the records whose header `tg-expires-at` has passed. */
  skip_expired?: boolean;
};

/** Records of one partition, and the offset for the next request. */
export type FetchResponse = {
  /** Whether all readable records are below `next_offset`. It stays false while the leader does not know the end of the partition. */
  caught_up: boolean;
  /** With a filter: the number of records for which the expression had no result, for example because a field is missing. */
  filter_errors?: number;
  /** The high watermark: records below it are acknowledged. */
  high_watermark: number;
  /** The last stable offset: no transaction is open below it. A read of committed records ends there. Absent while the leader does not know the end of the partition. `high_watermark` is then only a lower bound. */
  last_stable_offset?: number;
  /** The partition's earliest offset. */
  log_start_offset: number;
  /** The offset for the next request. */
  next_offset: number;
  /** Time to wait before the next request, in ms. It is 0 unless the node is stopping. */
  poll_after_ms: number;
  /** The records, ordered by offset. Empty if none arrived in time. */
  records: Array<FetchedRecord>;
  /** With a filter: the number of records that it has seen. */
  scanned_records?: number;
  /** With a filter: why the scan stopped. `limit`: the page is full. `end`: no record is left. `budget`: send the next request to go on. */
  stopped_by?: string;
};

/** A header of a stored record. If `value` and `base64` are absent, the header has no value. */
export type FetchedHeader = {
  /** The value, as base64, if it is not UTF-8. */
  base64?: string;
  /** The header's name. */
  name: string;
  /** The value, as text. */
  value?: string;
};

/** Records of several partitions, and the offsets for the next request. */
export type FetchedPartitions = {
  /** Whether all partitions are read up to their last readable record. */
  caught_up: boolean;
  /** With a filter: the number of records for which the expression had no result, for example because a field is missing. */
  filter_errors?: number;
  /** The partitions of the request, with the offsets for the next one. */
  partitions: Array<PartitionPosition>;
  /** Time to wait before the next request, in ms. It is 0 unless the node is stopping. */
  poll_after_ms: number;
  /** The records, ordered by offset in each partition. Empty if none arrived in time. */
  records: Array<FetchedRecord>;
  /** With a filter: the number of records that it has seen. */
  scanned_records?: number;
  /** With a filter: why the scan stopped. `limit`: the page is full. `end`: no record is left. `budget`: send the next request to go on. */
  stopped_by?: string;
};

/** A stored record, with exactly one of `value`, `text`, `base64`, `tombstone` and, in live streams, `omitted`. */
export type FetchedRecord = {
  /** The value, as base64. */
  base64?: string;
  /** The headers, in order. */
  headers?: Array<FetchedHeader>;
  /** The key, as text. */
  key?: string;
  /** The key, as base64, if it is not UTF-8. */
  key_base64?: string;
  /** The record's offset. */
  offset: number;
  omitted?: OmittedRecord;
  /** The record's partition. */
  partition: number;
  /** The value, as text. */
  text?: string;
  /** The timestamp, in ms since 1970-01-01 UTC. */
  timestamp: number;
  /** `true`: the record has no value. */
  tombstone?: boolean;
  /** The record's topic, if the request reads several. */
  topic?: string;
  /** The value, if it is JSON: exactly the bytes that were produced. */
  value?: unknown;
};

/** The end of a restore. */
export type FinishRestore = {
  /** The answer of `getTopicHistory` as JSON text, with the holes of the backup added. Fields of later releases are ignored. */
  history: string;
};

/** The ACLs of a common role. */
export type Grant = {
  group?: NameOrPrefix;
  /** As in an ACL. */
  host?: string;
  /** As in an ACL. */
  principal: string;
  /** `producer` writes to `topic`. `consumer` reads `topic` in `group`. `browser_tail` reads `topic`. `operator` manages the cluster and all topics and groups, but reads and writes no records. */
  template: string;
  topic?: NameOrPrefix;
};

/** A group, with its members and how far it is. */
export type GroupDetail = {
  /** Rises with each change of members, subscriptions and topics. */
  epoch: number;
  /** The group's name. */
  group_id: string;
  /** The records that the group has not read yet, in all partitions that are available. */
  lag_records: number;
  /** The age of the oldest of these records in seconds, by its timestamp; 0 if there are none. Absent if it cannot be read. */
  lag_seconds?: number;
  /** The members, by name. */
  members: Array<GroupMemberItem>;
  /** The partitions that the group reads or has read. */
  partitions: Array<GroupPartition>;
  /** `empty`, `reconciling` while partitions are passed on, or `stable`. */
  state: string;
};

/** The lag and the rates of a group in the last hour, or since the node's start. */
export type GroupHistory = {
  /** The mean of the last 30 s. */
  current: GroupRates;
  /** The time between two samples in ms. */
  interval_ms: number;
  /** The samples, oldest first. While more than 1,000 groups are in use, those with the least lag have only recent samples. */
  samples: Array<GroupRates>;
  /** For how long the group has had a lag without a commit, in seconds; at most an hour. */
  stalled_seconds: number;
};

/** A group in a list. */
export type GroupItem = {
  /** The group's name. */
  group_id: string;
  /** The number of members. */
  member_count: number;
  /** The user in whose share the group counts. Absent if it has none, or if the caller may not describe the cluster. */
  owner?: string;
  /** `empty`, `reconciling` while partitions are passed on, or `stable`. */
  state: string;
};

/** How far a group is behind. */
export type GroupLag = {
  /** The partitions that the group reads or has read. */
  partitions: Array<GroupPartition>;
  /** The records that the group has not read yet, in all partitions that are available. */
  records: number;
  /** The age of the oldest of these records in seconds, by its timestamp; 0 if there are none. Absent if it cannot be read. */
  seconds?: number;
  /** The number of partitions whose lag is unknown. */
  unavailable_partitions: number;
};

/** A member of a group. */
export type GroupMemberItem = {
  /** Its partitions. */
  assignment: Array<PartitionName>;
  /** How partitions are distributed. */
  assignor: string;
  /** The name of the client's program. */
  client_id: string;
  /** Whether the member has left, and its partitions are kept for it. */
  away: boolean;
  /** The name that the client keeps when it starts again. Absent if it has none. */
  instance_id?: string;
  /** The protocol of a Kafka client: `classic` or `consumer`. Absent for a member that uses HTTP. */
  kafka_protocol?: string;
  /** The epoch of its partitions. */
  member_epoch: number;
  /** The member's name. */
  member_id: string;
  /** Partitions that it has been asked to give up. */
  revoking: Array<PartitionName>;
};

/** The committed offsets of a group. `commitOffsets` accepts the same object. */
export type GroupOffsets = {
  /** The offsets, by topic and partition. */
  offsets: Array<CommittedOffset>;
};

/** The groups of the node. */
export type GroupPage = {
  /** The groups, by name. */
  items: Array<GroupItem>;
};

/** How far a group is in a partition. */
export type GroupPartition = {
  /** The records that the group has not read yet. Deleted records do not count. Absent if the partition is not available. */
  lag_records?: number;
  /** The age of the first of these records in seconds, by its timestamp; 0 if there are none. Absent if it cannot be read. */
  lag_seconds?: number;
  /** The last stable offset of the partition. Absent if the partition is not available. */
  latest_offset?: number;
  /** The member that reads the partition. Absent if there is none. */
  member_id?: string;
  /** The text that was committed with the offset. Absent if there is none. */
  metadata?: string;
  /** The committed offset: that of the next record to read. Absent if the group has committed none. */
  next_offset?: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** How fast a group moves, in offsets per second. */
export type GroupRates = {
  /** The records that the group had not read at that time. Absent in a mean. */
  lag_records?: number;
  /** The advance of the group's committed offsets. */
  read: number;
  /** The end of the sample, in ms since 1970-01-01 UTC. Absent in a mean. */
  timestamp?: number;
  /** The growth of the group's partitions. */
  written: number;
};

/** A group with its numbers, in all of its topics. */
export type GroupStatsItem = {
  /** The mean of the last 30 s. */
  current: GroupRates;
  /** The group's name. */
  group_id: string;
  /** The records that the group has not read yet, in all partitions that are available. */
  lag_records: number;
  /** The age of the oldest of these records in seconds, by its timestamp; 0 if there are none. Absent if it cannot be read in time. */
  lag_seconds?: number;
  /** The number of members. */
  member_count: number;
  /** For how long the group has had a lag without a commit, in seconds; at most an hour. */
  stalled_seconds: number;
  /** `empty`, `reconciling` while partitions are passed on, or `stable`. */
  state: string;
  /** The number of all such topics. */
  topic_count: number;
  /** The first ten topics in which the group has offsets. */
  topics: Array<string>;
  /** The number of partitions whose lag is unknown. */
  unavailable_partitions: number;
};

/** A page of groups with their numbers. */
export type GroupStatsPage = {
  /** The groups of this page. */
  items: Array<GroupStatsItem>;
  /** The number of matching groups in all pages. */
  total: number;
};

/** The health of the cluster or of a topic. */
export type Health = {
  /** Number of all faults, including those that `faults` omits. */
  fault_count: number;
  /** The faults, ordered by severity, at most 100. */
  faults: Array<FaultDetail>;
  /** `healthy` if there are no faults, otherwise `degraded`. */
  status: string;
};

/** The state of the node. */
export type HealthReport = {
  /** Faults of partitions and the disk. Present only with `verbose`. */
  health?: Health;
  /** `alive` or `ready`. */
  status: string;
};

/** A sign of life. */
export type Heartbeat = {
  /** Whether all records before the cursor are processed: the group then commits their offsets. */
  ack?: boolean;
  /** The cursor of the member's last answer. */
  cursor: string;
  /** Maximum time to wait for a change of the member's partitions, in ms. */
  max_wait_ms?: number;
};

/** The end of a leader epoch. */
export type HistoryEpoch = {
  /** A position of this epoch, or of an earlier one, is valid up to this offset. */
  end_offset: number;
  /** The epoch. */
  leader_epoch: number;
};

/** Offsets whose records are missing. */
export type HistoryHole = {
  /** The first offset. */
  from_offset: number;
  /** The offset after the last one. */
  to_offset: number;
};

/** The records that a topic had between its creation and its deletion. */
export type HistoryLog = {
  /** The id in its cursors and files. It differs from `topic_id` after a restore. */
  log_id: string;
  /** The partitions, ordered by number. */
  partitions: Array<HistoryPartition>;
};

/** One partition of a log. */
export type HistoryPartition = {
  /** The topic has the records of this log below this offset. */
  end_offset: number;
  /** The leader epochs that have ended, ascending. */
  epochs: Array<HistoryEpoch>;
};

/** One part of a snapshot, and the partitions whose state it replaces. */
export type ImportQueue = {
  /** As `exportQueue` has returned it. */
  data: string;
  /** A random number that is the same for all parts of one import. */
  import_id: number;
  /** The number of the part. Send the parts in their order; a retry changes nothing. */
  part: number;
  /** The same for all parts. Other partitions keep their state. */
  sources: Array<ImportQueueSource>;
};

/** A partition whose state an import replaces. */
export type ImportQueueSource = {
  /** Its `index` in the snapshot. */
  index: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** What a member subscribes to. */
export type JoinGroup = {
  /** How partitions are distributed. All members of a group have the same. */
  assignor?: string;
  /** A name for the client's program, which descriptions of the group show. */
  client_id?: string;
  /** The cursor of the member's last answer, to change the subscription of a member that goes on. */
  cursor?: string;
  /** A name that this client keeps when it starts again, such as that of its container. When it joins under another member name, it gets the partitions that it had. Two active members cannot have the same one: 409 `instance-id-in-use`. */
  instance_id?: string;
  /** A unique value for this request, such as a UUID. A repeated request with it gets the same answer and changes nothing. Without it, a repeated request counts as another client, which replaces the member. */
  join_id?: string;
  /** How long the member may process the records of one poll, in ms. */
  max_poll_interval_ms?: number;
  /** Where the group begins in a topic that it has not read before: at the `earliest` record, or at the end (`latest`). Partitions that are added later are read from their beginning. */
  offset_reset?: string;
  /** The rack of the client. The member gets partitions with a replica there, where that costs no balance. */
  rack?: string;
  /** How long the member may be silent, in ms. After that, others get its partitions. */
  session_timeout_ms?: number;
  /** Whether to replace an active member with the same `instance_id`. Its calls get 404 `unknown-member` from then on. */
  takeover?: boolean;
  /** Also read all topics whose whole name matches this regular expression, now and later. Internal topics never match. */
  topic_regex?: string;
  /** The topics to read. Topics that do not exist yet are read as soon as they are created. */
  topics?: Array<string>;
};

/** The position of a record, or why it has none. */
export type KafkaRestOffset = {
  /** `null`, or whether the record may have been written. */
  error: unknown;
  /** `null`, or 50003 in the problem `partial-write`: the record can be sent again. */
  error_code: unknown;
  /** The offset, or `null` if the record is not known to be written, or is an old duplicate whose offset is no longer stored. */
  offset: unknown;
  /** The record's partition, or `null` if the record is not known to be written. */
  partition: unknown;
};

/** The last record that a stream wrote to a partition. */
export type LastOffset = {
  /** The record's offset. Absent with `acks=none`. */
  offset?: number;
  /** The partition. */
  partition: number;
};

/** The end of a membership. */
export type LeaveGroup = {
  /** The cursor of the member's last answer, if all records before it are processed: the group then commits their offsets. */
  cursor?: string;
  /** Whether to keep the member's partitions for its session timeout, because it will come back under its name or with its `instance_id`. */
  keep_partitions?: boolean;
};

/** The limits of a node. Later versions may add limits. */
export type LimitsResponse = {
  /** Maximum size of a batch in bytes, if the topic has no `max.message.bytes` of its own. */
  batch_bytes_default: number;
  /** Maximum size of a request body in bytes, both as received and after decompression. */
  body_bytes: number;
  /** Maximum time without data in a request body, in ms. */
  body_idle_timeout_ms: number;
  /** Maximum number of open connections. */
  connections: number;
  /** Maximum size of a request's head in bytes. */
  head_bytes: number;
  /** Maximum time until a request's head is complete, in ms. */
  head_timeout_ms: number;
  /** Maximum size of a record's headers in bytes, names and values together. */
  header_bytes_per_record: number;
  /** Maximum number of headers of a record. */
  headers_per_record: number;
  /** Maximum size of all requests in progress on the node, and again of all responses, in bytes. */
  in_flight_bytes: number;
  /** Maximum depth of a JSON value. */
  json_depth: number;
  /** Maximum size of a record's key in bytes. */
  key_bytes: number;
  /** Maximum `max_bytes` of a fetch, in bytes. */
  max_bytes: number;
  /** Maximum `max_wait_ms` of a fetch, in ms. */
  max_wait_ms: number;
  /** Maximum size of the requests that wait for one partition, in bytes. */
  partition_in_flight_bytes: number;
  /** Maximum number of requests that wait for one partition. */
  partition_in_flight_requests: number;
  /** Maximum number of partitions on the node, in all topics together. Each partition needs an open file. */
  partitions: number;
  /** Maximum number of partitions of a topic. */
  partitions_per_topic: number;
  /** Maximum `timeout_ms` of a produce, in ms. */
  produce_timeout_ms: number;
  /** Maximum number of connections to the endpoints of queues. */
  push_connections: number;
  /** Maximum number of records in a request. */
  records_per_request: number;
  /** Maximum number of older segments that responses keep open. */
  response_files: number;
  /** Maximum length of a topic's name in characters. */
  topic_name_bytes: number;
};

/** A member of a group. */
export type MemberState = {
  /** The member's partitions. */
  assignment: Array<PartitionPosition>;
  /** The cursor for the next call. */
  cursor: string;
  /** How long the member may process the records of one poll, in ms. */
  max_poll_interval_ms: number;
  /** The epoch of the member's partitions. */
  member_epoch: number;
  /** The member's name. */
  member_id: string;
  /** Partitions whose offsets were not committed, because the member no longer has them. */
  rejected: Array<PartitionName>;
  /** How long the member may be silent, in ms. */
  session_timeout_ms: number;
  /** The gaps: records that the group will not get, or that the log has lost. */
  skipped: Array<SkippedRecords>;
};

/** A partition that is being moved. */
export type MovingPartition = {
  /** The replicas before the move. */
  from: Array<number>;
  /** The partition, counted from 0. */
  partition: number;
  /** The replicas after the move. */
  to: Array<number>;
  /** The topic's name. */
  topic: string;
  /** The replicas of `to` that are not in sync yet. */
  waiting_for: Array<number>;
};

/** A record that has failed. */
export type NackItem = {
  /** The time until the next delivery in ms, in place of the queue's backoff. */
  delay_ms?: number;
  /** The reason. The queue keeps the first 128 bytes. */
  error?: string;
  /** The receipt of the delivery. */
  receipt: string;
};

/** One name, or all names with a prefix. Exactly one field is given. No character has a special meaning. */
export type NameOrPrefix = {
  /** This name. */
  name?: string;
  /** All names that begin with this text. The empty text means all names. */
  prefix?: string;
};

/** A node of the cluster. */
export type NodeDetail = {
  /** The node's address for clients: `host:port`, or `https://host:port` if its listener has TLS. */
  client_address: string;
  /** The node's address for Kafka's clients, `host:port`, if it has a Kafka listener. */
  kafka_address?: string;
  /** Number of partitions that the node leads. Without `describe` on the cluster, only topics that the caller may describe count. */
  leaders: number;
  /** The node's id. */
  node_id: number;
  /** The node's address for other nodes, if it has a peer listener. */
  peer_address?: string;
  /** The node's rack, if it is configured. */
  rack?: string;
  /** Number of partitions that the node has a replica of. The same topics count. */
  replicas: number;
  /** `broker` stores partitions, `controller` may become a voter, `voter` votes in the metadata quorum. Later versions may add roles. */
  roles: Array<string>;
  /** `online`; `fenced` while the node starts or does not answer; `stopping` during its controlled shutdown; `draining` or `drained` if it is online and was drained, while it leads partitions and when it leads none. Later versions may add states. */
  state: string;
};

/** All nodes of the cluster. */
export type NodeList = {
  /** The nodes, ordered by id. */
  items: Array<NodeDetail>;
};

/** The numbers of a node. */
export type NodeStats = {
  /** The free bytes on the disk of its data directory. Absent if they are unknown. */
  disk_free_bytes?: number;
  /** The size of that disk in bytes. Absent if it is unknown. */
  disk_total_bytes?: number;
  /** The number of partitions that it leads. */
  leader_count: number;
  /** The node's id. */
  node_id: number;
  /** The number of partitions of which it has a replica. */
  replica_count: number;
  /** The size of its segments in bytes. Absent if it is unknown. */
  size_bytes?: number;
};

/** The program of a node, as of its last start. */
export type NodeVersions = {
  /** The highest cluster version that the program supports. */
  max_version: number;
  /** The lowest cluster version that the program supports. */
  min_version: number;
  /** The node's id. */
  node_id: number;
  /** The release of its program. */
  release: string;
};

/** An offset to commit. */
export type OffsetItem = {
  /** The offset that is committed now. If it is another one, nothing is changed: 409 `offset-changed`. */
  expected_next_offset?: number;
  /** The leader epoch of the last record that was read. */
  leader_epoch?: number;
  /** Any text, which `getGroup` returns. */
  metadata?: string;
  /** The offset of the next record to read. */
  next_offset: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** In a live stream, this stands for the key, value and headers of a record that does not fit into a message. */
export type OmittedRecord = {
  /** The size of the encoded record. */
  bytes: number;
  /** The path that returns the value (`fetchValue`). It is appended to the node's URL. */
  href: string;
};

/** An OpenAPI document. */
export type OpenApiDocument = unknown;

/** A partition of a topic. */
export type PartitionDetail = {
  /** The earliest offset. Absent until the leader has opened the partition. */
  earliest_offset?: number;
  /** The ids of the nodes whose replicas are in sync. */
  in_sync_replicas: Array<number>;
  /** Committed records can be read below this offset. If it is below `latest_offset`, an open transaction begins there. Absent if `latest_offset` is absent. */
  last_stable_offset?: number;
  /** The high watermark: all acknowledged records are below it. Absent until the leader has opened the partition, and while a new leader has too few replicas to know which records were acknowledged. */
  latest_offset?: number;
  /** The id of the leader, which accepts writes. Absent while there is no leader. */
  leader?: number;
  /** The partition's leader epoch. */
  leader_epoch: number;
  /** The partition's number, counted from 0. */
  partition: number;
  /** The offset after the last record that can be read. Markers and aborted records do not count. Absent if `latest_offset` is absent. */
  records_end?: number;
  /** The ids of the nodes with a replica, in order of preference. */
  replicas: Array<number>;
  /** The size of the partition's segments in bytes. Absent until the leader has opened the partition. */
  size_bytes?: number;
  /** `online`, `read-only` (after a failed write or sync) or `offline` (neither readable nor writable). Later versions may add states. */
  state: string;
};

/** A partition of a topic. */
export type PartitionName = {
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** A partition's offsets. */
export type PartitionOffsets = {
  /** The partition's earliest offset. */
  earliest_offset: number;
  /** Present and true while the leader does not know the end of the partition. `latest_offset`, `last_stable_offset` and `records_end` are then only lower bounds. */
  end_unknown?: boolean;
  /** The last stable offset: no transaction is open below it. */
  last_stable_offset: number;
  /** The high watermark: records below it are acknowledged. */
  latest_offset: number;
  /** The partition's leader epoch. */
  leader_epoch: number;
  /** The offset for `at` or `timestamp`. Absent without these parameters, and if no record matches. */
  offset?: number;
  /** The partition. */
  partition: number;
  /** The offset after the last record that can be read. Markers and aborted records do not count. */
  records_end: number;
  /** The timestamp of the record at `offset`, if there is one, in ms since 1970-01-01 UTC. */
  timestamp?: number;
};

/** A position in a partition. */
export type PartitionPosition = {
  /** The offset of the next record. */
  next_offset: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** Where to begin in a partition. At most one of `next_offset` and `at` is given; the default is `"at": "earliest"`. */
export type PartitionStart = {
  /** Begin at the `earliest` record, or at the end (`latest`), to get only new records. */
  at?: string;
  /** The offset of the next record. */
  next_offset?: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** The partition's earliest offset after a trim. */
export type PartitionTrimmed = {
  /** The earliest offset: `before_offset`, or the previous earliest offset if that is higher. */
  earliest_offset: number;
};

/** One name, or all names with a prefix. Exactly one field is given. No character has a special meaning. */
export type PatternDetail = {
  /** This name. */
  name?: string;
  /** All names that begin with this text. The empty text means all names. */
  prefix?: string;
};

/** A partition to leave out. */
export type PausedPartition = {
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** Some records of a queue. */
export type PeekedRecords = {
  /** The records. */
  records: Array<QueuedRecord>;
};

/** The change of one offset. */
export type PlannedOffset = {
  /** The committed offset before the reset. Absent if there was none. */
  expected_next_offset?: number;
  /** The offset after the reset. */
  next_offset: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** The request for new records. */
export type PollGroup = {
  /** Whether all records before the cursor are processed: the group then commits their offsets. */
  ack?: boolean;
  /** Only records whose key, value or header values contain this text, in any case. */
  contains?: string;
  /** The cursor of the member's last answer. */
  cursor: string;
  /** The shape of the values, as in `fetchRecords`. */
  encoding?: string;
  /** Only records for which this CEL expression is true, such as `value.total > 100`. */
  filter?: string;
  /** Only records with all of these headers, each given as `name:value`. */
  header?: Array<string>;
  /** Only records with this key. */
  key?: string;
  /** Only records whose key begins with this text. */
  key_prefix?: string;
  /** Maximum size of the records in the response, in bytes. The first record is returned even if it is larger. */
  max_bytes?: number;
  /** Maximum number of records. */
  max_records?: number;
  /** Maximum time to wait for records, in ms. The member counts as alive for this time and its session timeout. */
  max_wait_ms?: number;
  /** Partitions of which this poll returns no records. */
  paused?: Array<PausedPartition>;
  /** Offsets at which the member goes on, instead of those in the cursor. The committed offset does not move back. */
  seek?: Array<SeekPosition>;
  /** Whether the member sends heartbeats while it processes the records. If it dies then, others get its partitions after `session_timeout_ms`, and not only after `max_poll_interval_ms`. */
  sends_heartbeats?: boolean;
  /** Whether to leave out the records whose header `tg-expires-at` has passed. */
  skip_expired?: boolean;
};

/** Records for a member of a group. */
export type PollResponse = {
  /** The member's partitions. */
  assignment: Array<PartitionPosition>;
  /** The cursor for the next call. */
  cursor: string;
  /** With a filter: the number of records for which the expression had no result, for example because a field is missing. */
  filter_errors?: number;
  /** The epoch of the member's partitions. */
  member_epoch: number;
  /** The records, ordered by offset in each partition. Empty if none arrived in time. */
  records: Array<FetchedRecord>;
  /** Partitions whose offsets were not committed, or whose `seek` had no effect, because the member does not have them. */
  rejected: Array<PartitionName>;
  /** With a filter: the number of records that it has seen. */
  scanned_records?: number;
  /** The gaps: records that the group will not get, or that the log has lost. */
  skipped: Array<SkippedRecords>;
  /** With a filter: why the scan stopped. `limit`: the page is full. `end`: no record is left. `budget`: send the next request to go on. */
  stopped_by?: string;
};

/** The body of an error response (RFC 9457). Which optional fields are present depends on `code`. Later versions may add fields. */
export type Problem = {
  /** The value that exceeds the limit. */
  actual?: number;
  /** The assignor of the group (`inconsistent-assignor`). */
  assignor?: string;
  /** The stored batch's index in the request, counted from 0. */
  batch?: number;
  /** The code of the first failure (`partial-write`). */
  cause?: string;
  /** The failed checks of `/readyz`. */
  checks?: Array<string>;
  /** The error code, in kebab-case. Later versions may add codes. */
  code: string;
  /** The column in the line, counted from 1. */
  column?: number;
  /** Number of records that the stream, or a larger request, wrote before it failed. */
  committed_records?: number;
  /** The topic config. */
  config?: string;
  /** The producer's current epoch (`producer-fenced`). */
  current_epoch?: number;
  /** The cursor with which a member goes on after its transaction was refused (`offset-changed`). */
  cursor?: string;
  /** A description of this occurrence. */
  detail: string;
  /** The most similar existing name, if there is a similar one. */
  did_you_mean?: string;
  /** The differences between the existing topic or queue and the requested one (`topic-differs`, `queue-differs`). */
  differences?: Array<TopicDifference>;
  /** The partition's earliest offset (`offset-out-of-range`). */
  earliest_offset?: number;
  /** The error code of the Kafka REST proxy, on the paths of its API. */
  error_code?: number;
  /** The rules that the request breaks. */
  errors?: Array<ProblemItem>;
  /** The `expected_offset` of the request (`offset-mismatch`). */
  expected_offset?: number;
  /** The sequence that the partition expects next from the producer, or a transaction's next step (`sequence-gap`). */
  expected_seq?: number;
  /** The unknown field of the request. */
  field?: string;
  /** The request header. */
  header?: string;
  /** Whether more records may be written than `committed_records`. */
  in_doubt?: boolean;
  /** The record's index in the request, counted from 0. */
  index?: number;
  /** The path of the request. */
  instance: string;
  /** The last record that was written to each partition. */
  last?: Array<LastOffset>;
  /** The end of the partition: records below it can be read (`offset-out-of-range`). */
  latest_offset?: number;
  /** The id of the node that leads the partition (`not-leader`). */
  leader?: number;
  /** The limit that was exceeded. */
  limit?: number;
  /** The line in the request's body, counted from 1. For a stream, it is the first line that was not written. */
  line?: number;
  /** The partition's log end offset, which the next record gets (`offset-mismatch`). */
  log_end_offset?: number;
  /** The member that has the instance id (`instance-id-in-use`). */
  member_id?: string;
  /** The number of the group's members (`group-not-empty`). */
  members?: number;
  /** The same as `detail`, on the paths of the Kafka REST proxy's API. */
  message?: string;
  /** The committed offset (`offset-changed`). Absent if there is none. Where the reader of a cursor continues (`offset-out-of-range`). */
  next_offset?: number;
  /** The node's id. */
  node_id?: number;
  /** The offset. */
  offset?: number;
  /** The outcome for each record (`partial-write`), on the paths of the Kafka REST proxy's API. */
  offsets?: Array<KafkaRestOffset>;
  /** The operation for which the caller lacks the right. */
  operation?: string;
  /** The query parameter. */
  parameter?: string;
  /** The partition. */
  partition?: number;
  /** The topic's number of partitions. */
  partition_count?: number;
  /** JSON pointer to the field in the request, or to the part of a transaction. */
  pointer?: string;
  /** The quota that is used up: a field of `Rate`, `failed_logins` or `producer_ids`. */
  quota?: string;
  /** Why the offset has no records: `trimmed` or `future`, and for a cursor also `truncated`, `compacted` or `missing` (`offset-out-of-range`). What is wrong with the credential: `missing`, `invalid`, `expired` or `revoked` (`unauthenticated`). Why a transaction is aborted, as in `getTransaction` (`transaction-aborted`). */
  reason?: string;
  /** The sequence in the request (`sequence-gap`). */
  received_seq?: number;
  /** The offset after the partition's last record, without markers and aborted records (`offset-mismatch`). */
  records_end?: number;
  /** The request's id, as in the header `Request-Id` and in the node's log. */
  request_id: string;
  /** The requested offset (`offset-out-of-range`). */
  requested_offset?: number;
  /** The name of that resource, which need not exist. */
  resource?: string;
  /** The type of that operation's resource: `topic`, `group`, `transactional_id` or `cluster`. */
  resource_type?: string;
  /** The outcome for each record (`partial-write` of up to 10,000 records). */
  results?: Array<RecordOutcome>;
  /** The time until the quota admits a request, in ms. */
  retry_after_ms?: number;
  /** Whether the same request can succeed later. */
  retryable: boolean;
  /** Whether the failed request may have changed something: `none` or `possible`. */
  side_effects: string;
  /** The HTTP status. */
  status: number;
  /** The supported media types or content encodings. */
  supported?: Array<string>;
  /** Whether all failures are timeouts (`partial-write`). */
  timed_out?: boolean;
  /** A short title, the same for every occurrence of the code. */
  title: string;
  /** The topic. */
  topic?: string;
  /** The code as a URI. */
  type: string;
};

/** A rule that the request breaks. */
export type ProblemItem = {
  /** The rule's name, in kebab-case. */
  code: string;
  /** A description of this occurrence. */
  detail: string;
  /** The record's index in the request, counted from 0, if the rule concerns a record. */
  index?: number;
  /** JSON pointer to the value in the request. */
  pointer?: string;
};

/** A record to write, with exactly one of `value`, `text`, `base64` and `tombstone`. */
export type ProduceRecord = {
  /** The value, as base64. */
  base64?: string;
  /** Queues deliver the record after this time, in ms; at most the topic's `queue.hold.ms`. It becomes the header `tg-deliver-at`. Other readers get the record at once. */
  delay_ms?: number;
  /** In place of `delay_ms`: the due time, in ms since 1970-01-01 UTC. */
  deliver_at?: number;
  /** The headers, in order. A name can occur more than once. */
  headers?: Array<RecordHeader>;
  /** The key, as text. A record without this field has no key; an empty text is a key. */
  key?: string;
  /** The key, as base64, if it is not UTF-8. */
  key_base64?: string;
  /** The partition. If it is absent, the key determines the partition. */
  partition?: number;
  /** For queues with the order `priority`; by default 4. The highest goes first. It becomes `tg-priority`. */
  priority?: number;
  /** The value, as text. */
  text?: string;
  /** The timestamp, in ms since 1970-01-01 UTC. The default is the current time. */
  timestamp?: number;
  /** `true`: the record has no value, and compaction removes its key. */
  tombstone?: boolean;
  /** Queues deliver the record only for this time from its due time on, in ms. It becomes `tg-expires-at`. */
  ttl_ms?: number;
  /** The value: any JSON, including `null`. Its bytes are stored exactly as received. If `text`, `base64` or `tombstone` is present, `null` counts as absent. */
  value?: unknown;
};

/** The records to write. If one is invalid, none is written. */
export type ProduceRequest = {
  /** The records, at least one. */
  records: Array<ProduceRecord>;
};

/** The result of a produce. */
export type ProduceResponse = {
  /** The durability that the request waited for: `none`, `leader`, `replicated` or `fsync`. */
  durability: string;
  /** One result for each record, in the order of the request. Empty with `acks=none`. */
  results: Array<ProduceResult>;
};

/** The position of a written record. */
export type ProduceResult = {
  /** The record's offset. Absent for a duplicate whose offsets the partition no longer stores. */
  offset?: number;
  /** The record's partition. */
  partition: number;
  /** The record's timestamp, in ms since 1970-01-01 UTC. Absent without `offset`, and for a duplicate whose record was deleted. */
  timestamp?: number;
};

/** The result of one part of a transaction. */
export type ProducedPart = {
  /** One result for each record, in the order of the request. */
  results: Array<ProduceResult>;
  /** The topic. */
  topic: string;
};

/** A producer's id and epoch. */
export type Producer = {
  /** The epoch for the producer's requests: 0 without a name, at least 32768 with a name. */
  epoch: number;
  /** The producer's name, if it has one. */
  name?: string;
  /** The producer id, which stored batches contain. */
  producer_id: number;
};

/** A name that `bindProducer` has bound. */
export type ProducerName = {
  /** Its current epoch. */
  epoch: number;
  /** The name. */
  name: string;
  /** Its user; `User:ANONYMOUS` if it was bound without accounts. */
  principal: string;
};

/** A page of producer names. */
export type ProducerNamePage = {
  /** The names of this page. Those of one user are in alphabetical order. */
  items: Array<ProducerName>;
  /** The token for the next page; absent on the last page. */
  next_page_token?: string;
};

/** A partition whose replicas a plan changes. */
export type ProposedMove = {
  /** The replicas before the move. If the partition is being moved already, they are the target of that move. */
  from: Array<number>;
  /** The partition, counted from 0. */
  partition: number;
  /** The size of the leader's log, which each new replica copies. Absent if no leader answers. */
  size_bytes?: number;
  /** The replicas after the move, the preferred leader first. */
  to: Array<number>;
  /** The topic's name. */
  topic: string;
};

/** An endpoint to which the queue sends its records, signed as Standard Webhooks. It is always replaced as a whole, and needs `alter_configs` on the queue. */
export type PushRequest = {
  /** Maximum number of requests at a time. */
  concurrency?: number;
  /** `json`: the records as JSON. `raw`: the value of one record as it is. */
  format?: string;
  /** Maximum number of records in a request. */
  max_records?: number;
  /** The time for one request, in ms. */
  timeout_ms?: number;
  /** An `https` URL with a public address, or any in the cluster's `push.allowed.networks`. */
  url: string;
};

/** One request to an endpoint. */
export type PushResult = {
  /** How long it has taken, in ms. */
  duration_ms: number;
  /** Why there was no answer. */
  error?: string;
  /** Its `webhook-id`. */
  id: string;
  /** The number of its records. */
  records: number;
  /** The status of the answer. */
  status?: number;
  /** When it has begun, in ms since 1970-01-01 UTC. */
  time: number;
};

/** The settings of a user. A missing field stays as it is. */
export type PutUser = {
  /** Its groups. */
  groups?: Array<string>;
  /** Its password, 8 to 1,024 bytes. Setting it revokes the tokens and sessions that the old one has minted, but no key. */
  password?: string;
};

/** How long a record waits after a failure. */
export type QueueBackoff = {
  /** Each further failure multiplies the time by this. */
  factor: number;
  /** The time after the first failure, in ms. */
  first_ms: number;
  /** The longest time, in ms. */
  max_ms: number;
};

/** A queue. The fields up to `push` have the meanings of its request. */
export type QueueDetail = {
  backoff: QueueBackoff;
  /** The time of its creation, in ms since 1970-01-01 UTC. */
  created_at: number;
  /** True if its pushes and dead letters have stopped, because the credential that set them up has ended. */
  credential_ended?: boolean;
  /** The topic for its dead letters; empty if they are only counted. */
  dead_letter_topic: string;
  /** The expression that chooses its records. */
  filter?: string;
  /** The time that a worker has for a record, in ms. */
  lease_ms: number;
  /** The failures after which a record becomes a dead letter; -1 for no limit. */
  max_deliveries: number;
  /** The queue's name. */
  name: string;
  /** `count` or `dead_letter`. */
  on_expiry: string;
  /** `none`, `key` or `priority`. */
  order: string;
  /** Whether it delivers nothing. */
  paused: boolean;
  push?: QueuePush;
  /** The user whose rights its dead letters and pushes need. Absent without accounts, and unless the caller has `describe_configs` on the queue. */
  runs_as?: string;
  /** The secret that signs its pushes, in the response that has made it. It is never shown again. */
  signing_secret?: string;
  status?: QueueStatus;
  /** The topics that it reads, without those that the caller may not describe. */
  topics: Array<string>;
};

/** A key with open records, and the first of them. */
export type QueueKey = {
  /** What a worker has said last. */
  error?: string;
  /** How often that has failed. */
  failures: number;
  /** The start of the key. Bytes that are not UTF-8 are replaced. */
  key: string;
  /** The number of its open records. */
  records: number;
  /** The state of the first one. */
  state: string;
  /** The topic. */
  topic: string;
};

/** Consecutive offsets. */
export type QueueOffsetRange = {
  /** The one after the last. */
  end: number;
  /** The first one. */
  start: number;
};

/** Some queues. */
export type QueuePage = {
  /** The queues, by name. */
  items: Array<QueueDetail>;
  /** Absent on the last page. */
  next_page_token?: string;
};

/** Where a queue is in a partition. */
export type QueuePartitionPosition = {
  /** All records from this offset on are unread. */
  next_offset: number;
  /** The earlier offsets that are not finished, ascending. */
  open: Array<QueueOffsetRange>;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** The positions of a queue. */
export type QueuePositions = {
  /** One for each partition that the caller may describe, also for that of the dead letters. */
  positions: Array<QueuePartitionPosition>;
};

/** The endpoint of a queue. */
export type QueuePush = {
  /** Maximum number of requests at a time. */
  concurrency: number;
  /** `json` or `raw`. */
  format: string;
  /** Maximum number of records in a request. */
  max_records: number;
  /** The time for one request, in ms. */
  timeout_ms: number;
  /** The URL. Its path can contain a secret, so it is cut short unless the caller has `describe_configs`. */
  url: string;
};

/** In `getQueue`: how the pushes fare. It begins anew when the queue changes, or its coordinator moves. */
export type QueuePushStatus = {
  /** The last 100 requests, the newest first. */
  attempts: Array<PushResult>;
  /** Whether the endpoint is taken for down, so that it gets only probes. */
  breaker_open: boolean;
  /** The number of requests that may be under way. */
  window: number;
};

/** Where a queue goes on in a partition. */
export type QueueSeekPosition = {
  /** All records from this offset on are unread. */
  next_offset: number;
  /** The earlier offsets that are delivered too, ascending. */
  open?: Array<QueueSeekRange>;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** Consecutive offsets that are delivered. */
export type QueueSeekRange = {
  /** The one after the last. */
  end: number;
  /** The first one. */
  start: number;
};

/** The settings of a queue. A new queue needs `topics`. In a change, each field that is left out stays as it is. */
export type QueueSettingsRequest = {
  backoff?: BackoffRequest;
  /** The topic for its dead letters, which is created if it is missing; by default `<queue>.dlq`. With an empty text, dead records are only counted. */
  dead_letter_topic?: string;
  /** Only records for which this CEL expression is true, such as `value.total > 100`. It cannot be changed. */
  filter?: string;
  /** Where it begins in the topics that are added: `earliest` or `latest`. */
  from?: string;
  /** In place of `from`: at the first record with at least this timestamp, in ms since 1970-01-01 UTC. */
  from_timestamp?: number;
  /** The time that a worker has for a record, in ms. */
  lease_ms?: number;
  /** After so many failures, a record becomes a dead letter. With -1 it is tried for ever. */
  max_deliveries?: number;
  /** What becomes of expired records: `count`, or `dead_letter`. */
  on_expiry?: string;
  /** `none`; `key`: the records of a key one after the other; `priority`: the highest first. It cannot be changed. */
  order?: string;
  /** A paused queue reads and delivers no records. Leases go on, and can be settled. */
  paused?: boolean;
  push?: PushRequest;
  /** The user whose rights its dead letters and pushes need, such as `User:shop`. Another user than the caller needs `alter` on the cluster. It is not compared with an existing queue. */
  runs_as?: string;
  /** The topics that it reads. The open records of a topic that is taken out are skipped. */
  topics?: Array<string>;
};

/** One part of the state of a queue. */
export type QueueSnapshotPart = {
  /** Opaque text for `importQueue`, of at most 512 KiB. */
  data: string;
  /** The number of parts of the snapshot. */
  part_count: number;
  /** Identifies the snapshot in the requests for its other parts. */
  snapshot_id: number;
  /** In part 0, the partitions of the snapshot that the caller may describe. */
  sources: Array<QueueSnapshotSource>;
};

/** A partition in the snapshot of a queue. */
export type QueueSnapshotSource = {
  /** Whether the queue writes its dead letters to this partition, or has done so earlier. */
  dead_letters: boolean;
  /** The lowest offset that is open or unread. It is missing if there is none. */
  first_unfinished_offset?: number;
  /** Identifies the partition in the snapshot. */
  index: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** Why a part of a queue's work has stopped. */
export type QueueStall = {
  /** `limit`, `state`, `scan`, `dead-letters` or `push`. */
  cause: string;
  /** A sentence. */
  detail: string;
};

/** How far a queue is. It is absent after a change, and in a list if the coordinator has not answered. */
export type QueueStatus = {
  /** The dead letters that are neither redriven nor discarded. */
  dead: number;
  /** The records whose dead letters are being written. */
  dead_lettering: number;
  /** The records that workers have. */
  leased: number;
  /** In `getQueue`: the keys with the most open records. Empty unless the caller may receive records. */
  longest_keys?: Array<QueueKey>;
  /** The age of the next ready record in seconds, by its timestamp or its due time. Absent if none is ready. */
  oldest_ready_seconds?: number;
  push?: QueuePushStatus;
  /** The records that a worker can get now: with the order `key`, one for each free key. */
  ready: number;
  /** The number of Kafka's share consumers. */
  share_consumers: number;
  /** What has stopped. No record is dropped for it. */
  stalls: Array<QueueStall>;
  /** The records that wait for their due time or their backoff. */
  delayed: number;
  totals: QueueTotals;
  /** The offsets that it has not read yet, also those that its filter will leave out. */
  unread: number;
  /** The records behind another one of their key. */
  blocked: number;
  /** The receives that wait for a record. */
  waiting_workers: number;
};

/** The records that have ended since the queue was created. */
export type QueueTotals = {
  /** A worker has done them. */
  acknowledged: number;
  /** Compaction has removed them before their delivery. */
  compacted: number;
  /** They have become dead letters. */
  dead: number;
  /** They have expired. */
  expired: number;
  /** Their topic has deleted them before they were finished. A dead letter reports each range. */
  lost: number;
  /** They were open at a seek. */
  skipped: number;
};

/** A record of a queue, with exactly one of `value`, `text`, `base64`, `tombstone` and, on a socket, `omitted`. A dead letter appears with the topic, partition, offset, timestamp and id of its original. */
export type QueuedRecord = {
  /** The value, as base64. */
  base64?: string;
  /** In a look at dead letters: its offset in the dead-letter topic, for a redrive or a discard. */
  dead_letter_offset?: number;
  /** In a delivery: one more than the record's failures. */
  delivery?: number;
  /** In a look at timed records: the end of its delay or backoff, in ms since 1970-01-01 UTC. */
  due_at?: number;
  /** In a look at open records: what a worker has said last. */
  error?: string;
  /** In a look at open records: how often it has failed. */
  failures?: number;
  /** The headers, in order. */
  headers?: Array<FetchedHeader>;
  /** The same in each delivery of the record by this queue. A worker can recognise a repeated delivery by it. */
  id: string;
  /** The key, as text. */
  key?: string;
  /** The key, as base64, if it is not UTF-8. */
  key_base64?: string;
  /** The record's offset. */
  offset: number;
  omitted?: OmittedRecord;
  /** The record's partition. */
  partition: number;
  /** In a delivery: what the worker answers with, through any node. */
  receipt?: string;
  /** In a look: `ready`, `blocked`, `delayed`, `leased`, `dead_lettering` or `dead`. */
  state?: string;
  /** The value, as text. */
  text?: string;
  /** The timestamp, in ms since 1970-01-01 UTC. */
  timestamp: number;
  /** `true`: the record has no value. */
  tombstone?: boolean;
  /** The record's topic. */
  topic: string;
  /** The value, if it is JSON: exactly the bytes that were produced. */
  value?: unknown;
  /** In a look at leased records: the name of its worker. */
  worker?: string;
};

/** The metadata quorum, as one node sees it. */
export type QuorumDetail = {
  /** The active controller. Absent if this node has not heard from it recently, or is a leader that no majority answers. */
  controller?: number;
  /** The voters and the learners, ordered by id. */
  members: Array<QuorumMember>;
  /** The size of a snapshot of the metadata, in bytes. */
  metadata_bytes: number;
  /** A hash of all metadata. Nodes with the same `metadata_version` have the same hash. */
  metadata_hash: string;
  /** The index of the last metadata log entry that this node has applied. */
  metadata_version: number;
  /** The node that answers. */
  node_id: number;
  /** Its role: `leader`, `follower`, `candidate`, `learner` or `stopped`. */
  role: string;
  /** The Raft term. It rises with each election. */
  term: number;
};

/** A member of the metadata quorum. */
export type QuorumMember = {
  /** The last metadata log entry that it is known to have. Only the leader knows this. */
  matched_version?: number;
  /** The node's id. */
  node_id: number;
  /** Its address for other nodes, if it has a peer listener. */
  peer_address?: string;
  /** Whether it votes. A learner only receives the metadata. */
  voter: boolean;
};

/** The limits of a user, for all its credentials together. */
export type Quota = {
  /** `User:NAME`, or `User:*` for each user that has no quota of its own and is no super user. */
  principal: string;
  rate: Rate;
};

/** The limits of a user. */
export type QuotaDetail = {
  /** `User:NAME`, or `User:*` for the default. */
  principal: string;
  rate: RateDetail;
};

/** All quotas, ordered by principal. */
export type QuotaList = {
  /** The quotas. */
  items: Array<QuotaDetail>;
};

/** Limits on each node. A missing field is no limit. Each rate allows a burst of one second. */
export type Rate = {
  /** Bytes of request bodies in a second. */
  bytes_in_per_second?: number;
  /** Bytes of response bodies in a second. */
  bytes_out_per_second?: number;
  /** Requests, streams and sockets at a time. */
  in_flight?: number;
  /** Requests in a second. A frame that produces, subscribes, joins, seeks or is part of a transaction counts. */
  requests_per_second?: number;
};

/** Limits on each node. A missing field is no limit. Each rate allows a burst of one second. */
export type RateDetail = {
  /** Bytes of request bodies in a second. */
  bytes_in_per_second?: number;
  /** Bytes of response bodies in a second. */
  bytes_out_per_second?: number;
  /** Requests, streams and sockets at a time. */
  in_flight?: number;
  /** Requests in a second. A frame that produces, subscribes, joins, seeks or is part of a transaction counts. */
  requests_per_second?: number;
};

/** A reassignment and its progress. */
export type ReassignmentDetail = {
  /** The partitions that are still being moved. */
  moving: Array<MovingPartition>;
  /** The number of partitions in the request. */
  partition_count: number;
  /** The reassignment's id. */
  reassignment_id: number;
  /** `running`, `completed` or `cancelled`. */
  state: string;
  /** The limit for copying, if there is one. */
  throttle_bytes_per_second?: number;
};

/** What a plan is to achieve. */
export type ReassignmentGoal = {
  /** Partitions with fewer replicas get this number. All others keep their number. */
  min_replication_factor?: number;
  /** The ids of the brokers that get the replicas. The default is all brokers that are online and not drained. */
  nodes?: Array<number>;
  /** The topics to spread. Each needs the right `describe`. The default is all topics that the caller may describe, internal ones included. */
  topics?: Array<string>;
};

/** Reassignments. */
export type ReassignmentList = {
  /** The reassignments, ordered by id. */
  items: Array<ReassignmentDetail>;
};

/** The moves that achieve a goal. */
export type ReassignmentPlan = {
  /** The partitions whose replicas would change, if only in their order. Topics are ordered as in the request, or else by name. */
  partitions: Array<ProposedMove>;
};

/** A worker's request for records. The body can be left out. */
export type ReceiveRecords = {
  /** Receipts to acknowledge first. This saves a request and a write. */
  ack?: Array<string>;
  /** The shape of the values, as in `fetchRecords`. */
  encoding?: string;
  /** The length of the lease in ms, in place of the queue's. */
  lease_ms?: number;
  /** Maximum size of their keys, values and headers, in bytes. The first record is returned even if it is larger. */
  max_bytes?: number;
  /** Maximum number of records. */
  max_records?: number;
  /** Maximum time to wait for a record, in ms. */
  max_wait_ms?: number;
  /** With the order `key`: maximum number of records of one key. They have to be settled in their order. */
  per_key?: number;
  /** The worker's name, which operators see with its records. */
  worker?: string;
};

/** Records under one lease. */
export type ReceivedRecords = {
  /** The length of their lease, in ms. */
  lease_ms: number;
  /** The records; none if none was ready in time. Those of a key are in their order. */
  records: Array<QueuedRecord>;
  /** One for each receipt of `ack`. */
  results: Array<AckResult>;
};

/** A header of a record. If `value` and `base64` are absent, the header has no value. */
export type RecordHeader = {
  /** The value, as base64, if it is not UTF-8. */
  base64?: string;
  /** The header's name. */
  name: string;
  /** The value, as text. */
  value?: string;
};

/** The outcome for a record of a partly written request. */
export type RecordOutcome = {
  /** The record's index in the request, counted from 0. */
  index: number;
  /** The record's offset, if `state` is `committed`. */
  offset?: number;
  /** The record's partition. */
  partition: number;
  /** `committed`, `not_written`, or `unknown`. */
  state: string;
};

/** A record that can never succeed. */
export type RejectItem = {
  /** The reason. The dead letter has the first 128 bytes. */
  error?: string;
  /** The receipt of the delivery. */
  receipt: string;
};

/** The records that a partition lacks between its start and its end. */
export type RemovedRecords = {
  /** Records that were deleted before a backup has copied them, ascending. */
  holes: Array<HistoryHole>;
  /** The partition. */
  partition: number;
  /** The offset after the last tombstone that compaction has removed. */
  tombstone_horizon: number;
};

/** The node that replaces a lost one. */
export type ReplaceNode = {
  /** The address of its peer listener, as `host:port`. By default that of the lost node. */
  peer_address?: string;
};

/** Where a group continues: exactly one of `at`, `offset`, `timestamp`, `tail` and `shift_by`. An offset outside a partition becomes the partition's nearest end. */
export type ResetOffsets = {
  /** At the `earliest` record, or at the end (`latest`). */
  at?: string;
  /** Whether to return only the plan. */
  dry_run?: boolean;
  /** At this offset. */
  offset?: number;
  /** This number of offsets later; earlier if it is negative. */
  shift_by?: number;
  /** This number of records before the end. */
  tail?: number;
  /** At the first record with at least this timestamp, in ms since 1970-01-01 UTC; at the end if there is none. */
  timestamp?: number;
  /** The topics. The default is all topics for which the group has offsets. */
  topics?: Array<string>;
};

/** The offsets of a group before and after a reset. */
export type ResetPlan = {
  /** Whether the new offsets are committed. */
  applied: boolean;
  /** The changes. `commitOffsets` accepts this list. */
  offsets: Array<PlannedOffset>;
};

/** What has stopped together with a credential. */
export type Revocation = {
  /** The transactions that were open, and are aborted. Absent if a coordinator has not answered in time; its transactions are aborted all the same. */
  aborted_transactions?: Array<string>;
  /** The queues whose pushes and dead letters wait until a caller sets `push` or `dead_letter_topic` again. */
  stalled_queues: Array<string>;
};

/** What a token is limited to. It may do only what the ACLs of its principal allow as well. */
export type ScopeDetail = {
  /** Operations, as in ACLs. Each implies `describe`. */
  actions: Array<string>;
  /** Whether the actions apply to the cluster. */
  cluster?: boolean;
  /** The token reads only records for which this CEL expression is true. */
  filter?: string;
  /** The groups; by default none. */
  groups?: Array<PatternDetail>;
  /** The topics; by default none. */
  topics?: Array<PatternDetail>;
  /** The transactional ids; by default none. */
  transactional_ids?: Array<PatternDetail>;
  writes?: WritesDetail;
};

/** Matching records, and the progress of the search. */
export type SearchPage = {
  /** The number of those for which `filter` had no result. They do not match. */
  filter_errors: number;
  /** The partition of `key`. Present with `key_partition_only`. */
  key_partition?: number;
  /** The offsets that are not searched yet. Empty at the `end`. */
  ranges: Array<UnsearchedRange>;
  /** The records. Those of a partition are ordered by offset. The partitions are merged by timestamp. */
  records: Array<FetchedRecord>;
  /** The number of records that this answer covers, matching or not. */
  scanned_records: number;
  /** `end` if all offsets are searched, `limit` if the answer is full, or `budget` if its time is over. */
  stopped_by: string;
};

/** The offsets to search in a partition. */
export type SearchRange = {
  /** The first offset. The default is the earliest. */
  from_offset?: number;
  /** The partition. */
  partition: number;
  /** The offset after the last one. The default is the end of the readable records. */
  to_offset?: number;
};

/** What to search for. All given conditions must hold. */
export type SearchTopic = {
  /** Only records whose key, value or header values contain this text, in any case. */
  contains?: string;
  /** The shape of the values, as in `fetchRecords`. */
  encoding?: string;
  /** Only records for which this CEL expression is true, such as `value.total > 100`. */
  filter?: string;
  /** Only records with at least this timestamp, in ms since 1970-01-01 UTC. */
  from_timestamp?: number;
  /** Only records with all of these headers, each given as `name:value`. */
  header?: Array<string>;
  /** `read_committed` (the default) or `read_uncommitted`, as in `fetchRecords`. */
  isolation?: string;
  /** Only records with this key. */
  key?: string;
  /** Whether only the partition that the node chooses for `key` is searched. The search then misses records whose producer chose the partition, and records from before partitions were added. */
  key_partition_only?: boolean;
  /** Only records whose key begins with this text. */
  key_prefix?: string;
  /** A record whose key, value and headers are larger is returned as `omitted`. The default is no limit. */
  max_record_bytes?: number;
  /** Maximum number of records in the answer. It also ends after 4 MiB. */
  max_records?: number;
  /** Which records come first: the `oldest` (the default) or the `newest`. */
  order?: string;
  /** The partitions and their offsets. The default is all. To continue a search, send the `ranges` of its last answer. */
  ranges?: Array<SearchRange>;
  /** Whether to leave out the records whose header `tg-expires-at` has passed. */
  skip_expired?: boolean;
  /** Only records with a timestamp before this one. */
  to_timestamp?: number;
};

/** Where a member goes on in a partition. */
export type SeekPosition = {
  /** The offset of the next record. */
  next_offset: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** Where a queue goes on: exactly one of `to`, `timestamp` and `positions`. */
export type SeekQueue = {
  /** In these partitions, as `getQueuePositions` returns them. Finished dead letters are discarded. */
  positions?: Array<QueueSeekPosition>;
  /** At the first record with at least this timestamp, in ms since 1970-01-01 UTC. */
  timestamp?: number;
  /** `earliest` or `latest`. */
  to?: string;
  /** With `to` or `timestamp`: only in this topic. */
  topic?: string;
};

/** What has become of delivered records. The verdicts are taken in the order of these fields. */
export type SettleRecords = {
  /** The receipts of records that are done. */
  ack?: Array<string>;
  /** Records that need more time. Their leases run from now on. */
  extend?: Array<ExtendItem>;
  /** Records that have failed. They return after their backoff, or become dead letters. */
  nack?: Array<NackItem>;
  /** Records that can never succeed. They become dead letters at once. */
  reject?: Array<RejectItem>;
  /** The receipts of records that were not touched. They return at once, without a failure. */
  release?: Array<string>;
};

/** The results of verdicts. */
export type SettledRecords = {
  /** One for each verdict, in the order in which they were taken. */
  results: Array<AckResult>;
};

/** The ways to sign in, besides a token. */
export type SignInMethods = {
  /** Whether any user has a password. */
  password: boolean;
  /** The OpenID providers that have `auth.jwt.<name>.console.client.id`. */
  providers: Array<SignInProvider>;
};

/** An OpenID provider. A page gets an access token there with an authorization code and PKCE (RFC 7636), and sends it to `createSession`. */
export type SignInProvider = {
  /** The id of the console at the provider. */
  client_id: string;
  /** Its issuer, which is the base URL of OpenID discovery. */
  issuer: string;
  /** Its name in the configuration. */
  name: string;
  /** The scopes to ask for, separated by spaces. */
  scope: string;
};

/** A new secret. */
export type SigningSecret = {
  /** The secret that signs the queue's pushes. It is never shown again. */
  signing_secret: string;
};

/** A change of a partition that concerns the group. */
export type SkippedRecords = {
  /** The offset that was next. */
  from_offset: number;
  /** The partition. */
  partition: number;
  /** `retention`: the records between were deleted unread. `truncation`: the log has lost records that the group has read, and the group goes back. `compaction`: later tombstones were removed unread, and both offsets are equal. Later versions may add reasons. */
  reason: string;
  /** The offset at which the group goes on. */
  to_offset: number;
  /** The topic. */
  topic: string;
};

/** A written step. No reader gets its records before the commit. */
export type StepWritten = {
  /** The result of each part. */
  produced: Array<ProducedPart>;
};

/** The result of a stream. */
export type StreamResponse = {
  /** Number of written records. */
  committed_records: number;
  /** The last record that the stream wrote to each partition. */
  last: Array<LastOffset>;
};

/** A ticket. */
export type Ticket = {
  /** The latest time for a request, in ms since 1970-01-01 UTC. */
  expires_at: number;
  /** The value for the query parameter `ticket`. */
  ticket: string;
};

/** A token or an API key. */
export type TokenDetail = {
  /** Whether it may mint tokens. */
  can_mint: boolean;
  /** The time of its creation, in ms since 1970-01-01 UTC. */
  created_at: number;
  /** Its end, in ms since 1970-01-01 UTC; absent if it has none. */
  expires_at?: number;
  /** Its public name. */
  id: string;
  /** `key`, `token`, or `ticket` for a reusable ticket. The name of a ticket is its path. */
  kind: string;
  /** Its label. */
  name?: string;
  /** The id of the key or token that has minted it. */
  parent_id?: string;
  /** Its user. */
  principal: string;
  rate?: RateDetail;
  scope?: ScopeDetail;
  /** The secret. Only the response that makes it has this field; the cluster stores a hash. */
  token?: string;
};

/** A page of tokens and keys, ordered by id. */
export type TokenPage = {
  /** The tokens of this page. */
  items: Array<TokenDetail>;
  /** The token for the next page; absent on the last page. */
  next_page_token?: string;
};

/** What a token is limited to. It may do only what the ACLs of its principal allow as well. */
export type TokenScope = {
  /** Operations, as in ACLs. Each implies `describe`. */
  actions: Array<string>;
  /** Whether the actions apply to the cluster. */
  cluster?: boolean;
  /** The token reads only records for which this CEL expression is true, such as `headers.to == "ann"`. */
  filter?: string;
  /** The groups; by default none. */
  groups?: Array<NameOrPrefix>;
  /** The topics; by default none. */
  topics?: Array<NameOrPrefix>;
  /** The transactional ids; by default none. */
  transactional_ids?: Array<NameOrPrefix>;
  writes?: TokenWrites;
};

/** What each record that a token writes must have. */
export type TokenWrites = {
  /** Up to 8 headers that the node adds. A record that has one of these names, in any case, is refused. Names and values have up to 255 characters. */
  headers?: { [name: string]: string };
  /** The key. A record without a key gets it; one with another key is refused. */
  key?: string;
  /** In place of `key`: the text with which each key begins. */
  key_prefix?: string;
};

/** A topic, its partitions and all its configs. */
export type TopicDetail = {
  /** All configs, by name. */
  config: { [name: string]: ConfigValue };
  /** Faults of the topic's partitions and of the disk. */
  health: Health;
  /** Whether the topic is for Tidegate's internal use. */
  internal: boolean;
  /** The topic's name. */
  name: string;
  /** The user in whose share the topic counts. Absent if it has none, or if the caller may not describe the cluster. */
  owner?: string;
  /** The partitions, ordered by number. */
  partitions: Array<PartitionDetail>;
  /** Number of replicas of each partition. */
  replication_factor: number;
  /** `true` until a restore of the topic has finished, else absent. */
  restoring?: boolean;
  /** The topic's id. A topic that is deleted and created again gets a new id. A restore keeps the id, unless another topic has it. */
  topic_id: string;
};

/** A difference between an existing topic and the requested one. */
export type TopicDifference = {
  /** The topic's value. */
  actual: string;
  /** JSON pointer to the value in the request. */
  pointer: string;
  /** The requested value. */
  wanted: string;
};

/** What the records of a topic do not show of its past. */
export type TopicHistory = {
  /** The topic's own log, then those from which it was restored. */
  logs: Array<HistoryLog>;
  /** The partitions that lack records. */
  removed: Array<RemovedRecords>;
};

/** A page of topics, ordered by name. */
export type TopicPage = {
  /** The topics of this page. */
  items: Array<TopicSummary>;
  /** The token for the next page. Absent on the last page. */
  next_page_token?: string;
};

/** A topic with its numbers. Partitions that are offline count as empty. */
export type TopicStatsItem = {
  /** The number of groups with offsets in the topic, at the last sample. */
  group_count: number;
  /** Whether the topic is for Tidegate's internal use. */
  internal: boolean;
  /** The lag of the group that is furthest behind in the topic, at the last sample. */
  lag_records: number;
  /** The topic's name. */
  name: string;
  /** Number of partitions. */
  partition_count: number;
  /** The mean of the last 30 s. */
  rates: TrafficRates;
  /** The number of offsets from the earliest to the latest. A compacted topic has fewer records. */
  records: number;
  /** The size of the segments in bytes. */
  size_bytes: number;
  /** Number of partitions with fewer in-sync replicas than replicas. */
  under_replicated_partitions: number;
  /** Number of partitions that are read-only or offline. */
  unwritable_partitions: number;
};

/** A page of topics with their numbers. */
export type TopicStatsPage = {
  /** The topics of this page. */
  items: Array<TopicStatsItem>;
  /** The number of matching topics in all pages. */
  total: number;
};

/** A topic in a list. */
export type TopicSummary = {
  /** Whether the topic is for Tidegate's internal use. */
  internal: boolean;
  /** The topic's name. */
  name: string;
  /** Number of partitions. */
  partition_count: number;
  /** Number of replicas of each partition. */
  replication_factor: number;
};

/** The rates of the last hour, or since the node's start. */
export type TrafficHistory = {
  /** The mean of the last 30 s. */
  current: TrafficRates;
  /** The time between two samples in ms. */
  interval_ms: number;
  /** The samples, oldest first. While more than 1,000 topics are in use, the less busy ones have only recent samples. */
  samples: Array<TrafficRates>;
};

/** Records and stored bytes per second. */
export type TrafficRates = {
  /** Bytes that were written. */
  bytes_in: number;
  /** Bytes that were sent to readers. */
  bytes_out: number;
  /** Records that were written. */
  records_in: number;
  /** Records that were sent to readers. */
  records_out: number;
  /** The end of the sample, in ms since 1970-01-01 UTC. Absent in a mean. */
  timestamp?: number;
};

/** An aborted transaction. */
export type TransactionAborted = {
  /** Why it is aborted, as in `getTransaction`. It may have been aborted before the request. */
  reason: string;
  /** `aborted`. */
  state: string;
  /** The transaction's id. */
  transaction_id: string;
};

/** An open transaction. */
export type TransactionBegun = {
  /** Its deadline, in ms since 1970-01-01 UTC. */
  expires_at: number;
  /** The transaction's id. */
  transaction_id: string;
};

/** A committed transaction. */
export type TransactionCommitted = {
  /** The weakest durability of the topics: `replicated` or `fsync`. */
  durability: string;
  /** The result of each part of an `execute`. Empty for a long transaction, and for a repeated request whose results are no longer in memory. */
  produced: Array<ProducedPart>;
  /** `committed`. */
  state: string;
  /** The transaction's id. */
  transaction_id: string;
  /** Whether every later read has the records and the offsets. Otherwise they appear later, for example after an older transaction has ended. */
  visible: boolean;
};

/** A transaction. One that has ended has no partitions and no groups. */
export type TransactionDetail = {
  /** The time since its begin, in ms. */
  age_ms: number;
  /** The time of its begin, in ms since 1970-01-01 UTC. */
  begun_at: number;
  /** The user that has begun it. Absent on a node without accounts. */
  caller?: string;
  /** Its deadline while it is open, in ms since 1970-01-01 UTC. */
  expires_at?: number;
  /** The groups whose offsets it commits, as far as the caller may describe them. */
  groups: Array<string>;
  /** The partitions that it writes, as far as the caller may describe their topics. */
  partitions: Array<TransactionPartition>;
  /** Why it is aborted: `requested`, `timeout`, `fenced`, `step_failed`, `administrator`, `revoked` or `coordinator_changed`. */
  reason?: string;
  /** `open`, `committed` or `aborted`; `committing` or `aborting` until all partitions know the decision. */
  state: string;
  /** The number of its written steps. */
  steps: number;
  /** Its id. */
  transaction_id: string;
  /** The name under which it runs. */
  transactional_id?: string;
};

/** How far a transaction moves a consumer group. A member sends `id`, `member_id` and both cursors. For a group without members, the fields are `id` and `offsets`. */
export type TransactionGroup = {
  /** The cursor after the processed records. */
  cursor?: string;
  /** The cursor before the processed records. If the group is past it, the answer is 409 `offset-changed`. */
  from_cursor?: string;
  /** The group's name. */
  id?: string;
  /** The member's name. */
  member_id?: string;
  /** The offsets. For `expected_next_offset`, a missing offset counts as 0. */
  offsets?: Array<OffsetItem>;
  /** On a socket, in place of `id` and `member_id`: the subscription of a `join`. The commit counts as its `ack`. */
  sub?: number;
};

/** A page of transactions. */
export type TransactionPage = {
  /** The transactions, the oldest first. */
  items: Array<TransactionDetail>;
  /** The `page_token` of the next page. Absent on the last page. */
  next_page_token?: string;
};

/** The records of a transaction for one topic. Several parts can have the same topic. */
export type TransactionPart = {
  /** A condition: the partition has reached this offset, and has no record at or after it. Markers and aborted records do not count. Otherwise the answer is 409 `offset-mismatch`. */
  expected_offset?: number;
  /** The partition of all records. It is required with `expected_offset`. */
  partition?: number;
  /** The records, at least one. */
  records: Array<ProduceRecord>;
  /** The topic. */
  topic: string;
};

/** A partition that a transaction writes. */
export type TransactionPartition = {
  /** The offset of the transaction's first record, where readers wait. Absent until that is written. */
  first_offset?: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** The records of a queue that a transaction acknowledges. Each must be under its lease, which lasts until the transaction ends. Otherwise the answer is 409 `lease-over` or `lease-lost`, also to a repetition without a key. */
export type TransactionQueue = {
  /** The receipts. Those of a key are in their order. */
  ack: Array<string>;
  /** The queue's name. */
  name: string;
};

/** The new holder of a name. `beginTransaction` and `executeTransaction` take both fields. */
export type TransactionalIdClaimed = {
  /** The holder's epoch. It is above all earlier ones. */
  epoch: number;
  /** The name. */
  transactional_id: string;
};

/** The records to delete. */
export type TrimPartition = {
  /** Records below this offset are deleted. It can be at most the high watermark. */
  before_offset: number;
};

/** The offsets of a partition that are not searched yet. */
export type UnsearchedRange = {
  /** The first offset. */
  from_offset: number;
  /** The partition. */
  partition: number;
  /** The offset after the last one. */
  to_offset: number;
};

/** The cluster version, and the versions of the nodes. */
export type UpgradePlan = {
  /** The version of the formats that the nodes write. */
  cluster_version: number;
  /** The nodes, ordered by id. */
  nodes: Array<NodeVersions>;
  /** The highest version that all nodes support. */
  target_version: number;
};

/** What one user holds of one pool. */
export type UsageItem = {
  /** What it may hold now. The limit falls when others take from the pool, so it can be below `used`. */
  limit: number;
  /** The pool; its name ends with its unit. Of the cluster: `producer_names`, `token_bytes`. Of the coordinator or node on which the user is nearest to its limit: `group_bytes`, `replicas`. Of the node that answers: the limits that the metric `tidegate_limit_used` lists, such as `request_bytes`, `response_bytes` and `push_connections`. Later versions may add pools. */
  resource: string;
  /** The user. `User:ANONYMOUS` has what was stored without an owner. */
  principal: string;
  /** What the user holds. */
  used: number;
};

/** What users hold. */
export type UsageList = {
  /** The items that are nearest to their limit, the nearest first. */
  items: Array<UsageItem>;
};

/** A user that the cluster knows itself. Users of identity providers and of certificates need no entry. */
export type UserDetail = {
  /** The time of its creation, in ms since 1970-01-01 UTC. */
  created_at: number;
  /** Its groups. In ACLs they are `Group:NAME`. */
  groups: Array<string>;
  /** Whether it can sign in with a password. */
  has_password: boolean;
  /** Its name. */
  name: string;
  /** Its name in ACLs and quotas. */
  principal: string;
};

/** A page of users, ordered by name. */
export type UserPage = {
  /** The users of this page. */
  items: Array<UserDetail>;
  /** The token for the next page; absent on the last page. */
  next_page_token?: string;
};

/** What a verdict has done. */
export type AckResult = {
  /** Only `ok` has changed something. `finished`: the record has ended, as after a repeated `ack`. `lease-over`: the record is delivered again. `lease-lost`: another worker has got it, or it becomes a dead letter. `out-of-order`: an earlier record of its key is open. `in-transaction`: an open transaction acknowledges it. `invalid-receipt`. */
  outcome: string;
  /** The receipt. */
  receipt: string;
};

/** The replicas that a partition is to have. */
export type WantedReplicas = {
  /** The partition, counted from 0. */
  partition: number;
  /** The ids of the nodes, the preferred leader first. */
  replicas: Array<number>;
  /** The topic's name. */
  topic: string;
};

/** A step of a long transaction. It has records, a group, a queue, or several of these. */
export type WriteStep = {
  group?: TransactionGroup;
  /** The records, in parts. All parts together have the limits of one produce, and at most 1,000 partitions. */
  produce?: Array<TransactionPart>;
  queue?: TransactionQueue;
};

/** What each record that a token writes must have. */
export type WritesDetail = {
  /** The headers that the node adds. */
  headers?: { [name: string]: string };
  /** The key. */
  key?: string;
  /** The text with which each key begins. */
  key_prefix?: string;
};
