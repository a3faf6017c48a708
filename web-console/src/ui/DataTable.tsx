// A table whose sort order and current page are stored in the URL.

import { Group, Pagination, Table, Text, TextInput, UnstyledButton } from '@mantine/core';
import { useDebouncedCallback, useHotkeys, useMediaQuery } from '@mantine/hooks';
import { ArrowDown, ArrowUp, Search } from 'lucide-react';
import { type ReactNode, useEffect, useRef, useState } from 'react';
import { t } from '../lib/text';
import { toInteger, useQueryState } from '../lib/url';

export const PAGE_ROWS = 50;

export type Column<Row> = {
  title: string;
  cell: (row: Row) => ReactNode;
  isNumber?: boolean;
  /** The column is left out on narrow screens. */
  isMinor?: boolean;
  /** The value of `sort` by which the node orders the rows. */
  sort?: string;
};

/** The parameters of a list that the node filters, sorts and pages. The first of `sorts` is the default. */
export function useListQuery<Sort extends string>(sorts: readonly [Sort, ...Sort[]]) {
  const [{ q, sort, reverse, page }] = useQueryState<'q' | 'sort' | 'reverse' | 'page'>();
  const skip = Math.min(Math.max(0, (toInteger(page) ?? 1) - 1) * PAGE_ROWS, 1e9);
  return { contains: q, sort: sorts.find((it) => it === sort) ?? sorts[0], reverse: Boolean(reverse), skip, limit: PAGE_ROWS };
}

/** Filters a list by name. `/` moves the focus here. */
export function NameFilter({ label }: { label: string }) {
  const [{ q = '' }, change] = useQueryState<'q' | 'page'>();
  const [text, setText] = useState(q);
  const input = useRef<HTMLInputElement>(null);
  const apply = useDebouncedCallback((q: string) => change({ q, page: undefined }, true), 120);
  useEffect(() => void (document.activeElement !== input.current && setText(q)), [q]);
  useHotkeys([['/', () => input.current?.focus()]]);
  return (
    <TextInput
      ref={input}
      type="search"
      aria-label={label}
      placeholder={label}
      leftSection={<Search />}
      flex={{ base: '1 1 100%', sm: '0 1 22rem' }}
      value={text}
      onChange={({ target }) => (setText(target.value), apply(target.value))}
    />
  );
}

type Props<Row> = {
  label: string;
  columns: Column<Row>[];
  rows: Row[];
  rowKey: (row: Row) => string | number;
  /** If the node has made the page: its query, and the number of rows in all pages. */
  list?: { sort: string; reverse: boolean; skip: number; total: number };
  /** Otherwise, the parameter of the URL that has the page. */
  pageName?: string;
};

export function DataTable<Row>({ label, columns: all, rows, rowKey, list, pageName = 'page' }: Props<Row>) {
  const [query, change] = useQueryState<string>();
  const isNarrow = useMediaQuery('(max-width: 48em)', false, { getInitialValueInEffect: false });
  const columns = all.filter((column) => !(isNarrow && column.isMinor));
  const total = list?.total ?? rows.length;
  const pages = Math.ceil(total / PAGE_ROWS);
  const page = list ? list.skip / PAGE_ROWS + 1 : Math.max(1, Math.min(pages, toInteger(query[pageName]) ?? 1));
  const head = ({ title, sort, isNumber }: Column<Row>) => {
    const isSorted = sort !== undefined && sort === list?.sort;
    const isAscending = (sort === 'name') !== list?.reverse;
    return (
      <Table.Th
        key={title}
        className={isNumber ? 'number' : undefined}
        aria-sort={isSorted ? (isAscending ? 'ascending' : 'descending') : undefined}
      >
        {sort && list ? (
          <UnstyledButton
            className="sort"
            onClick={() => change({ sort, reverse: isSorted && !list.reverse ? '1' : undefined, page: undefined })}
          >
            {title}
            {isSorted && (isAscending ? <ArrowUp /> : <ArrowDown />)}
          </UnstyledButton>
        ) : (
          title
        )}
      </Table.Th>
    );
  };
  const controls = { first: '', last: '', previous: t('Previous page'), next: t('Next page') };
  return (
    <>
      <div className="panel table" tabIndex={0} role="group" aria-label={label}>
        <Table highlightOnHover aria-label={label}>
          <Table.Thead>
            <Table.Tr>{columns.map(head)}</Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {(list ? rows : rows.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS)).map((row) => (
              <Table.Tr key={rowKey(row)}>
                {columns.map(({ title, cell, isNumber }) => (
                  <Table.Td key={title} className={isNumber ? 'number' : undefined}>
                    {cell(row)}
                  </Table.Td>
                ))}
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </div>
      {(pages > 1 || page > 1) && (
        <Group justify="space-between">
          <Text size="sm" c="dimmed">
            {t('Page {page} of {pages}', { page, pages })}
          </Text>
          <Pagination
            size="sm"
            total={pages}
            value={page}
            onChange={(page) => change({ [pageName]: String(page) })}
            getControlProps={(control) => ({ 'aria-label': controls[control] })}
          />
        </Group>
      )}
    </>
  );
}

/** A figure that is dimmed if it is 0, and a dash if it is unknown. */
export function Amount({ value, format }: { value?: number; format: (value: number) => string }) {
  return <span className={value ? undefined : 'dimmed'}>{value === undefined ? '–' : format(value)}</span>;
}
