// The JSON objects of the API. Generated from openapi.json by sdk/generate.py. Do not edit it: run `make openapi`.

/** A node that has joined the cluster. */
export type AcceptedNode = {
  /** The node's id. */
  node_id: number;
};

/** A consistent snapshot of all accounts (users, keys, tokens, ACLs and quotas), for a backup. */
export type AccountExport = {
  /** Users, keys, tokens, ACLs and quotas, as opaque strings. They contain password hashes, so store them encrypted. */
  entries: Array<string>;
  /** A unique id for this export. */
  export_id: string;
};

/**
 * A request to restore accounts from a backup. It carries all of an account export's `entries`, or a consecutive
 * range of them.
 */
export type AccountImport = {
  /** The exported account entries (users, keys, tokens, ACLs and quotas) in their original order, at most 1 MiB. */
  entries: Array<string>;
  /** The `export_id` of the account export that is being imported. */
  export_id: string;
  /** The position of this request's first account entry in the export's `entries`, counted from 0. */
  first: number;
  /** Whether this request carries the last entries of the account export. */
  last: boolean;
};

/** The result of one acknowledgement. */
export type AckResult = {
  /**
   * `ok`: the acknowledgement was applied. All other outcomes change nothing. `finished`: the record was already
   * finished, for example by an earlier `ack`. `lease-over`: the lease has ended and the record will be
   * redelivered. `lease-lost`: another worker has received the record, or it is being dead-lettered.
   * `out-of-order`: an earlier record with the same key is unfinished. `in-transaction`: an open transaction is
   * acknowledging the record. `invalid-receipt`: the receipt is not valid.
   */
  outcome: string;
  /** The receipt from the request, which identifies the delivery that this result is for. */
  receipt: string;
};

/** An access control rule. An operation is allowed if an ACL allows it and none denies it. */
export type Acl = {
  /** The IP address from which the client connects, or `*` (the default) for all. */
  host?: string;
  /** The resource name or prefix. The literal `*` matches all names. Not required for the cluster. */
  name?: string;
  /**
   * The operation that the ACL allows or denies. Allowing any operation also allows `describe`. Groups support
   * `read`, `delete`, `describe`, `alter_configs` and `describe_configs`. The cluster supports `alter`, `describe`,
   * `alter_configs` and `describe_configs`. Transactional ids support `write` and `describe`.
   */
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

/** The ACLs that a request changed. */
export type AclChanges = {
  /** The ACLs that were added, excluding any that already existed. */
  added: Array<AclDetail>;
  /** The ACLs that existed and were removed. */
  removed: Array<AclDetail>;
};

/** A permission to check. */
export type AclCheck = {
  /**
   * The groups that the user's identity provider reports, as `Group:NAME`. If the user is stored in the cluster,
   * its stored groups are added.
   */
  groups?: Array<string>;
  /** The client's IP address. If it is omitted, ACLs for a specific address do not apply. */
  host?: string;
  /** The name of the topic, the group or the transactional id. */
  name?: string;
  /** The operation to check. */
  operation: string;
  /** `User:NAME`. */
  principal: string;
  /** `topic`, `group`, `transactional_id` or `cluster`. */
  resource_type: string;
};

/** Whether an operation is allowed, and why. */
export type AclDecision = {
  /** The ACLs that deny the operation or, if there are none, the ACLs that allow it. */
  acls: Array<AclDetail>;
  /** Whether the operation is allowed. */
  allowed: boolean;
  /** A human-readable explanation of `reason`. */
  detail: string;
  /** Why the operation is allowed or denied: `super_user`, `allowed`, `denied`, `no_acl` or `internal_topic`. */
  reason: string;
};

/** An ACL in a response. */
export type AclDetail = {
  /** The client IP address that the ACL applies to, or `*` for all. */
  host: string;
  /** The resource name or name prefix that the ACL applies to, or `*` for all names. */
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

/** A node to be added. */
export type AddNode = {
  /** The address of the node's peer listener, as `host:port`. */
  peer_address: string;
};

/** Changes to ACLs, at most 1,000 in total. */
export type AlterAcls = {
  /** ACLs to add. */
  add?: Array<Acl>;
  /** Predefined sets of ACLs (templates) to add. */
  grant?: Array<Grant>;
  /** ACLs to remove. An ACL is removed only if all its fields match. */
  remove?: Array<Acl>;
  /** Predefined sets of ACLs (templates) to remove. */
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

/**
 * How long a record waits before it is retried after a failure. Random jitter adds up to 20%. For a queue that is
 * created with `push`, the defaults are `first_ms` 5000, `factor` 4 and `max_ms` 86400000.
 */
export type BackoffRequest = {
  /** Each further failure multiplies the delay by this factor. */
  factor?: number;
  /** The delay after the first failure, in ms. */
  first_ms?: number;
  /** The maximum delay, in ms. */
  max_ms?: number;
};

/** The offsets of the written batches. */
export type BatchesResponse = {
  /**
   * The offset of the first record. Absent with `acks=none`, and for a deduplicated retry whose original offsets
   * the partition no longer remembers.
   */
  base_offset?: number;
  /** The durability that the request waited for: `none`, `leader`, `replicated` or `fsync`. */
  durability: string;
  /** The offset of the last record. Absent if `base_offset` is absent. */
  last_offset?: number;
};

/** A topic's settings as recorded in its backup. */
export type BeginRestore = {
  /** Configs to set, with their values as strings. */
  config?: { [name: string]: string };
  /** Number of partitions. */
  partitions: number;
  /** Number of replicas of each partition. The default is 3, or the number of nodes if there are fewer. */
  replication_factor?: number;
  /** The id that the topic had when it was backed up. The restored topic keeps this id unless another topic has it. */
  topic_id: string;
};

/** The options of a long transaction, which spans several requests. */
export type BeginTransaction = {
  /**
   * With `transactional_id`: the epoch returned by `claimTransactionalId`. An older epoch is rejected with 409
   * `producer-fenced`.
   */
  epoch?: number;
  /** The time until the transaction is aborted, in ms; by default 30000. More than 60000 needs a `transactional_id`. */
  timeout_ms?: number;
  /** The transactional id to use. Each id can have one open transaction at a time. */
  transactional_id?: string;
};

/** The caller of a request. */
export type CallerDetail = {
  /** When the caller's credential expires, in ms since 1970-01-01 UTC. */
  expires_at?: number;
  /** The groups that the caller belongs to. */
  groups: Array<string>;
  /**
   * How the caller authenticated: `token`, `password`, `jwt`, `certificate`, or `none` if the node requires no
   * credentials.
   */
  method: string;
  /** The caller's principal. */
  principal: string;
  scope?: ScopeDetail;
  /** Whether the caller bypasses ACLs. A token's scope still applies. */
  super_user: boolean;
  /** The id of the token or API key with which the caller authenticated. */
  token_id?: string;
};

/** A change of a node, a topic or the cluster's configs. */
export type ClusterChange = {
  /**
   * `node-added`, `node-online`, `node-stopping`, `node-down`, `node-drained`, `node-undrained`, `node-removed`,
   * `topic-created`, `topic-changed`, `topic-deleted` or `config-changed`. Later versions may add kinds.
   */
  kind: string;
  /** The node that changed. Present if `kind` begins with `node-`. */
  node_id?: number;
  /** When the responding node saw the change, in ms since 1970-01-01 UTC. */
  timestamp: number;
  /** The topic that changed. Present if `kind` begins with `topic-`. */
  topic?: string;
};

/** The configs of the cluster. */
export type ClusterConfig = {
  /**
   * All configs by name: `num.partitions`, and the defaults for topic configs under the names that Kafka's brokers
   * use.
   */
  config: { [name: string]: ConfigValue };
};

/** The state of the cluster. */
export type ClusterDetail = {
  /** The cluster's id, generated at the first start of its first node. */
  cluster_id?: string;
  /** The id of the controller, which leads the metadata quorum. Absent while there is no controller. */
  controller?: number;
  /** The cluster's health report, which lists current problems such as offline partitions and unresponsive nodes. */
  health: Health;
  /** The index of the last metadata log entry that this state includes. */
  metadata_version: number;
  /** The nodes, ordered by id. */
  nodes: Array<NodeDetail>;
  /** Number of partitions that can be neither read nor written, because they have no leader or cannot be opened. */
  offline_partitions: number;
  /** Up to 100 partitions whose replicas are in fewer racks than they could be. Absent if there are none. */
  partitions_lacking_racks?: Array<PartitionName>;
  /**
   * Up to 100 topics whose replication factor is below the default, which is the smaller of 3 and the number of
   * brokers. Absent if there are none.
   */
  topics_below_default_replication?: Array<string>;
  /** Number of partitions with fewer in-sync replicas than replicas. */
  under_replicated_partitions: number;
  /** The ids of the nodes that vote in the metadata quorum. */
  voters: Array<number>;
};

/** Cluster statistics. */
export type ClusterStats = {
  /**
   * The last 100 changes to nodes, topics and configs that the responding node has seen since it started, newest
   * first.
   */
  changes: Array<ClusterChange>;
  /** The nodes, ordered by id. */
  nodes: Array<NodeStats>;
  /** The total number of partitions. */
  partition_count: number;
  /** The number of topics, including internal topics. */
  topic_count: number;
  /** The total throughput of all topics except internal ones. */
  traffic: TrafficHistory;
};

/** Offsets that a member commits. */
export type CommitMemberOffsets = {
  /** The `cursor` (an opaque position token) from the last response that the member received. */
  cursor: string;
  /** The offsets, which are committed atomically. */
  offsets: Array<OffsetItem>;
};

/** Offsets to commit. */
export type CommitOffsets = {
  /** The offsets, which are committed atomically. */
  offsets: Array<OffsetItem>;
};

/** A request to commit a transaction that spans several requests. */
export type CommitTransaction = {
  /** The number of write requests (steps) sent in this transaction. The commit fails if one of them was lost. */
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
  /** The partitions to reassign (1 to 10,000), each with its target replicas. */
  partitions: Array<WantedReplicas>;
  /** The replication throttle for each node that receives replicas. By default there is no throttle. */
  throttle_bytes_per_second?: number;
};

/** A request for a ticket, which is a credential that can be put in the URL of a GET request to one path. */
export type CreateTicket = {
  /** The lifetime of a signed ticket in ms; by default 10 minutes. The ticket never outlives its credential. */
  expires_in_ms?: number;
  /**
   * The URL path for which the ticket is valid, as the node receives it and without a query string. A signed
   * ticket's path can have the query parameters `key` and `key_encoding`.
   */
  path: string;
  /**
   * Whether the ticket can be used any number of times until the caller's credential expires. An `EventSource`
   * needs this to reconnect. The path must start with `/v1/topics/`, and the credential must have an expiry time.
   */
  reusable?: boolean;
  /**
   * Whether the ticket is signed instead of stored. It can then be used any number of times to read one key, at
   * `…/keys/{key}`, `…/keys/{key}/records` or `…/stream?key=…`. The credential must be a token or an API key.
   */
  signed?: boolean;
};

/** A token or an API key to create. */
export type CreateToken = {
  /**
   * Whether the new token or API key may create further tokens. The default is false if `scope` is set, and true
   * otherwise.
   */
  can_mint?: boolean;
  /**
   * The lifetime in ms. For a token, the default is 10 minutes and the maximum is 30 days. A token never outlives
   * the credential that created it. An API key does not expire by default.
   */
  expires_in_ms?: number;
  /** A human-readable label. */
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

/** Selects dead letters by their offsets in the dead-letter topic. An empty or missing body selects all of them. */
export type DeadLetterRequest = {
  /** Select all dead letters before this offset. */
  before_offset?: number;
  /** Select the dead letters at these offsets. */
  offsets?: Array<DeadLetterOffset>;
};

/** The response to a request that redrives (delivers again) or discards dead letters. */
export type DeadLettersChosen = {
  /**
   * The number of dead letters that this request sent back for delivery or discarded. Dead letters that an earlier
   * request had handled are not counted.
   */
  count: number;
};

/** A partition count that a topic had until partitions were added. */
export type EarlierPartitionCount = {
  /** The end offset of each partition shortly before that time. It is 0 or missing if it is not known. */
  end_offsets: Array<number>;
  /** Number of partitions. */
  partitions: number;
  /** When partitions were added, in ms since 1970. */
  until: number;
};

/** A request to elect partition leaders. */
export type ElectLeaders = {
  /** The kind of election. */
  kind: ElectionKind;
  /** The partitions to elect leaders for, at most 10,000. The default is all partitions. */
  partitions?: Array<ElectionPartition>;
};

/** The type of a leader election. */
export type ElectionKind = "preferred" | "unclean";

/** A partition for which to elect a leader. */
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
  /**
   * `elected`, `not-needed` or `not-available`. `not-needed` means that the first replica was already the leader
   * (`preferred` election), or that the partition already had a leader (`unclean` election). `not-available` means
   * that the first replica could not be elected (`preferred`), or that no replica could be elected (`unclean`).
   */
  result: string;
  /** The topic's name. */
  topic: string;
};

/** The results of elections. */
export type ElectionResults = {
  /** The results, ordered by topic and partition. */
  partitions: Array<ElectionResult>;
};

/**
 * The settings with which to create the topic. If the topic already exists, it must match the settings that are
 * given.
 */
export type EnsureTopic = {
  /** Configs to set, with their values as strings. */
  config?: { [name: string]: string };
  /** Number of partitions. If it is omitted and the topic is created, the cluster's `num.partitions` applies. */
  partitions?: number;
  /** Number of replicas of each partition. */
  replication_factor?: number;
};

/** A transaction in a single request. It contains records, group offsets, queue acknowledgements, or a combination. */
export type ExecuteTransaction = {
  /**
   * With `transactional_id`: the epoch returned by `claimTransactionalId`. An older epoch is rejected with 409
   * `producer-fenced`.
   */
  epoch?: number;
  group?: TransactionGroup;
  /**
   * The records, grouped into parts that each have one topic. Together, the parts must stay within the limits of
   * one produce request and write to at most 1,000 partitions.
   */
  produce?: Array<TransactionPart>;
  queue?: TransactionQueue;
  /** The time until the transaction is aborted, in ms; by default 10000. More than 60000 needs a `transactional_id`. */
  timeout_ms?: number;
  /** The transactional id to use. Each id can have one open transaction at a time. */
  transactional_id?: string;
};

/** A request to extend a queue record's lease, because the worker needs more time. */
export type ExtendItem = {
  /** The new lease duration, in ms. The default is the lease's current duration. */
  lease_ms?: number;
  /** The receipt that came with the queue record, which identifies this delivery. */
  receipt: string;
};

/** The result of a request that ends the backoff of all failed jobs. */
export type FailedJobsChanged = {
  /** The number of jobs that were waiting for a retry. */
  count: number;
};

/** The failed logins from one address. */
export type FailedLoginsItem = {
  /** An IPv4 address, or an IPv6 network such as `2001:db8::/64`. */
  address: string;
  /**
   * The number of recent failed logins, plus the attempts that are waiting to be checked. For each user name, the
   * count decreases by one every six seconds.
   */
  failures: number;
  /** Whether logins from this address currently get 429 for at least one user name. */
  throttled: boolean;
  /** The user names tried from this address. Names that match no user are omitted, because they may be passwords. */
  users: Array<string>;
};

/** The addresses with recent failed logins. */
export type FailedLoginsList = {
  /** The client addresses with failed logins, in descending order of their number of failures. */
  items: Array<FailedLoginsItem>;
};

/** A health problem of a partition or a node, such as a missing leader or a full disk. */
export type FaultDetail = {
  /** How to repair the fault. */
  advice: string;
  /**
   * The kind of fault: `node-lease-expired`, `metadata-differs`, `no-controller`, `node-unresponsive`,
   * `partition-offline`, `no-leader`, `partition-read-only`, `not-enough-replicas`, `replica-diverged`,
   * `replica-damaged`, `peer-unreachable`, `disk-stalled`, `disk-full`, `replica-stalled`, `limit-exhausted` or
   * `compaction-failed`. Later versions may add kinds.
   */
  code: string;
  /** A description of the fault's cause, including the path of any affected file. */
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
  /** Only records whose key, value or header values contain this text, ignoring case. */
  contains?: string;
  /** How record values are represented (`auto`, `json`, `text` or `base64`), as in `fetchRecords`. */
  encoding?: string;
  /** Only records for which this CEL expression is true, such as `value.total > 100`. */
  filter?: string;
  /** Only records with all of these headers, each given as `name:value`. */
  header?: Array<string>;
  /** `read_committed` (the default) or `read_uncommitted`, as in `fetchRecords`. */
  isolation?: string;
  /** Only records with this key. */
  key?: string;
  /** Only records whose key starts with this text. */
  key_prefix?: string;
  /** Maximum size of the records in the response, in bytes. The first record is returned even if it is larger. */
  max_bytes?: number;
  /** Maximum number of records. */
  max_records?: number;
  /** Maximum time to wait for `min_bytes`, in ms. After that, the response can be smaller or empty. */
  max_wait_ms?: number;
  /** Number of bytes to wait for, in all partitions together. */
  min_bytes?: number;
  /** What to do if an offset is out of range, as in `fetchRecords`. */
  offset_reset?: string;
  /** The partitions, each at most once. To continue, send the `partitions` of the last response. */
  partitions: Array<PartitionStart>;
  /** Whether to skip records whose `tg-expires-at` header is in the past. */
  skip_expired?: boolean;
};

/** Records of one partition, and the offset for the next request. */
export type FetchResponse = {
  /**
   * Whether the client has now read all readable records. Always false while a new leader's high watermark may
   * still lag behind the acknowledged records.
   */
  caught_up: boolean;
  /** With a filter: the number of records for which the expression failed, for example because a field is missing. */
  filter_errors?: number;
  /** The high watermark: records below it are acknowledged. */
  high_watermark: number;
  /**
   * The last stable offset, below which no transaction is open. A `read_committed` fetch ends here. Absent while a
   * new leader's high watermark may still lag behind the acknowledged records; `high_watermark` is then only a
   * lower bound.
   */
  last_stable_offset?: number;
  /** The partition's earliest offset. */
  log_start_offset: number;
  /** The offset for the next request. */
  next_offset: number;
  /** Time to wait before the next request, in ms. It is 0 unless the node is stopping. */
  poll_after_ms: number;
  /** The records, ordered by offset. Empty if none arrived in time. */
  records: Array<FetchedRecord>;
  /** With a filter: the number of records scanned. */
  scanned_records?: number;
  /**
   * With a filter: why the scan stopped. `limit`: the page is full. `end`: no records remain. `budget`: the scan
   * reached its time or byte limit; send the next request to continue.
   */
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
  /** With a filter: the number of records for which the expression failed, for example because a field is missing. */
  filter_errors?: number;
  /** The requested partitions, with the offsets for the next request. */
  partitions: Array<PartitionPosition>;
  /** Time to wait before the next request, in ms. It is 0 unless the node is stopping. */
  poll_after_ms: number;
  /** The records, ordered by offset in each partition. Empty if none arrived in time. */
  records: Array<FetchedRecord>;
  /** With a filter: the number of records scanned. */
  scanned_records?: number;
  /**
   * With a filter: why the scan stopped. `limit`: the page is full. `end`: no records remain. `budget`: the scan
   * reached its time or byte limit; send the next request to continue.
   */
  stopped_by?: string;
};

/**
 * A record returned by a read. It has exactly one of the fields `value`, `text`, `base64` and `tombstone`, or
 * `omitted` if it is too large for a live stream.
 */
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

/** A request to finish a restore. */
export type FinishRestore = {
  /**
   * The response of `getTopicHistory` as a JSON string, with the backup's missing offset ranges added to `holes`.
   * Fields from later releases are ignored.
   */
  history: string;
};

/** A predefined set of ACLs (a template) for a common kind of client, such as a producer, applied to one principal. */
export type Grant = {
  group?: NameOrPrefix;
  /** The IP address from which the client connects, or `*` (the default) for all. */
  host?: string;
  /** `User:NAME`, `Group:NAME`, or `User:*` for every user. */
  principal: string;
  /**
   * Which predefined set of ACLs to use. `producer` writes to `topic`. `consumer` reads `topic` in `group`.
   * `browser_tail` reads `topic`. `operator` manages the cluster and all topics and groups, but reads and writes no
   * records.
   */
  template: string;
  topic?: NameOrPrefix;
};

/** A consumer group, with its members and its lag. */
export type GroupDetail = {
  /** The group epoch, which increases with each change of members, subscriptions or topics. */
  epoch: number;
  /** The group's name. */
  group_id: string;
  /** The number of records that the group has not read yet, summed over all available partitions. */
  lag_records: number;
  /**
   * The age of the oldest unread record in seconds, based on its timestamp; 0 if there is no lag. Absent if that
   * record cannot be read.
   */
  lag_seconds?: number;
  /** The members, ordered by name. */
  members: Array<GroupMemberItem>;
  /** The partitions that the group reads or has read. */
  partitions: Array<GroupPartition>;
  /** `empty`, `reconciling` (partitions are moving between members) or `stable`. */
  state: string;
};

/** The lag and the rates of a group in the last hour, or since the node's start. */
export type GroupHistory = {
  /** The rates averaged over the last 30 seconds. */
  current: GroupRates;
  /** The time between two samples in ms. */
  interval_ms: number;
  /**
   * The samples of the group's lag and rates, oldest first. While more than 1,000 groups are in use, those with the
   * least lag have only recent samples.
   */
  samples: Array<GroupRates>;
  /** How long the group has been lagging without committing, in seconds. The value is capped at one hour. */
  stalled_seconds: number;
};

/** A group in a list. */
export type GroupItem = {
  /** The group's name. */
  group_id: string;
  /** The number of members. */
  member_count: number;
  /**
   * The user who owns the group, and whose resource limits it counts against. Absent if the group has no owner, or
   * if the caller may not describe the cluster.
   */
  owner?: string;
  /** `empty`, `reconciling` (partitions are moving between members) or `stable`. */
  state: string;
};

/** A group's lag. */
export type GroupLag = {
  /** The partitions that the group reads or has read. */
  partitions: Array<GroupPartition>;
  /** The number of records that the group has not read yet, summed over all available partitions. */
  records: number;
  /**
   * The age of the oldest unread record in seconds, based on its timestamp; 0 if there is no lag. Absent if that
   * record cannot be read.
   */
  seconds?: number;
  /** The number of partitions whose lag is unknown. */
  unavailable_partitions: number;
};

/** A member of a group. */
export type GroupMemberItem = {
  /** The partitions assigned to the member. */
  assignment: Array<PartitionName>;
  /** The strategy that assigns partitions to members. */
  assignor: string;
  /** Whether the member has left temporarily and keeps its partitions (static membership). */
  away: boolean;
  /** The name of the client application. */
  client_id: string;
  /** The static membership id, which the client keeps across restarts. Absent if it has none. */
  instance_id?: string;
  /** The protocol of a Kafka client: `classic` or `consumer`. Absent for a member that uses HTTP. */
  kafka_protocol?: string;
  /** The epoch of the member's assignment. */
  member_epoch: number;
  /** The member's name. */
  member_id: string;
  /** The partitions that the member has been asked to give up. */
  revoking: Array<PartitionName>;
};

/** The committed offsets of a group. This object can be sent unchanged to `commitOffsets`. */
export type GroupOffsets = {
  /** The offsets, by topic and partition. */
  offsets: Array<CommittedOffset>;
};

/** A list of consumer groups. */
export type GroupPage = {
  /** The groups, ordered by name. */
  items: Array<GroupItem>;
};

/** A group's committed offset and lag in one partition. */
export type GroupPartition = {
  /**
   * The number of records that the group has not read yet, excluding deleted records. Absent if the partition is
   * unavailable.
   */
  lag_records?: number;
  /**
   * The age of the first unread record in seconds, based on its timestamp; 0 if there is no lag. Absent if that
   * record cannot be read.
   */
  lag_seconds?: number;
  /** The last stable offset of the partition. Absent if the partition is not available. */
  latest_offset?: number;
  /** The member that reads the partition. Absent if there is none. */
  member_id?: string;
  /** The text that was committed with the offset. Absent if there is none. */
  metadata?: string;
  /** The committed offset, which is the offset of the next record to read. Absent if the group has committed none. */
  next_offset?: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** How fast a group reads and its partitions grow, in offsets per second. */
export type GroupRates = {
  /**
   * The group's lag in records at the time of the sample. Absent if this object is the 30-second average rather
   * than a sample.
   */
  lag_records?: number;
  /** How fast the group's committed offsets advance, in offsets per second. */
  read: number;
  /**
   * The end of the sample interval, in ms since 1970-01-01 UTC. Absent if this object is the 30-second average
   * rather than a sample.
   */
  timestamp?: number;
  /** How fast the group's partitions grow, in offsets per second. */
  written: number;
};

/** A group with its statistics, across all of its topics. */
export type GroupStatsItem = {
  /** The rates averaged over the last 30 seconds. */
  current: GroupRates;
  /** The group's name. */
  group_id: string;
  /** The number of records that the group has not read yet, summed over all available partitions. */
  lag_records: number;
  /**
   * The age of the oldest unread record in seconds, based on its timestamp; 0 if there is no lag. Absent if that
   * record cannot be read in time.
   */
  lag_seconds?: number;
  /** The number of members. */
  member_count: number;
  /** How long the group has been lagging without committing, in seconds. The value is capped at one hour. */
  stalled_seconds: number;
  /** `empty`, `reconciling` (partitions are moving between members) or `stable`. */
  state: string;
  /** The total number of topics in which the group has offsets. */
  topic_count: number;
  /** The first ten topics in which the group has offsets. */
  topics: Array<string>;
  /** The number of partitions whose lag is unknown. */
  unavailable_partitions: number;
};

/** A page of groups with their statistics. */
export type GroupStatsPage = {
  /** The groups of this page. */
  items: Array<GroupStatsItem>;
  /** The number of matching groups in all pages. */
  total: number;
};

/** The health of the cluster or of a topic. */
export type Health = {
  /** The total number of current health problems. `faults` lists at most 100 of them. */
  fault_count: number;
  /** Up to 100 current problems, such as offline partitions or full disks, ordered by severity. */
  faults: Array<FaultDetail>;
  /** `healthy`, or `degraded` if there is any problem, such as an offline partition or a full disk. */
  status: string;
};

/** The state of the node. */
export type HealthReport = {
  /** Current problems, such as offline partitions or a full disk. Present only with the query parameter `verbose`. */
  health?: Health;
  /** The node's status: `alive` from `/livez`, or `ready` from `/readyz`. */
  status: string;
};

/** A heartbeat from a group member. */
export type Heartbeat = {
  /** Whether all records before the cursor have been processed. If so, the group commits their offsets. */
  ack?: boolean;
  /** The cursor from the member's last response. */
  cursor: string;
  /** Maximum time to wait for a change of the member's partitions, in ms. */
  max_wait_ms?: number;
};

/** A past leader epoch and the offset at which it ended. */
export type HistoryEpoch = {
  /**
   * The offset at which the leader epoch ended. A consumer's position from this epoch or an earlier one is valid
   * only up to this offset.
   */
  end_offset: number;
  /** The epoch. */
  leader_epoch: number;
};

/** A range of offsets whose records were deleted before a backup could copy them. */
export type HistoryHole = {
  /** The first missing offset. */
  from_offset: number;
  /** The end of the range, exclusive. */
  to_offset: number;
};

/** One incarnation of a topic, from its creation to its deletion. */
export type HistoryLog = {
  /**
   * The internal id of this incarnation of the topic, which is used in consumers' cursors and on disk. A restored
   * topic gets a new `log_id` even if it keeps its `topic_id`.
   */
  log_id: string;
  /** The partitions, ordered by number. */
  partitions: Array<HistoryPartition>;
};

/** A partition's end offset and leader epochs in one incarnation of a topic. */
export type HistoryPartition = {
  /** The end offset (exclusive) of the records that this incarnation of the partition shares with the current topic. */
  end_offset: number;
  /** The leader epochs that have ended, ascending. */
  epochs: Array<HistoryEpoch>;
};

/**
 * A request that uploads one part of an exported queue snapshot, to restore the queue's state in the listed
 * partitions.
 */
export type ImportQueue = {
  /** The `data` that `exportQueue` returned for this part. */
  data: string;
  /** Identifies the import. Choose a random number, and send it with every part of the snapshot. */
  import_id: number;
  /**
   * Which part of the snapshot this is, counted from 0. Send the parts in order. Sending a part again changes
   * nothing.
   */
  part: number;
  /** The partitions whose state is replaced, which must be the same in all parts. Other partitions keep their state. */
  sources: Array<ImportQueueSource>;
};

/** A partition whose state an import replaces. */
export type ImportQueueSource = {
  /** The `index` that identifies this partition in the `sources` list of the exported queue snapshot. */
  index: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** The result of a request that cancels, retries or resends a job. */
export type JobChange = {
  before: JobStatus;
  /** False if the request had no effect in the job's state. */
  changed: boolean;
};

/** The delivery state of one record in a queue. */
export type JobStatus = {
  /** The offset of the job's copy in the dead-letter topic, if the job is dead or was redriven. */
  dead_letter_offset?: number;
  /** The end of the delay or backoff, in ms since 1970-01-01 UTC. */
  due_at?: number;
  /** The last error that a worker or the push endpoint reported. */
  error?: string;
  /** The number of failed deliveries. Absent if the job is unread, dead or finished. */
  failures?: number;
  /** The id that workers and push endpoints receive. Absent if the record has been deleted. */
  id?: string;
  /** The job's offset. */
  offset: number;
  /** The job's partition. */
  partition: number;
  /**
   * One of `unread`, `ready`, `blocked`, `delayed`, `leased`, `dead_lettering`, `dead` and `finished`. A finished
   * job was acknowledged, cancelled, discarded or skipped, or has expired; the queue does not remember which.
   */
  state: string;
  /** The topic to which the job was written. */
  topic: string;
  /** The name of the worker that holds the lease. */
  worker?: string;
};

/** A request to join a consumer group, with the member's subscription and settings. */
export type JoinGroup = {
  /** How partitions are assigned to members. All members of a group must use the same assignor. */
  assignor?: string;
  /** The name of the client application, which is shown in the group's description. */
  client_id?: string;
  /** The cursor from the member's last response. Send it to change an existing member's subscription. */
  cursor?: string;
  /**
   * A name that stays the same when the client restarts, such as its container's name (static membership). If the
   * client rejoins under a new member name, it gets its previous partitions back. If an active member already has
   * this id, the response is 409 `instance-id-in-use`.
   */
  instance_id?: string;
  /**
   * A unique value for this request, such as a UUID. A retry with the same value returns the same response and
   * changes nothing. Without it, a retry is treated as a new client that replaces the member.
   */
  join_id?: string;
  /** How long the member may process the records of one poll, in ms. */
  max_poll_interval_ms?: number;
  /**
   * Where the group begins in a topic that it has not read before: at the `earliest` record, or at the end
   * (`latest`). Partitions that are added later are read from their beginning.
   */
  offset_reset?: string;
  /**
   * The client's rack. The member is given partitions with a replica in this rack, as long as the assignment stays
   * balanced.
   */
  rack?: string;
  /** How long the member may go without sending a request, in ms, before its partitions are reassigned. */
  session_timeout_ms?: number;
  /**
   * Whether to replace an active member with the same `instance_id`. The replaced member's requests then return 404
   * `unknown-member`.
   */
  takeover?: boolean;
  /**
   * Also read all topics whose whole name matches this regular expression, now and later. Internal topics never
   * match.
   */
  topic_regex?: string;
  /** The topics to read. Topics that do not exist yet are read as soon as they are created. */
  topics?: Array<string>;
};

/** One record's result in a Kafka REST proxy produce response: its partition and offset, or an error. */
export type KafkaRestOffset = {
  /** `null` on success; otherwise a message that says whether the record may have been written. */
  error: unknown;
  /** `null` on success. In a `partial-write` error, 50003, the Kafka REST proxy's code for a retriable failure. */
  error_code: unknown;
  /**
   * The offset, or `null` if the record is not known to be written, or is an old duplicate whose offset is no
   * longer stored.
   */
  offset: unknown;
  /** The record's partition, or `null` if the record is not known to be written. */
  partition: unknown;
};

/** A page of keys, ordered by their bytes. */
export type KeyPage = {
  /** The keys of this page. */
  items: Array<KeySummary>;
  /** The token for the next page. Absent on the last page. A page can be short or empty and still have a token. */
  next_page_token?: string;
};

/** Records of one key, and the offset for the next request. */
export type KeyRecordsPage = {
  /** Whether the client has now read all readable records of the key. */
  caught_up: boolean;
  /** The partition's high watermark: records below it are acknowledged. */
  high_watermark: number;
  /**
   * The offset after the key's last record, or 0 if the key has no record or was deleted. Once `caught_up` is true,
   * send it as `expected_key_end` to write only if the key has not changed since.
   */
  key_end: number;
  /**
   * The last stable offset, as in `fetchRecords`. The key's records can be beyond it, because an open transaction
   * blocks only its own keys.
   */
  last_stable_offset?: number;
  /** The partition's earliest offset. */
  log_start_offset: number;
  /** The offset for the next request. */
  next_offset: number;
  /** The key's partition. */
  partition: number;
  /** Time to wait before the next request, in ms. It is 0 unless the node is stopping. */
  poll_after_ms: number;
  /** The key's records, ordered by offset. Empty if none arrived in time. */
  records: Array<FetchedRecord>;
};

/** A key in a list. It has exactly one of `key` and `key_base64`. */
export type KeySummary = {
  /** The key, as text. */
  key?: string;
  /** The key, as base64, if it is not UTF-8. */
  key_base64?: string;
  /** The offset after the key's last record. */
  key_end: number;
  /** The key's partition. */
  partition: number;
};

/** The last record that a stream wrote to a partition. */
export type LastOffset = {
  /** The record's offset. Absent with `acks=none`. */
  offset?: number;
  /** The partition. */
  partition: number;
};

/** A request to leave a group. */
export type LeaveGroup = {
  /**
   * The cursor from the member's last response. Send it only if all records before it have been processed, because
   * the group commits their offsets.
   */
  cursor?: string;
  /**
   * Whether the member keeps its partitions until its session times out. Use this if it will rejoin with the same
   * name or `instance_id`.
   */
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
  /** Maximum number of other log segment files that stay open after they were read. */
  cached_files: number;
  /** Maximum number of open connections. */
  connections: number;
  /** Maximum size of the request line and headers in bytes. */
  head_bytes: number;
  /** Maximum time to receive the request line and headers, in ms. */
  head_timeout_ms: number;
  /** Maximum size of a record's headers in bytes, names and values together. */
  header_bytes_per_record: number;
  /** Maximum number of headers of a record. */
  headers_per_record: number;
  /**
   * Maximum total size of the requests in progress on the node, in bytes. The same limit applies separately to
   * responses.
   */
  in_flight_bytes: number;
  /** Maximum depth of a JSON value. */
  json_depth: number;
  /** Maximum size of a record's key in bytes. */
  key_bytes: number;
  /** Maximum `max_bytes` of a fetch, in bytes. */
  max_bytes: number;
  /** Maximum `max_wait_ms` of a fetch, in ms. */
  max_wait_ms: number;
  /**
   * Maximum number of partitions that keep a file open. Each write to a further partition opens and syncs its file,
   * which is slower. Idle partitions close their files when the limit is near.
   */
  partition_files: number;
  /** Maximum size of the requests that are queued for one partition, in bytes. */
  partition_in_flight_bytes: number;
  /** Maximum number of requests that are queued for one partition. */
  partition_in_flight_requests: number;
  /** Maximum number of partitions on the node, in all topics together. */
  partitions: number;
  /** Maximum number of partitions of a topic. */
  partitions_per_topic: number;
  /** Maximum `timeout_ms` of a produce, in ms. */
  produce_timeout_ms: number;
  /** Maximum number of connections that the node opens to push queue records to webhook endpoints. */
  push_connections: number;
  /** Maximum number of records in a request. */
  records_per_request: number;
  /** Maximum number of bytes that the node's followers have received from their leaders and not yet written. */
  replication_bytes: number;
  /** Maximum number of older log segment files that can be kept open for sending fetch responses. */
  response_files: number;
  /** Maximum length of a topic's name in characters. */
  topic_name_bytes: number;
};

/** A member of a group. */
export type MemberState = {
  /** The member's partitions. */
  assignment: Array<PartitionPosition>;
  /** An opaque token with the member's positions. Send it in the next request. */
  cursor: string;
  /** How long the member may process the records of one poll, in ms. */
  max_poll_interval_ms: number;
  /** The epoch of the member's assignment. */
  member_epoch: number;
  /** The member's name. */
  member_id: string;
  /** Partitions whose offsets were not committed, because the member no longer has them. */
  rejected: Array<PartitionName>;
  /** How long the member may go without sending a request, in ms. */
  session_timeout_ms: number;
  /** Gaps in the partitions: records that the group will never receive, or that the log has lost. */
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
  /** The target replicas that are not in sync yet. */
  waiting_for: Array<number>;
};

/** A negative acknowledgement: the worker failed to process this queue record. */
export type NackItem = {
  /** The delay before the next delivery, in ms. Overrides the queue's backoff. */
  delay_ms?: number;
  /** Why processing failed. The queue keeps the first 128 bytes. */
  error?: string;
  /** The receipt that came with the queue record, which identifies this delivery. */
  receipt: string;
};

/** Matches one name, or all names with a prefix. Specify exactly one field. There are no wildcard characters. */
export type NameOrPrefix = {
  /** Matches exactly this name. */
  name?: string;
  /** Matches all names that start with this prefix. An empty prefix matches all names. */
  prefix?: string;
};

/** A node of the cluster. */
export type NodeDetail = {
  /** The node's address for clients: `host:port`, or `https://host:port` if its listener has TLS. */
  client_address: string;
  /** The node's address for Kafka's clients, `host:port`, if it has a Kafka listener. */
  kafka_address?: string;
  /**
   * Number of partitions that the node leads. If the caller lacks `describe` on the cluster, only topics that it
   * may describe are counted.
   */
  leaders: number;
  /** The node's id. */
  node_id: number;
  /** The node's address for other nodes, if it has a peer listener. */
  peer_address?: string;
  /** The node's rack, if it is configured. */
  rack?: string;
  /**
   * Number of replicas on the node. If the caller lacks `describe` on the cluster, only topics that it may describe
   * are counted.
   */
  replicas: number;
  /**
   * The node's roles. A `broker` stores partitions. A `voter` votes in the metadata quorum. A `controller` is
   * eligible to become a voter. Later versions may add roles.
   */
  roles: Array<string>;
  /**
   * `online`; `fenced` while the node is starting or unresponsive; `stopping` during its controlled shutdown;
   * `draining` if it was told to drain but still leads partitions; `drained` once it leads none. A draining or
   * drained node is still online. Later versions may add states.
   */
  state: string;
};

/** All nodes of the cluster. */
export type NodeList = {
  /** The nodes, ordered by id. */
  items: Array<NodeDetail>;
};

/** A node's statistics. */
export type NodeStats = {
  /** The free space on the disk that holds the node's data directory, in bytes. Absent if unknown. */
  disk_free_bytes?: number;
  /** The size of the disk that holds the node's data directory, in bytes. Absent if unknown. */
  disk_total_bytes?: number;
  /** The number of partitions that the node leads. */
  leader_count: number;
  /** The node's id. */
  node_id: number;
  /** The number of replicas on the node. */
  replica_count: number;
  /** The total size of the node's segments in bytes. Absent if unknown. */
  size_bytes?: number;
};

/** A node's release and the cluster versions that it supports, as of the node's last start. */
export type NodeVersions = {
  /** The highest cluster version that the binary supports. */
  max_version: number;
  /** The lowest cluster version that the binary supports. */
  min_version: number;
  /** The node's id. */
  node_id: number;
  /** The release of the node's binary. */
  release: string;
};

/** An offset to commit. */
export type OffsetItem = {
  /**
   * Makes the commit conditional. If the currently committed offset differs from this value, nothing is changed and
   * the response is 409 `offset-changed`.
   */
  expected_next_offset?: number;
  /** The leader epoch of the last record that was read. */
  leader_epoch?: number;
  /** Arbitrary text to store with the committed offset. `getGroup` returns it. */
  metadata?: string;
  /** The offset of the next record to read. */
  next_offset: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** In a live stream, this replaces the key, value and headers of a record that is too large for a message. */
export type OmittedRecord = {
  /** The size of the encoded record. */
  bytes: number;
  /** The path from which to fetch the value (`fetchValue`), relative to the node's URL. */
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
  /**
   * The last stable offset, below which committed records can be read. If it is less than `latest_offset`, an open
   * transaction begins there. Absent if `latest_offset` is absent.
   */
  last_stable_offset?: number;
  /**
   * The high watermark: all acknowledged records are below it. Absent until the leader has opened the partition,
   * and after a leader change until enough replicas are available to establish the high watermark.
   */
  latest_offset?: number;
  /** The id of the leader, which accepts writes. Absent while there is no leader. */
  leader?: number;
  /** The partition's leader epoch. */
  leader_epoch: number;
  /** The partition's number, counted from 0. */
  partition: number;
  /**
   * The offset after the last readable record, ignoring transaction markers and aborted records. Absent if
   * `latest_offset` is absent.
   */
  records_end?: number;
  /** The ids of the nodes with a replica, in order of preference. */
  replicas: Array<number>;
  /** The size of the partition's segments in bytes. Absent until the leader has opened the partition. */
  size_bytes?: number;
  /**
   * `online`, `read-only` (after a failed write or sync) or `offline` (neither readable nor writable). Later
   * versions may add states.
   */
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
  /**
   * Present and true while a new leader's high watermark may still lag behind the acknowledged records.
   * `latest_offset`, `last_stable_offset` and `records_end` are then only lower bounds.
   */
  end_unknown?: boolean;
  /** The last stable offset: no transaction is open below it. */
  last_stable_offset: number;
  /** The high watermark: records below it are acknowledged. */
  latest_offset: number;
  /** The partition's leader epoch. */
  leader_epoch: number;
  /**
   * The offset that the `at` or `timestamp` query parameter looked up. Absent if neither was given, or if no record
   * matches.
   */
  offset?: number;
  /** The partition. */
  partition: number;
  /** The offset after the last readable record, ignoring transaction markers and aborted records. */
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
  /** Start at the `earliest` record, or at the end (`latest`), to get only new records. */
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

/** Matches one name, or all names with a prefix. Exactly one field is present. There are no wildcard characters. */
export type PatternDetail = {
  /** Matches exactly this name. */
  name?: string;
  /** Matches all names that start with this prefix. An empty prefix matches all names. */
  prefix?: string;
};

/** A partition from which a poll should return no records. */
export type PausedPartition = {
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** The response to a peek, which shows a queue's records without leasing them. */
export type PeekedRecords = {
  /** With `state=dead`: the `offset` for the next page. Absent on the last page. */
  next_offset?: number;
  /** The records. */
  records: Array<QueuedRecord>;
};

/** One partition's committed offset before and after a reset. */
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

/** A group member's request for its next records. */
export type PollGroup = {
  /** Whether all records before the cursor have been processed. If so, the group commits their offsets. */
  ack?: boolean;
  /** Only records whose key, value or header values contain this text, ignoring case. */
  contains?: string;
  /** The cursor from the member's last response. */
  cursor: string;
  /** How record values are represented (`auto`, `json`, `text` or `base64`), as in `fetchRecords`. */
  encoding?: string;
  /** Only records for which this CEL expression is true, such as `value.total > 100`. */
  filter?: string;
  /** Only records with all of these headers, each given as `name:value`. */
  header?: Array<string>;
  /** Only records with this key. */
  key?: string;
  /** Only records whose key starts with this text. */
  key_prefix?: string;
  /** Maximum size of the records in the response, in bytes. The first record is returned even if it is larger. */
  max_bytes?: number;
  /** Maximum number of records. */
  max_records?: number;
  /** Maximum time to wait for records, in ms. The member counts as alive for this time plus its session timeout. */
  max_wait_ms?: number;
  /** Partitions from which this poll returns no records. */
  paused?: Array<PausedPartition>;
  /** Offsets to read from, overriding the positions in the cursor. The committed offset does not move back. */
  seek?: Array<SeekPosition>;
  /**
   * Whether the member sends heartbeats while it processes the records. If such a member dies, its partitions are
   * reassigned after `session_timeout_ms` instead of `max_poll_interval_ms`.
   */
  sends_heartbeats?: boolean;
  /** Whether to skip records whose `tg-expires-at` header is in the past. */
  skip_expired?: boolean;
};

/** Records for a member of a group. */
export type PollResponse = {
  /** The member's partitions. */
  assignment: Array<PartitionPosition>;
  /** An opaque token with the member's positions. Send it in the next request. */
  cursor: string;
  /** With a filter: the number of records for which the expression failed, for example because a field is missing. */
  filter_errors?: number;
  /** The epoch of the member's assignment. */
  member_epoch: number;
  /** The records, ordered by offset in each partition. Empty if none arrived in time. */
  records: Array<FetchedRecord>;
  /**
   * Partitions whose offsets were not committed, or whose `seek` had no effect, because the member does not have
   * them.
   */
  rejected: Array<PartitionName>;
  /** With a filter: the number of records scanned. */
  scanned_records?: number;
  /** Gaps in the partitions: records that the group will never receive, or that the log has lost. */
  skipped: Array<SkippedRecords>;
  /**
   * With a filter: why the scan stopped. `limit`: the page is full. `end`: no records remain. `budget`: the scan
   * reached its time or byte limit; send the next request to continue.
   */
  stopped_by?: string;
};

/**
 * The body of an error response (RFC 9457). Which optional fields are present depends on `code`. Later versions may
 * add fields.
 */
export type Problem = {
  /** The value that exceeds the limit. */
  actual?: number;
  /** The assignor of the group (`inconsistent-assignor`). */
  assignor?: string;
  /** The index of the record batch that caused the error, counted from 0 within the request. */
  batch?: number;
  /** For a partly written produce request (`partial-write`): the error code of the first failure. */
  cause?: string;
  /** The failed checks of `/readyz`. */
  checks?: Array<string>;
  /** The error code, in kebab-case. Later versions may add codes. */
  code: string;
  /** The column of the error within `line`, counted from 1. */
  column?: number;
  /** The number of records that a streamed or very large produce request wrote before it failed. */
  committed_records?: number;
  /** The name of the topic or cluster config that caused the error. */
  config?: string;
  /** The producer's current epoch (`producer-fenced`). */
  current_epoch?: number;
  /** The group member's committed positions, from which to continue after a rejected transaction (`offset-changed`). */
  cursor?: string;
  /** A human-readable message that describes this error. */
  detail: string;
  /** For an unknown name in the request: the most similar valid name, if there is one. */
  did_you_mean?: string;
  /** The differences between the existing topic or queue and the requested one (`topic-differs`, `queue-differs`). */
  differences?: Array<TopicDifference>;
  /** The partition's earliest offset (`offset-out-of-range`). */
  earliest_offset?: number;
  /** The error code of the Kafka REST proxy, on the paths of its API. */
  error_code?: number;
  /** The validation errors in the request. */
  errors?: Array<ProblemItem>;
  /** The `expected_key_end` of the request (`key-changed`). */
  expected_key_end?: number;
  /** The `expected_offset` of the request (`offset-mismatch`). */
  expected_offset?: number;
  /** The expected producer sequence or, in a transaction, the expected step number (`sequence-gap`). */
  expected_seq?: number;
  /** The unknown field of the request. */
  field?: string;
  /** The request header that caused the error. */
  header?: string;
  /** Whether more than `committed_records` records may have been written. */
  in_doubt?: boolean;
  /** The index of the record that caused the error, counted from 0 within the request. */
  index?: number;
  /** The path of the request. */
  instance: string;
  /** The offset after the key's last record, or 0 if the key has no record or was deleted (`key-changed`). */
  key_end?: number;
  /** The last record that the request wrote to each partition before it failed. */
  last?: Array<LastOffset>;
  /** The end of the partition: records below it can be read (`offset-out-of-range`). */
  latest_offset?: number;
  /** The id of the node that leads the partition (`not-leader`). */
  leader?: number;
  /** The limit that was exceeded. */
  limit?: number;
  /** The request body's line with the error, counted from 1. For a streamed produce, the first line not written. */
  line?: number;
  /** The partition's log end offset, which the next record gets (`offset-mismatch`). */
  log_end_offset?: number;
  /** The member that has the instance id (`instance-id-in-use`). */
  member_id?: string;
  /** The number of the group's members (`group-not-empty`). */
  members?: number;
  /** The same as `detail`, on the paths of the Kafka REST proxy's API. */
  message?: string;
  /**
   * For `offset-changed`: the committed offset, absent if there is none. For `offset-out-of-range` with a cursor:
   * the offset at which to continue.
   */
  next_offset?: number;
  /** The id of the node that the error concerns. */
  node_id?: number;
  /** The offset of the record or batch that the error concerns. */
  offset?: number;
  /** The outcome for each record (`partial-write`), on the paths of the Kafka REST proxy's API. */
  offsets?: Array<KafkaRestOffset>;
  /** The operation for which the caller lacks permission. */
  operation?: string;
  /** The query parameter that caused the error. */
  parameter?: string;
  /** The partition that the error concerns. */
  partition?: number;
  /** The topic's number of partitions. */
  partition_count?: number;
  /** The JSON pointer to the request field, or the part of a transaction, that caused the error. */
  pointer?: string;
  /** The name of the exceeded quota: a rate quota (a field of `Rate`), `failed_logins` or `producer_ids`. */
  quota?: string;
  /**
   * A more specific cause, whose values depend on the error code. - `offset-out-of-range`: `trimmed` (below the log
   * start offset) or `future` (beyond the end). A fetch from a cursor can also get `truncated`, `compacted` or
   * `missing`. - `unauthenticated`: the credential is `missing`, `invalid`, `expired` or `revoked`. -
   * `transaction-aborted`: why the transaction was aborted, as in `getTransaction`.
   */
  reason?: string;
  /** The sequence in the request (`sequence-gap`). */
  received_seq?: number;
  /** The offset after the last record, ignoring transaction markers and aborted records (`offset-mismatch`). */
  records_end?: number;
  /** The request's id, as in the header `Request-Id` and in the node's log. */
  request_id: string;
  /** The requested offset (`offset-out-of-range`). */
  requested_offset?: number;
  /** The resource name of the denied operation. The resource does not necessarily exist. */
  resource?: string;
  /** The resource type of the denied operation: `topic`, `group`, `transactional_id` or `cluster`. */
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
  /** For a partly written produce request (`partial-write`): whether all failures were timeouts. */
  timed_out?: boolean;
  /** A short title, which is the same for all errors with this code. */
  title: string;
  /** The topic that the error concerns. */
  topic?: string;
  /** The error code as a URI. */
  type: string;
};

/** One validation error in a request. */
export type ProblemItem = {
  /** The name of the validation rule that was violated, such as `out-of-range`. */
  code: string;
  /** A human-readable message that describes this validation error. */
  detail: string;
  /** The index of the invalid record in the request, counted from 0, if the error concerns a record. */
  index?: number;
  /** The JSON pointer to the invalid value in the request. */
  pointer?: string;
};

/** A record to write, with exactly one of `value`, `text`, `base64` and `tombstone`. */
export type ProduceRecord = {
  /** The value, as base64. */
  base64?: string;
  /**
   * How long queues wait before delivering the record, in ms; at most the topic config `queue.hold.ms`. It is
   * stored as the header `tg-deliver-at`. Readers other than queues see the record immediately.
   */
  delay_ms?: number;
  /** An alternative to `delay_ms`: the earliest time at which queues deliver the record, in ms since 1970-01-01 UTC. */
  deliver_at?: number;
  /**
   * Makes the request conditional on the `key_end` of this record's key: the offset after the key's last record, or
   * 0 if the key has no record or was deleted. If a key has another end before the request, nothing is written and
   * the response is 409 `key-changed`. The topic needs `key.index`. A request can have at most 1,000 conditions.
   * Outside a transaction, all its records must go to one partition. `produceStream` rejects this field.
   */
  expected_key_end?: number;
  /** The headers, in order. A name can occur more than once. */
  headers?: Array<RecordHeader>;
  /** The key, as text. If this field is absent, the record has no key. An empty string is a valid key. */
  key?: string;
  /** The key, as base64, if it is not UTF-8. */
  key_base64?: string;
  /** The partition. If it is absent, the key determines the partition. */
  partition?: number;
  /**
   * The record's priority in queues whose order is `priority`. Higher values are delivered first, and the default
   * is 4. It is stored as the header `tg-priority`.
   */
  priority?: number;
  /** The value, as text. */
  text?: string;
  /** The timestamp, in ms since 1970-01-01 UTC. The default is the current time. */
  timestamp?: number;
  /** `true`: the record has no value, and compaction removes its key. */
  tombstone?: boolean;
  /**
   * The record's time to live in queues, in ms, counted from when it becomes due for delivery. It is stored as the
   * header `tg-expires-at`.
   */
  ttl_ms?: number;
  /**
   * The value: any JSON, including `null`. Its bytes are stored exactly as received. If `text`, `base64` or
   * `tombstone` is present, `null` counts as absent.
   */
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
  /** The record's offset. Absent for a deduplicated retry whose original offsets the partition no longer remembers. */
  offset?: number;
  /** The record's partition. */
  partition: number;
  /**
   * The record's timestamp, in ms since 1970-01-01 UTC. Absent if `offset` is absent, and for a deduplicated retry
   * whose original record was deleted.
   */
  timestamp?: number;
};

/** The offsets written for one entry of a transaction's `produce` list. */
export type ProducedPart = {
  /** One result for each record, in the order of the request. */
  results: Array<ProduceResult>;
  /** The topic. */
  topic: string;
};

/** A producer's id and epoch. */
export type Producer = {
  /**
   * The epoch to send with the producer's requests. It is 0 for a producer without a name. For a named producer it
   * is at least 32768, because lower epochs are left for clients to choose themselves.
   */
  epoch: number;
  /** The producer's name, if it has one. */
  name?: string;
  /** The producer id, which goes in the header of each record batch. */
  producer_id: number;
};

/** A producer name to which `bindProducer` has assigned a producer id. */
export type ProducerName = {
  /** The producer's current epoch. */
  epoch: number;
  /** The producer's name. */
  name: string;
  /**
   * The user that owns the producer name; `User:ANONYMOUS` if the name got its producer id while authentication was
   * disabled.
   */
  principal: string;
};

/** A page of producer names. */
export type ProducerNamePage = {
  /** The names in this page. Each user's names are in alphabetical order. */
  items: Array<ProducerName>;
  /** The token for the next page; absent on the last page. */
  next_page_token?: string;
};

/** A partition whose replicas a plan changes. */
export type ProposedMove = {
  /**
   * The partition's replicas before the proposed move. If an earlier reassignment is still moving the partition,
   * this is that reassignment's target.
   */
  from: Array<number>;
  /** The partition, counted from 0. */
  partition: number;
  /** The size of the leader's log, which each new replica copies. Absent if no leader responds. */
  size_bytes?: number;
  /** The replicas after the move, the preferred leader first. */
  to: Array<number>;
  /** The topic's name. */
  topic: string;
};

/**
 * An endpoint to which the queue pushes its records, signed according to Standard Webhooks. An update replaces the
 * whole object, except as described for `headers`. Setting it requires `alter_configs` on the queue.
 */
export type PushRequest = {
  /**
   * A topic that receives one JSON record for each request. It is created if it does not exist, and the caller
   * needs `write` on it. An empty string means no topic.
   */
  attempts_topic?: string;
  /** Maximum number of concurrent requests to the push endpoint. */
  concurrency?: number;
  /**
   * The queue is paused once the endpoint has accepted no record for this long, in ms. The minimum is 1000, and -1
   * means never.
   */
  disable_after_ms?: number;
  /** The request body: `json` sends the records as JSON, and `raw` sends one record's value unchanged. */
  format?: string;
  /**
   * Up to 16 headers for each request, such as `Authorization`. The values are never returned. If this field is
   * omitted, the current headers are kept, unless the URL changes.
   */
  headers?: { [name: string]: string };
  /** Maximum number of records in one push request. */
  max_records?: number;
  /** The timeout for one push request, in ms. */
  timeout_ms?: number;
  /** An `https` URL with a public address, or any URL whose address is in the cluster's `push.allowed.networks`. */
  url: string;
};

/** The result of one request to a queue's push (webhook) endpoint. */
export type PushResult = {
  /** How long the request took, in ms. */
  duration_ms: number;
  /** The error, if the push endpoint did not respond. */
  error?: string;
  /** The request's `webhook-id` header. */
  id: string;
  /** The number of records in the request. */
  records: number;
  /** The HTTP status of the response. */
  status?: number;
  /** When the request started, in ms since 1970-01-01 UTC. */
  time: number;
};

/** A user's settings. Omitted fields keep their values. */
export type PutUser = {
  /** The groups that the user belongs to. */
  groups?: Array<string>;
  /**
   * The password, 8 to 1,024 bytes. Setting it revokes the tokens and sessions that were created with the old
   * password. API keys stay valid.
   */
  password?: string;
};

/** How long a record waits before it is retried after a failure. */
export type QueueBackoff = {
  /** Each further failure multiplies the delay by this factor. */
  factor: number;
  /** The delay after the first failure, in ms. */
  first_ms: number;
  /** The maximum delay, in ms. */
  max_ms: number;
};

/** A queue's settings and statistics. The settings have the same meaning as in the request that creates a queue. */
export type QueueDetail = {
  backoff: QueueBackoff;
  /** When the queue was created, in ms since 1970-01-01 UTC. */
  created_at: number;
  /**
   * True if the queue has stopped sending webhook requests and writing dead letters, because the credential with
   * which they were configured is no longer valid.
   */
  credential_ended?: boolean;
  /**
   * The topic to which the queue copies records that fail permanently. Empty if the queue only counts those
   * records.
   */
  dead_letter_topic: string;
  /** The CEL expression that selects the queue's records. */
  filter?: string;
  /** How long a worker has to process a record before its lease expires, in ms. */
  lease_ms: number;
  /** The number of failed deliveries after which a record is dead-lettered; -1 for no limit. */
  max_deliveries: number;
  /** The queue's name. */
  name: string;
  /** What happens to expired records: `count` only counts them, and `dead_letter` dead-letters them. */
  on_expiry: string;
  /**
   * The delivery order: `none`, `key` (records with the same key are delivered in order) or `priority` (highest
   * priority first).
   */
  order: string;
  /** Whether delivery is paused. */
  paused: boolean;
  push?: QueuePush;
  /**
   * The user whose permissions the queue uses to write dead letters and to send records to its webhook. Absent if
   * authentication is disabled, or if the caller lacks `describe_configs` on the queue.
   */
  runs_as?: string;
  /** The secret that signs the queue's webhook requests. It is returned only by the request that generated it. */
  signing_secret?: string;
  status?: QueueStatus;
  /** The topics that the queue reads. Topics that the caller may not describe are omitted. */
  topics: Array<string>;
};

/** The backlog and the rates of a queue in the last hour, or since the node's start. */
export type QueueHistory = {
  /** The time between two samples in ms. */
  interval_ms: number;
  /**
   * The samples, oldest first. While more than 1,000 queues are in use, the less busy ones have only recent
   * samples.
   */
  samples: Array<QueueSample>;
};

/** A record key with a backlog in the queue, and the delivery state of the first record in that backlog. */
export type QueueKey = {
  /** The last error that a worker reported for the key's first record. */
  error?: string;
  /** How many times the key's first record has failed. */
  failures: number;
  /** The record key as text, truncated if it is long. Bytes that are not UTF-8 are replaced. */
  key: string;
  /** The number of unfinished records with this key. */
  records: number;
  /** The delivery state of the first record in this key's backlog. */
  state: string;
  /** The topic. */
  topic: string;
};

/** A range of consecutive offsets. */
export type QueueOffsetRange = {
  /** The end of the range, exclusive. */
  end: number;
  /** The first offset of the range. */
  start: number;
};

/** A page of queues. */
export type QueuePage = {
  /** The queues, ordered by name. */
  items: Array<QueueDetail>;
  /** The token for the next page. Absent on the last page. */
  next_page_token?: string;
};

/** A queue's position in one partition. */
export type QueuePartitionPosition = {
  /** The first offset that the queue has not read yet. */
  next_offset: number;
  /** The offset ranges below `next_offset` that the queue has read but not finished processing, in ascending order. */
  open: Array<QueueOffsetRange>;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** A queue's progress in each partition. */
export type QueuePositions = {
  /** One position for each partition that the caller may describe, including the dead-letter partition. */
  positions: Array<QueuePartitionPosition>;
};

/** The webhook endpoint to which a queue pushes its records. */
export type QueuePush = {
  /** The topic that receives one record for each request. Empty if there is none. */
  attempts_topic: string;
  /** Maximum number of concurrent requests to the push endpoint. */
  concurrency: number;
  /** The queue is paused once the endpoint has accepted no record for this long, in ms; -1 for never. */
  disable_after_ms: number;
  /** The body of a push request: `json` sends the records as JSON, and `raw` sends one record's value unchanged. */
  format: string;
  /** The names of the custom headers, in lower case. */
  header_names: Array<string>;
  /** Maximum number of records in one push request. */
  max_records: number;
  /** The timeout for one push request, in ms. */
  timeout_ms: number;
  /**
   * The URL of the webhook endpoint. The path can contain a secret, so it is replaced with `…` unless the caller
   * has `describe_configs` on the queue.
   */
  url: string;
};

/**
 * The status of a queue's webhook deliveries, which only `getQueue` returns. Except for `failing_since`, the status
 * is reset when the queue is changed or its coordinator moves.
 */
export type QueuePushStatus = {
  /** The results of the last 100 push requests, newest first. */
  attempts: Array<PushResult>;
  /**
   * Whether the circuit breaker is open: all requests have failed for ten seconds, so the queue sends at most one
   * retry per second.
   */
  breaker_open: boolean;
  /**
   * Since when the endpoint has accepted no record, in ms since 1970-01-01 UTC. Present once all requests have
   * failed for a minute.
   */
  failing_since?: number;
  /** The current limit on concurrent requests to the push endpoint. */
  window: number;
};

/** A queue's backlog at one time, and its rates since the previous sample. */
export type QueueSample = {
  /** Records acknowledged per second. */
  acknowledged: number;
  /** The number of records that are blocked by an earlier record with the same key. */
  blocked: number;
  /** Records dead-lettered per second. */
  dead_lettered: number;
  /** The number of records that are ready for delivery or have not been read yet. */
  ready: number;
  /** The end of the sample interval, in ms since 1970-01-01 UTC. */
  timestamp: number;
};

/** The position at which a queue resumes in one partition. */
export type QueueSeekPosition = {
  /** The first offset that the queue has not read yet. */
  next_offset: number;
  /**
   * Offset ranges below `next_offset` that the queue must deliver in addition to the records from `next_offset` on.
   * List the ranges in ascending order.
   */
  open?: Array<QueueSeekRange>;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** A range of consecutive offsets to deliver. */
export type QueueSeekRange = {
  /** The end of the range, exclusive. */
  end: number;
  /** The first offset of the range. */
  start: number;
};

/** The settings of a queue. A new queue requires `topics`. In an update, omitted fields keep their values. */
export type QueueSettingsRequest = {
  backoff?: BackoffRequest;
  /**
   * The dead-letter topic, which is created if it does not exist. The default is `<queue>.dlq`. An empty string
   * means no topic: records that fail permanently are then counted, but not copied anywhere.
   */
  dead_letter_topic?: string;
  /**
   * Deliver only records for which this CEL expression is true, such as `value.total > 100`. A change applies to
   * the records that the queue has not read yet. An empty string removes the filter.
   */
  filter?: string;
  /** Where the queue starts reading newly added topics: `earliest` or `latest`. */
  from?: string;
  /** An alternative to `from`: start at the first record with at least this timestamp, in ms since 1970-01-01 UTC. */
  from_timestamp?: number;
  /** How long a worker has to process a record before its lease expires, in ms. */
  lease_ms?: number;
  /** The number of failed deliveries after which a record is dead-lettered. With -1, it is retried indefinitely. */
  max_deliveries?: number;
  /** What happens to expired records: `count` only counts them, and `dead_letter` dead-letters them. */
  on_expiry?: string;
  /**
   * The delivery order: `none`, `key` (records with the same key are delivered in order) or `priority` (highest
   * priority first). Cannot be changed later.
   */
  order?: string;
  /**
   * Whether the queue is paused. A paused queue neither reads nor delivers records. Existing leases keep running,
   * and workers can still acknowledge their records.
   */
  paused?: boolean;
  push?: PushRequest;
  /**
   * The user whose permissions the queue uses to write dead letters and to send records to its webhook, such as
   * `User:shop`. Naming a user other than the caller requires `alter` on the cluster. This field is ignored when a
   * create request checks whether an existing queue has the same settings.
   */
  runs_as?: string;
  /**
   * An existing secret with which to sign pushes, instead of a generated one: `whsec_` followed by 24 to 64 bytes
   * in base64. A secret that it replaces also signs for another 24 hours. It is never returned.
   */
  signing_secret?: string;
  /**
   * The topics that the queue reads. If a topic is removed from the list, the queue skips any records from that
   * topic that still await delivery or acknowledgement.
   */
  topics?: Array<string>;
};

/**
 * One part of a snapshot of a queue's delivery state. A large snapshot is exported in several requests, one per
 * part.
 */
export type QueueSnapshotPart = {
  /** This part of the encoded snapshot: opaque text of at most 512 KiB, to be passed to `importQueue`. */
  data: string;
  /** The number of parts of the snapshot. */
  part_count: number;
  /** Identifies the snapshot in the requests for its other parts. */
  snapshot_id: number;
  /**
   * The partitions that the snapshot covers and that the caller may describe. Listed only in the first part (part
   * 0).
   */
  sources: Array<QueueSnapshotSource>;
};

/** A partition for which a queue's snapshot holds delivery state. */
export type QueueSnapshotSource = {
  /** Whether the queue writes its dead letters to this partition, or has done so earlier. */
  dead_letters: boolean;
  /**
   * The lowest offset in this partition that the queue still has to read or finish processing. Absent if there is
   * none.
   */
  first_unfinished_offset?: number;
  /** The number by which the snapshot's encoded data refers to this partition. */
  index: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** A problem that keeps a queue from reading, pushing or dead-lettering records. */
export type QueueStall = {
  /**
   * Why the queue has stalled: `limit` (it has reached a limit), `state` (its stored state cannot be read), `scan`
   * (a partition cannot be read), `dead-letters` (dead letters cannot be written) or `push` (records cannot be
   * pushed to the endpoint).
   */
  cause: string;
  /** A human-readable explanation. */
  detail: string;
};

/**
 * A queue's statistics. The response to a change of the queue omits them. A list of queues omits them for each
 * queue whose coordinator did not respond.
 */
export type QueueStatus = {
  /** The number of records that are blocked by an earlier record with the same key. */
  blocked: number;
  /** The number of dead letters that have been neither redriven (sent back for delivery) nor discarded. */
  dead: number;
  /** The number of records that are being copied to the dead-letter topic. */
  dead_lettering: number;
  /** The number of records that are waiting for their scheduled delivery time, or for a retry after a failure. */
  delayed: number;
  /** The number of records that are leased to workers. */
  leased: number;
  /**
   * The record keys with the largest backlogs. Returned only by `getQueue`, and empty unless the caller may receive
   * records.
   */
  longest_keys?: Array<QueueKey>;
  /**
   * The age in seconds of the next record that a worker would receive, measured from its timestamp or its scheduled
   * delivery time. Absent if no record is ready for delivery.
   */
  oldest_ready_seconds?: number;
  push?: QueuePushStatus;
  /**
   * The number of records that a worker can receive now. If the queue delivers in key order, at most one record per
   * key is counted.
   */
  ready: number;
  /** The number of Kafka share consumers that read this queue. */
  share_consumers: number;
  /**
   * The problems that currently keep the queue from reading, pushing or dead-lettering records. They never cause
   * records to be dropped.
   */
  stalls: Array<QueueStall>;
  totals: QueueTotals;
  /** The number of offsets that the queue has not read yet, including records that its filter will skip. */
  unread: number;
  /** The number of receive requests that are waiting for a record. */
  waiting_workers: number;
};

/** The number of records that the queue has finished since it was created, by outcome. */
export type QueueTotals = {
  /** Records that a worker acknowledged. */
  acknowledged: number;
  /** Records that were cancelled. */
  cancelled: number;
  /** Records that compaction removed before they were delivered. */
  compacted: number;
  /** Records that were dead-lettered. */
  dead: number;
  /** Records that expired. */
  expired: number;
  /**
   * Records that were deleted from their topic before the queue had finished processing them. The queue reports
   * each lost offset range with a record in its dead-letter topic.
   */
  lost: number;
  /** Records that were still awaiting delivery or acknowledgement when a seek moved the queue. */
  skipped: number;
};

/**
 * A record of a queue. It has exactly one of the fields `value`, `text`, `base64`, `tombstone` and `omitted`;
 * `omitted` occurs only on a WebSocket. A dead letter is shown with the topic, partition, offset, timestamp and id
 * of the original record that failed.
 */
export type QueuedRecord = {
  /** The value, as base64. */
  base64?: string;
  /** When peeking at dead letters: when the record was dead-lettered, in ms since 1970-01-01 UTC. */
  dead_at?: number;
  /**
   * When peeking at dead letters: the offset in the dead-letter topic, which is used to redrive or discard the
   * record.
   */
  dead_letter_offset?: number;
  /** In a delivery: the attempt number, which is the record's failure count plus one. */
  delivery?: number;
  /** When peeking at delayed records: the end of the delay or backoff, in ms since 1970-01-01 UTC. */
  due_at?: number;
  /** When peeking at unfinished records: the last error that a worker reported. */
  error?: string;
  /** When peeking at unfinished records: the number of failed deliveries. */
  failures?: number;
  /** The headers, in order. */
  headers?: Array<FetchedHeader>;
  /**
   * The record's id, which is the same in every delivery from this queue. Workers can use it to detect
   * redeliveries.
   */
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
  /** The token with which the worker acknowledges this record, through any node. Present only in a delivery. */
  receipt?: string;
  /** When peeking: the record's state, which is `ready`, `blocked`, `delayed`, `leased`, `dead_lettering` or `dead`. */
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
  /** When peeking at leased records: the name of the worker that holds the lease. */
  worker?: string;
};

/** The metadata quorum, as one node sees it. */
export type QuorumDetail = {
  /**
   * The active controller. Absent if this node has not heard from it recently, or if this node is the leader but
   * cannot reach a majority.
   */
  controller?: number;
  /** The voters and the learners, ordered by id. */
  members: Array<QuorumMember>;
  /** The size of a snapshot of the metadata, in bytes. */
  metadata_bytes: number;
  /** A hash of all metadata. Nodes with the same `metadata_version` have the same hash. */
  metadata_hash: string;
  /** The index of the last metadata log entry that this node has applied. */
  metadata_version: number;
  /** The id of the responding node. */
  node_id: number;
  /** The responding node's Raft role: `leader`, `follower`, `candidate`, `learner` or `stopped`. */
  role: string;
  /** The Raft term, which increases with each election. */
  term: number;
};

/** A member of the metadata quorum. */
export type QuorumMember = {
  /** The last metadata log entry that the node is known to have. Only the leader reports this. */
  matched_version?: number;
  /** The node's id. */
  node_id: number;
  /** The address at which other nodes reach this node, if it has a peer listener. */
  peer_address?: string;
  /** Whether the node is a voter. Otherwise it is a learner, which only receives the metadata. */
  voter: boolean;
};

/** A user's rate limits, which apply to all of the user's credentials combined. */
export type Quota = {
  /**
   * `User:NAME`, or `User:*` for the default quota. The default applies to each user that has no quota of its own
   * and is not a super user.
   */
  principal: string;
  rate: Rate;
};

/** A user's quota (rate limits). */
export type QuotaDetail = {
  /** The user that the quota applies to: `User:NAME`, or `User:*` for the default quota. */
  principal: string;
  rate: RateDetail;
};

/** All quotas, ordered by principal. */
export type QuotaList = {
  /** The quotas. */
  items: Array<QuotaDetail>;
};

/**
 * Rate limits, enforced separately on each node. An omitted field means no limit. Each rate allows a burst of one
 * second.
 */
export type Rate = {
  /** Bytes of request bodies per second. */
  bytes_in_per_second?: number;
  /** Bytes of response bodies per second. */
  bytes_out_per_second?: number;
  /** Maximum number of concurrent requests, streams and sockets. */
  in_flight?: number;
  /**
   * Requests per second. A WebSocket frame counts as a request if it produces, subscribes, joins, seeks or is part
   * of a transaction.
   */
  requests_per_second?: number;
};

/**
 * Rate limits, enforced separately on each node. An absent field means no limit. Each rate allows a burst of one
 * second.
 */
export type RateDetail = {
  /** Bytes of request bodies per second. */
  bytes_in_per_second?: number;
  /** Bytes of response bodies per second. */
  bytes_out_per_second?: number;
  /** Maximum number of concurrent requests, streams and sockets. */
  in_flight?: number;
  /**
   * Requests per second. A WebSocket frame counts as a request if it produces, subscribes, joins, seeks or is part
   * of a transaction.
   */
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
  /** The replication throttle, if there is one. */
  throttle_bytes_per_second?: number;
};

/** A request for a reassignment plan: which topics to balance across which brokers. */
export type ReassignmentGoal = {
  /** Partitions with fewer replicas are raised to this replication factor. Other partitions keep theirs. */
  min_replication_factor?: number;
  /** The ids of the brokers that get the replicas. The default is all brokers that are online and not drained. */
  nodes?: Array<number>;
  /**
   * The topics to spread. The caller needs the `describe` permission on each. The default is all topics that the
   * caller may describe, including internal topics.
   */
  topics?: Array<string>;
};

/** A list of reassignments. */
export type ReassignmentList = {
  /** The reassignments, ordered by id. */
  items: Array<ReassignmentDetail>;
};

/** A proposed reassignment: the partition moves that would balance the requested topics. */
export type ReassignmentPlan = {
  /**
   * The partitions whose replicas or replica order would change. Topics are ordered as in the request, or by name
   * if the request lists none.
   */
  partitions: Array<ProposedMove>;
};

/** A worker's request for records. The body can be left out. */
export type ReceiveRecords = {
  /** The receipts (delivery tokens) of processed records to acknowledge first. This saves a separate request. */
  ack?: Array<string>;
  /** How values are represented, as in `fetchRecords`. */
  encoding?: string;
  /** The lease duration in ms. Overrides the queue's setting. */
  lease_ms?: number;
  /**
   * Maximum total size of the records' keys, values and headers, in bytes. The first record is returned even if it
   * is larger.
   */
  max_bytes?: number;
  /** Maximum number of records. */
  max_records?: number;
  /** Maximum time to wait for a record, in ms. */
  max_wait_ms?: number;
  /**
   * For queues whose order is `key`: the maximum number of records with the same key to return. They must be
   * acknowledged in order.
   */
  per_key?: number;
  /** The worker's name, which is shown to operators with the records that it has leased. */
  worker?: string;
};

/** Records that are leased to the worker. */
export type ReceivedRecords = {
  /** The duration of the records' lease, in ms. */
  lease_ms: number;
  /** The records; empty if none became ready in time. Records with the same key are in order. */
  records: Array<QueuedRecord>;
  /** The result of each acknowledgement that was sent along in the request's `ack` field. */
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
  /** Whether the record was written: `committed`, `not_written`, or `unknown`. */
  state: string;
};

/** A rejection: this queue record can never be processed, so it becomes a dead letter without further retries. */
export type RejectItem = {
  /** Why the record was rejected. The first 128 bytes are stored with the dead letter. */
  error?: string;
  /** The receipt that came with the queue record, which identifies this delivery. */
  receipt: string;
};

/**
 * Describes what is missing from the middle of a partition's log: offset ranges that a backup lacked, and
 * tombstones that compaction removed.
 */
export type RemovedRecords = {
  /** Ranges of records that were deleted before a backup copied them, in ascending order. */
  holes: Array<HistoryHole>;
  /** The partition. */
  partition: number;
  /** The offset after the last tombstone that compaction has removed. */
  tombstone_horizon: number;
};

/** A request to replace a node whose data directory is lost. */
export type ReplaceNode = {
  /** The address of the replacement's peer listener, as `host:port`. The default is the lost node's address. */
  peer_address?: string;
};

/**
 * The position to reset a group to. Specify exactly one of `at`, `offset`, `timestamp`, `tail` and `shift_by`. An
 * offset that is out of range is clamped to the start or the end of the partition.
 */
export type ResetOffsets = {
  /** Reset to the `earliest` record, or to the end (`latest`). */
  at?: string;
  /** Whether to only compute and return the new offsets, without committing them. */
  dry_run?: boolean;
  /** Reset to this offset. */
  offset?: number;
  /** Move forward by this number of offsets, or backward if it is negative. */
  shift_by?: number;
  /** Reset to this number of records before the end. */
  tail?: number;
  /**
   * Reset to the first record with at least this timestamp, in ms since 1970-01-01 UTC, or to the end if there is
   * no such record.
   */
  timestamp?: number;
  /** The topics whose offsets are reset. The default is all topics for which the group has offsets. */
  topics?: Array<string>;
};

/** A group's offsets before and after a reset. */
export type ResetPlan = {
  /** Whether the new offsets are committed. */
  applied: boolean;
  /** The old and new offset of each partition. To apply the reset, send this list to `commitOffsets`. */
  offsets: Array<PlannedOffset>;
};

/** The queues and transactions that were affected by revoking a credential. */
export type Revocation = {
  /**
   * The open transactions that were aborted. Absent if a coordinator did not respond in time; its transactions are
   * still aborted.
   */
  aborted_transactions?: Array<string>;
  /**
   * The queues that stopped sending webhook requests and writing dead letters because they used the revoked
   * credential. To resume a queue, set its `push` or `dead_letter_topic` again.
   */
  stalled_queues: Array<string>;
};

/** Restricts a token. An operation must be allowed by both the scope and the ACLs of the token's principal. */
export type ScopeDetail = {
  /** The ACL operations that the token may perform. Each one also allows `describe`. */
  actions: Array<string>;
  /** Whether the token may also perform its `actions` on the cluster resource. */
  cluster?: boolean;
  /** The token reads only records for which this CEL expression is true. */
  filter?: string;
  /** The consumer groups that the token may access; by default none. */
  groups?: Array<PatternDetail>;
  /** The only record keys that the token may read and write; by default all. */
  keys?: Array<PatternDetail>;
  /** The topics that the token may access; by default none. */
  topics?: Array<PatternDetail>;
  /** The transactional ids that the token may use; by default none. */
  transactional_ids?: Array<PatternDetail>;
  writes?: WritesDetail;
};

/** Matching records, and the progress of the search. */
export type SearchPage = {
  /** The number of records for which evaluating `filter` caused an error. They count as not matching. */
  filter_errors: number;
  /** The partition of `key`. Present with `key_partition_only`. */
  key_partition?: number;
  /** The offset ranges still to search. Empty if `stopped_by` is `end`. */
  ranges: Array<UnsearchedRange>;
  /** The records, in offset order within each partition. Partitions are merged by timestamp. */
  records: Array<FetchedRecord>;
  /** The number of records that were searched for this response, whether or not they match. */
  scanned_records: number;
  /**
   * Why the search stopped: `end` if all offsets were searched, `limit` if the response is full, or `budget` if the
   * time limit was reached.
   */
  stopped_by: string;
};

/** The offsets to search in a partition. */
export type SearchRange = {
  /** The first offset to search. The default is the earliest. */
  from_offset?: number;
  /** The partition. */
  partition: number;
  /** The offset at which the search ends (exclusive). The default is the end of the readable records. */
  to_offset?: number;
};

/** What to search for. All given conditions must hold. */
export type SearchTopic = {
  /** Only records whose key, value or header values contain this text, ignoring case. */
  contains?: string;
  /** How record values are represented (`auto`, `json`, `text` or `base64`), as in `fetchRecords`. */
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
  /**
   * Whether to search only the partition that `key` maps to. The search then misses records whose producer chose
   * the partition, and records written before partitions were added.
   */
  key_partition_only?: boolean;
  /** Only records whose key starts with this text. */
  key_prefix?: string;
  /**
   * A record whose key, value and headers exceed this many bytes is returned as a stub with the field `omitted`.
   * The default is no limit.
   */
  max_record_bytes?: number;
  /** Maximum number of records in the response. The response also ends after 4 MiB. */
  max_records?: number;
  /** Which records come first: the `oldest` (the default) or the `newest`. */
  order?: string;
  /**
   * The partitions and offset ranges to search; by default the whole topic. To continue a search, send the `ranges`
   * from its last response.
   */
  ranges?: Array<SearchRange>;
  /** Whether to skip records whose `tg-expires-at` header is in the past. */
  skip_expired?: boolean;
  /** Only records with a timestamp before this one. */
  to_timestamp?: number;
};

/** The offset from which a member continues in a partition. */
export type SeekPosition = {
  /** The offset of the next record. */
  next_offset: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/** The position to seek a queue to. Specify exactly one of `to`, `timestamp` and `positions`. */
export type SeekQueue = {
  /**
   * Seek to these positions, in the format that `getQueuePositions` returns. A position in the dead-letter topic is
   * not a seek: it discards the dead letters that are below its `next_offset` and outside its `open` ranges.
   */
  positions?: Array<QueueSeekPosition>;
  /** Seek to the first record with at least this timestamp, in ms since 1970-01-01 UTC. */
  timestamp?: number;
  /** Seek to the start (`earliest`) or the end (`latest`) of each partition. */
  to?: string;
  /** With `to` or `timestamp`: seek only in this topic. */
  topic?: string;
};

/** Acknowledgements for delivered records. They are applied in the order of these fields. */
export type SettleRecords = {
  /** The receipts of successfully processed records. */
  ack?: Array<string>;
  /** Records that need more time. Their leases restart now. */
  extend?: Array<ExtendItem>;
  /** Records that failed. They are redelivered after their backoff, or become dead letters. */
  nack?: Array<NackItem>;
  /** Records that can never succeed. They become dead letters at once. */
  reject?: Array<RejectItem>;
  /** The receipts of unprocessed records. They become available again immediately, and no failure is counted. */
  release?: Array<string>;
};

/** The results of the acknowledgements. */
export type SettledRecords = {
  /** One result for each acknowledgement, in the order in which they were applied. */
  results: Array<AckResult>;
};

/** The available sign-in methods, in addition to tokens. */
export type SignInMethods = {
  /** Whether password sign-in is available, which is the case if any user has a password. */
  password: boolean;
  /**
   * The OpenID providers that the web console can sign in with: those for which `auth.jwt.<name>.console.client.id`
   * is set.
   */
  providers: Array<SignInProvider>;
};

/**
 * An OpenID provider. A web page obtains an access token from the provider, using the authorization code flow with
 * PKCE (RFC 7636), and sends that token to `createSession`.
 */
export type SignInProvider = {
  /** The console's client id at the provider. */
  client_id: string;
  /** The provider's issuer, which is the base URL for OpenID discovery. */
  issuer: string;
  /** The provider's name in the configuration. */
  name: string;
  /** The scopes to ask for, separated by spaces. */
  scope: string;
};

/** A newly generated secret for signing a queue's webhook requests. */
export type SigningSecret = {
  /** The secret that signs the queue's webhook requests. It is never shown again. */
  signing_secret: string;
};

/** A gap in a partition, caused by retention, truncation or compaction. */
export type SkippedRecords = {
  /** The offset that the group would have read next. */
  from_offset: number;
  /** The partition. */
  partition: number;
  /**
   * Why records were skipped. Later versions may add reasons. - `retention`: the records from `from_offset` to
   * `to_offset` were deleted before the group read them. - `truncation`: the log lost records that the group had
   * already read, so the group moves back. - `compaction`: tombstones were removed before the group read them. The
   * group's position does not change.
   */
  reason: string;
  /** The offset at which the group continues. */
  to_offset: number;
  /** The topic. */
  topic: string;
};

/**
 * The response to one write request (step) of an open transaction. Its records become visible only after the
 * commit.
 */
export type StepWritten = {
  /** The offsets written for each entry of the request's `produce` list. */
  produced: Array<ProducedPart>;
};

/** The result of a streamed produce request. */
export type StreamResponse = {
  /** Number of written records. */
  committed_records: number;
  /** The last record that the stream wrote to each partition. */
  last: Array<LastOffset>;
};

/** A credential that can be put in the URL of a GET request to one path. */
export type Ticket = {
  /** When the ticket expires, in ms since 1970-01-01 UTC. */
  expires_at: number;
  /** The value for the query parameter `ticket`. */
  ticket: string;
};

/** A token or an API key. */
export type TokenDetail = {
  /** Whether this credential may mint tokens. */
  can_mint: boolean;
  /** When the token was created, in ms since 1970-01-01 UTC. */
  created_at: number;
  /** When the token expires, in ms since 1970-01-01 UTC. Absent if it never expires. */
  expires_at?: number;
  /** The token's public id. */
  id: string;
  /**
   * The kind of credential: `key` (an API key), `token` or `ticket`. A ticket is valid for only one URL path, which
   * is given in `name`.
   */
  kind: string;
  /** A human-readable label. */
  name?: string;
  /** The id of the key or token that minted this token. */
  parent_id?: string;
  /** The user that the token belongs to. */
  principal: string;
  rate?: RateDetail;
  scope?: ScopeDetail;
  /** The secret. It is returned only when the token is created, because the cluster stores only a hash. */
  token?: string;
};

/** A page of tokens and keys, ordered by id. */
export type TokenPage = {
  /** The tokens of this page. */
  items: Array<TokenDetail>;
  /** The token for the next page; absent on the last page. */
  next_page_token?: string;
};

/** Restricts a token. An operation must be allowed by both the scope and the ACLs of the token's principal. */
export type TokenScope = {
  /** The ACL operations that the token may perform. Each one also allows `describe`. */
  actions: Array<string>;
  /** Whether the token may also perform its `actions` on the cluster resource. */
  cluster?: boolean;
  /** The token reads only records for which this CEL expression is true, such as `headers.to == "ann"`. */
  filter?: string;
  /** The consumer groups that the token may access; by default none. */
  groups?: Array<NameOrPrefix>;
  /**
   * The only record keys that the token may read and write; by default all. The token is then refused wherever a
   * request names no key, and it needs the action `delete` to write a tombstone.
   */
  keys?: Array<NameOrPrefix>;
  /** The topics that the token may access; by default none. */
  topics?: Array<NameOrPrefix>;
  /** The transactional ids that the token may use; by default none. */
  transactional_ids?: Array<NameOrPrefix>;
  writes?: TokenWrites;
};

/** Constraints on every record that a token writes. */
export type TokenWrites = {
  /**
   * Up to 8 headers that the node adds to each record. A record that already has one of these names (ignoring case)
   * is rejected. Names and values can have up to 255 characters.
   */
  headers?: { [name: string]: string };
  /**
   * The key that every record written with the token must have. A record without a key is given this key; a record
   * with a different key is rejected.
   */
  key?: string;
  /** The required key prefix of every record written with the token. An alternative to `key`. */
  key_prefix?: string;
};

/** A topic, its partitions and all its configs. */
export type TopicDetail = {
  /** All configs, by name. */
  config: { [name: string]: ConfigValue };
  /** The topic's health report, which lists current problems such as offline partitions and a full disk. */
  health: Health;
  /** Whether the topic is for Tidegate's internal use. */
  internal: boolean;
  /** The topic's name. */
  name: string;
  /**
   * The user who owns the topic, and whose resource limits it counts against. Absent if the topic has no owner, or
   * if the caller may not describe the cluster.
   */
  owner?: string;
  /** The partitions, ordered by number. */
  partitions: Array<PartitionDetail>;
  /** Number of replicas of each partition. */
  replication_factor: number;
  /** `true` while the topic is being restored; otherwise absent. */
  restoring?: boolean;
  /**
   * The topic's id. A topic that is deleted and created again gets a new id. A topic that is restored from a backup
   * keeps its id, unless another topic has that id.
   */
  topic_id: string;
};

/** A difference between an existing topic and the requested one. */
export type TopicDifference = {
  /** The setting's value in the existing topic. */
  actual: string;
  /** The JSON pointer to the requested setting that differs from the existing one. */
  pointer: string;
  /** The setting's value in the request. */
  wanted: string;
};

/**
 * The metadata that a backup saves so that consumers' cursors (saved read positions) stay valid after a restore:
 * the topic's leader epochs and missing offset ranges.
 */
export type TopicHistory = {
  /**
   * The partition counts that the topic had before partitions were added, oldest first. A queue needs them to keep
   * the order of a key.
   */
  earlier_partition_counts?: Array<EarlierPartitionCount>;
  /**
   * The topic's incarnations. Restoring a topic from a backup creates a new incarnation. The current incarnation is
   * listed first, followed by the earlier incarnations that it descends from.
   */
  logs: Array<HistoryLog>;
  /** The partitions that have missing offset ranges, or from which compaction has removed tombstones. */
  removed: Array<RemovedRecords>;
};

/** A page of topics, ordered by name. */
export type TopicPage = {
  /** The topics of this page. */
  items: Array<TopicSummary>;
  /** The token for the next page. Absent on the last page. */
  next_page_token?: string;
};

/** A topic with its statistics. Partitions that are offline count as empty. */
export type TopicStatsItem = {
  /** The number of groups with offsets in the topic, when statistics were last collected. */
  group_count: number;
  /** Whether the topic is for Tidegate's internal use. */
  internal: boolean;
  /** The largest lag of any consumer group in this topic, in records, when statistics were last collected. */
  lag_records: number;
  /** The topic's name. */
  name: string;
  /** Number of partitions. */
  partition_count: number;
  /** The rates averaged over the last 30 seconds. */
  rates: TrafficRates;
  /** The number of records, estimated as the latest offset minus the earliest. A compacted topic actually has fewer. */
  records: number;
  /** The size of the segments in bytes. */
  size_bytes: number;
  /** Number of partitions with fewer in-sync replicas than replicas. */
  under_replicated_partitions: number;
  /** Number of partitions that are read-only or offline. */
  unwritable_partitions: number;
};

/** A page of topics with their statistics. */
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

/** Throughput over the last hour, or since the node started if that was more recent. */
export type TrafficHistory = {
  /** The rates averaged over the last 30 seconds. */
  current: TrafficRates;
  /** The time between two samples in ms. */
  interval_ms: number;
  /**
   * The throughput samples, oldest first. While more than 1,000 topics are in use, the less busy ones have only
   * recent samples.
   */
  samples: Array<TrafficRates>;
};

/** Throughput in records and stored bytes per second. */
export type TrafficRates = {
  /** Bytes written per second. */
  bytes_in: number;
  /** Bytes sent to readers per second. */
  bytes_out: number;
  /** Records written per second. */
  records_in: number;
  /** Records sent to readers per second. */
  records_out: number;
  /**
   * The end of the sample interval, in ms since 1970-01-01 UTC. Absent if this object is the 30-second average
   * rather than a sample.
   */
  timestamp?: number;
};

/** An aborted transaction. */
export type TransactionAborted = {
  /** Why the transaction was aborted, as in `getTransaction`. It may have been aborted before this request. */
  reason: string;
  /** The transaction's state, which is always `aborted`. */
  state: string;
  /** The transaction's id. */
  transaction_id: string;
};

/** An open transaction. */
export type TransactionBegun = {
  /** The transaction's deadline, in ms since 1970-01-01 UTC. */
  expires_at: number;
  /** The transaction's id. */
  transaction_id: string;
};

/** A committed transaction. */
export type TransactionCommitted = {
  /** The weakest durability among the topics that the transaction wrote to: `replicated` or `fsync`. */
  durability: string;
  /**
   * The offsets written for each entry of the request's `produce` list. Empty for a multi-request transaction, and
   * for a retry whose original results are no longer in memory.
   */
  produced: Array<ProducedPart>;
  /** The transaction's state, which is always `committed`. */
  state: string;
  /** The transaction's id. */
  transaction_id: string;
  /**
   * Whether the records and offsets are already visible to every read. If not, they become visible later, for
   * example when an older transaction ends.
   */
  visible: boolean;
};

/**
 * A transaction's state and what it writes to. Once the transaction has completed, `partitions` and `groups` are
 * empty.
 */
export type TransactionDetail = {
  /** The time since the transaction started, in ms. */
  age_ms: number;
  /** When the transaction started, in ms since 1970-01-01 UTC. */
  begun_at: number;
  /** The user that started the transaction. Absent if authentication is disabled. */
  caller?: string;
  /** When the transaction times out, in ms since 1970-01-01 UTC. Present while it is open. */
  expires_at?: number;
  /** The groups whose offsets the transaction commits. Groups that the caller may not describe are omitted. */
  groups: Array<string>;
  /** The partitions that the transaction writes to. Topics that the caller may not describe are omitted. */
  partitions: Array<TransactionPartition>;
  /**
   * Why the transaction was aborted: `requested`, `timeout`, `fenced`, `step_failed`, `administrator`, `revoked` or
   * `coordinator_changed`.
   */
  reason?: string;
  /** `open`, `committed` or `aborted`; `committing` or `aborting` until all partitions know the decision. */
  state: string;
  /** The number of steps (requests within the transaction) that have been written. */
  steps: number;
  /** The transaction's id. */
  transaction_id: string;
  /** The transactional id under which the transaction runs. */
  transactional_id?: string;
};

/**
 * The consumer group offsets that a transaction commits. A group member sends `id`, `member_id`, `from_cursor` and
 * `cursor`. For a group without members, send `id` and `offsets`.
 */
export type TransactionGroup = {
  /** The member's cursor (its positions) after the processed records. The transaction commits these offsets. */
  cursor?: string;
  /**
   * The member's cursor (its positions) before the records that this transaction processed. If the group has
   * committed past it, the response is 409 `offset-changed`.
   */
  from_cursor?: string;
  /** The group's name. */
  id?: string;
  /** The member's name. */
  member_id?: string;
  /**
   * The offsets to commit. When an entry's `expected_next_offset` is checked, a partition without a committed
   * offset is treated as being at offset 0.
   */
  offsets?: Array<OffsetItem>;
  /**
   * On a WebSocket, identifies the group member by the subscription number of its `join` frame, instead of `id` and
   * `member_id`. Committing the transaction then also counts as the member's `ack` frame.
   */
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
  /**
   * Makes the write conditional: the partition must have reached this offset and have no record at or after it,
   * ignoring transaction markers and aborted records. Otherwise the response is 409 `offset-mismatch`.
   */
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
  /**
   * The offset of the transaction's first record, at which readers of committed records wait. Absent until that
   * record is written.
   */
  first_offset?: number;
  /** The partition. */
  partition: number;
  /** The topic. */
  topic: string;
};

/**
 * The queue records that a transaction acknowledges. Their leases are extended until the transaction ends. If a
 * record is no longer leased to the worker, the response is 409 `lease-over` or `lease-lost`. The same error is
 * returned if a transaction that has already committed is retried without an idempotency key.
 */
export type TransactionQueue = {
  /** The receipts that came with the queue records to acknowledge. List records with the same key in delivery order. */
  ack: Array<string>;
  /** The queue's name. */
  name: string;
};

/** A claimed transactional id. Pass both fields to `beginTransaction` or `executeTransaction`. */
export type TransactionalIdClaimed = {
  /** The caller's epoch, which is higher than all earlier epochs of this transactional id. */
  epoch: number;
  /** The transactional id. */
  transactional_id: string;
};

/** The records to delete. */
export type TrimPartition = {
  /** Records below this offset are deleted. It can be at most the high watermark. */
  before_offset: number;
};

/** The offsets of a partition that are not searched yet. */
export type UnsearchedRange = {
  /** The first offset that remains to be searched. */
  from_offset: number;
  /** The partition. */
  partition: number;
  /** The end of the range that remains to be searched (exclusive). */
  to_offset: number;
};

/**
 * The state of an upgrade: the cluster version (the version of the data formats in use), and the versions that each
 * node supports.
 */
export type UpgradePlan = {
  /** The current cluster version, which determines the data formats that the nodes write. */
  cluster_version: number;
  /** The nodes, ordered by id. */
  nodes: Array<NodeVersions>;
  /** The highest cluster version that all nodes support. Finalizing the upgrade raises the cluster to this version. */
  target_version: number;
};

/** One user's usage of one resource. */
export type UsageItem = {
  /** The user's current limit. It decreases as other users consume the resource, so it can be below `used`. */
  limit: number;
  /** The user. Anything that was stored without an owner is attributed to `User:ANONYMOUS`. */
  principal: string;
  /**
   * The name of the limited resource. Later versions may add resources. Where usage is measured depends on the
   * resource. `producer_names` and `token_bytes` are counted across the cluster. `group_bytes` is counted per
   * coordinator and `replicas` per node; the response shows the usage on the coordinator or node where the user is
   * closest to its limit. The others, such as `request_bytes`, `response_bytes` and `push_connections`, are counted
   * on the responding node.
   */
  resource: string;
  /** How much of the resource the user holds. */
  used: number;
};

/** Resource usage by user. */
export type UsageList = {
  /** One entry for each user and resource, starting with the entry that is closest to its limit. */
  items: Array<UsageItem>;
};

/**
 * A user that is stored in the cluster. Users who authenticate through an identity provider or with a certificate
 * do not have to be stored in the cluster.
 */
export type UserDetail = {
  /** When the user was created, in ms since 1970-01-01 UTC. */
  created_at: number;
  /** The groups that the user belongs to. ACLs refer to them as `Group:NAME`. */
  groups: Array<string>;
  /** Whether the user can sign in with a password. */
  has_password: boolean;
  /** The user's name. */
  name: string;
  /** The name that identifies the user in ACLs and quotas. */
  principal: string;
};

/** A page of users, ordered by name. */
export type UserPage = {
  /** The users of this page. */
  items: Array<UserDetail>;
  /** The token for the next page; absent on the last page. */
  next_page_token?: string;
};

/** The target replicas of a partition. */
export type WantedReplicas = {
  /** The partition, counted from 0. */
  partition: number;
  /** The ids of the nodes, the preferred leader first. */
  replicas: Array<number>;
  /** The topic's name. */
  topic: string;
};

/**
 * One write request (step) of a multi-request transaction, with any of records, group offsets and queue
 * acknowledgements.
 */
export type WriteStep = {
  group?: TransactionGroup;
  /**
   * The records, grouped into parts that each have one topic. Together, the parts must stay within the limits of
   * one produce request and write to at most 1,000 partitions.
   */
  produce?: Array<TransactionPart>;
  queue?: TransactionQueue;
};

/** Constraints on every record that a token writes. */
export type WritesDetail = {
  /** The headers that the node adds to every record written with the token. */
  headers?: { [name: string]: string };
  /** The key that every record written with the token must have. */
  key?: string;
  /** The required key prefix of every record written with the token. */
  key_prefix?: string;
};
