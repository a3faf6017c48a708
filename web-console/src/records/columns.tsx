// Shows fields of JSON values as table columns, and highlights JSON syntax.

import { Button } from '@mantine/core';
import { memo, useMemo } from 'react';
import { members } from '../lib/json';
import { t } from '../lib/text';
import { useQueryState } from '../lib/url';
import type { Row } from './record';

const COLUMNS_MAX = 10;
const FIELDS_MAX = 60;
/** The fields of so many records are offered. */
const SAMPLED_ROWS = 30;

/** The chosen fields. The URL has them with commas between them, so `%` and `,` in a name are escaped. */
export function useColumns() {
  const [{ columns = '' }, change] = useQueryState<'columns'>();
  const unescape = (name: string) => name.replaceAll('%2C', ',').replaceAll('%25', '%');
  const escape = (name: string) => name.replaceAll('%', '%25').replaceAll(',', '%2C');
  const chosen = columns.split(',').filter(Boolean).slice(0, COLUMNS_MAX).map(unescape);
  return [chosen, (names: string[]) => change({ columns: names.map(escape).join() }, true)] as const;
}

/** The text of each field, if the value is an object. */
export function fieldsOf({ value = '' }: Row): Map<string, string> {
  const fields = new Map<string, string>();
  for (const { name, text } of members(value)) if (name) fields.set(name, text.trim());
  return fields;
}

export function ColumnChoice({ rows }: { rows: Row[] }) {
  const [chosen, setChosen] = useColumns();
  const found = useMemo(() => new Set(rows.slice(0, SAMPLED_ROWS).flatMap((row) => [...fieldsOf(row).keys()])), [rows]);
  const offered = [...new Set([...[...found].slice(0, FIELDS_MAX), ...chosen])];
  if (offered.length === 0) return null;
  return (
    <div className="column-choice" role="group" aria-label={t('Show as columns:')}>
      <span className="dimmed">{t('Show as columns:')}</span>
      {offered.map((name) => {
        const isChosen = chosen.includes(name);
        return (
          <Button
            key={name}
            size="compact-xs"
            fw={500}
            variant={isChosen ? 'filled' : 'default'}
            aria-pressed={isChosen}
            disabled={!isChosen && chosen.length >= COLUMNS_MAX}
            onClick={() => setChosen(isChosen ? chosen.filter((other) => other !== name) : [...chosen, name])}
          >
            {name.slice(0, 40)}
          </Button>
        );
      })}
    </div>
  );
}

/** A string that is no name, or a literal. The text may be cut off within one. */
const TOKENS = /("(?:[^"\\]|\\.)*"\s*:)|("(?:[^"\\]|\\.?)*"?)|([\w.+-]+)/g;

/** Values are in colours, and names and punctuation are dimmed. */
export const ColouredJson = memo(function ColouredJson({ text }: { text: string }) {
  const parts = [];
  let end = 0;
  for (const { 0: token, 1: name, 2: string, index } of text.matchAll(TOKENS)) {
    if (name) continue;
    parts.push(
      text.slice(end, index),
      <span key={index} className={string ? 'string' : 'literal'}>
        {token}
      </span>,
    );
    end = index + token.length;
  }
  return (
    <span className="dimmed">
      {parts}
      {text.slice(end)}
    </span>
  );
});
