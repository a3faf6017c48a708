// A topic's Keys tab: the keys that start with a prefix, or the page of one key.

import { Button, Group } from '@mantine/core';
import { keepPreviousData, useQuery } from '@tanstack/react-query';
import { Link } from '@tanstack/react-router';
import { useState } from 'react';
import { call, listKeys } from '../api';
import { t } from '../lib/text';
import { useQueryState } from '../lib/url';
import { useTopic } from '../topics/topic';
import { DataTable, NameFilter, PAGE_ROWS } from '../ui/DataTable';
import { Empty } from '../ui/Failure';
import { encodeKey, Indexed, KeyText } from './key';
import { KeyPage } from './KeyPage';

// The key is in the query of the URL, because a path cannot carry a key such as `..`.
export function KeysTab() {
  const [{ key, key_base64 }] = useQueryState<'key' | 'key_base64'>();
  const name = { key, key_base64 };
  return key || key_base64 ? <KeyPage key={encodeKey(name)} name={name} /> : <KeyList />;
}

function KeyList() {
  const topic = useTopic();
  const [{ q = '' }] = useQueryState<'q'>();
  // The tokens of the pages after the first one, up to the current page. They are valid only for their prefix.
  const [paging, setPaging] = useState({ q, tokens: [] as string[] });
  const tokens = paging.q === q ? paging.tokens : [];
  const request = { prefix: encodeKey({ key: q }) || undefined, limit: PAGE_ROWS, page_token: tokens.at(-1) };
  const query = useQuery({
    queryKey: ['keys', topic.topic_id, request],
    queryFn: ({ signal }) => call(listKeys({ path: { topic: topic.name }, query: { ...request, key_encoding: 'base64url' }, signal })),
    placeholderData: keepPreviousData,
  });
  return (
    <>
      <Group>
        <NameFilter label={t('Key prefix')} />
      </Group>
      <Indexed query={query}>
        {({ items, next_page_token: next }) => (
          <>
            {items.length === 0 ? (
              <Empty title={next || tokens.length > 0 ? t('This page has no keys.') : t('No keys were found.')} />
            ) : (
              <DataTable
                label={t('Keys')}
                rows={items}
                rowKey={encodeKey}
                columns={[
                  {
                    title: t('Key'),
                    cell: ({ key, key_base64 }) => (
                      <Link to="/topics/$topic/keys" params={{ topic: topic.name }} search={{ key, key_base64 }}>
                        <KeyText name={{ key, key_base64 }} />
                      </Link>
                    ),
                  },
                  { title: t('Partition'), isNumber: true, cell: (row) => row.partition },
                  { title: t('Last offset'), isNumber: true, cell: (row) => row.key_end - 1 },
                ]}
              />
            )}
            {(next || tokens.length > 0) && (
              <Group justify="flex-end" gap="xs">
                <Button variant="default" disabled={tokens.length === 0} onClick={() => setPaging({ q, tokens: tokens.slice(0, -1) })}>
                  {t('Previous page')}
                </Button>
                <Button
                  variant="default"
                  disabled={!next || query.isPlaceholderData}
                  onClick={() => setPaging({ q, tokens: [...tokens, next!] })}
                >
                  {t('Next page')}
                </Button>
              </Group>
            )}
          </>
        )}
      </Indexed>
    </>
  );
}
