import { expect, it } from 'vitest';
import { createEnvSecretProvider } from '../../../src/adapters/secrets/env.ts';
import type { Listing } from '../../../src/core/state/listing.ts';

const TREE: Listing = { commit: '', entries: [], trees: new Map() };

function provider(env: Record<string, string>, allowed: readonly string[] = []) {
  const redacted: string[] = [];
  const secrets = createEnvSecretProvider({ env, allowed, redactor: { add: (value) => void redacted.push(value) } });
  return { read: (name: string) => secrets.read(name, TREE), redacted };
}

it('reads a prefixed variable and registers it for redaction', async () => {
  const { read, redacted } = provider({ WINDLASS_SECRET_SMTP: 'correct horse' });
  expect(await read('WINDLASS_SECRET_SMTP')).toBe('correct horse');
  expect(redacted).toEqual(['correct horse']);
});

it('reads an allow-listed variable', async () => {
  expect(await provider({ SMTP: 'correct horse' }, ['SMTP']).read('SMTP')).toBe('correct horse');
});

it('rejects any other variable, set or not, and explains how to allow it', async () => {
  const { read, redacted } = provider({ SMTP: 'correct horse' });
  for (const name of ['SMTP', 'NOT_THERE'])
    await expect(read(name)).rejects.toMatchObject({
      code: 'SECRET_REFUSED',
      message: expect.stringMatching(`WINDLASS_SECRET_${name}.* ${name} .*secrets.environment`),
    });
  expect(redacted).toEqual([]);
});

it.each(['WINDLASS_AGE_KEY', 'WINDLASS_VAULT_TOKEN'])('%s is never read, listed or not', async (name) => {
  await expect(provider({ [name]: 'x' }, [name]).read(name)).rejects.toMatchObject({ code: 'SECRET_REFUSED' });
});

it.each(['', 'A B', 'WINDLASS_SECRET_A=B', 'WINDLASS_SECRET_A\nB', '1A', 'a'.repeat(300)])(
  'rejects an invalid variable name: %j',
  async (name) => {
    await expect(provider({ [name]: 'x' }, [name]).read(name)).rejects.toMatchObject({ code: 'SECRET_REFUSED' });
  },
);

it('treats an unset or empty variable as missing', async () => {
  const { read } = provider({ WINDLASS_SECRET_EMPTY: '' });
  expect(await read('WINDLASS_SECRET_EMPTY')).toBeNull();
  expect(await read('WINDLASS_SECRET_UNSET')).toBeNull();
});
