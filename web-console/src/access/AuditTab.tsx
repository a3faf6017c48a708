// The latest events of the audit topic.

import { Button, SegmentedControl } from '@mantine/core';
import { Link } from '@tanstack/react-router';
import { time } from '../lib/format';
import { t } from '../lib/text';
import { toInteger, useQueryState } from '../lib/url';
import { idOf, type Row, search } from '../records/record';
import { Status } from '../ui/Status';
import { List } from './List';

const TOPIC = '__audit';
const EVENTS_MAX = 200;
/** A larger event is listed without its fields. */
const LISTED_BYTES = 16 << 10;

type AuditEvent = { principal?: string; host?: string; operation?: string; path?: string; outcome?: string };

/** Each kind of event has its own partition. */
async function latestEvents(partition: number) {
  const page = await search(TOPIC, { order: 'newest', ranges: [{ partition }], max_records: EVENTS_MAX, max_record_bytes: LISTED_BYTES });
  return {
    items: page.records.map((row: Row) => ({ ...(JSON.parse(row.value ?? '{}') as AuditEvent), id: idOf(row), timestamp: row.timestamp })),
  };
}

export function AuditTab() {
  const [{ kind }, change] = useQueryState<'kind'>();
  const kinds = [t('Changes'), t('Denials'), t('Tokens')];
  const partition = Math.min(toInteger(kind) ?? 0, kinds.length - 1);
  const params = { topic: TOPIC };
  const actions = (
    <>
      <SegmentedControl
        aria-label={t('Kind')}
        value={String(partition)}
        data={kinds.map((label, value) => ({ value: String(value), label }))}
        onChange={(kind) => change({ kind })}
      />
      <Button variant="default" renderRoot={(props) => <Link {...props} to="/topics/$topic" params={params} />}>
        {t('Search all events')}
      </Button>
    </>
  );
  return (
    <List
      title={t('Audit trail')}
      name={`audit-${partition}`}
      actions={actions}
      load={() => latestEvents(partition)}
      columns={[
        {
          title: t('Time'),
          cell: (row) => (
            <Link to="/topics/$topic" params={params} search={{ record: row.id }} className="counts">
              {time(row.timestamp).slice(0, 19)}
            </Link>
          ),
        },
        { title: t('Principal'), cell: (row) => <span className="breaks">{row.principal ?? '–'}</span> },
        { title: t('Operation'), cell: (row) => row.operation ?? '–' },
        { title: t('Resource'), isMinor: true, cell: (row) => <span className="breaks mono">{row.path}</span> },
        { title: t('Address'), isMinor: true, cell: (row) => row.host },
        {
          title: t('Outcome'),
          isMinor: true,
          cell: ({ outcome }) => outcome && <Status tone={outcome === 'ok' ? 'good' : 'bad'}>{outcome}</Status>,
        },
      ]}
    />
  );
}
