// Translates text into the user's language. The English text is the key, and a missing translation is a compile error.

import { preferences } from './preferences';
import { zh } from './zh';

export type Message = keyof typeof zh;

/** `{name}` becomes the value, and `{name|one|other}` one of the two words. Numbers get separators; pass offsets as strings. */
export function t(message: Message, values: Record<string, string | number> = {}): string {
  return (preferences.language === 'en' ? message : zh[message]).replace(/\{(\w+)(?:\|(.*?)\|(.*?))?\}/g, (_, name, one, other) => {
    const value = values[name] ?? '';
    return one === undefined ? value.toLocaleString(preferences.language) : value === 1 ? one : other;
  });
}
