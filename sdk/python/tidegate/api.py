"""The operations of the API. Generated from openapi.json by sdk/generate.py. Do not edit it: run `make openapi`."""

from collections.abc import Awaitable, Callable
from typing import Any, Literal

from . import types
from ._transport import Call, Operation

OPERATIONS = {
    "getLiveness": Operation('GET', '/livez', 'always', True, None),
    "getMetrics": Operation('GET', '/metrics', 'always', False, None),
    "getOpenApi": Operation('GET', '/openapi.json', 'always', True, None),
    "getReadiness": Operation('GET', '/readyz', 'always', True, None),
    "getCluster": Operation('GET', '/v1/cluster', 'always', True, None),
    "getClusterConfig": Operation('GET', '/v1/cluster/config', 'always', True, None),
    "alterClusterConfig": Operation('PATCH', '/v1/cluster/config', 'always', True, 'application/json'),
    "getQuorum": Operation('GET', '/v1/cluster/quorum', 'always', True, None),
    "planUpgrade": Operation('GET', '/v1/cluster/upgrade', 'always', True, None),
    "finalizeUpgrade": Operation('POST', '/v1/cluster/upgrade/finalize', 'never', True, None),
    "fetchPartitions": Operation('POST', '/v1/fetch', 'always', True, 'application/json'),
    "listGroups": Operation('GET', '/v1/groups', 'always', True, None),
    "getGroup": Operation('GET', '/v1/groups/{group}', 'always', True, None),
    "deleteGroup": Operation('DELETE', '/v1/groups/{group}', 'always', False, None),
    "getGroupLag": Operation('GET', '/v1/groups/{group}/lag', 'always', True, None),
    "joinGroup": Operation('PUT', '/v1/groups/{group}/members/{member}', 'always', True, 'application/json'),
    "leaveGroup": Operation('DELETE', '/v1/groups/{group}/members/{member}', 'always', False, None),
    "heartbeat": Operation('POST', '/v1/groups/{group}/members/{member}/heartbeat', 'always', True, 'application/json'),
    "leaveGroupByPost": Operation('POST', '/v1/groups/{group}/members/{member}/leave', 'always', False, 'application/json'),
    "commitMemberOffsets": Operation('PUT', '/v1/groups/{group}/members/{member}/offsets', 'always', False, 'application/json'),
    "pollGroup": Operation('POST', '/v1/groups/{group}/members/{member}/poll', 'always', True, 'application/json'),
    "getGroupOffsets": Operation('GET', '/v1/groups/{group}/offsets', 'always', True, None),
    "commitOffsets": Operation('PUT', '/v1/groups/{group}/offsets', 'always', False, 'application/json'),
    "deleteOffsets": Operation('DELETE', '/v1/groups/{group}/offsets', 'always', False, None),
    "resetOffsets": Operation('POST', '/v1/groups/{group}/offsets/reset', 'never', True, 'application/json'),
    "electLeaders": Operation('POST', '/v1/leader-elections', 'never', True, 'application/json'),
    "getLimits": Operation('GET', '/v1/limits', 'always', True, None),
    "listNodes": Operation('GET', '/v1/nodes', 'always', True, None),
    "addNode": Operation('POST', '/v1/nodes', 'never', True, 'application/json'),
    "getNode": Operation('GET', '/v1/nodes/{node_id}', 'always', True, None),
    "removeNode": Operation('DELETE', '/v1/nodes/{node_id}', 'always', False, None),
    "drainNode": Operation('POST', '/v1/nodes/{node_id}/drain', 'always', True, None),
    "replaceNode": Operation('POST', '/v1/nodes/{node_id}/replace', 'never', True, 'application/json'),
    "undrainNode": Operation('POST', '/v1/nodes/{node_id}/undrain', 'always', True, None),
    "initProducer": Operation('POST', '/v1/producers', 'always', True, None),
    "bindProducer": Operation('PUT', '/v1/producers/{name}', 'always', True, None),
    "unbindProducer": Operation('DELETE', '/v1/producers/{name}', 'always', False, None),
    "listQueues": Operation('GET', '/v1/queues', 'always', True, None),
    "getQueue": Operation('GET', '/v1/queues/{queue}', 'always', True, None),
    "ensureQueue": Operation('PUT', '/v1/queues/{queue}', 'always', True, 'application/json'),
    "deleteQueue": Operation('DELETE', '/v1/queues/{queue}', 'always', False, None),
    "alterQueue": Operation('PATCH', '/v1/queues/{queue}', 'always', True, 'application/json'),
    "discardDeadLetters": Operation('POST', '/v1/queues/{queue}/discard', 'always', True, 'application/json'),
    "deadLetterFailedJobs": Operation('POST', '/v1/queues/{queue}/failed/dead-letter', 'always', True, None),
    "retryFailedJobs": Operation('POST', '/v1/queues/{queue}/failed/retry', 'always', True, None),
    "getJob": Operation('GET', '/v1/queues/{queue}/jobs/{job}', 'always', True, None),
    "cancelJob": Operation('POST', '/v1/queues/{queue}/jobs/{job}/cancel', 'always', True, None),
    "resendJob": Operation('POST', '/v1/queues/{queue}/jobs/{job}/resend', 'never', True, None),
    "retryJob": Operation('POST', '/v1/queues/{queue}/jobs/{job}/retry', 'always', True, None),
    "receiveValue": Operation('POST', '/v1/queues/{queue}/next', 'key', False, None),
    "getQueuePositions": Operation('GET', '/v1/queues/{queue}/positions', 'always', True, None),
    "deletePush": Operation('DELETE', '/v1/queues/{queue}/push', 'always', False, None),
    "rotatePushSecret": Operation('POST', '/v1/queues/{queue}/push/secret', 'never', True, None),
    "testPush": Operation('POST', '/v1/queues/{queue}/push/test', 'never', True, None),
    "settleRecord": Operation('POST', '/v1/queues/{queue}/receipts/{receipt}/{ack_type}', 'always', False, None),
    "receiveRecords": Operation('POST', '/v1/queues/{queue}/receive', 'key', True, 'application/json'),
    "peekQueue": Operation('GET', '/v1/queues/{queue}/records', 'always', True, None),
    "redriveDeadLetters": Operation('POST', '/v1/queues/{queue}/redrive', 'always', True, 'application/json'),
    "seekQueue": Operation('POST', '/v1/queues/{queue}/seek', 'never', False, 'application/json'),
    "settleRecords": Operation('POST', '/v1/queues/{queue}/settle', 'always', True, 'application/json'),
    "exportQueue": Operation('GET', '/v1/queues/{queue}/snapshot', 'always', True, None),
    "importQueue": Operation('PUT', '/v1/queues/{queue}/snapshot', 'always', False, 'application/json'),
    "listReassignments": Operation('GET', '/v1/reassignments', 'always', True, None),
    "createReassignment": Operation('POST', '/v1/reassignments', 'never', True, 'application/json'),
    "planReassignment": Operation('POST', '/v1/reassignments/plan', 'always', True, 'application/json'),
    "getReassignment": Operation('GET', '/v1/reassignments/{reassignment_id}', 'always', True, None),
    "cancelReassignment": Operation('DELETE', '/v1/reassignments/{reassignment_id}', 'always', False, None),
    "listAcls": Operation('GET', '/v1/security/acls', 'always', True, None),
    "alterAcls": Operation('PATCH', '/v1/security/acls', 'always', True, 'application/json'),
    "checkAcl": Operation('POST', '/v1/security/acls/check', 'always', True, 'application/json'),
    "exportAccounts": Operation('POST', '/v1/security/export', 'always', True, None),
    "listFailedLogins": Operation('GET', '/v1/security/failed-logins', 'always', True, None),
    "importAccounts": Operation('POST', '/v1/security/import', 'always', False, 'application/json'),
    "listProducerNames": Operation('GET', '/v1/security/producers', 'always', True, None),
    "unbindProducerNames": Operation('DELETE', '/v1/security/producers', 'always', False, None),
    "listQuotas": Operation('GET', '/v1/security/quotas', 'always', True, None),
    "setQuota": Operation('PUT', '/v1/security/quotas', 'always', True, 'application/json'),
    "createSession": Operation('POST', '/v1/security/session', 'never', True, None),
    "deleteSession": Operation('DELETE', '/v1/security/session', 'always', False, None),
    "getSignInMethods": Operation('GET', '/v1/security/sign-in', 'always', True, None),
    "createTicket": Operation('POST', '/v1/security/tickets', 'never', True, 'application/json'),
    "listTokens": Operation('GET', '/v1/security/tokens', 'always', True, None),
    "createToken": Operation('POST', '/v1/security/tokens', 'always', True, 'application/json'),
    "revokeToken": Operation('DELETE', '/v1/security/tokens/{token_id}', 'always', True, None),
    "listUsage": Operation('GET', '/v1/security/usage', 'always', True, None),
    "listUsers": Operation('GET', '/v1/security/users', 'always', True, None),
    "getUser": Operation('GET', '/v1/security/users/{user}', 'always', True, None),
    "putUser": Operation('PUT', '/v1/security/users/{user}', 'always', True, 'application/json'),
    "deleteUser": Operation('DELETE', '/v1/security/users/{user}', 'always', True, None),
    "createKey": Operation('POST', '/v1/security/users/{user}/keys', 'never', True, 'application/json'),
    "getCaller": Operation('GET', '/v1/security/whoami', 'always', True, None),
    "getClusterStats": Operation('GET', '/v1/stats/cluster', 'always', True, None),
    "listGroupStats": Operation('GET', '/v1/stats/groups', 'always', True, None),
    "getGroupStats": Operation('GET', '/v1/stats/groups/{group}', 'always', True, None),
    "getQueueStats": Operation('GET', '/v1/stats/queues/{queue}', 'always', True, None),
    "listTopicStats": Operation('GET', '/v1/stats/topics', 'always', True, None),
    "getTopicStats": Operation('GET', '/v1/stats/topics/{topic}', 'always', True, None),
    "listTopics": Operation('GET', '/v1/topics', 'always', True, None),
    "createTopic": Operation('POST', '/v1/topics', 'never', True, 'application/json'),
    "getTopic": Operation('GET', '/v1/topics/{topic}', 'always', True, None),
    "ensureTopic": Operation('PUT', '/v1/topics/{topic}', 'always', True, 'application/json'),
    "deleteTopic": Operation('DELETE', '/v1/topics/{topic}', 'always', False, None),
    "alterTopic": Operation('PATCH', '/v1/topics/{topic}', 'always', True, 'application/json'),
    "exportCsv": Operation('GET', '/v1/topics/{topic}/export.csv', 'always', False, None),
    "exportNdjson": Operation('GET', '/v1/topics/{topic}/export.ndjson', 'always', False, None),
    "getTopicHistory": Operation('GET', '/v1/topics/{topic}/history', 'always', True, None),
    "listKeys": Operation('GET', '/v1/topics/{topic}/keys', 'always', True, None),
    "fetchKeyValue": Operation('GET', '/v1/topics/{topic}/keys/{key}', 'always', False, None),
    "deleteKey": Operation('DELETE', '/v1/topics/{topic}/keys/{key}', 'key', True, None),
    "fetchKeyRecords": Operation('GET', '/v1/topics/{topic}/keys/{key}/records', 'always', True, None),
    "fetchBatches": Operation('GET', '/v1/topics/{topic}/partitions/{partition}/batches', 'always', False, None),
    "produceBatches": Operation('POST', '/v1/topics/{topic}/partitions/{partition}/batches', 'key', True, 'application/vnd.tidegate.batches'),
    "getOffsets": Operation('GET', '/v1/topics/{topic}/partitions/{partition}/offsets', 'always', True, None),
    "fetchRecords": Operation('GET', '/v1/topics/{topic}/partitions/{partition}/records', 'always', True, None),
    "produceToPartition": Operation('POST', '/v1/topics/{topic}/partitions/{partition}/records', 'key', True, 'application/json'),
    "fetchValue": Operation('GET', '/v1/topics/{topic}/partitions/{partition}/records/{offset}', 'always', False, None),
    "trimPartition": Operation('POST', '/v1/topics/{topic}/partitions/{partition}/trim', 'always', True, 'application/json'),
    "produceRaw": Operation('POST', '/v1/topics/{topic}/raw', 'key', True, 'application/octet-stream'),
    "produceRecords": Operation('POST', '/v1/topics/{topic}/records', 'key', True, 'application/json'),
    "produceStream": Operation('POST', '/v1/topics/{topic}/records/stream', 'key', True, 'application/x-ndjson'),
    "beginRestore": Operation('PUT', '/v1/topics/{topic}/restore', 'always', False, 'application/json'),
    "finishRestore": Operation('POST', '/v1/topics/{topic}/restore/finish', 'never', False, 'application/json'),
    "searchTopic": Operation('POST', '/v1/topics/{topic}/search', 'always', True, 'application/json'),
    "deleteTopicStream": Operation('DELETE', '/v1/topics/{topic}/streams/{name}', 'always', False, None),
    "produceValues": Operation('POST', '/v1/topics/{topic}/values', 'key', True, 'application/x-ndjson'),
    "claimTransactionalId": Operation('POST', '/v1/transactional-ids/{transactional_id}', 'never', True, None),
    "listTransactions": Operation('GET', '/v1/transactions', 'always', True, None),
    "beginTransaction": Operation('POST', '/v1/transactions', 'never', True, 'application/json'),
    "executeTransaction": Operation('POST', '/v1/transactions/execute', 'key', True, 'application/json'),
    "getTransaction": Operation('GET', '/v1/transactions/{transaction_id}', 'always', True, None),
    "abortTransaction": Operation('POST', '/v1/transactions/{transaction_id}/abort', 'always', True, None),
    "commitTransaction": Operation('POST', '/v1/transactions/{transaction_id}/commit', 'always', True, 'application/json'),
    "writeTransactionStep": Operation('PUT', '/v1/transactions/{transaction_id}/steps/{step}', 'always', True, 'application/json'),
}


class Api:
    """One method for each operation. Each returns the response body or raises an error."""

    def __init__(self, send: Callable[[Call], Any]) -> None:
        self._send = send

    def get_liveness(self) -> types.HealthReport:
        """Check that the process is alive."""
        result: types.HealthReport = self._send(Call(OPERATIONS["getLiveness"]))
        return result

    def get_metrics(self) -> bytes:
        """Get the node's metrics."""
        result: bytes = self._send(Call(OPERATIONS["getMetrics"]))
        return result

    def get_open_api(self) -> types.OpenApiDocument:
        """Get the OpenAPI document."""
        result: types.OpenApiDocument = self._send(Call(OPERATIONS["getOpenApi"]))
        return result

    def get_readiness(self, *, verbose: str | None = None, in_sync: str | None = None) -> types.HealthReport:
        """Check that the node accepts requests."""
        result: types.HealthReport = self._send(Call(OPERATIONS["getReadiness"], query={"verbose": verbose, "in_sync": in_sync}))
        return result

    def get_cluster(self) -> types.ClusterDetail:
        """Describe the cluster."""
        result: types.ClusterDetail = self._send(Call(OPERATIONS["getCluster"]))
        return result

    def get_cluster_config(self) -> types.ClusterConfig:
        """Show the cluster's configs."""
        result: types.ClusterConfig = self._send(Call(OPERATIONS["getClusterConfig"]))
        return result

    def alter_cluster_config(self, body: types.AlterClusterConfig, *, dry_run: bool | None = None) -> types.ClusterConfig:
        """Change the cluster's configs."""
        result: types.ClusterConfig = self._send(Call(OPERATIONS["alterClusterConfig"], query={"dry_run": dry_run}, body=body))
        return result

    def get_quorum(self) -> types.QuorumDetail:
        """Describe the metadata quorum."""
        result: types.QuorumDetail = self._send(Call(OPERATIONS["getQuorum"]))
        return result

    def plan_upgrade(self) -> types.UpgradePlan:
        """Plan an upgrade."""
        result: types.UpgradePlan = self._send(Call(OPERATIONS["planUpgrade"]))
        return result

    def finalize_upgrade(self) -> types.UpgradePlan:
        """Finalize an upgrade."""
        result: types.UpgradePlan = self._send(Call(OPERATIONS["finalizeUpgrade"]))
        return result

    def fetch_partitions(self, body: types.FetchPartitions) -> types.FetchedPartitions:
        """Fetch records of several partitions."""
        result: types.FetchedPartitions = self._send(Call(OPERATIONS["fetchPartitions"], body=body))
        return result

    def list_groups(self) -> types.GroupPage:
        """List groups."""
        result: types.GroupPage = self._send(Call(OPERATIONS["listGroups"]))
        return result

    def get_group(self, group: str) -> types.GroupDetail:
        """Describe a group."""
        result: types.GroupDetail = self._send(Call(OPERATIONS["getGroup"], path={"group": group}))
        return result

    def delete_group(self, group: str) -> None:
        """Delete a group."""
        result: None = self._send(Call(OPERATIONS["deleteGroup"], path={"group": group}))
        return result

    def get_group_lag(self, group: str) -> types.GroupLag:
        """Get a group's lag."""
        result: types.GroupLag = self._send(Call(OPERATIONS["getGroupLag"], path={"group": group}))
        return result

    def join_group(self, group: str, member: str, body: types.JoinGroup) -> types.MemberState:
        """Join a group."""
        result: types.MemberState = self._send(Call(OPERATIONS["joinGroup"], path={"group": group, "member": member}, body=body))
        return result

    def leave_group(self, group: str, member: str, *, cursor: str | None = None, keep_partitions: bool | None = None) -> None:
        """Leave a group."""
        result: None = self._send(Call(OPERATIONS["leaveGroup"], path={"group": group, "member": member}, query={"cursor": cursor, "keep_partitions": keep_partitions}))
        return result

    def heartbeat(self, group: str, member: str, body: types.Heartbeat) -> types.MemberState:
        """Send a heartbeat."""
        result: types.MemberState = self._send(Call(OPERATIONS["heartbeat"], path={"group": group, "member": member}, body=body))
        return result

    def leave_group_by_post(self, group: str, member: str, body: types.LeaveGroup) -> None:
        """Leave a group with POST."""
        result: None = self._send(Call(OPERATIONS["leaveGroupByPost"], path={"group": group, "member": member}, body=body))
        return result

    def commit_member_offsets(self, group: str, member: str, body: types.CommitMemberOffsets) -> None:
        """Commit a member's offsets."""
        result: None = self._send(Call(OPERATIONS["commitMemberOffsets"], path={"group": group, "member": member}, body=body))
        return result

    def poll_group(self, group: str, member: str, body: types.PollGroup) -> types.PollResponse:
        """Poll a group."""
        result: types.PollResponse = self._send(Call(OPERATIONS["pollGroup"], path={"group": group, "member": member}, body=body))
        return result

    def get_group_offsets(self, group: str) -> types.GroupOffsets:
        """Get a group's offsets."""
        result: types.GroupOffsets = self._send(Call(OPERATIONS["getGroupOffsets"], path={"group": group}))
        return result

    def commit_offsets(self, group: str, body: types.CommitOffsets) -> None:
        """Commit offsets."""
        result: None = self._send(Call(OPERATIONS["commitOffsets"], path={"group": group}, body=body))
        return result

    def delete_offsets(self, group: str, *, topic: str) -> None:
        """Delete a group's offsets for a topic."""
        result: None = self._send(Call(OPERATIONS["deleteOffsets"], path={"group": group}, query={"topic": topic}))
        return result

    def reset_offsets(self, group: str, body: types.ResetOffsets) -> types.ResetPlan:
        """Reset a group's offsets."""
        result: types.ResetPlan = self._send(Call(OPERATIONS["resetOffsets"], path={"group": group}, body=body))
        return result

    def elect_leaders(self, body: types.ElectLeaders) -> types.ElectionResults:
        """Elect partition leaders."""
        result: types.ElectionResults = self._send(Call(OPERATIONS["electLeaders"], body=body))
        return result

    def get_limits(self) -> types.LimitsResponse:
        """Show the limits."""
        result: types.LimitsResponse = self._send(Call(OPERATIONS["getLimits"]))
        return result

    def list_nodes(self) -> types.NodeList:
        """List nodes."""
        result: types.NodeList = self._send(Call(OPERATIONS["listNodes"]))
        return result

    def add_node(self, body: types.AddNode) -> types.AcceptedNode:
        """Add a node."""
        result: types.AcceptedNode = self._send(Call(OPERATIONS["addNode"], body=body))
        return result

    def get_node(self, node_id: int) -> types.NodeDetail:
        """Describe a node."""
        result: types.NodeDetail = self._send(Call(OPERATIONS["getNode"], path={"node_id": node_id}))
        return result

    def remove_node(self, node_id: int) -> None:
        """Remove a node."""
        result: None = self._send(Call(OPERATIONS["removeNode"], path={"node_id": node_id}))
        return result

    def drain_node(self, node_id: int) -> types.NodeDetail:
        """Drain a node."""
        result: types.NodeDetail = self._send(Call(OPERATIONS["drainNode"], path={"node_id": node_id}))
        return result

    def replace_node(self, node_id: int, body: types.ReplaceNode) -> types.AcceptedNode:
        """Replace a node whose data directory is lost."""
        result: types.AcceptedNode = self._send(Call(OPERATIONS["replaceNode"], path={"node_id": node_id}, body=body))
        return result

    def undrain_node(self, node_id: int) -> types.NodeDetail:
        """Stop draining a node."""
        result: types.NodeDetail = self._send(Call(OPERATIONS["undrainNode"], path={"node_id": node_id}))
        return result

    def init_producer(self) -> types.Producer:
        """Get a producer id."""
        result: types.Producer = self._send(Call(OPERATIONS["initProducer"]))
        return result

    def bind_producer(self, name: str) -> types.Producer:
        """Start a producer's next epoch."""
        result: types.Producer = self._send(Call(OPERATIONS["bindProducer"], path={"name": name}))
        return result

    def unbind_producer(self, name: str) -> None:
        """Unbind a producer's name."""
        result: None = self._send(Call(OPERATIONS["unbindProducer"], path={"name": name}))
        return result

    def list_queues(self, *, limit: int | None = None, page_token: str | None = None) -> types.QueuePage:
        """List queues."""
        result: types.QueuePage = self._send(Call(OPERATIONS["listQueues"], query={"limit": limit, "page_token": page_token}))
        return result

    def get_queue(self, queue: str) -> types.QueueDetail:
        """Describe a queue."""
        result: types.QueueDetail = self._send(Call(OPERATIONS["getQueue"], path={"queue": queue}))
        return result

    def ensure_queue(self, queue: str, body: types.QueueSettingsRequest) -> types.QueueDetail:
        """Create a queue."""
        result: types.QueueDetail = self._send(Call(OPERATIONS["ensureQueue"], path={"queue": queue}, body=body))
        return result

    def delete_queue(self, queue: str) -> None:
        """Delete a queue."""
        result: None = self._send(Call(OPERATIONS["deleteQueue"], path={"queue": queue}))
        return result

    def alter_queue(self, queue: str, body: types.QueueSettingsRequest) -> types.QueueDetail:
        """Change a queue."""
        result: types.QueueDetail = self._send(Call(OPERATIONS["alterQueue"], path={"queue": queue}, body=body))
        return result

    def discard_dead_letters(self, queue: str, body: types.DeadLetterRequest) -> types.DeadLettersChosen:
        """Discard dead letters."""
        result: types.DeadLettersChosen = self._send(Call(OPERATIONS["discardDeadLetters"], path={"queue": queue}, body=body))
        return result

    def dead_letter_failed_jobs(self, queue: str) -> types.FailedJobsChanged:
        """Dead-letter all failed jobs."""
        result: types.FailedJobsChanged = self._send(Call(OPERATIONS["deadLetterFailedJobs"], path={"queue": queue}))
        return result

    def retry_failed_jobs(self, queue: str) -> types.FailedJobsChanged:
        """Retry all failed jobs."""
        result: types.FailedJobsChanged = self._send(Call(OPERATIONS["retryFailedJobs"], path={"queue": queue}))
        return result

    def get_job(self, queue: str, job: str) -> types.JobStatus:
        """Look up a job."""
        result: types.JobStatus = self._send(Call(OPERATIONS["getJob"], path={"queue": queue, "job": job}))
        return result

    def cancel_job(self, queue: str, job: str) -> types.JobChange:
        """Cancel a job."""
        result: types.JobChange = self._send(Call(OPERATIONS["cancelJob"], path={"queue": queue, "job": job}))
        return result

    def resend_job(self, queue: str, job: str) -> types.JobChange:
        """Resend a job."""
        result: types.JobChange = self._send(Call(OPERATIONS["resendJob"], path={"queue": queue, "job": job}))
        return result

    def retry_job(self, queue: str, job: str) -> types.JobChange:
        """Make a job due now."""
        result: types.JobChange = self._send(Call(OPERATIONS["retryJob"], path={"queue": queue, "job": job}))
        return result

    def receive_value(self, queue: str, *, max_wait_ms: int | None = None, lease_ms: int | None = None, worker: str | None = None, idempotency_key: str | None = None) -> bytes | None:
        """Receive one value."""
        result: bytes | None = self._send(Call(OPERATIONS["receiveValue"], path={"queue": queue}, query={"max_wait_ms": max_wait_ms, "lease_ms": lease_ms, "worker": worker}, header={"Idempotency-Key": idempotency_key}))
        return result

    def get_queue_positions(self, queue: str) -> types.QueuePositions:
        """Get a queue's positions."""
        result: types.QueuePositions = self._send(Call(OPERATIONS["getQueuePositions"], path={"queue": queue}))
        return result

    def delete_push(self, queue: str) -> None:
        """Stop pushing."""
        result: None = self._send(Call(OPERATIONS["deletePush"], path={"queue": queue}))
        return result

    def rotate_push_secret(self, queue: str) -> types.SigningSecret:
        """Rotate the signing secret."""
        result: types.SigningSecret = self._send(Call(OPERATIONS["rotatePushSecret"], path={"queue": queue}))
        return result

    def test_push(self, queue: str) -> types.PushResult:
        """Test the endpoint."""
        result: types.PushResult = self._send(Call(OPERATIONS["testPush"], path={"queue": queue}))
        return result

    def settle_record(self, queue: str, receipt: str, ack_type: str, *, delay_ms: int | None = None, error: str | None = None, lease_ms: int | None = None) -> None:
        """Settle one record."""
        result: None = self._send(Call(OPERATIONS["settleRecord"], path={"queue": queue, "receipt": receipt, "ack_type": ack_type}, query={"delay_ms": delay_ms, "error": error, "lease_ms": lease_ms}))
        return result

    def receive_records(self, queue: str, body: types.ReceiveRecords, *, idempotency_key: str | None = None) -> types.ReceivedRecords:
        """Receive records."""
        result: types.ReceivedRecords = self._send(Call(OPERATIONS["receiveRecords"], path={"queue": queue}, header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    def peek_queue(self, queue: str, *, state: str | None = None, key: str | None = None, offset: int | None = None, newest_first: bool | None = None, search: str | None = None, max_records: int | None = None, encoding: str | None = None) -> types.PeekedRecords:
        """Peek at records."""
        result: types.PeekedRecords = self._send(Call(OPERATIONS["peekQueue"], path={"queue": queue}, query={"state": state, "key": key, "offset": offset, "newest_first": newest_first, "search": search, "max_records": max_records, "encoding": encoding}))
        return result

    def redrive_dead_letters(self, queue: str, body: types.DeadLetterRequest) -> types.DeadLettersChosen:
        """Redrive dead letters."""
        result: types.DeadLettersChosen = self._send(Call(OPERATIONS["redriveDeadLetters"], path={"queue": queue}, body=body))
        return result

    def seek_queue(self, queue: str, body: types.SeekQueue) -> None:
        """Seek a queue."""
        result: None = self._send(Call(OPERATIONS["seekQueue"], path={"queue": queue}, body=body))
        return result

    def settle_records(self, queue: str, body: types.SettleRecords) -> types.SettledRecords:
        """Settle records."""
        result: types.SettledRecords = self._send(Call(OPERATIONS["settleRecords"], path={"queue": queue}, body=body))
        return result

    def export_queue(self, queue: str, *, part: int | None = None, snapshot_id: int | None = None) -> types.QueueSnapshotPart:
        """Export a queue's state."""
        result: types.QueueSnapshotPart = self._send(Call(OPERATIONS["exportQueue"], path={"queue": queue}, query={"part": part, "snapshot_id": snapshot_id}))
        return result

    def import_queue(self, queue: str, body: types.ImportQueue) -> None:
        """Import a queue's state."""
        result: None = self._send(Call(OPERATIONS["importQueue"], path={"queue": queue}, body=body))
        return result

    def list_reassignments(self) -> types.ReassignmentList:
        """List reassignments."""
        result: types.ReassignmentList = self._send(Call(OPERATIONS["listReassignments"]))
        return result

    def create_reassignment(self, body: types.CreateReassignment) -> types.ReassignmentDetail:
        """Reassign partitions."""
        result: types.ReassignmentDetail = self._send(Call(OPERATIONS["createReassignment"], body=body))
        return result

    def plan_reassignment(self, body: types.ReassignmentGoal) -> types.ReassignmentPlan:
        """Plan a reassignment."""
        result: types.ReassignmentPlan = self._send(Call(OPERATIONS["planReassignment"], body=body))
        return result

    def get_reassignment(self, reassignment_id: int) -> types.ReassignmentDetail:
        """Show the progress of a reassignment."""
        result: types.ReassignmentDetail = self._send(Call(OPERATIONS["getReassignment"], path={"reassignment_id": reassignment_id}))
        return result

    def cancel_reassignment(self, reassignment_id: int) -> None:
        """Cancel a reassignment."""
        result: None = self._send(Call(OPERATIONS["cancelReassignment"], path={"reassignment_id": reassignment_id}))
        return result

    def list_acls(self, *, principal: str | None = None, resource_type: str | None = None, name: str | None = None, limit: int | None = None, page_token: str | None = None) -> types.AclPage:
        """List ACLs."""
        result: types.AclPage = self._send(Call(OPERATIONS["listAcls"], query={"principal": principal, "resource_type": resource_type, "name": name, "limit": limit, "page_token": page_token}))
        return result

    def alter_acls(self, body: types.AlterAcls) -> types.AclChanges:
        """Add and remove ACLs."""
        result: types.AclChanges = self._send(Call(OPERATIONS["alterAcls"], body=body))
        return result

    def check_acl(self, body: types.AclCheck) -> types.AclDecision:
        """Check a permission."""
        result: types.AclDecision = self._send(Call(OPERATIONS["checkAcl"], body=body))
        return result

    def export_accounts(self) -> types.AccountExport:
        """Export the accounts."""
        result: types.AccountExport = self._send(Call(OPERATIONS["exportAccounts"]))
        return result

    def list_failed_logins(self, *, limit: int | None = None) -> types.FailedLoginsList:
        """List failed logins."""
        result: types.FailedLoginsList = self._send(Call(OPERATIONS["listFailedLogins"], query={"limit": limit}))
        return result

    def import_accounts(self, body: types.AccountImport) -> None:
        """Import accounts."""
        result: None = self._send(Call(OPERATIONS["importAccounts"], body=body))
        return result

    def list_producer_names(self, *, principal: str | None = None, limit: int | None = None, page_token: str | None = None) -> types.ProducerNamePage:
        """List the producer names of all users."""
        result: types.ProducerNamePage = self._send(Call(OPERATIONS["listProducerNames"], query={"principal": principal, "limit": limit, "page_token": page_token}))
        return result

    def unbind_producer_names(self, *, principal: str, name: str | None = None) -> None:
        """Unbind producer names of any user."""
        result: None = self._send(Call(OPERATIONS["unbindProducerNames"], query={"principal": principal, "name": name}))
        return result

    def list_quotas(self) -> types.QuotaList:
        """List quotas."""
        result: types.QuotaList = self._send(Call(OPERATIONS["listQuotas"]))
        return result

    def set_quota(self, body: types.Quota) -> types.QuotaDetail:
        """Set a quota."""
        result: types.QuotaDetail = self._send(Call(OPERATIONS["setQuota"], body=body))
        return result

    def create_session(self) -> types.TokenDetail:
        """Sign in a browser."""
        result: types.TokenDetail = self._send(Call(OPERATIONS["createSession"]))
        return result

    def delete_session(self) -> None:
        """Sign out a browser."""
        result: None = self._send(Call(OPERATIONS["deleteSession"]))
        return result

    def get_sign_in_methods(self) -> types.SignInMethods:
        """List sign-in methods."""
        result: types.SignInMethods = self._send(Call(OPERATIONS["getSignInMethods"]))
        return result

    def create_ticket(self, body: types.CreateTicket) -> types.Ticket:
        """Get a ticket."""
        result: types.Ticket = self._send(Call(OPERATIONS["createTicket"], body=body))
        return result

    def list_tokens(self, *, principal: str | None = None, limit: int | None = None, page_token: str | None = None) -> types.TokenPage:
        """List tokens and keys."""
        result: types.TokenPage = self._send(Call(OPERATIONS["listTokens"], query={"principal": principal, "limit": limit, "page_token": page_token}))
        return result

    def create_token(self, body: types.CreateToken) -> types.TokenDetail:
        """Mint a token."""
        result: types.TokenDetail = self._send(Call(OPERATIONS["createToken"], body=body))
        return result

    def revoke_token(self, token_id: str) -> types.Revocation:
        """Revoke a token or a key."""
        result: types.Revocation = self._send(Call(OPERATIONS["revokeToken"], path={"token_id": token_id}))
        return result

    def list_usage(self, *, principal: str | None = None, limit: int | None = None) -> types.UsageList:
        """List resource usage by user."""
        result: types.UsageList = self._send(Call(OPERATIONS["listUsage"], query={"principal": principal, "limit": limit}))
        return result

    def list_users(self, *, limit: int | None = None, page_token: str | None = None) -> types.UserPage:
        """List users."""
        result: types.UserPage = self._send(Call(OPERATIONS["listUsers"], query={"limit": limit, "page_token": page_token}))
        return result

    def get_user(self, user: str) -> types.UserDetail:
        """Describe a user."""
        result: types.UserDetail = self._send(Call(OPERATIONS["getUser"], path={"user": user}))
        return result

    def put_user(self, user: str, body: types.PutUser) -> types.UserDetail:
        """Create or change a user."""
        result: types.UserDetail = self._send(Call(OPERATIONS["putUser"], path={"user": user}, body=body))
        return result

    def delete_user(self, user: str) -> types.Revocation:
        """Delete a user."""
        result: types.Revocation = self._send(Call(OPERATIONS["deleteUser"], path={"user": user}))
        return result

    def create_key(self, user: str, body: types.CreateToken) -> types.TokenDetail:
        """Create an API key."""
        result: types.TokenDetail = self._send(Call(OPERATIONS["createKey"], path={"user": user}, body=body))
        return result

    def get_caller(self) -> types.CallerDetail:
        """Describe the caller."""
        result: types.CallerDetail = self._send(Call(OPERATIONS["getCaller"]))
        return result

    def get_cluster_stats(self) -> types.ClusterStats:
        """Get cluster statistics."""
        result: types.ClusterStats = self._send(Call(OPERATIONS["getClusterStats"]))
        return result

    def list_group_stats(self, *, contains: str | None = None, topic: str | None = None, sort: Literal["name", "members", "lag"] | None = None, reverse: bool | None = None, skip: int | None = None, limit: int | None = None) -> types.GroupStatsPage:
        """List groups with their statistics."""
        result: types.GroupStatsPage = self._send(Call(OPERATIONS["listGroupStats"], query={"contains": contains, "topic": topic, "sort": sort, "reverse": reverse, "skip": skip, "limit": limit}))
        return result

    def get_group_stats(self, group: str) -> types.GroupHistory:
        """Get a group's lag history."""
        result: types.GroupHistory = self._send(Call(OPERATIONS["getGroupStats"], path={"group": group}))
        return result

    def get_queue_stats(self, queue: str) -> types.QueueHistory:
        """Get a queue's backlog history."""
        result: types.QueueHistory = self._send(Call(OPERATIONS["getQueueStats"], path={"queue": queue}))
        return result

    def list_topic_stats(self, *, contains: str | None = None, internal: bool | None = None, sort: Literal["name", "partitions", "records", "size", "rate", "lag"] | None = None, reverse: bool | None = None, skip: int | None = None, limit: int | None = None) -> types.TopicStatsPage:
        """List topics with their statistics."""
        result: types.TopicStatsPage = self._send(Call(OPERATIONS["listTopicStats"], query={"contains": contains, "internal": internal, "sort": sort, "reverse": reverse, "skip": skip, "limit": limit}))
        return result

    def get_topic_stats(self, topic: str) -> types.TrafficHistory:
        """Get a topic's throughput."""
        result: types.TrafficHistory = self._send(Call(OPERATIONS["getTopicStats"], path={"topic": topic}))
        return result

    def list_topics(self, *, prefix: str | None = None, limit: int | None = None, page_token: str | None = None) -> types.TopicPage:
        """List topics."""
        result: types.TopicPage = self._send(Call(OPERATIONS["listTopics"], query={"prefix": prefix, "limit": limit, "page_token": page_token}))
        return result

    def create_topic(self, body: types.CreateTopic) -> types.TopicDetail:
        """Create a topic."""
        result: types.TopicDetail = self._send(Call(OPERATIONS["createTopic"], body=body))
        return result

    def get_topic(self, topic: str) -> types.TopicDetail:
        """Describe a topic."""
        result: types.TopicDetail = self._send(Call(OPERATIONS["getTopic"], path={"topic": topic}))
        return result

    def ensure_topic(self, topic: str, body: types.EnsureTopic) -> types.TopicDetail:
        """Ensure a topic."""
        result: types.TopicDetail = self._send(Call(OPERATIONS["ensureTopic"], path={"topic": topic}, body=body))
        return result

    def delete_topic(self, topic: str) -> None:
        """Delete a topic."""
        result: None = self._send(Call(OPERATIONS["deleteTopic"], path={"topic": topic}))
        return result

    def alter_topic(self, topic: str, body: types.AlterTopic, *, dry_run: bool | None = None) -> types.TopicDetail:
        """Change a topic."""
        result: types.TopicDetail = self._send(Call(OPERATIONS["alterTopic"], path={"topic": topic}, query={"dry_run": dry_run}, body=body))
        return result

    def export_csv(self, topic: str, *, order: Literal["oldest", "newest"] | None = None, partitions: str | None = None, key_partition_only: bool | None = None, from_offset: int | None = None, to_offset: int | None = None, from_timestamp: int | None = None, to_timestamp: int | None = None, key: str | None = None, key_prefix: str | None = None, contains: str | None = None, header: list[str] | None = None, filter: str | None = None, skip_expired: bool | None = None) -> bytes:
        """Export records as CSV."""
        result: bytes = self._send(Call(OPERATIONS["exportCsv"], path={"topic": topic}, query={"order": order, "partitions": partitions, "key_partition_only": key_partition_only, "from_offset": from_offset, "to_offset": to_offset, "from_timestamp": from_timestamp, "to_timestamp": to_timestamp, "key": key, "key_prefix": key_prefix, "contains": contains, "header": header, "filter": filter, "skip_expired": skip_expired}))
        return result

    def export_ndjson(self, topic: str, *, order: Literal["oldest", "newest"] | None = None, partitions: str | None = None, key_partition_only: bool | None = None, from_offset: int | None = None, to_offset: int | None = None, from_timestamp: int | None = None, to_timestamp: int | None = None, key: str | None = None, key_prefix: str | None = None, contains: str | None = None, header: list[str] | None = None, filter: str | None = None, skip_expired: bool | None = None) -> bytes:
        """Export records as NDJSON."""
        result: bytes = self._send(Call(OPERATIONS["exportNdjson"], path={"topic": topic}, query={"order": order, "partitions": partitions, "key_partition_only": key_partition_only, "from_offset": from_offset, "to_offset": to_offset, "from_timestamp": from_timestamp, "to_timestamp": to_timestamp, "key": key, "key_prefix": key_prefix, "contains": contains, "header": header, "filter": filter, "skip_expired": skip_expired}))
        return result

    def get_topic_history(self, topic: str) -> types.TopicHistory:
        """Get a topic's history."""
        result: types.TopicHistory = self._send(Call(OPERATIONS["getTopicHistory"], path={"topic": topic}))
        return result

    def list_keys(self, topic: str, *, prefix: str | None = None, key_encoding: Literal["percent", "base64url"] | None = None, limit: int | None = None, page_token: str | None = None) -> types.KeyPage:
        """List keys."""
        result: types.KeyPage = self._send(Call(OPERATIONS["listKeys"], path={"topic": topic}, query={"prefix": prefix, "key_encoding": key_encoding, "limit": limit, "page_token": page_token}))
        return result

    def fetch_key_value(self, topic: str, key: str, *, key_encoding: Literal["percent", "base64url"] | None = None) -> bytes:
        """Fetch a key's latest value."""
        result: bytes = self._send(Call(OPERATIONS["fetchKeyValue"], path={"topic": topic, "key": key}, query={"key_encoding": key_encoding}))
        return result

    def delete_key(self, topic: str, key: str, *, key_encoding: Literal["percent", "base64url"] | None = None, expected_key_end: int | None = None, timeout_ms: int | None = None, idempotency_key: str | None = None) -> types.ProduceResponse:
        """Delete a key."""
        result: types.ProduceResponse = self._send(Call(OPERATIONS["deleteKey"], path={"topic": topic, "key": key}, query={"key_encoding": key_encoding, "expected_key_end": expected_key_end, "timeout_ms": timeout_ms}, header={"Idempotency-Key": idempotency_key}))
        return result

    def fetch_key_records(self, topic: str, key: str, *, key_encoding: Literal["percent", "base64url"] | None = None, offset: int | None = None, timestamp: int | None = None, tail: int | None = None, at: Literal["earliest", "latest"] | None = None, cursor: str | None = None, offset_reset: str | None = None, max_records: int | None = None, max_bytes: int | None = None, max_wait_ms: int | None = None, encoding: Literal["auto", "json", "text", "base64"] | None = None) -> types.KeyRecordsPage:
        """Fetch a key's records."""
        result: types.KeyRecordsPage = self._send(Call(OPERATIONS["fetchKeyRecords"], path={"topic": topic, "key": key}, query={"key_encoding": key_encoding, "offset": offset, "timestamp": timestamp, "tail": tail, "at": at, "cursor": cursor, "offset_reset": offset_reset, "max_records": max_records, "max_bytes": max_bytes, "max_wait_ms": max_wait_ms, "encoding": encoding}))
        return result

    def fetch_batches(self, topic: str, partition: int, *, offset: int | None = None, timestamp: int | None = None, tail: int | None = None, at: Literal["earliest", "latest"] | None = None, offset_reset: str | None = None, max_bytes: int | None = None, min_bytes: int | None = None, max_wait_ms: int | None = None, rack: str | None = None, isolation: Literal["read_committed", "read_uncommitted"] | None = None) -> bytes:
        """Fetch stored batches."""
        result: bytes = self._send(Call(OPERATIONS["fetchBatches"], path={"topic": topic, "partition": partition}, query={"offset": offset, "timestamp": timestamp, "tail": tail, "at": at, "offset_reset": offset_reset, "max_bytes": max_bytes, "min_bytes": min_bytes, "max_wait_ms": max_wait_ms, "rack": rack, "isolation": isolation}))
        return result

    def produce_batches(self, topic: str, partition: int, body: bytes, *, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, producers: Literal["keep", "drop"] | None = None, expected_offset: int | None = None, idempotency_key: str | None = None) -> types.BatchesResponse:
        """Produce stored batches."""
        result: types.BatchesResponse = self._send(Call(OPERATIONS["produceBatches"], path={"topic": topic, "partition": partition}, query={"acks": acks, "timeout_ms": timeout_ms, "producers": producers, "expected_offset": expected_offset}, header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    def get_offsets(self, topic: str, partition: int, *, at: Literal["earliest", "latest", "max_timestamp"] | None = None, timestamp: int | None = None) -> types.PartitionOffsets:
        """Look up offsets."""
        result: types.PartitionOffsets = self._send(Call(OPERATIONS["getOffsets"], path={"topic": topic, "partition": partition}, query={"at": at, "timestamp": timestamp}))
        return result

    def fetch_records(self, topic: str, partition: int, *, offset: int | None = None, timestamp: int | None = None, tail: int | None = None, at: Literal["earliest", "latest"] | None = None, offset_reset: str | None = None, max_records: int | None = None, max_bytes: int | None = None, min_bytes: int | None = None, max_wait_ms: int | None = None, encoding: Literal["auto", "json", "text", "base64"] | None = None, cursor: str | None = None, key: str | None = None, key_prefix: str | None = None, contains: str | None = None, header: list[str] | None = None, filter: str | None = None, skip_expired: bool | None = None, rack: str | None = None, isolation: Literal["read_committed", "read_uncommitted"] | None = None) -> types.FetchResponse:
        """Fetch records."""
        result: types.FetchResponse = self._send(Call(OPERATIONS["fetchRecords"], path={"topic": topic, "partition": partition}, query={"offset": offset, "timestamp": timestamp, "tail": tail, "at": at, "offset_reset": offset_reset, "max_records": max_records, "max_bytes": max_bytes, "min_bytes": min_bytes, "max_wait_ms": max_wait_ms, "encoding": encoding, "cursor": cursor, "key": key, "key_prefix": key_prefix, "contains": contains, "header": header, "filter": filter, "skip_expired": skip_expired, "rack": rack, "isolation": isolation}))
        return result

    def produce_to_partition(self, topic: str, partition: int, body: types.ProduceRequest, *, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, expected_offset: int | None = None, idempotency_key: str | None = None, producer_id: str | None = None, producer_epoch: int | None = None, producer_seq: int | None = None) -> types.ProduceResponse:
        """Produce records to a partition."""
        result: types.ProduceResponse = self._send(Call(OPERATIONS["produceToPartition"], path={"topic": topic, "partition": partition}, query={"acks": acks, "timeout_ms": timeout_ms, "expected_offset": expected_offset}, header={"Idempotency-Key": idempotency_key, "Producer-Id": producer_id, "Producer-Epoch": producer_epoch, "Producer-Seq": producer_seq}, body=body))
        return result

    def fetch_value(self, topic: str, partition: int, offset: int) -> bytes | None:
        """Fetch one value."""
        result: bytes | None = self._send(Call(OPERATIONS["fetchValue"], path={"topic": topic, "partition": partition, "offset": offset}))
        return result

    def trim_partition(self, topic: str, partition: int, body: types.TrimPartition) -> types.PartitionTrimmed:
        """Trim a partition."""
        result: types.PartitionTrimmed = self._send(Call(OPERATIONS["trimPartition"], path={"topic": topic, "partition": partition}, body=body))
        return result

    def produce_raw(self, topic: str, body: bytes, *, partition: int | None = None, keep_headers: str | None = None, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, expected_offset: int | None = None, expected_key_end: int | None = None, delay_ms: int | None = None, deliver_at: int | None = None, ttl_ms: int | None = None, priority: int | None = None, idempotency_key: str | None = None, record_key: str | None = None, record_key_base64: str | None = None, record_timestamp: int | None = None, record_partition: int | None = None) -> types.ProduceResponse | None:
        """Produce the body as one record."""
        result: types.ProduceResponse | None = self._send(Call(OPERATIONS["produceRaw"], path={"topic": topic}, query={"partition": partition, "keep_headers": keep_headers, "acks": acks, "timeout_ms": timeout_ms, "expected_offset": expected_offset, "expected_key_end": expected_key_end, "delay_ms": delay_ms, "deliver_at": deliver_at, "ttl_ms": ttl_ms, "priority": priority}, header={"Idempotency-Key": idempotency_key, "Record-Key": record_key, "Record-Key-Base64": record_key_base64, "Record-Timestamp": record_timestamp, "Record-Partition": record_partition}, body=body))
        return result

    def produce_records(self, topic: str, body: types.ProduceRequest, *, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, idempotency_key: str | None = None) -> types.ProduceResponse:
        """Produce records."""
        result: types.ProduceResponse = self._send(Call(OPERATIONS["produceRecords"], path={"topic": topic}, query={"acks": acks, "timeout_ms": timeout_ms}, header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    def produce_stream(self, topic: str, body: bytes, *, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, idempotency_key: str | None = None) -> types.StreamResponse:
        """Produce a stream of records."""
        result: types.StreamResponse = self._send(Call(OPERATIONS["produceStream"], path={"topic": topic}, query={"acks": acks, "timeout_ms": timeout_ms}, header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    def begin_restore(self, topic: str, body: types.BeginRestore) -> None:
        """Start restoring a topic."""
        result: None = self._send(Call(OPERATIONS["beginRestore"], path={"topic": topic}, body=body))
        return result

    def finish_restore(self, topic: str, body: types.FinishRestore) -> None:
        """Finish restoring a topic."""
        result: None = self._send(Call(OPERATIONS["finishRestore"], path={"topic": topic}, body=body))
        return result

    def search_topic(self, topic: str, body: types.SearchTopic) -> types.SearchPage:
        """Search a topic."""
        result: types.SearchPage = self._send(Call(OPERATIONS["searchTopic"], path={"topic": topic}, body=body))
        return result

    def delete_topic_stream(self, topic: str, name: str) -> None:
        """Delete a stream in a topic."""
        result: None = self._send(Call(OPERATIONS["deleteTopicStream"], path={"topic": topic, "name": name}))
        return result

    def produce_values(self, topic: str, body: bytes, *, key: str | None = None, timestamp: str | None = None, partition: int | None = None, keep_headers: str | None = None, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, expected_offset: int | None = None, idempotency_key: str | None = None) -> types.StreamResponse:
        """Produce plain events."""
        result: types.StreamResponse = self._send(Call(OPERATIONS["produceValues"], path={"topic": topic}, query={"key": key, "timestamp": timestamp, "partition": partition, "keep_headers": keep_headers, "acks": acks, "timeout_ms": timeout_ms, "expected_offset": expected_offset}, header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    def claim_transactional_id(self, transactional_id: str) -> types.TransactionalIdClaimed:
        """Claim a transactional id."""
        result: types.TransactionalIdClaimed = self._send(Call(OPERATIONS["claimTransactionalId"], path={"transactional_id": transactional_id}))
        return result

    def list_transactions(self, *, topic: str | None = None, limit: int | None = None, page_token: str | None = None) -> types.TransactionPage:
        """List transactions."""
        result: types.TransactionPage = self._send(Call(OPERATIONS["listTransactions"], query={"topic": topic, "limit": limit, "page_token": page_token}))
        return result

    def begin_transaction(self, body: types.BeginTransaction) -> types.TransactionBegun:
        """Begin a long transaction."""
        result: types.TransactionBegun = self._send(Call(OPERATIONS["beginTransaction"], body=body))
        return result

    def execute_transaction(self, body: types.ExecuteTransaction, *, idempotency_key: str | None = None) -> types.TransactionCommitted:
        """Execute a transaction."""
        result: types.TransactionCommitted = self._send(Call(OPERATIONS["executeTransaction"], header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    def get_transaction(self, transaction_id: str) -> types.TransactionDetail:
        """Describe a transaction."""
        result: types.TransactionDetail = self._send(Call(OPERATIONS["getTransaction"], path={"transaction_id": transaction_id}))
        return result

    def abort_transaction(self, transaction_id: str) -> types.TransactionAborted:
        """Abort a transaction."""
        result: types.TransactionAborted = self._send(Call(OPERATIONS["abortTransaction"], path={"transaction_id": transaction_id}))
        return result

    def commit_transaction(self, transaction_id: str, body: types.CommitTransaction) -> types.TransactionCommitted:
        """Commit a transaction."""
        result: types.TransactionCommitted = self._send(Call(OPERATIONS["commitTransaction"], path={"transaction_id": transaction_id}, body=body))
        return result

    def write_transaction_step(self, transaction_id: str, step: int, body: types.WriteStep) -> types.StepWritten:
        """Write a step of a transaction."""
        result: types.StepWritten = self._send(Call(OPERATIONS["writeTransactionStep"], path={"transaction_id": transaction_id, "step": step}, body=body))
        return result


class AsyncApi:
    """One method for each operation. Each returns the response body or raises an error."""

    def __init__(self, send: Callable[[Call], Awaitable[Any]]) -> None:
        self._send = send

    async def get_liveness(self) -> types.HealthReport:
        """Check that the process is alive."""
        result: types.HealthReport = await self._send(Call(OPERATIONS["getLiveness"]))
        return result

    async def get_metrics(self) -> bytes:
        """Get the node's metrics."""
        result: bytes = await self._send(Call(OPERATIONS["getMetrics"]))
        return result

    async def get_open_api(self) -> types.OpenApiDocument:
        """Get the OpenAPI document."""
        result: types.OpenApiDocument = await self._send(Call(OPERATIONS["getOpenApi"]))
        return result

    async def get_readiness(self, *, verbose: str | None = None, in_sync: str | None = None) -> types.HealthReport:
        """Check that the node accepts requests."""
        result: types.HealthReport = await self._send(Call(OPERATIONS["getReadiness"], query={"verbose": verbose, "in_sync": in_sync}))
        return result

    async def get_cluster(self) -> types.ClusterDetail:
        """Describe the cluster."""
        result: types.ClusterDetail = await self._send(Call(OPERATIONS["getCluster"]))
        return result

    async def get_cluster_config(self) -> types.ClusterConfig:
        """Show the cluster's configs."""
        result: types.ClusterConfig = await self._send(Call(OPERATIONS["getClusterConfig"]))
        return result

    async def alter_cluster_config(self, body: types.AlterClusterConfig, *, dry_run: bool | None = None) -> types.ClusterConfig:
        """Change the cluster's configs."""
        result: types.ClusterConfig = await self._send(Call(OPERATIONS["alterClusterConfig"], query={"dry_run": dry_run}, body=body))
        return result

    async def get_quorum(self) -> types.QuorumDetail:
        """Describe the metadata quorum."""
        result: types.QuorumDetail = await self._send(Call(OPERATIONS["getQuorum"]))
        return result

    async def plan_upgrade(self) -> types.UpgradePlan:
        """Plan an upgrade."""
        result: types.UpgradePlan = await self._send(Call(OPERATIONS["planUpgrade"]))
        return result

    async def finalize_upgrade(self) -> types.UpgradePlan:
        """Finalize an upgrade."""
        result: types.UpgradePlan = await self._send(Call(OPERATIONS["finalizeUpgrade"]))
        return result

    async def fetch_partitions(self, body: types.FetchPartitions) -> types.FetchedPartitions:
        """Fetch records of several partitions."""
        result: types.FetchedPartitions = await self._send(Call(OPERATIONS["fetchPartitions"], body=body))
        return result

    async def list_groups(self) -> types.GroupPage:
        """List groups."""
        result: types.GroupPage = await self._send(Call(OPERATIONS["listGroups"]))
        return result

    async def get_group(self, group: str) -> types.GroupDetail:
        """Describe a group."""
        result: types.GroupDetail = await self._send(Call(OPERATIONS["getGroup"], path={"group": group}))
        return result

    async def delete_group(self, group: str) -> None:
        """Delete a group."""
        result: None = await self._send(Call(OPERATIONS["deleteGroup"], path={"group": group}))
        return result

    async def get_group_lag(self, group: str) -> types.GroupLag:
        """Get a group's lag."""
        result: types.GroupLag = await self._send(Call(OPERATIONS["getGroupLag"], path={"group": group}))
        return result

    async def join_group(self, group: str, member: str, body: types.JoinGroup) -> types.MemberState:
        """Join a group."""
        result: types.MemberState = await self._send(Call(OPERATIONS["joinGroup"], path={"group": group, "member": member}, body=body))
        return result

    async def leave_group(self, group: str, member: str, *, cursor: str | None = None, keep_partitions: bool | None = None) -> None:
        """Leave a group."""
        result: None = await self._send(Call(OPERATIONS["leaveGroup"], path={"group": group, "member": member}, query={"cursor": cursor, "keep_partitions": keep_partitions}))
        return result

    async def heartbeat(self, group: str, member: str, body: types.Heartbeat) -> types.MemberState:
        """Send a heartbeat."""
        result: types.MemberState = await self._send(Call(OPERATIONS["heartbeat"], path={"group": group, "member": member}, body=body))
        return result

    async def leave_group_by_post(self, group: str, member: str, body: types.LeaveGroup) -> None:
        """Leave a group with POST."""
        result: None = await self._send(Call(OPERATIONS["leaveGroupByPost"], path={"group": group, "member": member}, body=body))
        return result

    async def commit_member_offsets(self, group: str, member: str, body: types.CommitMemberOffsets) -> None:
        """Commit a member's offsets."""
        result: None = await self._send(Call(OPERATIONS["commitMemberOffsets"], path={"group": group, "member": member}, body=body))
        return result

    async def poll_group(self, group: str, member: str, body: types.PollGroup) -> types.PollResponse:
        """Poll a group."""
        result: types.PollResponse = await self._send(Call(OPERATIONS["pollGroup"], path={"group": group, "member": member}, body=body))
        return result

    async def get_group_offsets(self, group: str) -> types.GroupOffsets:
        """Get a group's offsets."""
        result: types.GroupOffsets = await self._send(Call(OPERATIONS["getGroupOffsets"], path={"group": group}))
        return result

    async def commit_offsets(self, group: str, body: types.CommitOffsets) -> None:
        """Commit offsets."""
        result: None = await self._send(Call(OPERATIONS["commitOffsets"], path={"group": group}, body=body))
        return result

    async def delete_offsets(self, group: str, *, topic: str) -> None:
        """Delete a group's offsets for a topic."""
        result: None = await self._send(Call(OPERATIONS["deleteOffsets"], path={"group": group}, query={"topic": topic}))
        return result

    async def reset_offsets(self, group: str, body: types.ResetOffsets) -> types.ResetPlan:
        """Reset a group's offsets."""
        result: types.ResetPlan = await self._send(Call(OPERATIONS["resetOffsets"], path={"group": group}, body=body))
        return result

    async def elect_leaders(self, body: types.ElectLeaders) -> types.ElectionResults:
        """Elect partition leaders."""
        result: types.ElectionResults = await self._send(Call(OPERATIONS["electLeaders"], body=body))
        return result

    async def get_limits(self) -> types.LimitsResponse:
        """Show the limits."""
        result: types.LimitsResponse = await self._send(Call(OPERATIONS["getLimits"]))
        return result

    async def list_nodes(self) -> types.NodeList:
        """List nodes."""
        result: types.NodeList = await self._send(Call(OPERATIONS["listNodes"]))
        return result

    async def add_node(self, body: types.AddNode) -> types.AcceptedNode:
        """Add a node."""
        result: types.AcceptedNode = await self._send(Call(OPERATIONS["addNode"], body=body))
        return result

    async def get_node(self, node_id: int) -> types.NodeDetail:
        """Describe a node."""
        result: types.NodeDetail = await self._send(Call(OPERATIONS["getNode"], path={"node_id": node_id}))
        return result

    async def remove_node(self, node_id: int) -> None:
        """Remove a node."""
        result: None = await self._send(Call(OPERATIONS["removeNode"], path={"node_id": node_id}))
        return result

    async def drain_node(self, node_id: int) -> types.NodeDetail:
        """Drain a node."""
        result: types.NodeDetail = await self._send(Call(OPERATIONS["drainNode"], path={"node_id": node_id}))
        return result

    async def replace_node(self, node_id: int, body: types.ReplaceNode) -> types.AcceptedNode:
        """Replace a node whose data directory is lost."""
        result: types.AcceptedNode = await self._send(Call(OPERATIONS["replaceNode"], path={"node_id": node_id}, body=body))
        return result

    async def undrain_node(self, node_id: int) -> types.NodeDetail:
        """Stop draining a node."""
        result: types.NodeDetail = await self._send(Call(OPERATIONS["undrainNode"], path={"node_id": node_id}))
        return result

    async def init_producer(self) -> types.Producer:
        """Get a producer id."""
        result: types.Producer = await self._send(Call(OPERATIONS["initProducer"]))
        return result

    async def bind_producer(self, name: str) -> types.Producer:
        """Start a producer's next epoch."""
        result: types.Producer = await self._send(Call(OPERATIONS["bindProducer"], path={"name": name}))
        return result

    async def unbind_producer(self, name: str) -> None:
        """Unbind a producer's name."""
        result: None = await self._send(Call(OPERATIONS["unbindProducer"], path={"name": name}))
        return result

    async def list_queues(self, *, limit: int | None = None, page_token: str | None = None) -> types.QueuePage:
        """List queues."""
        result: types.QueuePage = await self._send(Call(OPERATIONS["listQueues"], query={"limit": limit, "page_token": page_token}))
        return result

    async def get_queue(self, queue: str) -> types.QueueDetail:
        """Describe a queue."""
        result: types.QueueDetail = await self._send(Call(OPERATIONS["getQueue"], path={"queue": queue}))
        return result

    async def ensure_queue(self, queue: str, body: types.QueueSettingsRequest) -> types.QueueDetail:
        """Create a queue."""
        result: types.QueueDetail = await self._send(Call(OPERATIONS["ensureQueue"], path={"queue": queue}, body=body))
        return result

    async def delete_queue(self, queue: str) -> None:
        """Delete a queue."""
        result: None = await self._send(Call(OPERATIONS["deleteQueue"], path={"queue": queue}))
        return result

    async def alter_queue(self, queue: str, body: types.QueueSettingsRequest) -> types.QueueDetail:
        """Change a queue."""
        result: types.QueueDetail = await self._send(Call(OPERATIONS["alterQueue"], path={"queue": queue}, body=body))
        return result

    async def discard_dead_letters(self, queue: str, body: types.DeadLetterRequest) -> types.DeadLettersChosen:
        """Discard dead letters."""
        result: types.DeadLettersChosen = await self._send(Call(OPERATIONS["discardDeadLetters"], path={"queue": queue}, body=body))
        return result

    async def dead_letter_failed_jobs(self, queue: str) -> types.FailedJobsChanged:
        """Dead-letter all failed jobs."""
        result: types.FailedJobsChanged = await self._send(Call(OPERATIONS["deadLetterFailedJobs"], path={"queue": queue}))
        return result

    async def retry_failed_jobs(self, queue: str) -> types.FailedJobsChanged:
        """Retry all failed jobs."""
        result: types.FailedJobsChanged = await self._send(Call(OPERATIONS["retryFailedJobs"], path={"queue": queue}))
        return result

    async def get_job(self, queue: str, job: str) -> types.JobStatus:
        """Look up a job."""
        result: types.JobStatus = await self._send(Call(OPERATIONS["getJob"], path={"queue": queue, "job": job}))
        return result

    async def cancel_job(self, queue: str, job: str) -> types.JobChange:
        """Cancel a job."""
        result: types.JobChange = await self._send(Call(OPERATIONS["cancelJob"], path={"queue": queue, "job": job}))
        return result

    async def resend_job(self, queue: str, job: str) -> types.JobChange:
        """Resend a job."""
        result: types.JobChange = await self._send(Call(OPERATIONS["resendJob"], path={"queue": queue, "job": job}))
        return result

    async def retry_job(self, queue: str, job: str) -> types.JobChange:
        """Make a job due now."""
        result: types.JobChange = await self._send(Call(OPERATIONS["retryJob"], path={"queue": queue, "job": job}))
        return result

    async def receive_value(self, queue: str, *, max_wait_ms: int | None = None, lease_ms: int | None = None, worker: str | None = None, idempotency_key: str | None = None) -> bytes | None:
        """Receive one value."""
        result: bytes | None = await self._send(Call(OPERATIONS["receiveValue"], path={"queue": queue}, query={"max_wait_ms": max_wait_ms, "lease_ms": lease_ms, "worker": worker}, header={"Idempotency-Key": idempotency_key}))
        return result

    async def get_queue_positions(self, queue: str) -> types.QueuePositions:
        """Get a queue's positions."""
        result: types.QueuePositions = await self._send(Call(OPERATIONS["getQueuePositions"], path={"queue": queue}))
        return result

    async def delete_push(self, queue: str) -> None:
        """Stop pushing."""
        result: None = await self._send(Call(OPERATIONS["deletePush"], path={"queue": queue}))
        return result

    async def rotate_push_secret(self, queue: str) -> types.SigningSecret:
        """Rotate the signing secret."""
        result: types.SigningSecret = await self._send(Call(OPERATIONS["rotatePushSecret"], path={"queue": queue}))
        return result

    async def test_push(self, queue: str) -> types.PushResult:
        """Test the endpoint."""
        result: types.PushResult = await self._send(Call(OPERATIONS["testPush"], path={"queue": queue}))
        return result

    async def settle_record(self, queue: str, receipt: str, ack_type: str, *, delay_ms: int | None = None, error: str | None = None, lease_ms: int | None = None) -> None:
        """Settle one record."""
        result: None = await self._send(Call(OPERATIONS["settleRecord"], path={"queue": queue, "receipt": receipt, "ack_type": ack_type}, query={"delay_ms": delay_ms, "error": error, "lease_ms": lease_ms}))
        return result

    async def receive_records(self, queue: str, body: types.ReceiveRecords, *, idempotency_key: str | None = None) -> types.ReceivedRecords:
        """Receive records."""
        result: types.ReceivedRecords = await self._send(Call(OPERATIONS["receiveRecords"], path={"queue": queue}, header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    async def peek_queue(self, queue: str, *, state: str | None = None, key: str | None = None, offset: int | None = None, newest_first: bool | None = None, search: str | None = None, max_records: int | None = None, encoding: str | None = None) -> types.PeekedRecords:
        """Peek at records."""
        result: types.PeekedRecords = await self._send(Call(OPERATIONS["peekQueue"], path={"queue": queue}, query={"state": state, "key": key, "offset": offset, "newest_first": newest_first, "search": search, "max_records": max_records, "encoding": encoding}))
        return result

    async def redrive_dead_letters(self, queue: str, body: types.DeadLetterRequest) -> types.DeadLettersChosen:
        """Redrive dead letters."""
        result: types.DeadLettersChosen = await self._send(Call(OPERATIONS["redriveDeadLetters"], path={"queue": queue}, body=body))
        return result

    async def seek_queue(self, queue: str, body: types.SeekQueue) -> None:
        """Seek a queue."""
        result: None = await self._send(Call(OPERATIONS["seekQueue"], path={"queue": queue}, body=body))
        return result

    async def settle_records(self, queue: str, body: types.SettleRecords) -> types.SettledRecords:
        """Settle records."""
        result: types.SettledRecords = await self._send(Call(OPERATIONS["settleRecords"], path={"queue": queue}, body=body))
        return result

    async def export_queue(self, queue: str, *, part: int | None = None, snapshot_id: int | None = None) -> types.QueueSnapshotPart:
        """Export a queue's state."""
        result: types.QueueSnapshotPart = await self._send(Call(OPERATIONS["exportQueue"], path={"queue": queue}, query={"part": part, "snapshot_id": snapshot_id}))
        return result

    async def import_queue(self, queue: str, body: types.ImportQueue) -> None:
        """Import a queue's state."""
        result: None = await self._send(Call(OPERATIONS["importQueue"], path={"queue": queue}, body=body))
        return result

    async def list_reassignments(self) -> types.ReassignmentList:
        """List reassignments."""
        result: types.ReassignmentList = await self._send(Call(OPERATIONS["listReassignments"]))
        return result

    async def create_reassignment(self, body: types.CreateReassignment) -> types.ReassignmentDetail:
        """Reassign partitions."""
        result: types.ReassignmentDetail = await self._send(Call(OPERATIONS["createReassignment"], body=body))
        return result

    async def plan_reassignment(self, body: types.ReassignmentGoal) -> types.ReassignmentPlan:
        """Plan a reassignment."""
        result: types.ReassignmentPlan = await self._send(Call(OPERATIONS["planReassignment"], body=body))
        return result

    async def get_reassignment(self, reassignment_id: int) -> types.ReassignmentDetail:
        """Show the progress of a reassignment."""
        result: types.ReassignmentDetail = await self._send(Call(OPERATIONS["getReassignment"], path={"reassignment_id": reassignment_id}))
        return result

    async def cancel_reassignment(self, reassignment_id: int) -> None:
        """Cancel a reassignment."""
        result: None = await self._send(Call(OPERATIONS["cancelReassignment"], path={"reassignment_id": reassignment_id}))
        return result

    async def list_acls(self, *, principal: str | None = None, resource_type: str | None = None, name: str | None = None, limit: int | None = None, page_token: str | None = None) -> types.AclPage:
        """List ACLs."""
        result: types.AclPage = await self._send(Call(OPERATIONS["listAcls"], query={"principal": principal, "resource_type": resource_type, "name": name, "limit": limit, "page_token": page_token}))
        return result

    async def alter_acls(self, body: types.AlterAcls) -> types.AclChanges:
        """Add and remove ACLs."""
        result: types.AclChanges = await self._send(Call(OPERATIONS["alterAcls"], body=body))
        return result

    async def check_acl(self, body: types.AclCheck) -> types.AclDecision:
        """Check a permission."""
        result: types.AclDecision = await self._send(Call(OPERATIONS["checkAcl"], body=body))
        return result

    async def export_accounts(self) -> types.AccountExport:
        """Export the accounts."""
        result: types.AccountExport = await self._send(Call(OPERATIONS["exportAccounts"]))
        return result

    async def list_failed_logins(self, *, limit: int | None = None) -> types.FailedLoginsList:
        """List failed logins."""
        result: types.FailedLoginsList = await self._send(Call(OPERATIONS["listFailedLogins"], query={"limit": limit}))
        return result

    async def import_accounts(self, body: types.AccountImport) -> None:
        """Import accounts."""
        result: None = await self._send(Call(OPERATIONS["importAccounts"], body=body))
        return result

    async def list_producer_names(self, *, principal: str | None = None, limit: int | None = None, page_token: str | None = None) -> types.ProducerNamePage:
        """List the producer names of all users."""
        result: types.ProducerNamePage = await self._send(Call(OPERATIONS["listProducerNames"], query={"principal": principal, "limit": limit, "page_token": page_token}))
        return result

    async def unbind_producer_names(self, *, principal: str, name: str | None = None) -> None:
        """Unbind producer names of any user."""
        result: None = await self._send(Call(OPERATIONS["unbindProducerNames"], query={"principal": principal, "name": name}))
        return result

    async def list_quotas(self) -> types.QuotaList:
        """List quotas."""
        result: types.QuotaList = await self._send(Call(OPERATIONS["listQuotas"]))
        return result

    async def set_quota(self, body: types.Quota) -> types.QuotaDetail:
        """Set a quota."""
        result: types.QuotaDetail = await self._send(Call(OPERATIONS["setQuota"], body=body))
        return result

    async def create_session(self) -> types.TokenDetail:
        """Sign in a browser."""
        result: types.TokenDetail = await self._send(Call(OPERATIONS["createSession"]))
        return result

    async def delete_session(self) -> None:
        """Sign out a browser."""
        result: None = await self._send(Call(OPERATIONS["deleteSession"]))
        return result

    async def get_sign_in_methods(self) -> types.SignInMethods:
        """List sign-in methods."""
        result: types.SignInMethods = await self._send(Call(OPERATIONS["getSignInMethods"]))
        return result

    async def create_ticket(self, body: types.CreateTicket) -> types.Ticket:
        """Get a ticket."""
        result: types.Ticket = await self._send(Call(OPERATIONS["createTicket"], body=body))
        return result

    async def list_tokens(self, *, principal: str | None = None, limit: int | None = None, page_token: str | None = None) -> types.TokenPage:
        """List tokens and keys."""
        result: types.TokenPage = await self._send(Call(OPERATIONS["listTokens"], query={"principal": principal, "limit": limit, "page_token": page_token}))
        return result

    async def create_token(self, body: types.CreateToken) -> types.TokenDetail:
        """Mint a token."""
        result: types.TokenDetail = await self._send(Call(OPERATIONS["createToken"], body=body))
        return result

    async def revoke_token(self, token_id: str) -> types.Revocation:
        """Revoke a token or a key."""
        result: types.Revocation = await self._send(Call(OPERATIONS["revokeToken"], path={"token_id": token_id}))
        return result

    async def list_usage(self, *, principal: str | None = None, limit: int | None = None) -> types.UsageList:
        """List resource usage by user."""
        result: types.UsageList = await self._send(Call(OPERATIONS["listUsage"], query={"principal": principal, "limit": limit}))
        return result

    async def list_users(self, *, limit: int | None = None, page_token: str | None = None) -> types.UserPage:
        """List users."""
        result: types.UserPage = await self._send(Call(OPERATIONS["listUsers"], query={"limit": limit, "page_token": page_token}))
        return result

    async def get_user(self, user: str) -> types.UserDetail:
        """Describe a user."""
        result: types.UserDetail = await self._send(Call(OPERATIONS["getUser"], path={"user": user}))
        return result

    async def put_user(self, user: str, body: types.PutUser) -> types.UserDetail:
        """Create or change a user."""
        result: types.UserDetail = await self._send(Call(OPERATIONS["putUser"], path={"user": user}, body=body))
        return result

    async def delete_user(self, user: str) -> types.Revocation:
        """Delete a user."""
        result: types.Revocation = await self._send(Call(OPERATIONS["deleteUser"], path={"user": user}))
        return result

    async def create_key(self, user: str, body: types.CreateToken) -> types.TokenDetail:
        """Create an API key."""
        result: types.TokenDetail = await self._send(Call(OPERATIONS["createKey"], path={"user": user}, body=body))
        return result

    async def get_caller(self) -> types.CallerDetail:
        """Describe the caller."""
        result: types.CallerDetail = await self._send(Call(OPERATIONS["getCaller"]))
        return result

    async def get_cluster_stats(self) -> types.ClusterStats:
        """Get cluster statistics."""
        result: types.ClusterStats = await self._send(Call(OPERATIONS["getClusterStats"]))
        return result

    async def list_group_stats(self, *, contains: str | None = None, topic: str | None = None, sort: Literal["name", "members", "lag"] | None = None, reverse: bool | None = None, skip: int | None = None, limit: int | None = None) -> types.GroupStatsPage:
        """List groups with their statistics."""
        result: types.GroupStatsPage = await self._send(Call(OPERATIONS["listGroupStats"], query={"contains": contains, "topic": topic, "sort": sort, "reverse": reverse, "skip": skip, "limit": limit}))
        return result

    async def get_group_stats(self, group: str) -> types.GroupHistory:
        """Get a group's lag history."""
        result: types.GroupHistory = await self._send(Call(OPERATIONS["getGroupStats"], path={"group": group}))
        return result

    async def get_queue_stats(self, queue: str) -> types.QueueHistory:
        """Get a queue's backlog history."""
        result: types.QueueHistory = await self._send(Call(OPERATIONS["getQueueStats"], path={"queue": queue}))
        return result

    async def list_topic_stats(self, *, contains: str | None = None, internal: bool | None = None, sort: Literal["name", "partitions", "records", "size", "rate", "lag"] | None = None, reverse: bool | None = None, skip: int | None = None, limit: int | None = None) -> types.TopicStatsPage:
        """List topics with their statistics."""
        result: types.TopicStatsPage = await self._send(Call(OPERATIONS["listTopicStats"], query={"contains": contains, "internal": internal, "sort": sort, "reverse": reverse, "skip": skip, "limit": limit}))
        return result

    async def get_topic_stats(self, topic: str) -> types.TrafficHistory:
        """Get a topic's throughput."""
        result: types.TrafficHistory = await self._send(Call(OPERATIONS["getTopicStats"], path={"topic": topic}))
        return result

    async def list_topics(self, *, prefix: str | None = None, limit: int | None = None, page_token: str | None = None) -> types.TopicPage:
        """List topics."""
        result: types.TopicPage = await self._send(Call(OPERATIONS["listTopics"], query={"prefix": prefix, "limit": limit, "page_token": page_token}))
        return result

    async def create_topic(self, body: types.CreateTopic) -> types.TopicDetail:
        """Create a topic."""
        result: types.TopicDetail = await self._send(Call(OPERATIONS["createTopic"], body=body))
        return result

    async def get_topic(self, topic: str) -> types.TopicDetail:
        """Describe a topic."""
        result: types.TopicDetail = await self._send(Call(OPERATIONS["getTopic"], path={"topic": topic}))
        return result

    async def ensure_topic(self, topic: str, body: types.EnsureTopic) -> types.TopicDetail:
        """Ensure a topic."""
        result: types.TopicDetail = await self._send(Call(OPERATIONS["ensureTopic"], path={"topic": topic}, body=body))
        return result

    async def delete_topic(self, topic: str) -> None:
        """Delete a topic."""
        result: None = await self._send(Call(OPERATIONS["deleteTopic"], path={"topic": topic}))
        return result

    async def alter_topic(self, topic: str, body: types.AlterTopic, *, dry_run: bool | None = None) -> types.TopicDetail:
        """Change a topic."""
        result: types.TopicDetail = await self._send(Call(OPERATIONS["alterTopic"], path={"topic": topic}, query={"dry_run": dry_run}, body=body))
        return result

    async def export_csv(self, topic: str, *, order: Literal["oldest", "newest"] | None = None, partitions: str | None = None, key_partition_only: bool | None = None, from_offset: int | None = None, to_offset: int | None = None, from_timestamp: int | None = None, to_timestamp: int | None = None, key: str | None = None, key_prefix: str | None = None, contains: str | None = None, header: list[str] | None = None, filter: str | None = None, skip_expired: bool | None = None) -> bytes:
        """Export records as CSV."""
        result: bytes = await self._send(Call(OPERATIONS["exportCsv"], path={"topic": topic}, query={"order": order, "partitions": partitions, "key_partition_only": key_partition_only, "from_offset": from_offset, "to_offset": to_offset, "from_timestamp": from_timestamp, "to_timestamp": to_timestamp, "key": key, "key_prefix": key_prefix, "contains": contains, "header": header, "filter": filter, "skip_expired": skip_expired}))
        return result

    async def export_ndjson(self, topic: str, *, order: Literal["oldest", "newest"] | None = None, partitions: str | None = None, key_partition_only: bool | None = None, from_offset: int | None = None, to_offset: int | None = None, from_timestamp: int | None = None, to_timestamp: int | None = None, key: str | None = None, key_prefix: str | None = None, contains: str | None = None, header: list[str] | None = None, filter: str | None = None, skip_expired: bool | None = None) -> bytes:
        """Export records as NDJSON."""
        result: bytes = await self._send(Call(OPERATIONS["exportNdjson"], path={"topic": topic}, query={"order": order, "partitions": partitions, "key_partition_only": key_partition_only, "from_offset": from_offset, "to_offset": to_offset, "from_timestamp": from_timestamp, "to_timestamp": to_timestamp, "key": key, "key_prefix": key_prefix, "contains": contains, "header": header, "filter": filter, "skip_expired": skip_expired}))
        return result

    async def get_topic_history(self, topic: str) -> types.TopicHistory:
        """Get a topic's history."""
        result: types.TopicHistory = await self._send(Call(OPERATIONS["getTopicHistory"], path={"topic": topic}))
        return result

    async def list_keys(self, topic: str, *, prefix: str | None = None, key_encoding: Literal["percent", "base64url"] | None = None, limit: int | None = None, page_token: str | None = None) -> types.KeyPage:
        """List keys."""
        result: types.KeyPage = await self._send(Call(OPERATIONS["listKeys"], path={"topic": topic}, query={"prefix": prefix, "key_encoding": key_encoding, "limit": limit, "page_token": page_token}))
        return result

    async def fetch_key_value(self, topic: str, key: str, *, key_encoding: Literal["percent", "base64url"] | None = None) -> bytes:
        """Fetch a key's latest value."""
        result: bytes = await self._send(Call(OPERATIONS["fetchKeyValue"], path={"topic": topic, "key": key}, query={"key_encoding": key_encoding}))
        return result

    async def delete_key(self, topic: str, key: str, *, key_encoding: Literal["percent", "base64url"] | None = None, expected_key_end: int | None = None, timeout_ms: int | None = None, idempotency_key: str | None = None) -> types.ProduceResponse:
        """Delete a key."""
        result: types.ProduceResponse = await self._send(Call(OPERATIONS["deleteKey"], path={"topic": topic, "key": key}, query={"key_encoding": key_encoding, "expected_key_end": expected_key_end, "timeout_ms": timeout_ms}, header={"Idempotency-Key": idempotency_key}))
        return result

    async def fetch_key_records(self, topic: str, key: str, *, key_encoding: Literal["percent", "base64url"] | None = None, offset: int | None = None, timestamp: int | None = None, tail: int | None = None, at: Literal["earliest", "latest"] | None = None, cursor: str | None = None, offset_reset: str | None = None, max_records: int | None = None, max_bytes: int | None = None, max_wait_ms: int | None = None, encoding: Literal["auto", "json", "text", "base64"] | None = None) -> types.KeyRecordsPage:
        """Fetch a key's records."""
        result: types.KeyRecordsPage = await self._send(Call(OPERATIONS["fetchKeyRecords"], path={"topic": topic, "key": key}, query={"key_encoding": key_encoding, "offset": offset, "timestamp": timestamp, "tail": tail, "at": at, "cursor": cursor, "offset_reset": offset_reset, "max_records": max_records, "max_bytes": max_bytes, "max_wait_ms": max_wait_ms, "encoding": encoding}))
        return result

    async def fetch_batches(self, topic: str, partition: int, *, offset: int | None = None, timestamp: int | None = None, tail: int | None = None, at: Literal["earliest", "latest"] | None = None, offset_reset: str | None = None, max_bytes: int | None = None, min_bytes: int | None = None, max_wait_ms: int | None = None, rack: str | None = None, isolation: Literal["read_committed", "read_uncommitted"] | None = None) -> bytes:
        """Fetch stored batches."""
        result: bytes = await self._send(Call(OPERATIONS["fetchBatches"], path={"topic": topic, "partition": partition}, query={"offset": offset, "timestamp": timestamp, "tail": tail, "at": at, "offset_reset": offset_reset, "max_bytes": max_bytes, "min_bytes": min_bytes, "max_wait_ms": max_wait_ms, "rack": rack, "isolation": isolation}))
        return result

    async def produce_batches(self, topic: str, partition: int, body: bytes, *, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, producers: Literal["keep", "drop"] | None = None, expected_offset: int | None = None, idempotency_key: str | None = None) -> types.BatchesResponse:
        """Produce stored batches."""
        result: types.BatchesResponse = await self._send(Call(OPERATIONS["produceBatches"], path={"topic": topic, "partition": partition}, query={"acks": acks, "timeout_ms": timeout_ms, "producers": producers, "expected_offset": expected_offset}, header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    async def get_offsets(self, topic: str, partition: int, *, at: Literal["earliest", "latest", "max_timestamp"] | None = None, timestamp: int | None = None) -> types.PartitionOffsets:
        """Look up offsets."""
        result: types.PartitionOffsets = await self._send(Call(OPERATIONS["getOffsets"], path={"topic": topic, "partition": partition}, query={"at": at, "timestamp": timestamp}))
        return result

    async def fetch_records(self, topic: str, partition: int, *, offset: int | None = None, timestamp: int | None = None, tail: int | None = None, at: Literal["earliest", "latest"] | None = None, offset_reset: str | None = None, max_records: int | None = None, max_bytes: int | None = None, min_bytes: int | None = None, max_wait_ms: int | None = None, encoding: Literal["auto", "json", "text", "base64"] | None = None, cursor: str | None = None, key: str | None = None, key_prefix: str | None = None, contains: str | None = None, header: list[str] | None = None, filter: str | None = None, skip_expired: bool | None = None, rack: str | None = None, isolation: Literal["read_committed", "read_uncommitted"] | None = None) -> types.FetchResponse:
        """Fetch records."""
        result: types.FetchResponse = await self._send(Call(OPERATIONS["fetchRecords"], path={"topic": topic, "partition": partition}, query={"offset": offset, "timestamp": timestamp, "tail": tail, "at": at, "offset_reset": offset_reset, "max_records": max_records, "max_bytes": max_bytes, "min_bytes": min_bytes, "max_wait_ms": max_wait_ms, "encoding": encoding, "cursor": cursor, "key": key, "key_prefix": key_prefix, "contains": contains, "header": header, "filter": filter, "skip_expired": skip_expired, "rack": rack, "isolation": isolation}))
        return result

    async def produce_to_partition(self, topic: str, partition: int, body: types.ProduceRequest, *, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, expected_offset: int | None = None, idempotency_key: str | None = None, producer_id: str | None = None, producer_epoch: int | None = None, producer_seq: int | None = None) -> types.ProduceResponse:
        """Produce records to a partition."""
        result: types.ProduceResponse = await self._send(Call(OPERATIONS["produceToPartition"], path={"topic": topic, "partition": partition}, query={"acks": acks, "timeout_ms": timeout_ms, "expected_offset": expected_offset}, header={"Idempotency-Key": idempotency_key, "Producer-Id": producer_id, "Producer-Epoch": producer_epoch, "Producer-Seq": producer_seq}, body=body))
        return result

    async def fetch_value(self, topic: str, partition: int, offset: int) -> bytes | None:
        """Fetch one value."""
        result: bytes | None = await self._send(Call(OPERATIONS["fetchValue"], path={"topic": topic, "partition": partition, "offset": offset}))
        return result

    async def trim_partition(self, topic: str, partition: int, body: types.TrimPartition) -> types.PartitionTrimmed:
        """Trim a partition."""
        result: types.PartitionTrimmed = await self._send(Call(OPERATIONS["trimPartition"], path={"topic": topic, "partition": partition}, body=body))
        return result

    async def produce_raw(self, topic: str, body: bytes, *, partition: int | None = None, keep_headers: str | None = None, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, expected_offset: int | None = None, expected_key_end: int | None = None, delay_ms: int | None = None, deliver_at: int | None = None, ttl_ms: int | None = None, priority: int | None = None, idempotency_key: str | None = None, record_key: str | None = None, record_key_base64: str | None = None, record_timestamp: int | None = None, record_partition: int | None = None) -> types.ProduceResponse | None:
        """Produce the body as one record."""
        result: types.ProduceResponse | None = await self._send(Call(OPERATIONS["produceRaw"], path={"topic": topic}, query={"partition": partition, "keep_headers": keep_headers, "acks": acks, "timeout_ms": timeout_ms, "expected_offset": expected_offset, "expected_key_end": expected_key_end, "delay_ms": delay_ms, "deliver_at": deliver_at, "ttl_ms": ttl_ms, "priority": priority}, header={"Idempotency-Key": idempotency_key, "Record-Key": record_key, "Record-Key-Base64": record_key_base64, "Record-Timestamp": record_timestamp, "Record-Partition": record_partition}, body=body))
        return result

    async def produce_records(self, topic: str, body: types.ProduceRequest, *, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, idempotency_key: str | None = None) -> types.ProduceResponse:
        """Produce records."""
        result: types.ProduceResponse = await self._send(Call(OPERATIONS["produceRecords"], path={"topic": topic}, query={"acks": acks, "timeout_ms": timeout_ms}, header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    async def produce_stream(self, topic: str, body: bytes, *, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, idempotency_key: str | None = None) -> types.StreamResponse:
        """Produce a stream of records."""
        result: types.StreamResponse = await self._send(Call(OPERATIONS["produceStream"], path={"topic": topic}, query={"acks": acks, "timeout_ms": timeout_ms}, header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    async def begin_restore(self, topic: str, body: types.BeginRestore) -> None:
        """Start restoring a topic."""
        result: None = await self._send(Call(OPERATIONS["beginRestore"], path={"topic": topic}, body=body))
        return result

    async def finish_restore(self, topic: str, body: types.FinishRestore) -> None:
        """Finish restoring a topic."""
        result: None = await self._send(Call(OPERATIONS["finishRestore"], path={"topic": topic}, body=body))
        return result

    async def search_topic(self, topic: str, body: types.SearchTopic) -> types.SearchPage:
        """Search a topic."""
        result: types.SearchPage = await self._send(Call(OPERATIONS["searchTopic"], path={"topic": topic}, body=body))
        return result

    async def delete_topic_stream(self, topic: str, name: str) -> None:
        """Delete a stream in a topic."""
        result: None = await self._send(Call(OPERATIONS["deleteTopicStream"], path={"topic": topic, "name": name}))
        return result

    async def produce_values(self, topic: str, body: bytes, *, key: str | None = None, timestamp: str | None = None, partition: int | None = None, keep_headers: str | None = None, acks: Literal["all", "leader", "none"] | None = None, timeout_ms: int | None = None, expected_offset: int | None = None, idempotency_key: str | None = None) -> types.StreamResponse:
        """Produce plain events."""
        result: types.StreamResponse = await self._send(Call(OPERATIONS["produceValues"], path={"topic": topic}, query={"key": key, "timestamp": timestamp, "partition": partition, "keep_headers": keep_headers, "acks": acks, "timeout_ms": timeout_ms, "expected_offset": expected_offset}, header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    async def claim_transactional_id(self, transactional_id: str) -> types.TransactionalIdClaimed:
        """Claim a transactional id."""
        result: types.TransactionalIdClaimed = await self._send(Call(OPERATIONS["claimTransactionalId"], path={"transactional_id": transactional_id}))
        return result

    async def list_transactions(self, *, topic: str | None = None, limit: int | None = None, page_token: str | None = None) -> types.TransactionPage:
        """List transactions."""
        result: types.TransactionPage = await self._send(Call(OPERATIONS["listTransactions"], query={"topic": topic, "limit": limit, "page_token": page_token}))
        return result

    async def begin_transaction(self, body: types.BeginTransaction) -> types.TransactionBegun:
        """Begin a long transaction."""
        result: types.TransactionBegun = await self._send(Call(OPERATIONS["beginTransaction"], body=body))
        return result

    async def execute_transaction(self, body: types.ExecuteTransaction, *, idempotency_key: str | None = None) -> types.TransactionCommitted:
        """Execute a transaction."""
        result: types.TransactionCommitted = await self._send(Call(OPERATIONS["executeTransaction"], header={"Idempotency-Key": idempotency_key}, body=body))
        return result

    async def get_transaction(self, transaction_id: str) -> types.TransactionDetail:
        """Describe a transaction."""
        result: types.TransactionDetail = await self._send(Call(OPERATIONS["getTransaction"], path={"transaction_id": transaction_id}))
        return result

    async def abort_transaction(self, transaction_id: str) -> types.TransactionAborted:
        """Abort a transaction."""
        result: types.TransactionAborted = await self._send(Call(OPERATIONS["abortTransaction"], path={"transaction_id": transaction_id}))
        return result

    async def commit_transaction(self, transaction_id: str, body: types.CommitTransaction) -> types.TransactionCommitted:
        """Commit a transaction."""
        result: types.TransactionCommitted = await self._send(Call(OPERATIONS["commitTransaction"], path={"transaction_id": transaction_id}, body=body))
        return result

    async def write_transaction_step(self, transaction_id: str, step: int, body: types.WriteStep) -> types.StepWritten:
        """Write a step of a transaction."""
        result: types.StepWritten = await self._send(Call(OPERATIONS["writeTransactionStep"], path={"transaction_id": transaction_id, "step": step}, body=body))
        return result
