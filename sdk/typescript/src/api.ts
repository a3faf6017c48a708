// The operations of the API. Generated from openapi.json by sdk/generate.py. Do not edit it: run `make openapi`.

import type { CallOptions, Operation } from './operation.js';
import type * as types from './types.js';

/** One function for each operation. Each returns the response body or throws an error. */
export interface Api {
  /** Check that the process is alive. */
  getLiveness(request?: CallOptions): Promise<types.HealthReport>;
  /** Get the node's metrics. */
  getMetrics(request?: CallOptions): Promise<Uint8Array>;
  /** Get the OpenAPI document. */
  getOpenApi(request?: CallOptions): Promise<types.OpenApiDocument>;
  /** Check that the node accepts requests. */
  getReadiness(request?: { query?: { 'verbose'?: string; 'in_sync'?: string } } & CallOptions): Promise<types.HealthReport>;
  /** Describe the cluster. */
  getCluster(request?: CallOptions): Promise<types.ClusterDetail>;
  /** Show the cluster's configs. */
  getClusterConfig(request?: CallOptions): Promise<types.ClusterConfig>;
  /** Change the cluster's configs. */
  alterClusterConfig(request: { query?: { 'dry_run'?: boolean }; body: types.AlterClusterConfig | string } & CallOptions): Promise<types.ClusterConfig>;
  /** Describe the metadata quorum. */
  getQuorum(request?: CallOptions): Promise<types.QuorumDetail>;
  /** Plan an upgrade. */
  planUpgrade(request?: CallOptions): Promise<types.UpgradePlan>;
  /** Finalize an upgrade. */
  finalizeUpgrade(request?: CallOptions): Promise<types.UpgradePlan>;
  /** Fetch records of several partitions. */
  fetchPartitions(request: { body: types.FetchPartitions | string } & CallOptions): Promise<types.FetchedPartitions>;
  /** List groups. */
  listGroups(request?: CallOptions): Promise<types.GroupPage>;
  /** Describe a group. */
  getGroup(request: { path: { 'group': string } } & CallOptions): Promise<types.GroupDetail>;
  /** Delete a group. */
  deleteGroup(request: { path: { 'group': string } } & CallOptions): Promise<undefined>;
  /** Get a group's lag. */
  getGroupLag(request: { path: { 'group': string } } & CallOptions): Promise<types.GroupLag>;
  /** Join a group. */
  joinGroup(request: { path: { 'group': string; 'member': string }; body: types.JoinGroup | string } & CallOptions): Promise<types.MemberState>;
  /** Leave a group. */
  leaveGroup(request: { path: { 'group': string; 'member': string }; query?: { 'cursor'?: string; 'keep_partitions'?: boolean } } & CallOptions): Promise<undefined>;
  /** Send a heartbeat. */
  heartbeat(request: { path: { 'group': string; 'member': string }; body: types.Heartbeat | string } & CallOptions): Promise<types.MemberState>;
  /** Leave a group with POST. */
  leaveGroupByPost(request: { path: { 'group': string; 'member': string }; body: types.LeaveGroup | string } & CallOptions): Promise<undefined>;
  /** Commit a member's offsets. */
  commitMemberOffsets(request: { path: { 'group': string; 'member': string }; body: types.CommitMemberOffsets | string } & CallOptions): Promise<undefined>;
  /** Poll a group. */
  pollGroup(request: { path: { 'group': string; 'member': string }; body: types.PollGroup | string } & CallOptions): Promise<types.PollResponse>;
  /** Get a group's offsets. */
  getGroupOffsets(request: { path: { 'group': string } } & CallOptions): Promise<types.GroupOffsets>;
  /** Commit offsets. */
  commitOffsets(request: { path: { 'group': string }; body: types.CommitOffsets | string } & CallOptions): Promise<undefined>;
  /** Delete a group's offsets for a topic. */
  deleteOffsets(request: { path: { 'group': string }; query: { 'topic': string } } & CallOptions): Promise<undefined>;
  /** Reset a group's offsets. */
  resetOffsets(request: { path: { 'group': string }; body: types.ResetOffsets | string } & CallOptions): Promise<types.ResetPlan>;
  /** Elect partition leaders. */
  electLeaders(request: { body: types.ElectLeaders | string } & CallOptions): Promise<types.ElectionResults>;
  /** Show the limits. */
  getLimits(request?: CallOptions): Promise<types.LimitsResponse>;
  /** List nodes. */
  listNodes(request?: CallOptions): Promise<types.NodeList>;
  /** Add a node. */
  addNode(request: { body: types.AddNode | string } & CallOptions): Promise<types.AcceptedNode>;
  /** Describe a node. */
  getNode(request: { path: { 'node_id': number } } & CallOptions): Promise<types.NodeDetail>;
  /** Remove a node. */
  removeNode(request: { path: { 'node_id': number } } & CallOptions): Promise<undefined>;
  /** Drain a node. */
  drainNode(request: { path: { 'node_id': number } } & CallOptions): Promise<types.NodeDetail>;
  /** Replace a node whose data directory is lost. */
  replaceNode(request: { path: { 'node_id': number }; body: types.ReplaceNode | string } & CallOptions): Promise<types.AcceptedNode>;
  /** Stop draining a node. */
  undrainNode(request: { path: { 'node_id': number } } & CallOptions): Promise<types.NodeDetail>;
  /** Get a producer id. */
  initProducer(request?: CallOptions): Promise<types.Producer>;
  /** Start a producer's next epoch. */
  bindProducer(request: { path: { 'name': string } } & CallOptions): Promise<types.Producer>;
  /** Unbind a producer's name. */
  unbindProducer(request: { path: { 'name': string } } & CallOptions): Promise<undefined>;
  /** List queues. */
  listQueues(request?: { query?: { 'limit'?: number; 'page_token'?: string } } & CallOptions): Promise<types.QueuePage>;
  /** Describe a queue. */
  getQueue(request: { path: { 'queue': string } } & CallOptions): Promise<types.QueueDetail>;
  /** Create a queue. */
  ensureQueue(request: { path: { 'queue': string }; body: types.QueueSettingsRequest | string } & CallOptions): Promise<types.QueueDetail>;
  /** Delete a queue. */
  deleteQueue(request: { path: { 'queue': string } } & CallOptions): Promise<undefined>;
  /** Change a queue. */
  alterQueue(request: { path: { 'queue': string }; body: types.QueueSettingsRequest | string } & CallOptions): Promise<types.QueueDetail>;
  /** Discard dead letters. */
  discardDeadLetters(request: { path: { 'queue': string }; body: types.DeadLetterRequest | string } & CallOptions): Promise<types.DeadLettersChosen>;
  /** Dead-letter all failed jobs. */
  deadLetterFailedJobs(request: { path: { 'queue': string } } & CallOptions): Promise<types.FailedJobsChanged>;
  /** Retry all failed jobs. */
  retryFailedJobs(request: { path: { 'queue': string } } & CallOptions): Promise<types.FailedJobsChanged>;
  /** Look up a job. */
  getJob(request: { path: { 'queue': string; 'job': string } } & CallOptions): Promise<types.JobStatus>;
  /** Cancel a job. */
  cancelJob(request: { path: { 'queue': string; 'job': string } } & CallOptions): Promise<types.JobChange>;
  /** Resend a job. */
  resendJob(request: { path: { 'queue': string; 'job': string } } & CallOptions): Promise<types.JobChange>;
  /** Make a job due now. */
  retryJob(request: { path: { 'queue': string; 'job': string } } & CallOptions): Promise<types.JobChange>;
  /** Receive one value. */
  receiveValue(request: { path: { 'queue': string }; query?: { 'max_wait_ms'?: number; 'lease_ms'?: number; 'worker'?: string }; headers?: { 'Idempotency-Key'?: string } } & CallOptions): Promise<Uint8Array | undefined>;
  /** Get a queue's positions. */
  getQueuePositions(request: { path: { 'queue': string } } & CallOptions): Promise<types.QueuePositions>;
  /** Stop pushing. */
  deletePush(request: { path: { 'queue': string } } & CallOptions): Promise<undefined>;
  /** Rotate the signing secret. */
  rotatePushSecret(request: { path: { 'queue': string } } & CallOptions): Promise<types.SigningSecret>;
  /** Test the endpoint. */
  testPush(request: { path: { 'queue': string } } & CallOptions): Promise<types.PushResult>;
  /** Settle one record. */
  settleRecord(request: { path: { 'queue': string; 'receipt': string; 'ack_type': string }; query?: { 'delay_ms'?: number; 'error'?: string; 'lease_ms'?: number } } & CallOptions): Promise<undefined>;
  /** Receive records. */
  receiveRecords(request: { path: { 'queue': string }; headers?: { 'Idempotency-Key'?: string }; body: types.ReceiveRecords | string } & CallOptions): Promise<types.ReceivedRecords>;
  /** Peek at records. */
  peekQueue(request: { path: { 'queue': string }; query?: { 'state'?: string; 'key'?: string; 'offset'?: number; 'newest_first'?: boolean; 'search'?: string; 'max_records'?: number; 'encoding'?: string } } & CallOptions): Promise<types.PeekedRecords>;
  /** Redrive dead letters. */
  redriveDeadLetters(request: { path: { 'queue': string }; body: types.DeadLetterRequest | string } & CallOptions): Promise<types.DeadLettersChosen>;
  /** Seek a queue. */
  seekQueue(request: { path: { 'queue': string }; body: types.SeekQueue | string } & CallOptions): Promise<undefined>;
  /** Settle records. */
  settleRecords(request: { path: { 'queue': string }; body: types.SettleRecords | string } & CallOptions): Promise<types.SettledRecords>;
  /** Export a queue's state. */
  exportQueue(request: { path: { 'queue': string }; query?: { 'part'?: number; 'snapshot_id'?: number } } & CallOptions): Promise<types.QueueSnapshotPart>;
  /** Import a queue's state. */
  importQueue(request: { path: { 'queue': string }; body: types.ImportQueue | string } & CallOptions): Promise<undefined>;
  /** List reassignments. */
  listReassignments(request?: CallOptions): Promise<types.ReassignmentList>;
  /** Reassign partitions. */
  createReassignment(request: { body: types.CreateReassignment | string } & CallOptions): Promise<types.ReassignmentDetail>;
  /** Plan a reassignment. */
  planReassignment(request: { body: types.ReassignmentGoal | string } & CallOptions): Promise<types.ReassignmentPlan>;
  /** Show the progress of a reassignment. */
  getReassignment(request: { path: { 'reassignment_id': number } } & CallOptions): Promise<types.ReassignmentDetail>;
  /** Cancel a reassignment. */
  cancelReassignment(request: { path: { 'reassignment_id': number } } & CallOptions): Promise<undefined>;
  /** List ACLs. */
  listAcls(request?: { query?: { 'principal'?: string; 'resource_type'?: string; 'name'?: string; 'limit'?: number; 'page_token'?: string } } & CallOptions): Promise<types.AclPage>;
  /** Add and remove ACLs. */
  alterAcls(request: { body: types.AlterAcls | string } & CallOptions): Promise<types.AclChanges>;
  /** Check a permission. */
  checkAcl(request: { body: types.AclCheck | string } & CallOptions): Promise<types.AclDecision>;
  /** Export the accounts. */
  exportAccounts(request?: CallOptions): Promise<types.AccountExport>;
  /** List failed logins. */
  listFailedLogins(request?: { query?: { 'limit'?: number } } & CallOptions): Promise<types.FailedLoginsList>;
  /** Import accounts. */
  importAccounts(request: { body: types.AccountImport | string } & CallOptions): Promise<undefined>;
  /** List the producer names of all users. */
  listProducerNames(request?: { query?: { 'principal'?: string; 'limit'?: number; 'page_token'?: string } } & CallOptions): Promise<types.ProducerNamePage>;
  /** Unbind producer names of any user. */
  unbindProducerNames(request: { query: { 'principal': string; 'name'?: string } } & CallOptions): Promise<undefined>;
  /** List quotas. */
  listQuotas(request?: CallOptions): Promise<types.QuotaList>;
  /** Set a quota. */
  setQuota(request: { body: types.Quota | string } & CallOptions): Promise<types.QuotaDetail>;
  /** Sign in a browser. */
  createSession(request?: CallOptions): Promise<types.TokenDetail>;
  /** Sign out a browser. */
  deleteSession(request?: CallOptions): Promise<undefined>;
  /** List sign-in methods. */
  getSignInMethods(request?: CallOptions): Promise<types.SignInMethods>;
  /** Get a ticket. */
  createTicket(request: { body: types.CreateTicket | string } & CallOptions): Promise<types.Ticket>;
  /** List tokens and keys. */
  listTokens(request?: { query?: { 'principal'?: string; 'limit'?: number; 'page_token'?: string } } & CallOptions): Promise<types.TokenPage>;
  /** Mint a token. */
  createToken(request: { body: types.CreateToken | string } & CallOptions): Promise<types.TokenDetail>;
  /** Revoke a token or a key. */
  revokeToken(request: { path: { 'token_id': string } } & CallOptions): Promise<types.Revocation>;
  /** List resource usage by user. */
  listUsage(request?: { query?: { 'principal'?: string; 'limit'?: number } } & CallOptions): Promise<types.UsageList>;
  /** List users. */
  listUsers(request?: { query?: { 'limit'?: number; 'page_token'?: string } } & CallOptions): Promise<types.UserPage>;
  /** Describe a user. */
  getUser(request: { path: { 'user': string } } & CallOptions): Promise<types.UserDetail>;
  /** Create or change a user. */
  putUser(request: { path: { 'user': string }; body: types.PutUser | string } & CallOptions): Promise<types.UserDetail>;
  /** Delete a user. */
  deleteUser(request: { path: { 'user': string } } & CallOptions): Promise<types.Revocation>;
  /** Create an API key. */
  createKey(request: { path: { 'user': string }; body: types.CreateToken | string } & CallOptions): Promise<types.TokenDetail>;
  /** Describe the caller. */
  getCaller(request?: CallOptions): Promise<types.CallerDetail>;
  /** Get cluster statistics. */
  getClusterStats(request?: CallOptions): Promise<types.ClusterStats>;
  /** List groups with their statistics. */
  listGroupStats(request?: { query?: { 'contains'?: string; 'topic'?: string; 'sort'?: "name" | "members" | "lag"; 'reverse'?: boolean; 'skip'?: number; 'limit'?: number } } & CallOptions): Promise<types.GroupStatsPage>;
  /** Get a group's lag history. */
  getGroupStats(request: { path: { 'group': string } } & CallOptions): Promise<types.GroupHistory>;
  /** Get a queue's backlog history. */
  getQueueStats(request: { path: { 'queue': string } } & CallOptions): Promise<types.QueueHistory>;
  /** List topics with their statistics. */
  listTopicStats(request?: { query?: { 'contains'?: string; 'internal'?: boolean; 'sort'?: "name" | "partitions" | "records" | "size" | "rate" | "lag"; 'reverse'?: boolean; 'skip'?: number; 'limit'?: number } } & CallOptions): Promise<types.TopicStatsPage>;
  /** Get a topic's throughput. */
  getTopicStats(request: { path: { 'topic': string } } & CallOptions): Promise<types.TrafficHistory>;
  /** List topics. */
  listTopics(request?: { query?: { 'prefix'?: string; 'limit'?: number; 'page_token'?: string } } & CallOptions): Promise<types.TopicPage>;
  /** Create a topic. */
  createTopic(request: { body: types.CreateTopic | string } & CallOptions): Promise<types.TopicDetail>;
  /** Describe a topic. */
  getTopic(request: { path: { 'topic': string } } & CallOptions): Promise<types.TopicDetail>;
  /** Ensure a topic. */
  ensureTopic(request: { path: { 'topic': string }; body: types.EnsureTopic | string } & CallOptions): Promise<types.TopicDetail>;
  /** Delete a topic. */
  deleteTopic(request: { path: { 'topic': string } } & CallOptions): Promise<undefined>;
  /** Change a topic. */
  alterTopic(request: { path: { 'topic': string }; query?: { 'dry_run'?: boolean }; body: types.AlterTopic | string } & CallOptions): Promise<types.TopicDetail>;
  /** Export records as CSV. */
  exportCsv(request: { path: { 'topic': string }; query?: { 'order'?: "oldest" | "newest"; 'partitions'?: string; 'key_partition_only'?: boolean; 'from_offset'?: number; 'to_offset'?: number; 'from_timestamp'?: number; 'to_timestamp'?: number; 'key'?: string; 'key_prefix'?: string; 'contains'?: string; 'header'?: Array<string>; 'filter'?: string; 'skip_expired'?: boolean } } & CallOptions): Promise<Uint8Array>;
  /** Export records as NDJSON. */
  exportNdjson(request: { path: { 'topic': string }; query?: { 'order'?: "oldest" | "newest"; 'partitions'?: string; 'key_partition_only'?: boolean; 'from_offset'?: number; 'to_offset'?: number; 'from_timestamp'?: number; 'to_timestamp'?: number; 'key'?: string; 'key_prefix'?: string; 'contains'?: string; 'header'?: Array<string>; 'filter'?: string; 'skip_expired'?: boolean } } & CallOptions): Promise<Uint8Array>;
  /** Get a topic's history. */
  getTopicHistory(request: { path: { 'topic': string } } & CallOptions): Promise<types.TopicHistory>;
  /** List keys. */
  listKeys(request: { path: { 'topic': string }; query?: { 'prefix'?: string; 'key_encoding'?: "percent" | "base64url"; 'limit'?: number; 'page_token'?: string } } & CallOptions): Promise<types.KeyPage>;
  /** Fetch a key's latest value. */
  fetchKeyValue(request: { path: { 'topic': string; 'key': string }; query?: { 'key_encoding'?: "percent" | "base64url" } } & CallOptions): Promise<Uint8Array>;
  /** Delete a key. */
  deleteKey(request: { path: { 'topic': string; 'key': string }; query?: { 'key_encoding'?: "percent" | "base64url"; 'expected_key_end'?: number; 'timeout_ms'?: number }; headers?: { 'Idempotency-Key'?: string } } & CallOptions): Promise<types.ProduceResponse>;
  /** Fetch a key's records. */
  fetchKeyRecords(request: { path: { 'topic': string; 'key': string }; query?: { 'key_encoding'?: "percent" | "base64url"; 'offset'?: number; 'timestamp'?: number; 'tail'?: number; 'at'?: "earliest" | "latest"; 'cursor'?: string; 'offset_reset'?: string; 'max_records'?: number; 'max_bytes'?: number; 'max_wait_ms'?: number; 'encoding'?: "auto" | "json" | "text" | "base64" } } & CallOptions): Promise<types.KeyRecordsPage>;
  /** Fetch stored batches. */
  fetchBatches(request: { path: { 'topic': string; 'partition': number }; query?: { 'offset'?: number; 'timestamp'?: number; 'tail'?: number; 'at'?: "earliest" | "latest"; 'offset_reset'?: string; 'max_bytes'?: number; 'min_bytes'?: number; 'max_wait_ms'?: number; 'rack'?: string; 'isolation'?: "read_committed" | "read_uncommitted" } } & CallOptions): Promise<Uint8Array>;
  /** Produce stored batches. */
  produceBatches(request: { path: { 'topic': string; 'partition': number }; query?: { 'acks'?: "all" | "leader" | "none"; 'timeout_ms'?: number; 'producers'?: "keep" | "drop"; 'expected_offset'?: number }; headers?: { 'Idempotency-Key'?: string }; body: Uint8Array | string } & CallOptions): Promise<types.BatchesResponse>;
  /** Look up offsets. */
  getOffsets(request: { path: { 'topic': string; 'partition': number }; query?: { 'at'?: "earliest" | "latest" | "max_timestamp"; 'timestamp'?: number } } & CallOptions): Promise<types.PartitionOffsets>;
  /** Fetch records. */
  fetchRecords(request: { path: { 'topic': string; 'partition': number }; query?: { 'offset'?: number; 'timestamp'?: number; 'tail'?: number; 'at'?: "earliest" | "latest"; 'offset_reset'?: string; 'max_records'?: number; 'max_bytes'?: number; 'min_bytes'?: number; 'max_wait_ms'?: number; 'encoding'?: "auto" | "json" | "text" | "base64"; 'cursor'?: string; 'key'?: string; 'key_prefix'?: string; 'contains'?: string; 'header'?: Array<string>; 'filter'?: string; 'skip_expired'?: boolean; 'rack'?: string; 'isolation'?: "read_committed" | "read_uncommitted" } } & CallOptions): Promise<types.FetchResponse>;
  /** Produce records to a partition. */
  produceToPartition(request: { path: { 'topic': string; 'partition': number }; query?: { 'acks'?: "all" | "leader" | "none"; 'timeout_ms'?: number; 'expected_offset'?: number }; headers?: { 'Idempotency-Key'?: string; 'Producer-Id'?: string; 'Producer-Epoch'?: number; 'Producer-Seq'?: number }; body: types.ProduceRequest | string } & CallOptions): Promise<types.ProduceResponse>;
  /** Fetch one value. */
  fetchValue(request: { path: { 'topic': string; 'partition': number; 'offset': number } } & CallOptions): Promise<Uint8Array | undefined>;
  /** Trim a partition. */
  trimPartition(request: { path: { 'topic': string; 'partition': number }; body: types.TrimPartition | string } & CallOptions): Promise<types.PartitionTrimmed>;
  /** Produce the body as one record. */
  produceRaw(request: { path: { 'topic': string }; query?: { 'partition'?: number; 'keep_headers'?: string; 'acks'?: "all" | "leader" | "none"; 'timeout_ms'?: number; 'expected_offset'?: number; 'expected_key_end'?: number; 'delay_ms'?: number; 'deliver_at'?: number; 'ttl_ms'?: number; 'priority'?: number }; headers?: { 'Idempotency-Key'?: string; 'Record-Key'?: string; 'Record-Key-Base64'?: string; 'Record-Timestamp'?: number; 'Record-Partition'?: number }; body: Uint8Array | string } & CallOptions): Promise<types.ProduceResponse | undefined>;
  /** Produce records. */
  produceRecords(request: { path: { 'topic': string }; query?: { 'acks'?: "all" | "leader" | "none"; 'timeout_ms'?: number }; headers?: { 'Idempotency-Key'?: string }; body: types.ProduceRequest | string } & CallOptions): Promise<types.ProduceResponse>;
  /** Produce a stream of records. */
  produceStream(request: { path: { 'topic': string }; query?: { 'acks'?: "all" | "leader" | "none"; 'timeout_ms'?: number }; headers?: { 'Idempotency-Key'?: string }; body: Uint8Array | string } & CallOptions): Promise<types.StreamResponse>;
  /** Start restoring a topic. */
  beginRestore(request: { path: { 'topic': string }; body: types.BeginRestore | string } & CallOptions): Promise<undefined>;
  /** Finish restoring a topic. */
  finishRestore(request: { path: { 'topic': string }; body: types.FinishRestore | string } & CallOptions): Promise<undefined>;
  /** Search a topic. */
  searchTopic(request: { path: { 'topic': string }; body: types.SearchTopic | string } & CallOptions): Promise<types.SearchPage>;
  /** Delete a stream in a topic. */
  deleteTopicStream(request: { path: { 'topic': string; 'name': string } } & CallOptions): Promise<undefined>;
  /** Produce plain events. */
  produceValues(request: { path: { 'topic': string }; query?: { 'key'?: string; 'timestamp'?: string; 'partition'?: number; 'keep_headers'?: string; 'acks'?: "all" | "leader" | "none"; 'timeout_ms'?: number; 'expected_offset'?: number }; headers?: { 'Idempotency-Key'?: string }; body: Uint8Array | string } & CallOptions): Promise<types.StreamResponse>;
  /** Claim a transactional id. */
  claimTransactionalId(request: { path: { 'transactional_id': string } } & CallOptions): Promise<types.TransactionalIdClaimed>;
  /** List transactions. */
  listTransactions(request?: { query?: { 'topic'?: string; 'limit'?: number; 'page_token'?: string } } & CallOptions): Promise<types.TransactionPage>;
  /** Begin a long transaction. */
  beginTransaction(request: { body: types.BeginTransaction | string } & CallOptions): Promise<types.TransactionBegun>;
  /** Execute a transaction. */
  executeTransaction(request: { headers?: { 'Idempotency-Key'?: string }; body: types.ExecuteTransaction | string } & CallOptions): Promise<types.TransactionCommitted>;
  /** Describe a transaction. */
  getTransaction(request: { path: { 'transaction_id': string } } & CallOptions): Promise<types.TransactionDetail>;
  /** Abort a transaction. */
  abortTransaction(request: { path: { 'transaction_id': string } } & CallOptions): Promise<types.TransactionAborted>;
  /** Commit a transaction. */
  commitTransaction(request: { path: { 'transaction_id': string }; body: types.CommitTransaction | string } & CallOptions): Promise<types.TransactionCommitted>;
  /** Write a step of a transaction. */
  writeTransactionStep(request: { path: { 'transaction_id': string; 'step': number }; body: types.WriteStep | string } & CallOptions): Promise<types.StepWritten>;
}

export const OPERATIONS: Record<keyof Api, Operation> = {
  getLiveness: ["GET", "/livez", "always", true],
  getMetrics: ["GET", "/metrics", "always", false],
  getOpenApi: ["GET", "/openapi.json", "always", true],
  getReadiness: ["GET", "/readyz", "always", true],
  getCluster: ["GET", "/v1/cluster", "always", true],
  getClusterConfig: ["GET", "/v1/cluster/config", "always", true],
  alterClusterConfig: ["PATCH", "/v1/cluster/config", "always", true],
  getQuorum: ["GET", "/v1/cluster/quorum", "always", true],
  planUpgrade: ["GET", "/v1/cluster/upgrade", "always", true],
  finalizeUpgrade: ["POST", "/v1/cluster/upgrade/finalize", "never", true],
  fetchPartitions: ["POST", "/v1/fetch", "always", true],
  listGroups: ["GET", "/v1/groups", "always", true],
  getGroup: ["GET", "/v1/groups/{group}", "always", true],
  deleteGroup: ["DELETE", "/v1/groups/{group}", "always", false],
  getGroupLag: ["GET", "/v1/groups/{group}/lag", "always", true],
  joinGroup: ["PUT", "/v1/groups/{group}/members/{member}", "always", true],
  leaveGroup: ["DELETE", "/v1/groups/{group}/members/{member}", "always", false],
  heartbeat: ["POST", "/v1/groups/{group}/members/{member}/heartbeat", "always", true],
  leaveGroupByPost: ["POST", "/v1/groups/{group}/members/{member}/leave", "always", false],
  commitMemberOffsets: ["PUT", "/v1/groups/{group}/members/{member}/offsets", "always", false],
  pollGroup: ["POST", "/v1/groups/{group}/members/{member}/poll", "always", true],
  getGroupOffsets: ["GET", "/v1/groups/{group}/offsets", "always", true],
  commitOffsets: ["PUT", "/v1/groups/{group}/offsets", "always", false],
  deleteOffsets: ["DELETE", "/v1/groups/{group}/offsets", "always", false],
  resetOffsets: ["POST", "/v1/groups/{group}/offsets/reset", "never", true],
  electLeaders: ["POST", "/v1/leader-elections", "never", true],
  getLimits: ["GET", "/v1/limits", "always", true],
  listNodes: ["GET", "/v1/nodes", "always", true],
  addNode: ["POST", "/v1/nodes", "never", true],
  getNode: ["GET", "/v1/nodes/{node_id}", "always", true],
  removeNode: ["DELETE", "/v1/nodes/{node_id}", "always", false],
  drainNode: ["POST", "/v1/nodes/{node_id}/drain", "always", true],
  replaceNode: ["POST", "/v1/nodes/{node_id}/replace", "never", true],
  undrainNode: ["POST", "/v1/nodes/{node_id}/undrain", "always", true],
  initProducer: ["POST", "/v1/producers", "always", true],
  bindProducer: ["PUT", "/v1/producers/{name}", "always", true],
  unbindProducer: ["DELETE", "/v1/producers/{name}", "always", false],
  listQueues: ["GET", "/v1/queues", "always", true],
  getQueue: ["GET", "/v1/queues/{queue}", "always", true],
  ensureQueue: ["PUT", "/v1/queues/{queue}", "always", true],
  deleteQueue: ["DELETE", "/v1/queues/{queue}", "always", false],
  alterQueue: ["PATCH", "/v1/queues/{queue}", "always", true],
  discardDeadLetters: ["POST", "/v1/queues/{queue}/discard", "always", true],
  deadLetterFailedJobs: ["POST", "/v1/queues/{queue}/failed/dead-letter", "always", true],
  retryFailedJobs: ["POST", "/v1/queues/{queue}/failed/retry", "always", true],
  getJob: ["GET", "/v1/queues/{queue}/jobs/{job}", "always", true],
  cancelJob: ["POST", "/v1/queues/{queue}/jobs/{job}/cancel", "always", true],
  resendJob: ["POST", "/v1/queues/{queue}/jobs/{job}/resend", "never", true],
  retryJob: ["POST", "/v1/queues/{queue}/jobs/{job}/retry", "always", true],
  receiveValue: ["POST", "/v1/queues/{queue}/next", "key", false],
  getQueuePositions: ["GET", "/v1/queues/{queue}/positions", "always", true],
  deletePush: ["DELETE", "/v1/queues/{queue}/push", "always", false],
  rotatePushSecret: ["POST", "/v1/queues/{queue}/push/secret", "never", true],
  testPush: ["POST", "/v1/queues/{queue}/push/test", "never", true],
  settleRecord: ["POST", "/v1/queues/{queue}/receipts/{receipt}/{ack_type}", "always", false],
  receiveRecords: ["POST", "/v1/queues/{queue}/receive", "key", true],
  peekQueue: ["GET", "/v1/queues/{queue}/records", "always", true],
  redriveDeadLetters: ["POST", "/v1/queues/{queue}/redrive", "always", true],
  seekQueue: ["POST", "/v1/queues/{queue}/seek", "never", false],
  settleRecords: ["POST", "/v1/queues/{queue}/settle", "always", true],
  exportQueue: ["GET", "/v1/queues/{queue}/snapshot", "always", true],
  importQueue: ["PUT", "/v1/queues/{queue}/snapshot", "always", false],
  listReassignments: ["GET", "/v1/reassignments", "always", true],
  createReassignment: ["POST", "/v1/reassignments", "never", true],
  planReassignment: ["POST", "/v1/reassignments/plan", "always", true],
  getReassignment: ["GET", "/v1/reassignments/{reassignment_id}", "always", true],
  cancelReassignment: ["DELETE", "/v1/reassignments/{reassignment_id}", "always", false],
  listAcls: ["GET", "/v1/security/acls", "always", true],
  alterAcls: ["PATCH", "/v1/security/acls", "always", true],
  checkAcl: ["POST", "/v1/security/acls/check", "always", true],
  exportAccounts: ["POST", "/v1/security/export", "always", true],
  listFailedLogins: ["GET", "/v1/security/failed-logins", "always", true],
  importAccounts: ["POST", "/v1/security/import", "always", false],
  listProducerNames: ["GET", "/v1/security/producers", "always", true],
  unbindProducerNames: ["DELETE", "/v1/security/producers", "always", false],
  listQuotas: ["GET", "/v1/security/quotas", "always", true],
  setQuota: ["PUT", "/v1/security/quotas", "always", true],
  createSession: ["POST", "/v1/security/session", "never", true],
  deleteSession: ["DELETE", "/v1/security/session", "always", false],
  getSignInMethods: ["GET", "/v1/security/sign-in", "always", true],
  createTicket: ["POST", "/v1/security/tickets", "never", true],
  listTokens: ["GET", "/v1/security/tokens", "always", true],
  createToken: ["POST", "/v1/security/tokens", "always", true],
  revokeToken: ["DELETE", "/v1/security/tokens/{token_id}", "always", true],
  listUsage: ["GET", "/v1/security/usage", "always", true],
  listUsers: ["GET", "/v1/security/users", "always", true],
  getUser: ["GET", "/v1/security/users/{user}", "always", true],
  putUser: ["PUT", "/v1/security/users/{user}", "always", true],
  deleteUser: ["DELETE", "/v1/security/users/{user}", "always", true],
  createKey: ["POST", "/v1/security/users/{user}/keys", "never", true],
  getCaller: ["GET", "/v1/security/whoami", "always", true],
  getClusterStats: ["GET", "/v1/stats/cluster", "always", true],
  listGroupStats: ["GET", "/v1/stats/groups", "always", true],
  getGroupStats: ["GET", "/v1/stats/groups/{group}", "always", true],
  getQueueStats: ["GET", "/v1/stats/queues/{queue}", "always", true],
  listTopicStats: ["GET", "/v1/stats/topics", "always", true],
  getTopicStats: ["GET", "/v1/stats/topics/{topic}", "always", true],
  listTopics: ["GET", "/v1/topics", "always", true],
  createTopic: ["POST", "/v1/topics", "never", true],
  getTopic: ["GET", "/v1/topics/{topic}", "always", true],
  ensureTopic: ["PUT", "/v1/topics/{topic}", "always", true],
  deleteTopic: ["DELETE", "/v1/topics/{topic}", "always", false],
  alterTopic: ["PATCH", "/v1/topics/{topic}", "always", true],
  exportCsv: ["GET", "/v1/topics/{topic}/export.csv", "always", false],
  exportNdjson: ["GET", "/v1/topics/{topic}/export.ndjson", "always", false],
  getTopicHistory: ["GET", "/v1/topics/{topic}/history", "always", true],
  listKeys: ["GET", "/v1/topics/{topic}/keys", "always", true],
  fetchKeyValue: ["GET", "/v1/topics/{topic}/keys/{key}", "always", false],
  deleteKey: ["DELETE", "/v1/topics/{topic}/keys/{key}", "key", true],
  fetchKeyRecords: ["GET", "/v1/topics/{topic}/keys/{key}/records", "always", true],
  fetchBatches: ["GET", "/v1/topics/{topic}/partitions/{partition}/batches", "always", false],
  produceBatches: ["POST", "/v1/topics/{topic}/partitions/{partition}/batches", "key", true, "application/vnd.tidegate.batches"],
  getOffsets: ["GET", "/v1/topics/{topic}/partitions/{partition}/offsets", "always", true],
  fetchRecords: ["GET", "/v1/topics/{topic}/partitions/{partition}/records", "always", true],
  produceToPartition: ["POST", "/v1/topics/{topic}/partitions/{partition}/records", "key", true],
  fetchValue: ["GET", "/v1/topics/{topic}/partitions/{partition}/records/{offset}", "always", false],
  trimPartition: ["POST", "/v1/topics/{topic}/partitions/{partition}/trim", "always", true],
  produceRaw: ["POST", "/v1/topics/{topic}/raw", "key", true, "application/octet-stream"],
  produceRecords: ["POST", "/v1/topics/{topic}/records", "key", true],
  produceStream: ["POST", "/v1/topics/{topic}/records/stream", "key", true, "application/x-ndjson"],
  beginRestore: ["PUT", "/v1/topics/{topic}/restore", "always", false],
  finishRestore: ["POST", "/v1/topics/{topic}/restore/finish", "never", false],
  searchTopic: ["POST", "/v1/topics/{topic}/search", "always", true],
  deleteTopicStream: ["DELETE", "/v1/topics/{topic}/streams/{name}", "always", false],
  produceValues: ["POST", "/v1/topics/{topic}/values", "key", true, "application/x-ndjson"],
  claimTransactionalId: ["POST", "/v1/transactional-ids/{transactional_id}", "never", true],
  listTransactions: ["GET", "/v1/transactions", "always", true],
  beginTransaction: ["POST", "/v1/transactions", "never", true],
  executeTransaction: ["POST", "/v1/transactions/execute", "key", true],
  getTransaction: ["GET", "/v1/transactions/{transaction_id}", "always", true],
  abortTransaction: ["POST", "/v1/transactions/{transaction_id}/abort", "always", true],
  commitTransaction: ["POST", "/v1/transactions/{transaction_id}/commit", "always", true],
  writeTransactionStep: ["PUT", "/v1/transactions/{transaction_id}/steps/{step}", "always", true],
};
