// The building blocks of a page: a heading with actions, statistics, and sections.

import { Anchor, Group, Stack, Text, Title } from '@mantine/core';
import { useDocumentTitle } from '@mantine/hooks';
import { Link } from '@tanstack/react-router';
import type { ReactNode } from 'react';

type Props = {
  title: string;
  parent?: { to: '/topics' | '/groups' | '/queues' | '/cluster'; label: string };
  /** The state of the page's subject. */
  mark?: ReactNode;
  actions?: ReactNode;
  children: ReactNode;
};

export function Page({ title, parent, mark, actions, children }: Props) {
  useDocumentTitle(`${title} · Tidegate`);
  return (
    <Stack gap="md">
      <Group justify="space-between" gap="xs">
        <Group gap={8} align="baseline" wrap="nowrap" miw={0} flex="1 1 14rem">
          {parent && (
            <Anchor component={Link} to={parent.to} className="whole">
              {parent.label}
            </Anchor>
          )}
          {parent && (
            <Text c="dimmed" aria-hidden>
              /
            </Text>
          )}
          <Title order={1} size="h3" lineClamp={2} title={title}>
            {title}
          </Title>
          {mark}
        </Group>
        <Group gap="xs">{actions}</Group>
      </Group>
      {children}
    </Stack>
  );
}

export function Stats({ items }: { items: [label: string, value: ReactNode][] }) {
  return (
    <dl className="stats panel">
      {items.map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Section({ title, actions, children }: { title: string; actions?: ReactNode; children: ReactNode }) {
  return (
    <Stack component="section" gap="xs" aria-label={title}>
      <Group justify="space-between">
        <Title order={2} size="h5">
          {title}
        </Title>
        <Group gap="xs">{actions}</Group>
      </Group>
      {children}
    </Stack>
  );
}

export function TopicLink({ topic }: { topic: string }) {
  return (
    <Link to="/topics/$topic" params={{ topic }} className="name" title={topic}>
      {topic}
    </Link>
  );
}
