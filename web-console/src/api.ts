// The API client for the node that served this page.

import { QueryClient, queryOptions, useMutation, useQuery } from '@tanstack/react-query';
import { ProblemError, Tidegate, TidegateError } from '../../sdk/typescript/src';
import type { CallerDetail, Problem } from '../../sdk/typescript/src/types';

export type * from '../../sdk/typescript/src/types';

/** The URL before `/v1`, with the prefix of a proxy. */
export const SERVER = new URL('..', document.baseURI).href.replace(/\/$/, '');

// The views repeat their calls themselves, and show each failure.
export const {
  abortTransaction,
  alterAcls,
  alterClusterConfig,
  alterQueue,
  alterTopic,
  cancelJob,
  cancelReassignment,
  checkAcl,
  commitOffsets,
  createKey,
  createReassignment,
  createSession,
  createToken,
  createTopic,
  deadLetterFailedJobs,
  deleteGroup,
  deleteKey,
  deleteOffsets,
  deleteQueue,
  deleteSession,
  deleteTopic,
  deleteTopicStream,
  deleteUser,
  discardDeadLetters,
  drainNode,
  electLeaders,
  ensureQueue,
  fetchKeyRecords,
  getCaller,
  getCluster,
  getClusterConfig,
  getClusterStats,
  getGroup,
  getGroupOffsets,
  getGroupStats,
  getJob,
  getOffsets,
  getQueue,
  getQueueStats,
  getSignInMethods,
  getTopic,
  getTopicStats,
  listAcls,
  listFailedLogins,
  listGroupStats,
  listGroups,
  listKeys,
  listQueues,
  listReassignments,
  listTokens,
  listTopicStats,
  listTopics,
  listTransactions,
  listUsage,
  listUsers,
  peekQueue,
  planReassignment,
  produceRecords,
  putUser,
  redriveDeadLetters,
  replaceNode,
  resendJob,
  resetOffsets,
  retryFailedJobs,
  retryJob,
  revokeToken,
  searchTopic,
  testPush,
  trimPartition,
  undrainNode,
} = new Tidegate(SERVER, { retries: false }).api;

/** The body of a successful response. Throws the problem, or a `TypeError` if the node was not reached. */
export async function call<T>(request: Promise<T>): Promise<T> {
  try {
    return await request;
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error instanceof TidegateError ? new TypeError(error.detail) : error;
    if (error.problem.status === 401 && queries.getQueryData(callerQuery.queryKey)?.caller) checkSession();
    throw error.problem;
  }
}

export function isProblem(error: unknown): error is Problem {
  return typeof error === 'object' && error !== null && 'code' in error && 'detail' in error;
}

/** A failure without a problem comes from the network or a proxy. */
export const isRetryable = (error: unknown) => (isProblem(error) ? error.retryable : error instanceof TypeError);

export const isForbidden = (error: unknown) => isProblem(error) && error.code === 'forbidden';

/** The interval of a repeated query. A refused one is not repeated, because the node notes each refusal in its audit topic. */
export const pollMs = ({ state }: { state: { error: unknown } }) => !isForbidden(state.error) && 5_000;

// By default, requests would wait while the browser has no internet, although the node is reachable.
export const queries = new QueryClient({
  defaultOptions: {
    queries: { networkMode: 'always', refetchInterval: pollMs, retry: false, gcTime: 30_000 },
    mutations: { networkMode: 'always' },
  },
});

/** The options of a query that is not repeated. */
export const ONCE = { refetchInterval: false, refetchOnWindowFocus: false, refetchOnReconnect: false, gcTime: 0 } as const;

export type Caller = CallerDetail;
/** Without a caller, the node wants a credential. */
type Session = { caller?: Caller; hasEnded?: boolean };

export const callerQuery = queryOptions({
  queryKey: ['caller'],
  queryFn: async ({ client, queryKey, signal }): Promise<Session> => {
    try {
      return { caller: await call(getCaller({ signal })) };
    } catch (error) {
      if (!isProblem(error) || error.status !== 401) throw error;
      const before = client.getQueryData<Session>(queryKey);
      return { hasEnded: Boolean(before?.caller || before?.hasEnded) || error.reason === 'expired' || error.reason === 'revoked' };
    }
  },
  refetchInterval: ({ state }) => (state.data && !state.data.caller ? false : 5_000),
});

export const useCaller = () => useQuery({ ...callerQuery, enabled: false }).data?.caller;

/** Whether the node's lists are certainly not filtered for the caller. */
export function useSeesAll() {
  const caller = useCaller();
  return caller?.super_user && !caller.scope;
}

/** Asks the node whether the session still holds. If not, the sign-in page appears. */
export const checkSession = () => void queries.refetchQueries(callerQuery, { cancelRefetch: false });

export const clusterQuery = queryOptions({ queryKey: ['cluster'], queryFn: () => call(getCluster()) });
export const clusterStatsQuery = queryOptions({ queryKey: ['cluster-stats'], queryFn: () => call(getClusterStats()) });
export const topicQuery = (topic: string) =>
  queryOptions({ queryKey: ['topic', topic], queryFn: () => call(getTopic({ path: { topic } })) });

/** A change on the node. Afterwards the views load their data again; also after a failure, which may have changed a part. */
export function useChange<T, Argument = void>(change: (argument: Argument) => Promise<T>, onSuccess?: (result: T) => unknown) {
  const onSettled = () => void queries.invalidateQueries({ predicate: (query) => query.options.gcTime !== ONCE.gcTime });
  return useMutation({ mutationFn: change, onSuccess, onSettled });
}

/** An `Idempotency-Key`. `crypto.randomUUID` is missing on pages that are served by plain HTTP. */
export const randomKey = () => crypto.getRandomValues(new Uint32Array(4)).join('-');
