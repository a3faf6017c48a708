// The table component that the tabs of the Access page share.

import { Button, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { t } from '../lib/text';
import { type Column, DataTable } from '../ui/DataTable';
import { Empty, Loaded } from '../ui/Failure';
import { Section } from '../ui/Page';

/** Each table has the first page of its list. */
export const query = { limit: 1_000 };

export const principalColumn = (): Column<{ principal: string }> => ({
  title: t('Principal'),
  cell: (row) => <span className="breaks">{row.principal}</span>,
});

/** A column with a button in each row. */
export function actionColumn<Row>(label: string, onClick: (row: Row) => void): Column<Row> {
  const cell = (row: Row) => (
    <Button size="compact-sm" variant="default" onClick={() => onClick(row)}>
      {label}
    </Button>
  );
  return { title: t('Action'), isNumber: true, cell };
}

type ListProps<Row> = {
  title: string;
  name: string;
  actions?: ReactNode;
  load: () => Promise<{ items: Row[]; next_page_token?: string }>;
  columns: Column<Row>[];
};

export function List<Row>({ title, name, actions, load, columns }: ListProps<Row>) {
  const list = useQuery({ queryKey: [name], queryFn: load });
  return (
    <Section title={title} actions={list.data && actions}>
      <Loaded query={list}>
        {({ items, next_page_token }) =>
          items.length === 0 ? (
            <Empty title={t('There are none.')} />
          ) : (
            <>
              <DataTable label={title} pageName={name} rows={items} rowKey={(row) => JSON.stringify(row)} columns={columns} />
              {next_page_token && (
                <Text size="sm">{t('Only the first {n} are shown. Use the command line to list them all.', { n: items.length })}</Text>
              )}
            </>
          )
        }
      </Loaded>
    </Section>
  );
}
