// Views of a value. Each renders a part of fixed size first, so that a large value does not block the page.

import { Alert, Button, Text } from '@mantine/core';
import { useEffect, useMemo, useState } from 'react';
import { bytes } from '../lib/format';
import { type Member, members } from '../lib/json';
import { t } from '../lib/text';
import { asNumber, decode } from './decode';

const TREE_MEMBERS = 100;
const TREE_CHARACTERS = 1_000;
/** The children of a smaller value are open at first, in characters. */
const OPEN_CHARACTERS = 4_000;
const OPEN_LEVELS = 8;
const TEXT_CHARACTERS = 32 << 10;
const HEX_BYTES = 4 << 10;

function More({ label, onClick }: { label: string; onClick: () => void }) {
  return (
    <Button size="compact-xs" variant="light" my={4} display="block" onClick={onClick}>
      {label}
    </Button>
  );
}

export function JsonTree({ json }: { json: string }) {
  return (
    <div className="panel code mono tree">
      <Node member={{ text: json }} openLevels={OPEN_LEVELS} />
    </div>
  );
}

export function DecodedTree({ format, value }: { format: 'msgpack' | 'cbor'; value: Uint8Array }) {
  const [decoded, setDecoded] = useState<string | Error>();
  useEffect(() => void decode(format, value).then(setDecoded, setDecoded), [format, value]);
  if (typeof decoded === 'string') return <JsonTree json={decoded} />;
  return (
    decoded && (
      <Alert color="yellow" title={t('The value is not in this format')}>
        {decoded.message}
      </Alert>
    )
  );
}

function Node({ member: { name, text: padded }, openLevels }: { member: Member; openLevels: number }) {
  const text = padded.trim();
  const [isOpen, setOpen] = useState(openLevels > 0);
  const [pages, setPages] = useState(1);
  const children = useMemo(() => {
    const found: Member[] = [];
    for (const member of isOpen ? members(text) : []) if (found.push(member) > pages * TREE_MEMBERS) break;
    return found;
  }, [text, isOpen, pages]);
  const label = name !== undefined && <b>{name.slice(0, TREE_CHARACTERS)}: </b>;
  if (!/^[[{]\s*[^\s\]}]/.test(text)) {
    const end = TREE_CHARACTERS * 32 * (pages - 1) || TREE_CHARACTERS;
    return (
      <div className="leaf">
        {label}
        <span className={text[0] === '"' ? 'string' : 'literal'}>{text.slice(0, end)}</span>
        {text.length > end && <More label={t('Show more')} onClick={() => setPages(pages + 1)} />}
      </div>
    );
  }
  return (
    <details open={isOpen} onToggle={(event) => (event.stopPropagation(), setOpen(event.currentTarget.open))}>
      <summary>
        {label}
        <span className="dimmed">{text[0] === '[' ? '[…]' : '{…}'}</span>
      </summary>
      <div>
        {children.slice(0, pages * TREE_MEMBERS).map((child, index) => (
          <Node
            key={index}
            member={{ ...child, name: child.name ?? String(index) }}
            openLevels={text.length < OPEN_CHARACTERS ? openLevels - 1 : 0}
          />
        ))}
        {children.length > pages * TREE_MEMBERS && <More label={t('Show more')} onClick={() => setPages(pages + 1)} />}
      </div>
    </details>
  );
}

export function TextView({ text }: { text: string }) {
  const [pages, setPages] = useState(1);
  const parts = Array.from({ length: pages }, (_, page) => text.slice(page * TEXT_CHARACTERS, (page + 1) * TEXT_CHARACTERS));
  return (
    <>
      <pre className="panel code mono">{parts}</pre>
      {text.length > pages * TEXT_CHARACTERS && <More label={t('Show more')} onClick={() => setPages(pages + 1)} />}
    </>
  );
}

export function HexView({ value }: { value: Uint8Array }) {
  const [end, setEnd] = useState(HEX_BYTES);
  const hex = (number: number, digits: number) => number.toString(16).padStart(digits, '0');
  const lines = Array.from({ length: Math.ceil(Math.min(end, value.length) / 16) }, (_, line) => {
    const part = [...value.subarray(line * 16, line * 16 + 16)];
    const characters = String.fromCharCode(...part.map((byte) => (byte >= 32 && byte < 127 ? byte : 46)));
    return `${hex(line * 16, 8)}  ${part
      .map((byte) => hex(byte, 2))
      .join(' ')
      .padEnd(47)}  ${characters}`;
  });
  return (
    <>
      <pre className="panel code mono hex" tabIndex={0}>
        {lines.join('\n')}
      </pre>
      <Text className="mono" mt="xs">
        {asNumber(value)}
      </Text>
      {value.length > end && (
        <More label={t('Show more of {size}', { size: bytes(value.length) })} onClick={() => setEnd(end + HEX_BYTES)} />
      )}
    </>
  );
}
