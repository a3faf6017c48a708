// Dialogs that look up and change one job, and that end the backoff of all failed jobs.

import { Button, Group, Modal, Stack, Text, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import {
  call,
  cancelJob,
  deadLetterFailedJobs,
  getJob,
  type JobStatus,
  type QueueDetail,
  resendJob,
  retryFailedJobs,
  retryJob,
  useChange,
} from '../api';
import { count, time } from '../lib/format';
import { type Message, t } from '../lib/text';
import { useDialog, useQueryState } from '../lib/url';
import { DataTable } from '../ui/DataTable';
import { Dialog, notify, useReturnedFocus } from '../ui/Dialog';
import { Failure, Loaded } from '../ui/Failure';
import { recordStates } from './state';

type Action = { label: Message; send: typeof cancelJob; states: string[] };

/** Each action is offered in the states in which it has an effect. */
const ACTIONS: Action[] = [
  { label: 'Cancel the job', send: cancelJob, states: ['unread', 'ready', 'blocked', 'delayed', 'leased'] },
  { label: 'Make due now', send: retryJob, states: ['delayed'] },
  { label: 'Resend', send: resendJob, states: ['finished'] },
  { label: 'Discard', send: cancelJob, states: ['dead'] },
  { label: 'Redrive', send: retryJob, states: ['dead'] },
];

/** The job is in the URL, so that a link can lead to it. */
export function JobDialog({ queue }: { queue: string }) {
  const [{ job = '' }, change] = useQueryState<'job' | 'dialog'>();
  const [text, setText] = useState(job);
  const close = () => change({ dialog: undefined, job: undefined }, true);
  useReturnedFocus();
  return (
    <Modal opened onClose={close} title={t('Look up a job')} size="lg" closeButtonProps={{ 'aria-label': t('Close') }}>
      <Stack>
        <form onSubmit={(event) => (event.preventDefault(), change({ job: text.trim() }, true))}>
          <Group gap="xs" align="flex-end">
            <TextInput
              label={t('Id or position')}
              placeholder="orders-0@17"
              flex={1}
              data-autofocus
              value={text}
              onChange={({ target }) => setText(target.value)}
            />
            <Button type="submit" disabled={!text.trim()}>
              {t('Look up')}
            </Button>
          </Group>
        </form>
        {job && <Job key={job} path={{ queue, job }} />}
      </Stack>
    </Modal>
  );
}

function Job({ path }: { path: { queue: string; job: string } }) {
  const query = useQuery({ queryKey: ['job', path.queue, path.job], queryFn: () => call(getJob({ path })) });
  const change = useChange(
    (send: Action['send']) => call(send({ path })),
    ({ changed }) => notify(changed ? t('The job was changed.') : t('The request had no effect in the current state of the job.')),
  );
  return (
    <Loaded query={query}>
      {(job) => (
        <>
          <DataTable
            label={t('Job')}
            pageName="facts"
            rows={factsOf(job)}
            rowKey={([name]) => name}
            columns={[
              { title: t('Name'), cell: ([name]) => <span className="whole">{name}</span> },
              { title: t('Value'), cell: ([, value]) => <span style={{ whiteSpace: 'normal', overflowWrap: 'anywhere' }}>{value}</span> },
            ]}
          />
          <Failure error={change.error} />
          <Group justify="flex-end" gap="xs">
            {ACTIONS.filter(({ states }) => states.includes(job.state)).map(({ label, send }) => (
              <Button key={label} variant="default" disabled={change.isPending} onClick={() => change.mutate(send)}>
                {t(label)}
              </Button>
            ))}
          </Group>
        </>
      )}
    </Loaded>
  );
}

function factsOf(job: JobStatus) {
  const states: Record<string, string> = { ...recordStates(), unread: t('Not read yet'), dead: t('Dead letter'), finished: t('Finished') };
  const facts: [name: string, value: string | undefined][] = [
    [t('State'), states[job.state] ?? job.state],
    [t('Record'), `${job.topic}-${job.partition}@${job.offset}`],
    ['id', job.id],
    [t('Failures'), job.failures === undefined ? undefined : count(job.failures)],
    [t('Last error'), job.error],
    [t('Worker'), job.worker],
    [t('Due'), job.due_at === undefined ? undefined : time(job.due_at).slice(0, 19)],
  ];
  return facts.filter(([, value]) => value);
}

export function RetryFailedDialog({ queue }: { queue: string }) {
  const { close } = useDialog();
  const change = useChange(
    () => call(retryFailedJobs({ path: { queue } })),
    ({ count: n }) => (notify(t('Retried: {n}.', { n })), close()),
  );
  return (
    <Dialog title={t('Retry failed jobs')} action={t('Retry failed jobs')} change={change}>
      <Text size="sm">{t('All jobs that are waiting for a retry become due now.')}</Text>
      <Text size="sm">{t('Jobs that their producer has delayed are not changed.')}</Text>
    </Dialog>
  );
}

export function DeadLetterFailedDialog({ queue: { name: queue, dead_letter_topic: topic } }: { queue: QueueDetail }) {
  const { close } = useDialog();
  const change = useChange(
    () => call(deadLetterFailedJobs({ path: { queue } })),
    ({ count: n }) => (notify(t('Dead-lettered: {n}.', { n })), close()),
  );
  return (
    <Dialog title={t('Dead-letter failed jobs')} action={t('Dead-letter failed jobs')} change={change} confirm={topic ? undefined : queue}>
      <Text size="sm">
        {topic
          ? t('All jobs that are waiting for a retry go to {topic}, which unblocks their keys.', { topic })
          : t('The queue has no dead-letter topic, so all jobs that are waiting for a retry are dropped.')}
      </Text>
      <Text size="sm">{t('Jobs that their producer has delayed are not changed.')}</Text>
    </Dialog>
  );
}
