// A list of records of any length. Only the visible rows are rendered.

import { UnstyledButton } from '@mantine/core';
import { useHotkeys, useMediaQuery } from '@mantine/hooks';
import { useVirtualizer } from '@tanstack/react-virtual';
import { useEffect, useRef } from 'react';
import { bytes, time } from '../lib/format';
import { timeZone } from '../lib/preferences';
import { t } from '../lib/text';
import { useQueryState } from '../lib/url';
import { useTopic } from '../topics/topic';
import { ColouredJson, fieldsOf, useColumns } from './columns';
import { describeGroupRecord } from './groupRecord';
import { idOf, type Row } from './record';

const PREVIEW_CHARACTERS = 300;
/** More rows are loaded when the reader is so near to the end. */
const ROWS_AHEAD = 20;

type Props = {
  rows: Row[];
  selected: ReadonlySet<string>;
  onSelect: (ids: ReadonlySet<string>) => void;
  /** The user has begun to look at the rows, so they must stop moving. */
  onLook?: () => void;
  /** Loads more rows. Absent if there are none, and while it runs. */
  onEnd?: () => void;
};

export function RecordList({ rows, selected, onSelect, onLook, onEnd }: Props) {
  const [{ record, mark, dialog }, change] = useQueryState<'record' | 'mark' | 'dialog'>();
  const scroller = useRef<HTMLDivElement>(null);
  // As in style.css.
  const height = useMediaQuery('(max-width: 48em)', false, { getInitialValueInEffect: false }) ? 52 : 34;
  const list = useVirtualizer({
    count: rows.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => height,
    overscan: 6,
    scrollPaddingEnd: height,
  });
  useEffect(() => list.measure(), [height]);
  const isAtEnd = (list.range?.endIndex ?? -Infinity) >= rows.length - ROWS_AHEAD;
  useEffect(() => void (isAtEnd && onEnd?.()), [isAtEnd, onEnd]);
  const [columns] = useColumns();

  const open = (row: Row, replace = false) => (onLook?.(), change({ record: idOf(row) }, replace));
  const step = (by: number) => {
    const index = rows.findIndex((row) => idOf(row) === record) + by;
    if (rows[index] && !dialog) (list.scrollToIndex(index), open(rows[index], record !== undefined));
  };
  useHotkeys([
    ['j', () => step(1)],
    ['k', () => step(-1)],
  ]);
  const select = (ids: string[], isChecked: boolean) => {
    const changed = new Set(selected);
    ids.forEach((id) => (isChecked ? changed.add(id) : changed.delete(id)));
    onLook?.();
    onSelect(changed);
  };

  return (
    <div
      ref={scroller}
      className="panel records"
      role="table"
      aria-label={t('Records')}
      aria-rowcount={rows.length + 1}
      onScroll={({ currentTarget }) => currentTarget.scrollTop > 0 && onLook?.()}
    >
      <div role="row" className="head" aria-rowindex={1}>
        <div role="columnheader">
          <input
            type="checkbox"
            aria-label={t('Select all listed records')}
            checked={selected.size > 0 && rows.every((row) => selected.has(idOf(row)))}
            onChange={({ target }) => select(rows.map(idOf), target.checked)}
          />
        </div>
        {[t('Partition'), t('Offset'), `${t('Time')} (${timeZone()})`, t('Key')].map((title) => (
          <div key={title} role="columnheader" title={title}>
            {title}
          </div>
        ))}
        <div role="none" className="values">
          {(columns.length > 0 ? columns : [t('Value')]).map((title, index) => (
            <div key={index} role="columnheader" title={title}>
              {title}
            </div>
          ))}
        </div>
      </div>
      <div role="rowgroup" className="body" style={{ height: list.getTotalSize() }}>
        {list.getVirtualItems().map(({ index, start }) => {
          const row = rows[index]!;
          const [id, place] = [idOf(row), { partition: String(row.partition), offset: String(row.offset) }];
          return (
            <div
              key={index}
              role="row"
              aria-rowindex={index + 2}
              data-marked={id === record || id === mark}
              style={{ top: start }}
              onClick={() => open(row)}
            >
              <div role="cell" onClick={(event) => event.stopPropagation()}>
                <input
                  type="checkbox"
                  aria-label={t('Select offset {offset} of partition {partition}', place)}
                  checked={selected.has(id)}
                  onChange={({ target }) => select([id], target.checked)}
                />
              </div>
              <div role="cell">{row.partition}</div>
              <div role="cell">
                <UnstyledButton className="offset" aria-label={t('Open offset {offset} of partition {partition}', place)}>
                  {row.offset}
                </UnstyledButton>
              </div>
              <div role="cell">{time(row.timestamp)}</div>
              <div role="cell" className="mono">
                {(row.key ?? row.key_base64)?.slice(0, PREVIEW_CHARACTERS) ?? <span className="dimmed">–</span>}
              </div>
              <div role="none" className="values mono">
                <Values row={row} columns={columns} />
              </div>
            </div>
          );
        })}
      </div>
    </div>
  );
}

/** A value that has no fields takes the place of all columns. */
function Values({ row, columns }: { row: Row; columns: string[] }) {
  const fields = columns.length > 0 ? fieldsOf(row) : undefined;
  if (!fields?.size) {
    return (
      <div role="cell">
        <Preview row={row} />
      </div>
    );
  }
  return columns.map((name, index) => (
    <div key={index} role="cell">
      <ColouredJson text={fields.get(name)?.slice(0, PREVIEW_CHARACTERS) ?? '–'} />
    </div>
  ));
}

function Preview({ row }: { row: Row }) {
  const { value, text, base64, omitted } = row;
  const described = useTopic().internal && describeGroupRecord(row);
  if (described) return described;
  if (omitted) return <i className="dimmed">{t('{size}; open the record to load it', { size: bytes(omitted.bytes) })}</i>;
  if (base64 !== undefined)
    return (
      <>
        <i className="dimmed">base64</i> {base64.slice(0, PREVIEW_CHARACTERS)}
      </>
    );
  if (value !== undefined) return <ColouredJson text={value.slice(0, PREVIEW_CHARACTERS)} />;
  return text?.slice(0, PREVIEW_CHARACTERS) ?? <i className="dimmed">{t('Tombstone')}</i>;
}
