import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { type Kv2Input, openKv2 } from '../../src/adapters/vault/kv2.ts';
import { createTokenRenewal } from '../../src/adapters/vault/token-renewal.ts';
import type { Vault } from '../../src/ports/vault.ts';
import { clock, policy, redactor, testVault } from '../contract/vault-contract.ts';
import { findServerProgram, type RunningServer, startVault, VAULT_TOKEN } from '../servers.ts';
import { SimulatedClock } from '../sim/simulated-clock.ts';

const program = findServerProgram('vault');
let server: RunningServer | null = null;
beforeAll(async () => {
  server = await startVault(program.path);
});
afterAll(() => server?.stop());

let folders = 0;
const openOnServer = (more: Partial<Kv2Input> = {}): Vault =>
  openKv2({
    address: `http://127.0.0.1:${server?.port}`,
    mount: 'secret',
    prefix: `windlass/${folders}`,
    token: () => VAULT_TOKEN,
    clock,
    redactor,
    ...more,
  });

describe('the KV v2 vault', () => {
  testVault(() => {
    folders += 1;
    return { open: openOnServer, dispose() {} };
  });
});

describe('a real KV v2 store', () => {
  beforeEach(() => {
    folders += 1;
  });

  const api = async (method: string, path: string, body?: object): Promise<void> => {
    const response = await fetch(`http://127.0.0.1:${server?.port}/v1/${path}`, {
      method,
      headers: { 'X-Vault-Token': VAULT_TOKEN },
      ...(body ? { body: JSON.stringify(body) } : {}),
    });
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
  };

  it('treats a secret whose latest version is deleted as missing, and generates a new one', async () => {
    const first = await openOnServer().mint('db', 'fleet', policy);
    await api('DELETE', `secret/data/windlass/${folders}/fleet/db`);
    expect(await openOnServer().find('db', ['fleet'])).toBeNull();
    expect(await openOnServer().mark('db', ['fleet'])).toBeNull();
    const second = await openOnServer().mint('db', 'fleet', policy);
    expect(second).not.toBe(first);
    expect(await openOnServer().find('db', ['fleet'])).toBe(second);
  });

  it('uses and lists a secret until its deletion time, whatever the local clock says', async () => {
    await api('POST', `secret/metadata/windlass/${folders}/fleet/db`, { delete_version_after: '1h' });
    const minted = await openOnServer().mint('db', 'fleet', policy);
    const vault = openOnServer({ clock: new SimulatedClock({ startMs: Date.now() + 86_400_000 }) });
    expect(await vault.find('db', ['fleet'])).toBe(minted);
    expect(await vault.mark('db', ['fleet'])).not.toBeNull();
    expect(await vault.list()).toMatchObject([{ key: 'db', scope: 'fleet' }]);
  });

  it.each([
    ['periodic', { period: '1h' }],
    ['renewable', { ttl: '1h' }],
  ])('renews a %s token', async (id, lifetime) => {
    await api('POST', 'auth/token/create', { id, policies: ['default'], ...lifetime });
    const address = `http://127.0.0.1:${server?.port}`;
    const renewal = createTokenRenewal({ address, token: () => id, redactor }, new SimulatedClock());
    const warnings: string[] = [];
    await renewal.start((message) => warnings.push(message));
    await renewal.stop();
    const lookup = await fetch(`${address}/v1/auth/token/lookup-self`, { headers: { 'X-Vault-Token': id } });
    expect(await lookup.json()).toMatchObject({ data: { last_renewal_time: expect.any(Number) } });
    expect(warnings).toEqual([]);
  });

  it('does not warn about a root token, which needs no renewal', async () => {
    const connection = { address: `http://127.0.0.1:${server?.port}`, token: () => VAULT_TOKEN, redactor };
    const renewal = createTokenRenewal(connection, new SimulatedClock());
    const warnings: string[] = [];
    await renewal.start((message) => warnings.push(message));
    await renewal.stop();
    expect(warnings).toEqual([]);
  });

  it('accepts writes under cas_required', async () => {
    await openOnServer().mint('db', 'fleet', policy);
    await api('POST', `secret/metadata/windlass/${folders}/fleet/db`, { cas_required: true });
    await openOnServer().put('db', 'fleet', 'by hand');
    expect(await openOnServer().find('db', ['fleet'])).toBe('by hand');
  });

  it('is not mistaken for an empty vault when the token or the mount is wrong', async () => {
    const denied = { code: 'VAULT_DENIED' };
    await expect(openOnServer({ token: () => 'hvs.of-nobody' }).find('db', ['fleet'])).rejects.toMatchObject(denied);
    await expect(openOnServer({ token: () => 'hvs.of-nobody' }).mint('db', 'fleet', policy)).rejects.toMatchObject(
      denied,
    );
    await expect(openOnServer({ mount: 'elsewhere' }).find('db', ['fleet'])).rejects.toMatchObject({
      code: 'VAULT_UNREACHABLE',
    });
  });

  it('rejects a version 1 mount, which would report every secret as missing', async () => {
    const unreachable = { code: 'VAULT_UNREACHABLE', message: expect.stringContaining('vault kv enable-versioning') };
    await api('POST', 'sys/mounts/old', { type: 'kv', options: { version: '1' } });
    const old = openOnServer({ mount: 'old' });
    await expect(old.find('db', ['fleet'])).rejects.toMatchObject(unreachable);
    await expect(old.mint('db', 'fleet', policy)).rejects.toMatchObject(unreachable);
    await expect(old.mark('db', ['fleet'])).rejects.toMatchObject(unreachable);
  });

  it('needs only a policy for its own prefix', async () => {
    const own = (kind: string) => `path "secret/${kind}/windlass/${folders}/*"`;
    const rules = `${own('data')} { capabilities = ["create", "read", "update"] }
${own('metadata')} { capabilities = ["read", "list", "delete"] }`;
    await api('PUT', 'sys/policies/acl/windlass', { policy: rules });
    await api('POST', 'auth/token/create', {
      id: 'of-the-controller',
      policies: ['windlass'],
      no_default_policy: true,
    });
    const vault = openOnServer({ token: () => 'of-the-controller' });
    await vault.check();
    const minted = await vault.mint('db', 'stack/shop', policy);
    expect(await vault.find('db', ['stack/shop', 'fleet'])).toBe(minted);
    expect((await vault.list()).map((secret) => secret.key)).toEqual(['db']);
    expect(await vault.remove('db', 'stack/shop')).toBe(true);
  });

  it('is unreachable while sealed', async () => {
    await openOnServer().put('db', 'fleet', 'v');
    await api('PUT', 'sys/seal');
    await expect(openOnServer().find('db', ['fleet'])).rejects.toMatchObject({
      code: 'VAULT_UNREACHABLE',
      message: expect.stringContaining('sealed'),
    });
  });
});
