// An in-memory vault that has only the archived secrets, so that a drill proves that the archive is self-contained.
import { Fault } from '../../../core/fault.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Scope, Vault } from '../../../ports/vault.ts';

export function createDrillVault(clock: Clock, hide: (value: string) => void): Vault {
  const secrets = new Map<string, { readonly value: string; readonly mark: string; readonly atMs: number }>();
  const toId = (key: string, scope: Scope): string => `${scope} ${key}`;
  const findFirst = (key: string, scopes: readonly Scope[]) =>
    scopes.map((scope) => secrets.get(toId(key, scope))).find((secret) => secret !== undefined) ?? null;
  const put = (key: string, scope: Scope, value: string): void => {
    hide(value);
    secrets.set(toId(key, scope), { value, mark: `drill ${clock.id()}`, atMs: clock.nowMs() });
  };
  return {
    find: async (key, scopes) => findFirst(key, scopes)?.value ?? null,
    mark: async (key, scopes) => findFirst(key, scopes)?.mark ?? null,
    // A secret that has to be generated is missing from the archive, and the restored data may be unusable without it.
    mint: async (key, scope) => {
      const known = secrets.get(toId(key, scope));
      if (known) return known.value;
      throw new Fault('VAULT_SECRET_MISSING', `the archive does not contain secret ${key} of ${scope}`);
    },
    put: async (key, scope, value) => put(key, scope, value),
    remove: async (key, scope) => secrets.delete(toId(key, scope)),
    list: async () =>
      [...secrets].map(([name, { atMs }]) => {
        const [scope = '', key = ''] = name.split(' ');
        return { key, scope: scope as Scope, updatedAtMs: atMs };
      }),
    keepAlive: async () => {},
    check: async () => {},
  };
}
