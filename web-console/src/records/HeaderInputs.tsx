// Input fields for a new record's headers. An unedited header is preserved, even if its value is null or binary.

import { ActionIcon, Button, Group, Stack, TextInput } from '@mantine/core';
import { Plus, X } from 'lucide-react';
import type { RecordHeader } from '../api';
import { t } from '../lib/text';

export function HeaderInputs({ headers, onChange }: { headers: RecordHeader[]; onChange: (headers: RecordHeader[]) => void }) {
  return (
    <Stack gap="xs" align="stretch">
      {headers.map((header, index) => (
        <Group key={index} gap="xs" wrap="nowrap">
          <TextInput
            flex={1}
            classNames={{ input: 'mono' }}
            aria-label={t('Name of header {n}', { n: index + 1 })}
            placeholder={t('Header')}
            value={header.name}
            onChange={({ target }) => onChange(headers.with(index, { ...header, name: target.value }))}
          />
          <TextInput
            flex={2}
            classNames={{ input: 'mono' }}
            aria-label={t('Value of header {n}', { n: index + 1 })}
            value={header.value ?? ''}
            placeholder={header.base64 ? `base64 ${header.base64}` : t('Value')}
            onChange={({ target }) => onChange(headers.with(index, { name: header.name, value: target.value }))}
          />
          <ActionIcon
            variant="default"
            aria-label={t('Remove header {n}', { n: index + 1 })}
            onClick={() => onChange(headers.toSpliced(index, 1))}
          >
            <X />
          </ActionIcon>
        </Group>
      ))}
      <div>
        <Button size="xs" variant="default" leftSection={<Plus />} onClick={() => onChange([...headers, { name: '', value: '' }])}>
          {t('Add a header')}
        </Button>
      </div>
    </Stack>
  );
}
