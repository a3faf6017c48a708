// Binary formats are shown without a lost key or digit. The bytes are by the specifications of MessagePack and CBOR (RFC 8949).

import { expect, test } from '@playwright/test';
import { decode } from '../src/records/decode';

const CASES = {
  msgpack: {
    '81cf000000012a05f200a161': '{"5000000000":"a"}',
    '83c401ff01c302c003': '{"0xff":1,"true":2,"null":3}',
    '83020101020103': '{"2":1,"1":2,"1":3}',
    '82a95f5f70726f746f5f5f01a23a6102': '{"__proto__":1,":a":2}',
    '818101029181a1610c': '{"{\\"1\\":2}":[{"a":12}]}',
    d7ff1d6f34546553f100: '"2023-11-14T22:13:20.123456789Z"',
    c70cff00000001ffffffffffffffff: '"1969-12-31T23:59:59.000000001Z"',
  },
  cbor: {
    c1fb41d954fc4007e6b4: '"2023-11-14T22:13:20.123456Z"',
    c1f9b800: '"1969-12-31T23:59:59.5Z"',
    c0781b323032332d31312d31345432323a31333a32302e3132333435365a: '"2023-11-14T22:13:20.123456Z"',
    a341ff01f502613103: '{"0xff":1,"true":2,"1":3}',
    c349010000000000000000: '-18446744073709551617',
    d8236161: '{"tag 35":"a"}',
  },
};

test('keys and times keep all that they have', { tag: '@quick' }, async () => {
  for (const format of ['msgpack', 'cbor'] as const)
    for (const [bytes, json] of Object.entries(CASES[format]))
      expect.soft(await decode(format, new Uint8Array(Buffer.from(bytes, 'hex'))).catch(String), bytes).toBe(json);
});
