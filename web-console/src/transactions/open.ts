// Loads the open transactions.

import { queryOptions } from '@tanstack/react-query';
import { call, listTransactions, type TransactionPage } from '../api';

export type Transaction = TransactionPage['items'][number];

/** One page has the oldest ones, and readers wait for those. */
export const transactionsQuery = (topic?: string) =>
  queryOptions({
    queryKey: ['transactions', topic],
    queryFn: () => call(listTransactions({ query: { topic, limit: 1_000 } })),
  });
