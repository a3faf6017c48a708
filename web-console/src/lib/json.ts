// Locates the elements of a valid JSON text without parsing them. This keeps every digit of large numbers, and a large
// value is scanned only as deeply as it is displayed.

/** The text of a field or element, with the whitespace around it. */
export type Member = { name?: string; text: string };

function endOfString(text: string, start: number): number {
  for (let end = text.indexOf('"', start + 1); end > 0; end = text.indexOf('"', end + 1)) {
    let backslashes = 0;
    while (text[end - backslashes - 1] === '\\') backslashes++;
    if (backslashes % 2 === 0) return end;
  }
  return text.length;
}

/** The fields of an object or the elements of an array, in their order. Other values have none. */
export function* members(text: string): Generator<Member> {
  let [depth, start] = [0, 0];
  let name: string | undefined;
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') {
      at = endOfString(text, at);
    } else if (character === '{' || character === '[') {
      if (++depth === 1) start = at + 1;
    } else if (character === ':' && depth === 1) {
      name = JSON.parse(text.slice(start, at));
      start = at + 1;
    } else if (character === ',' ? depth === 1 : (character === '}' || character === ']') && --depth === 0) {
      const member = text.slice(start, at);
      if (member.trim()) yield { name, text: member };
      start = at + 1;
    }
  }
}

/** Parses a response that has `records`. The `value` of each record stays JSON text. */
export function parseWithRecords<T>(text: string): T {
  const parse = (text: string, special: string, read: (text: string) => unknown) =>
    Object.fromEntries(Array.from(members(text), (it) => [it.name, it.name === special ? read(it.text) : JSON.parse(it.text)]));
  return parse(text, 'records', (list) => Array.from(members(list), (record) => parse(record.text, 'value', (value) => value)));
}
