import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { type Kv2Input, openKv2 } from '../../../src/adapters/vault/kv2.ts';
import type { MintPolicy } from '../../../src/core/spec/ref.ts';
import { openSecrets } from '../../../src/operations/resolve/secrets.ts';
import { copySecrets } from '../../../src/operations/restore/vault-values.ts';
import type { Clock } from '../../../src/ports/clock.ts';
import type { Scope, Vault } from '../../../src/ports/vault.ts';
import { type Kv2Double, type Misbehave, startKv2 } from './kv2-double.ts';

const policy: MintPolicy = { length: 24, alphabet: 'alnum' };

let store: Kv2Double;
let redacted: string[];
let nowMs: number;
beforeEach(async () => {
  store = await startKv2();
  redacted = [];
  nowMs = 0;
});
afterEach(() => store.close());

const clock: Clock = { nowMs: () => nowMs, sleep: async () => {}, random: () => 0, id: () => '' };

const open = (more: Partial<Kv2Input> = {}): Vault =>
  openKv2({
    address: store.address,
    mount: 'secret',
    prefix: 'windlass',
    token: () => store.token,
    clock,
    redactor: { add: (value) => void redacted.push(value) },
    ...more,
  });

describe('reading and writing', () => {
  it('a secret is found in the order stack, group, fleet', async () => {
    const vault = open();
    const scopes: readonly Scope[] = ['stack/shop', 'group/web', 'fleet'];
    expect(await vault.find('smtp', scopes)).toBeNull();
    for (const scope of [...scopes].reverse()) {
      await vault.put('smtp', scope, `of ${scope}`);
      expect(await vault.find('smtp', scopes)).toBe(`of ${scope}`);
    }
    expect([...store.secrets.keys()]).toEqual([
      'windlass/fleet/smtp',
      'windlass/group/web/smtp',
      'windlass/stack/shop/smtp',
    ]);
  });

  it('generates a secret only if it does not exist', async () => {
    const vault = open();
    const minted = await vault.mint('db', 'stack/shop', policy);
    expect(minted).toMatch(/^[A-Za-z0-9]{24}$/);
    expect(await vault.mint('db', 'stack/shop', policy)).toBe(minted);
    expect(store.secrets.get('windlass/stack/shop/db')).toHaveLength(1);
  });

  it.each(['stack/shop', 'fleet'] as const)(
    'neither replaces nor hides a secret of %s that was not found',
    async (scope) => {
      const vault = open();
      await vault.put('db', scope, 'kept');
      const path = `windlass/${scope}/db`;
      const get = store.secrets.get.bind(store.secrets);
      // In the secret's own scope, check-and-set also survives a second wrong answer.
      let misses = scope === 'fleet' ? 1 : 2;
      store.secrets.get = (key) => (key === path && misses-- > 0 ? undefined : get(key));
      const secret = { scheme: 'vault', ref: 'db', key: 'db', scopes: ['stack/shop', 'fleet'], policy };
      const { values } = await openSecrets({ vault } as never, {} as never, [secret as never], { mint: true });
      expect(values.get('db')).toBe('kept');
      expect([...store.secrets.values()].flat()).toHaveLength(1);
    },
  );

  it("keeps the value of a move's target that was not found once", async () => {
    const vault = open();
    for (const key of ['db', 'smtp']) await vault.put(key, 'stack/old', 'moved');
    await vault.put('db', 'stack/new', 'kept');
    let misses = 1;
    const find: Vault['find'] = async (...args) => (args[0] === 'db' && misses-- > 0 ? null : vault.find(...args));
    await copySecrets({ ...vault, find }, 'stack/old', 'stack/new', false);
    expect(await vault.find('db', ['stack/new'])).toBe('kept');
    expect(await vault.find('smtp', ['stack/new'])).toBe('moved');
  });

  it('concurrent callers get the same value', async () => {
    const values = await Promise.all([open(), open(), open()].map((vault) => vault.mint('db', 'fleet', policy)));
    expect(new Set(values).size).toBe(1);
    expect(store.secrets.get('windlass/fleet/db')).toHaveLength(1);
  });

  it('a client that writes between the read and the write wins', async () => {
    let done = false;
    store.beforeWrite = (path) => {
      if (done) return;
      done = true;
      store.secrets.set(path, [{ value: { value: 'of the faster one' }, deleted: false }]);
    };
    expect(await open().mint('db', 'fleet', policy)).toBe('of the faster one');
  });

  it('a deleted secret is missing and can be generated again', async () => {
    const vault = open();
    const first = await vault.mint('db', 'fleet', policy);
    const [version] = store.secrets.get('windlass/fleet/db') ?? [];
    if (version) version.deleted = true;
    expect(await vault.find('db', ['fleet'])).toBeNull();
    expect(await open().mark('db', ['fleet'])).toBeNull();
    const second = await vault.mint('db', 'fleet', policy);
    expect(second).not.toBe(first);
    expect(await vault.find('db', ['fleet'])).toBe(second);
  });

  it('the version changes with the value, is cached briefly, and is read without the value', async () => {
    const vault = open();
    expect(await vault.mark('db', ['fleet'])).toBeNull();
    await vault.put('db', 'fleet', 'one');
    redacted = [];
    const first = await vault.mark('db', ['stack/shop', 'fleet']);
    expect(first).not.toBeNull();
    expect(redacted.filter((value) => value !== store.token)).toEqual([]);
    const requestCount = store.requests.length;
    await vault.mark('db', ['stack/shop', 'fleet']);
    expect(store.requests).toHaveLength(requestCount);
    await open().put('db', 'fleet', 'two');
    nowMs += 60_000;
    expect(await vault.mark('db', ['stack/shop', 'fleet'])).not.toBe(first);
  });

  it('the list has names but no values, and omits unrelated paths', async () => {
    const vault = open();
    expect(await vault.list()).toEqual([]);
    await vault.put('smtp/password', 'stack/shop', 'clear value');
    await vault.put('a', 'fleet', 'clear value');
    store.secrets.set('windlass/other/thing', [{ value: {}, deleted: false }]);
    store.secrets.set('elsewhere/a', [{ value: {}, deleted: false }]);
    redacted = [];
    expect(await vault.list()).toEqual([
      { key: 'a', scope: 'fleet', updatedAtMs: expect.any(Number) },
      { key: 'smtp/password', scope: 'stack/shop', updatedAtMs: expect.any(Number) },
    ]);
    expect(redacted).not.toContain('clear value');
  });

  it('removing a secret deletes all its versions', async () => {
    const vault = open();
    await vault.put('a', 'fleet', 'one');
    expect(await vault.remove('a', 'fleet')).toBe(true);
    expect(await vault.remove('a', 'fleet')).toBe(false);
    expect(await vault.find('a', ['fleet'])).toBeNull();
  });

  it('the token and values are registered for redaction', async () => {
    await open().put('a', 'fleet', 'clear value');
    redacted = [];
    await open().find('a', ['fleet']);
    expect(redacted).toEqual([store.token, 'clear value']);
  });

  it('a renewed token takes effect immediately', async () => {
    let token = store.token;
    const vault = open({ token: () => token });
    await vault.put('a', 'fleet', 'one');
    Object.assign(store, { token: 'hvs.renewed' });
    await expect(vault.find('a', ['fleet'])).rejects.toMatchObject({ code: 'VAULT_DENIED' });
    token = 'hvs.renewed';
    expect(await vault.find('a', ['fleet'])).toBe('one');
  });

  it('a value comes back byte for byte', async () => {
    const value = `line one\nline "two"\t€ \u{1f600} ${'x'.repeat(60_000)}`;
    await open().put('odd', 'fleet', value);
    expect(await open().find('odd', ['fleet'])).toBe(value);
  });
});

const reply =
  (status: number, body: string, headers: Record<string, string> = {}): Misbehave =>
  (_, response) => {
    response.writeHead(status, headers);
    response.end(body);
  };

describe('a failing server', () => {
  const cases: readonly [string, Misbehave, string, RegExp][] = [
    ['answers 500', reply(500, '{"errors":["internal error"]}'), 'VAULT_UNREACHABLE', /500: internal error/],
    ['is sealed', reply(503, '{"errors":["Vault is sealed"]}'), 'VAULT_UNREACHABLE', /503: Vault is sealed/],
    ['is too busy', reply(429, ''), 'VAULT_UNREACHABLE', /429/],
    ['denies access', reply(403, '{"errors":["permission denied"]}'), 'VAULT_DENIED', /fleet\/db: permission denied/],
    ['rejects the token', reply(401, 'no'), 'VAULT_DENIED', /fleet\/db/],
    ['sends garbage', reply(200, 'hello'), 'VAULT_UNREACHABLE', /JSON object/],
    ['sends unexpected JSON', reply(200, '{"data":[]}'), 'VAULT_UNREACHABLE', /KV v2 secret/],
    ['sends an HTML 404 page', reply(404, '<html>'), 'VAULT_UNREACHABLE', /no KV v2 store/],
    ['has no such mount', reply(404, '{"errors":["no handler for route"]}'), 'VAULT_UNREACHABLE', /no KV v2 store/],
    ['redirects', reply(307, '', { location: '/elsewhere' }), 'VAULT_UNREACHABLE', /status 307/],
    ['answers without an end', (_, r) => void r.writeHead(200).write('{"data":'), 'VAULT_UNREACHABLE', /in time/],
    ['does not answer', () => {}, 'VAULT_UNREACHABLE', /in time/],
    ['hangs up', (request) => void request.socket.destroy(), 'VAULT_UNREACHABLE', /cannot be reached/],
    [
      'sends an endless body',
      (_, response) => {
        response.writeHead(200);
        const more = (): void => {
          while (!response.destroyed && response.write('x'.repeat(64 * 1024)));
          if (!response.destroyed) response.once('drain', more);
        };
        more();
      },
      'VAULT_UNREACHABLE',
      /larger than/,
    ],
  ];

  it.each(cases)('that %s is not mistaken for an empty vault', async (_, misbehave, code, phrase) => {
    const vault = open({ timeoutMs: 300 });
    await vault.put('db', 'fleet', 'correct horse');
    store.misbehave = misbehave;
    const fault = { code, message: expect.stringMatching(phrase) };
    await expect(vault.find('db', ['fleet'])).rejects.toMatchObject(fault);
    await expect(vault.mint('db', 'fleet', policy)).rejects.toMatchObject(fault);
    await expect(vault.mark('db', ['fleet'])).rejects.toMatchObject({ code });
    await expect(vault.find('other', ['stack/shop', 'fleet'])).rejects.toMatchObject({ code });
    store.misbehave = null;
    expect(store.secrets.get('windlass/fleet/db')).toHaveLength(1);
    expect(await vault.find('db', ['fleet'])).toBe('correct horse');
  });

  it.each(['find', 'mark', 'list', 'put', 'remove'] as const)('that is down is unreachable for %s', async (method) => {
    const vault = open();
    await store.close();
    const call = {
      find: () => vault.find('a', ['fleet']),
      mark: () => vault.mark('a', ['fleet']),
      list: () => vault.list(),
      put: () => vault.put('a', 'fleet', 'v'),
      remove: () => vault.remove('a', 'fleet'),
    }[method];
    await expect(call()).rejects.toMatchObject({ code: 'VAULT_UNREACHABLE' });
    store = await startKv2();
  });

  it('is reported with its address but without the token', async () => {
    store.misbehave = reply(500, '');
    const error = await open()
      .find('a', ['fleet'])
      .catch((thrown: Error) => thrown);
    expect((error as Error).message).toContain(store.address);
    expect(String((error as Error).stack)).not.toContain(store.token);
  });
});

describe('refusing', () => {
  it.each([
    ['a secret without a field value', { password: 'x' }],
    ['a value that is not a string', { value: 7 }],
    ['an empty value', { value: '' }],
  ])('%s', async (_, value) => {
    store.secrets.set('windlass/fleet/a', [{ value, deleted: false }]);
    await expect(open().find('a', ['fleet'])).rejects.toMatchObject({ code: 'SECRET_REFUSED' });
  });

  it.each(['../a', 'a/../b', 'a//b', './a', 'a/.', '', 'a b', 'a?b', 'a%2e'])(
    'an unsafe name, before any request: %j',
    async (key) => {
      await expect(open().find(key, ['fleet'])).rejects.toMatchObject({ code: 'USAGE' });
      expect(store.requests).toEqual([]);
    },
  );

  it.each(['world', 'stack/', 'stack/a/b', 'group/..'])('an invalid scope: %s', async (scope) => {
    await expect(open().find('a', [scope as Scope])).rejects.toMatchObject({ code: 'USAGE' });
    expect(store.requests).toEqual([]);
  });

  it.each([
    'not a url',
    'ftp://vault.example.org',
    'https://root:hunter2@vault.example.org',
    'https://vault.example.org/?token=hunter2',
  ])('an invalid address, without quoting it: %s', (address) => {
    expect(() => open({ address })).toThrow(/vault\.address/);
    expect(() => open({ address })).not.toThrow(/hunter2/);
  });

  it('a value that is empty or above 64 KiB', async () => {
    await expect(open().put('a', 'fleet', '')).rejects.toMatchObject({ code: 'USAGE' });
    await expect(open().put('a', 'fleet', 'é'.repeat(33_000))).rejects.toMatchObject({ code: 'USAGE' });
    expect(store.requests).toEqual([]);
  });
});
