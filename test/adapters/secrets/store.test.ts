// Tests what reaches the command of an external secret store, and which of its answers count.
import { expect, it } from 'vitest';
import { createSecretStores } from '../../../src/adapters/secrets/store.ts';
import { parseRef, toStoreRef } from '../../../src/core/spec/ref.ts';

function read(reference: string, command: string[], field?: string) {
  const envelope = { recipient: async () => '', seal: async (_, text) => text, open: async (text) => text };
  const cache = { get: () => null, put() {} };
  const env = { PATH: process.env['PATH'], STORE_TOKEN: 'token', WINDLASS_AGE_KEY: 'key' };
  const stores = createSecretStores({
    stores: { op: { command, field } },
    env,
    envelope,
    cache,
    redactor: { add() {} },
  });
  return stores.read(parseRef(toStoreRef(reference, ['op', 'constructor'])).path);
}

it('passes the reference as text in one argument', async () => {
  const path = 'a b/$(id); $& {ref} 100%20';
  expect(await read(`op://${path}`, ['printf', '%s|%s\\n', '{ref}', '--name={path}'])).toBe(
    `op://${path}|--name=${path}`,
  );
});

it("passes the controller's environment, but not the variables of Windlass", async () => {
  expect(await read('op://STORE_TOKEN', ['printenv', '{path}'])).toBe('token');
  await expect(read('op://WINDLASS_AGE_KEY', ['printenv', '{path}'])).rejects.toMatchObject({
    code: 'SECRET_STORE_FAILED',
  });
});

it('takes a field of a JSON answer', async () => {
  expect(await read('op://a', ['printf', '{"value":"%s\\\\n"}', '{path}'], 'value')).toBe('a\n');
});

it.each([
  'op://--help',
  'op:///etc/passwd',
  'op://a/../../b',
  'op://a\nb',
  'op://',
  `op://${'a'.repeat(1_001)}`,
  'constructor://a',
])('refuses reference %#', async (reference) => {
  await expect(read(reference, ['echo', '{path}'])).rejects.toMatchObject({ code: 'SECRET_REFUSED' });
});

it.each([
  ['a missing program', ['no-such-store', '{path}']],
  ['an empty value', ['true', '{path}']],
  ['binary data', ['printf', '\\377%s', '{path}']],
  ['too much output', ['yes', '{path}']],
  ['text instead of JSON', ['echo', '{path}'], 'value'],
])('fails on %s', async (_, command, field) => {
  await expect(read('op://a', command, field)).rejects.toMatchObject({ code: 'SECRET_STORE_FAILED' });
});
