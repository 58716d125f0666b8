import { afterEach, beforeEach, expect, it } from 'vitest';
import type { MintPolicy } from '../../src/core/spec/ref.ts';
import type { Clock } from '../../src/ports/clock.ts';
import type { Scope, Vault } from '../../src/ports/vault.ts';

export const policy: MintPolicy = { length: 24, alphabet: 'alnum' };
export const redactor = { add() {} };
let nowMs = 0;
export const clock: Clock = { nowMs: () => nowMs, sleep: async () => {}, random: () => 0, id: () => '' };

interface Harness {
  /** Opens the same vault again, as another process would. */
  open(): Vault;
  dispose(): void;
}

export function testVault(make: () => Harness): void {
  let harness: Harness;
  beforeEach(() => {
    harness = make();
  });
  afterEach(() => harness.dispose());

  it('finds a secret in the order stack, group, fleet', async () => {
    const vault = harness.open();
    const scopes: readonly Scope[] = ['stack/shop', 'group/web', 'fleet'];
    expect(await vault.find('smtp', scopes)).toBeNull();
    for (const scope of [...scopes].reverse()) {
      await vault.put('smtp', scope, `of ${scope}`);
      expect(await vault.find('smtp', scopes)).toBe(`of ${scope}`);
    }
    expect(await vault.find('smtp', ['stack/other'])).toBeNull();
  });

  it('keeps the stacks of one name on different nodes apart', async () => {
    const vault = harness.open();
    await vault.put('smtp', 'stack/shop@attic', 'of attic');
    expect(await vault.find('smtp', ['stack/shop', 'stack/shop@cellar', 'stack/shop@attic'])).toBe('of attic');
    expect(await vault.list()).toMatchObject([{ key: 'smtp', scope: 'stack/shop@attic' }]);
  });

  it('generates a secret only if it does not exist', async () => {
    const minted = await harness.open().mint('db/password', 'stack/shop', policy);
    expect(minted).toMatch(/^[A-Za-z0-9]{24}$/);
    expect(await harness.open().mint('db/password', 'stack/shop', policy)).toBe(minted);
    expect(await harness.open().mint('db/password', 'stack/other', policy)).not.toBe(minted);
  });

  it('gives concurrent callers the same value', async () => {
    const callers = Array.from({ length: 8 }, () => harness.open().mint('db', 'fleet', policy));
    expect(new Set(await Promise.all(callers)).size).toBe(1);
  });

  it('removes a secret, and generates a different one afterwards', async () => {
    const vault = harness.open();
    const first = await vault.mint('db', 'fleet', policy);
    expect(await vault.remove('db', 'fleet')).toBe(true);
    expect(await vault.remove('db', 'fleet')).toBe(false);
    expect(await harness.open().find('db', ['fleet'])).toBeNull();
    expect(await harness.open().mark('db', ['fleet'])).toBeNull();
    expect(await vault.mint('db', 'fleet', policy)).not.toBe(first);
  });

  it('gives a value back byte for byte', async () => {
    const value = `line one\nline "two"\t€ \u{1f600} ${'x'.repeat(60_000)}`;
    await harness.open().put('odd', 'fleet', value);
    expect(await harness.open().find('odd', ['fleet'])).toBe(value);
  });

  it('changes the version of a secret only when it is written or overridden', async () => {
    const scopes: readonly Scope[] = ['stack/shop', 'fleet'];
    await harness.open().put('db', 'fleet', 'one');
    const marks = [await harness.open().mark('db', scopes), await harness.open().mark('db', scopes)];
    nowMs += 1;
    await harness.open().put('db', 'fleet', 'two');
    marks.push(await harness.open().mark('db', scopes));
    await harness.open().put('db', 'stack/shop', 'two');
    marks.push(await harness.open().mark('db', scopes));
    expect(marks).not.toContain(null);
    expect(new Set(marks).size).toBe(3);
    expect(marks[0]).toBe(marks[1]);
  });

  it('lists names in sorted order', async () => {
    const vault = harness.open();
    expect(await vault.list()).toEqual([]);
    for (const [key, scope] of [
      ['smtp/password', 'stack/shop'],
      ['smtp/user', 'stack/shop'],
      ['a', 'fleet'],
    ] as const)
      await vault.put(key, scope, 'clear value');
    const updatedAtMs = expect.any(Number);
    expect(await vault.list()).toEqual([
      { key: 'a', scope: 'fleet', updatedAtMs },
      { key: 'smtp/password', scope: 'stack/shop', updatedAtMs },
      { key: 'smtp/user', scope: 'stack/shop', updatedAtMs },
    ]);
  });

  it('passes its check before and after its first secret', async () => {
    await harness.open().check();
    await harness.open().mint('db', 'fleet', policy);
    await harness.open().check();
  });
}
