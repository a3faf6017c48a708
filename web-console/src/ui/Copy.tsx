// Copies links, commands and values.

import { Button, Menu } from '@mantine/core';
import { Copy } from 'lucide-react';
import type { Commands } from '../lib/shell';
import { t } from '../lib/text';
import { notify } from './Dialog';

async function copy(text: string) {
  // Pages that are served by plain HTTP have only the older interface.
  const onCopy = (event: ClipboardEvent) => (event.clipboardData?.setData('text/plain', text), event.preventDefault());
  document.addEventListener('copy', onCopy);
  const isCopied = await (navigator.clipboard?.writeText(text).then(
    () => true,
    () => false,
  ) ?? document.execCommand('copy'));
  document.removeEventListener('copy', onCopy);
  notify(isCopied ? t('Copied') : t('The browser does not allow copying'), 2_000);
}

export function CopyMenu({ commands: { curl, tidegate }, value, size }: { commands: Commands; value?: string; size?: string }) {
  return (
    <Menu>
      <Menu.Target>
        <Button size={size} variant="default" leftSection={<Copy />}>
          {value === undefined ? t('Copy link or command') : t('Copy value or link')}
        </Button>
      </Menu.Target>
      <Menu.Dropdown>
        {value !== undefined && <Menu.Item onClick={() => copy(value)}>{t('Copy the value')}</Menu.Item>}
        <Menu.Item onClick={() => copy(location.href)}>{t('Copy the link')}</Menu.Item>
        <Menu.Item onClick={() => copy(curl)}>{t('Copy the curl command')}</Menu.Item>
        <Menu.Item disabled={!tidegate} onClick={() => copy(tidegate ?? '')}>
          {tidegate ? t('Copy the tidegate command') : t('The command line cannot do this search')}
        </Menu.Item>
      </Menu.Dropdown>
    </Menu>
  );
}

/** A text to be pasted elsewhere. `label` says what it is. */
export function Copyable({ text, label }: { text: string; label: string }) {
  return (
    <div>
      <pre className="panel code mono">{text}</pre>
      <Button mt="xs" variant="default" leftSection={<Copy />} onClick={() => copy(text)}>
        {label}
      </Button>
    </div>
  );
}
