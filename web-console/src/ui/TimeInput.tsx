// An input for a date and time in the user's chosen time zone.

import { TextInput } from '@mantine/core';
import { useState } from 'react';
import { fromInput, toInput } from '../lib/format';
import { timeZone } from '../lib/preferences';

/** `value` is in ms; `undefined` while the field is empty or incomplete. */
export function TimeInput({ label, value, onChange }: { label: string; value?: number; onChange: (ms?: number) => void }) {
  // While a year is typed digit by digit, the text and the instant do not convert into each other.
  const [typed, setTyped] = useState<{ text: string; value?: number }>();
  const text = typed && typed.value === value ? typed.text : value === undefined ? '' : toInput(value);
  return (
    <TextInput
      type="datetime-local"
      step={1}
      max="9999-12-31T23:59:59"
      label={`${label} (${timeZone()})`}
      value={text}
      onChange={({ target: { value: text } }) => {
        const value = text ? fromInput(text) : undefined;
        setTyped({ text, value });
        onChange(value);
      }}
    />
  );
}
