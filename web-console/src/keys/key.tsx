// A key in the console's URLs and in requests, and the states of a topic's key index.

import { Text } from '@mantine/core';
import type { UseQueryResult } from '@tanstack/react-query';
import { Link } from '@tanstack/react-router';
import type { ReactNode } from 'react';
import { base64url } from '../../../sdk/typescript/src/records';
import { isProblem } from '../api';
import { t } from '../lib/text';
import { useTopic } from '../topics/topic';
import { Empty, Loaded } from '../ui/Failure';

/** A key as text, or in base64 if it is not valid UTF-8. */
export type KeyName = { key?: string; key_base64?: string };

/** The key for a request with `key_encoding=base64url`. */
export const encodeKey = ({ key, key_base64 = '' }: KeyName) =>
  key ? base64url(key) : key_base64.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');

export function KeyText({ name }: { name: KeyName }) {
  return (
    <span className="mono breaks">
      {!name.key && <i>base64 </i>}
      {name.key || name.key_base64}
    </span>
  );
}

/** Like `Loaded`, but explains why the index cannot be used. */
export function Indexed<T>({ query, children }: { query: UseQueryResult<T>; children: (data: T) => ReactNode }) {
  const params = { topic: useTopic().name };
  const problem = isProblem(query.error) ? query.error : undefined;
  if (problem?.code === 'index-building') {
    return (
      <Empty title={t('The key index is being built.')}>
        <Text size="sm">{t('This page loads by itself when the index is ready.')}</Text>
      </Empty>
    );
  }
  if (problem?.code !== 'no-key-index') return <Loaded query={query}>{children}</Loaded>;
  if (problem.offset === undefined) {
    return (
      <Empty title={t('This topic has no key index.')}>
        <Link to="/topics/$topic/configs" params={params} search={{ q: 'key.index' }}>
          {t('Set key.index to lookup to read records by key.')}
        </Link>
      </Empty>
    );
  }
  return (
    <Empty title={t('The key index cannot be built.')}>
      <Text size="sm">{t('A record has no valid key, or is in the wrong partition for its key. Trim the topic past that record.')}</Text>
      <Link to="/topics/$topic" params={params} search={{ record: `${problem.partition}:${problem.offset}` }}>
        {t('Open offset {offset} of partition {partition}', { partition: String(problem.partition), offset: String(problem.offset) })}
      </Link>
    </Empty>
  );
}
