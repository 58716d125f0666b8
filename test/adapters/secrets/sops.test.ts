import { createHash } from 'node:crypto';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { createSopsSecretProvider } from '../../../src/adapters/secrets/sops.ts';
import type { Listing } from '../../../src/core/state/listing.ts';
import { type Clear, type SealOptions, sealSops, sealValue } from './sops-encoder.ts';

let identity: string;
let recipient: string;
let other: string;
beforeAll(async () => {
  identity = await generateX25519Identity();
  recipient = await identityToRecipient(identity);
  other = await identityToRecipient(await generateX25519Identity());
});

const CLEAR = {
  smtp: 'correct-horse-battery',
  port: 587,
  ratio: 0.25,
  tls: true,
  none: null,
  empty: '',
  nested: { 'a/b': 'first nested', list: ['item zero', 'item one'] },
  10: 'a key that is a number',
  region_unencrypted: 'eu-central',
  small_unencrypted: 0.0000025,
  big_unencrypted: 1.5e24,
} satisfies Record<string, Clear>;

let redacted: string[];
let reads: number;
beforeEach(() => {
  redacted = [];
  reads = 0;
});

/** Fakes a repository that contains one SOPS file. */
function repository(
  text: string | Uint8Array,
  vaultKey: string | null = identity,
  mode: '100644' | '120000' | '160000' = '100644',
) {
  const bytes = Buffer.from(text as string);
  const oid = createHash('sha1').update(bytes).digest('hex');
  const at: Listing = { commit: 'c', entries: [{ path: 'secrets/shop.enc.yaml', mode, oid }], trees: new Map() };
  const provider = createSopsSecretProvider({
    blob: async () => {
      reads++;
      return bytes;
    },
    identity: () => vaultKey,
    env: {},
    redactor: { add: (value) => void (value === vaultKey || redacted.push(value)) },
  });
  return {
    read: (key: string) => provider.read(`secrets/shop.enc.yaml${key}`, at),
    mark: (key: string) => provider.mark(`secrets/shop.enc.yaml${key}`, at),
    provider,
    at,
  };
}

const sealed = async (options: Partial<SealOptions> = {}, clear: Record<string, Clear> = CLEAR): Promise<string> =>
  (await sealSops(clear, { recipients: [recipient], ...options })).text;

describe.each(['yaml', 'json'] as const)('a %s file', (format) => {
  it.each([
    ['#smtp', 'correct-horse-battery'],
    ['#port', '587'],
    ['#ratio', '0.25'],
    ['#tls', 'true'],
    ['#10', 'a key that is a number'],
    ['#/nested/a~1b', 'first nested'],
    ['#/nested/list/1', 'item one'],
  ])('gives the value at %s', async (key, value) => {
    expect(await repository(await sealed({ format })).read(key)).toBe(value);
    expect(redacted).toEqual([value]);
  });

  it('can have a MAC that covers only its encrypted values', async () => {
    expect(await repository(await sealed({ format, onlySealed: true })).read('#smtp')).toBe(CLEAR.smtp);
  });

  it('can have several recipients', async () => {
    const text = await sealed({ format, recipients: [other, recipient] });
    expect(await repository(text).read('#smtp')).toBe(CLEAR.smtp);
  });
});

it('ignores comments, encrypted or not', async () => {
  const text = `# hello\n#ENC[AES256_GCM,data:AAAA,iv:AAAA,tag:AAAA,type:comment]\n${await sealed()}`;
  expect(await repository(text).read('#smtp')).toBe(CLEAR.smtp);
});

it('decrypts a file once for all its values', async () => {
  const { read } = repository(await sealed());
  await Promise.all([read('#smtp')]);
  await read('#port');
  expect(reads).toBe(1);
});

describe('refusing', () => {
  const expectRefused = async (
    text: string | Uint8Array,
    reason: RegExp,
    key = '#smtp',
    mode?: '120000' | '160000',
  ) => {
    const error = await repository(text, identity, mode)
      .read(key)
      .catch((thrown: Error & { code?: string }) => thrown);
    expect(error).toMatchObject({ code: 'SECRET_REFUSED', message: expect.stringMatching(reason) });
    // The error must not contain any plaintext.
    expect(String((error as Error).stack)).not.toContain(CLEAR.smtp);
    expect(redacted).toEqual([]);
  };

  it('an unencrypted value', async () => {
    await expectRefused(await sealed(), /is not encrypted: encrypt it first/, '#region_unencrypted');
  });

  it('an empty value', async () => {
    await expectRefused(await sealed({}, { smtp: 'x', empty: '' }), /is not encrypted|is empty/, '#empty');
  });

  it('a file in which a value was changed without sops', async () => {
    await expectRefused((await sealed()).replace('eu-central', 'eu-west'), /MAC does not match/);
  });

  it('a file from which a value was removed', async () => {
    await expectRefused((await sealed()).replace(/^port: .*\n/m, ''), /MAC does not match/);
  });

  it('a file to which a value was added', async () => {
    await expectRefused(`more_unencrypted: hello\n${await sealed()}`, /MAC does not match/);
  });

  it('reordered values', async () => {
    const second = await sealed({}, { a: 'one', b: 'two' });
    const [a, b, ...rest] = second.split('\n');
    await expectRefused([b, a, ...rest].join('\n'), /MAC does not match/, '#a');
  });

  it('a value that was moved to another key', async () => {
    const text = await sealed();
    const value = /^smtp: (.*)$/m.exec(text)?.[1] ?? '';
    await expectRefused(text.replace(/^port: .*$/m, `port: ${value}`), /\/port cannot be decrypted: it was moved/);
  });

  it('a value with a truncated tag', async () => {
    const text = await sealed();
    await expectRefused(text.replace(/(smtp: .*tag:)[A-Za-z0-9+/]{22}==/, '$1AAAAAA=='), /cannot be decrypted/);
  });

  it('an encrypted value replaced by plaintext under mac_only_encrypted', async () => {
    const text = await sealed({ onlySealed: true });
    await expectRefused(text.replace(/^port: .*$/m, 'port: 25'), /MAC does not match/);
  });

  it('a MAC of another file', async () => {
    const [first, second] = [await sealed(), await sealed()];
    const mac = /^ {2}mac: .*$/m.exec(second)?.[0] ?? '';
    await expectRefused(first.replace(/^ {2}mac: .*$/m, mac), /the MAC cannot be decrypted/);
  });

  it('a changed lastmodified timestamp', async () => {
    await expectRefused((await sealed()).replace('2026-11-30T08', '2026-11-30T09'), /the MAC cannot be decrypted/);
  });

  it.each([
    ['several key groups', { key_groups: [{ age: [] }, { age: [] }] }, /several key groups/],
    ['no MAC', { mac: null }, /has no MAC/],
    ['no age recipient', { age: [] }, /not encrypted to any age recipient/],
    ['a damaged list of recipients', { age: [{ recipient: 'age1x' }] }, /is damaged/],
    ['a damaged data key', { age: [{ recipient: 'age1x', enc: 'hello' }] }, /is damaged/],
  ])('a file with %s', async (_, more, reason) => {
    await expectRefused(await sealed({ more }), reason);
  });

  it.each([
    ['that is not encrypted', 'smtp: correct-horse-battery\n', /has no `sops` section/],
    ['that is not YAML', 'smtp: [correct-horse-battery\n', /not valid YAML/],
    ['that is not a map', '- a\n', /is not a map/],
    ['that is empty', '', /not valid YAML|is not a map/],
    ['of bytes', Buffer.from([0xff, 0xfe]), /not UTF-8/],
  ])('a file %s', async (_, text, reason) => {
    await expectRefused(text, reason);
  });

  it('a file with YAML aliases, which could expand exponentially', async () => {
    const bomb = `a: &a [x, x]\nb: &b [*a, *a]\n${await sealed()}`;
    await expectRefused(bomb, /alias/);
  });

  it('a value of an unknown type', async () => {
    const { dataKey, text } = await sealSops({ smtp: 'x' }, { recipients: [recipient] });
    const value = sealValue('v', 'thing', dataKey, 'smtp:');
    await expectRefused(text.replace(/^smtp: .*$/m, `smtp: ${value}`), /unknown type thing/);
  });

  it.each(['', '#'])('a ref without a key: %j', async (key) => {
    await expectRefused(await sealed(), /needs a path and a key/, key);
  });

  it.each(['120000', '160000'] as const)('a file of mode %s', async (mode) => {
    await expectRefused(await sealed(), /not a regular file/, '#smtp', mode);
  });
});

describe('a file encrypted to another key', () => {
  it('is reported with its recipients and those of the available keys', async () => {
    const text = await sealed({ recipients: [other] });
    await expect(repository(text).read('#smtp')).rejects.toMatchObject({
      code: 'VAULT_KEY_WRONG',
      message: expect.stringMatching(recipient),
      data: { recipients: [other] },
    });
  });

  it('points to `windlass vault key` when the controller has no key', async () => {
    await expect(repository(await sealed(), null).read('#smtp')).rejects.toThrow(/windlass vault key/);
  });
});

it('reports a missing file or value as missing', async () => {
  const { provider, at, read } = repository(await sealed());
  expect(await provider.read('secrets/other.yaml#smtp', at)).toBeNull();
  expect(await provider.mark('secrets/other.yaml#smtp', at)).toBeNull();
  await expect(read('#imap')).rejects.toMatchObject({ code: 'SECRET_MISSING' });
});

it('derives the version of a secret from the git object without decrypting it', async () => {
  const first = repository(await sealed());
  const second = repository(await sealed());
  expect(await first.mark('#smtp')).toBe(await first.mark('#smtp'));
  expect(await first.mark('#smtp')).not.toBe(await first.mark('#port'));
  expect(await first.mark('#smtp')).not.toBe(await second.mark('#smtp'));
  expect(reads).toBe(0);
});
