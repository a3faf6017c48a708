// The loading, error and empty states of a view.

import { Alert, Skeleton, Stack, Text } from '@mantine/core';
import type { UseQueryResult } from '@tanstack/react-query';
import { CircleAlert, Lock } from 'lucide-react';
import type { ReactNode } from 'react';
import { isForbidden, isProblem, isRetryable } from '../api';
import { type Message, t } from '../lib/text';

const NEEDED: Record<string, Message> = {
  topic: 'You need the "{operation}" permission on the topic {name}.',
  group: 'You need the "{operation}" permission on the group {name}.',
  transactional_id: 'You need the "{operation}" permission on the transactional id {name}.',
  cluster: 'You need the "{operation}" permission on the cluster.',
};

export function Failure({ error }: { error: unknown }) {
  if (!error) return null;
  const problem = isProblem(error) ? error : undefined;
  // The node names a resource only if the request did.
  const isNamed = problem?.resource !== undefined || problem?.resource_type === 'cluster';
  const needed = isForbidden(problem) && isNamed && NEEDED[problem.resource_type ?? ''];
  if (needed) {
    return (
      <Alert color="yellow" icon={<Lock />} title={t('Permission denied')}>
        {t(needed, { operation: problem.operation ?? '', name: problem.resource ?? '' })}
      </Alert>
    );
  }
  const details = problem ? (problem.errors?.map((it) => it.detail) ?? [problem.detail]) : [String((error as Error).message)];
  return (
    <Alert color="red" icon={<CircleAlert />} title={problem?.title ?? (isRetryable(error) ? t('The node is not responding') : t('Error'))}>
      {details.slice(0, 3).map((detail, index) => (
        <Text key={index} size="sm">
          {detail}
        </Text>
      ))}
      {problem?.side_effects === 'possible' && <Text size="sm">{t('The request may have taken effect.')}</Text>}
      {problem && (
        <Text size="xs" ff="monospace" mt={4}>
          {problem.code} · {problem.request_id}
        </Text>
      )}
    </Alert>
  );
}

/** While the node is away, the last data stays, and the header says that it is old. */
export function Loaded<T>({ query, children }: { query: UseQueryResult<T>; children: (data: T) => ReactNode }) {
  const { data, error } = query;
  if (data !== undefined && (!error || isRetryable(error))) {
    return (
      <>
        {isProblem(error) && <Failure error={error} />}
        {children(data)}
      </>
    );
  }
  if (error) return <Failure error={error} />;
  return (
    <Stack gap="xs" role="status" aria-label={t('Loading')}>
      {[0, 1, 2, 3].map((row) => (
        <Skeleton key={row} height={32} />
      ))}
    </Stack>
  );
}

export function Empty({ title, children }: { title: string; children?: ReactNode }) {
  return (
    <Stack align="center" gap="xs" py={48} px="md" ta="center" className="panel">
      <Text fw={600}>{title}</Text>
      {children}
    </Stack>
  );
}
