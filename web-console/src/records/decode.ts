// Decodes values in common binary formats. The user chooses the format, because the bytes do not identify it.

/** What 4, 8 or 16 bytes mean as a big-endian integer or as a UUID, the way Kafka's serializers write them. */
export function asNumber(bytes: Uint8Array): string | undefined {
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  if (bytes.length === 4) return `int32 ${view.getInt32(0)}`;
  if (bytes.length === 8) return `int64 ${view.getBigInt64(0)}`;
  if (bytes.length === 16) return `UUID ${hex(bytes).replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')}`;
}

const hex = (bytes: Uint8Array) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');

/** A map with keys of any type, in their order. A key can occur twice. */
class Pairs {
  constructor(readonly entries: (readonly unknown[])[]) {}
}

/**
 * The value as JSON text. Throws if the bytes do not have the format. The decoders are loaded at their first use.
 *
 * By default they make objects and dates of JavaScript, which lose keys and digits. So they get our own conversions.
 */
export async function decode(format: 'msgpack' | 'cbor', bytes: Uint8Array): Promise<string> {
  return toJson(await (format === 'msgpack' ? decodeMessagePack(bytes) : decodeCbor(bytes)));
}

async function decodeMessagePack(bytes: Uint8Array): Promise<unknown> {
  const { Decoder, decodeTimestampToTimeSpec, ExtensionCodec, EXT_TIMESTAMP } = await import('@msgpack/msgpack');
  const extensionCodec = new ExtensionCodec();
  const timestamp = (data: Uint8Array) => {
    const { sec, nsec } = decodeTimestampToTimeSpec(data);
    return isoTime(BigInt(sec) * 1_000_000_000n + BigInt(nsec), 9) ?? { seconds: sec, nanoseconds: nsec };
  };
  extensionCodec.register({ type: EXT_TIMESTAMP, encode: () => null, decode: timestamp });

  // The decoder makes objects. Each key gets its own number, so that none replaces another one or changes its place.
  const keys: unknown[] = [];
  const mapKeyConverter = (key: unknown) => keys.push(typeof key === 'string' ? key.replace(/^:/, '') : key) - 1;
  // It refuses the key `__proto__`, so texts get a prefix on their way.
  const text = new TextDecoder('utf-8', { ignoreBOM: true });
  const keyDecoder = {
    canBeCached: () => true,
    decode: (all: Uint8Array, start: number, length: number) => `:${text.decode(all.subarray(start, start + length))}`,
  };
  const withKeys = (value: unknown): unknown => {
    if (Array.isArray(value)) return value.map(withKeys);
    if (value?.constructor !== Object) return value;
    return new Pairs(
      Object.entries(value).map(([place, member]) => [place in keys ? withKeys(keys[Number(place)]) : place, withKeys(member)]),
    );
  };
  return withKeys(new Decoder({ useBigInt64: true, extensionCodec, mapKeyConverter, keyDecoder }).decode(bytes));
}

async function decodeCbor(bytes: Uint8Array): Promise<unknown> {
  const { decode, Tag } = await import('cbor2');
  const withTags = (value: unknown): unknown => {
    if (Array.isArray(value)) return value.map(withTags);
    if (value instanceof Pairs) return new Pairs(value.entries.map(([key, member]) => [withTags(key), withTags(member)]));
    return value instanceof Tag ? tagged(Number(value.tag), withTags(value.contents)) : value;
  };
  return withTags(decode(bytes, { ignoreGlobalTags: true, createObject: (entries) => new Pairs(entries) }));
}

/** The tags of RFC 8949, section 3.4. Other tags are shown with their number. */
function tagged(tag: number, contents: unknown): unknown {
  const [, whole, fraction = ''] = (tag === 1 && /^(-?\d+)(?:\.(\d+))?$/.exec(toJson(contents))) || [];
  const time = whole && isoTime(BigInt(whole + fraction), fraction.length);
  if (time) return time;
  if ((tag === 2 || tag === 3) && contents instanceof Uint8Array) {
    const number = BigInt(`0x0${hex(contents)}`);
    return tag === 2 ? number : -1n - number;
  }
  return [0, 32, 55_799].includes(tag) ? contents : { [`tag ${tag}`]: contents };
}

/** A time in units of 10^-digits seconds since 1970. `undefined` if no date can hold it. */
function isoTime(units: bigint, digits: number): string | undefined {
  const perSecond = 10n ** BigInt(digits);
  const fraction = ((units % perSecond) + perSecond) % perSecond;
  const date = new Date(Number((units - fraction) / perSecond) * 1_000).toJSON();
  return date?.replace('.000', fraction ? `.${String(fraction).padStart(digits, '0').replace(/0+$/, '')}` : '');
}

/** Unlike `JSON.stringify`, it keeps large integers, bytes, and keys that are not strings. */
function toJson(value: unknown): string {
  if (typeof value === 'bigint' || typeof value === 'number') return Object.is(value, -0) ? '-0' : String(value);
  if (value instanceof Uint8Array) return `"0x${hex(value)}"`;
  if (Array.isArray(value)) return `[${value.map(toJson).join(',')}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value) ?? 'undefined';
  const name = (key: unknown) => (typeof key === 'string' || key instanceof Uint8Array ? toJson(key) : JSON.stringify(toJson(key)));
  const entries = value instanceof Pairs ? value.entries : Object.entries(value);
  return `{${entries.map(([key, member]) => `${name(key)}:${toJson(member)}`).join(',')}}`;
}
