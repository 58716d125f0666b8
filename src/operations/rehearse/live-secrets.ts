// The vault of a rehearsal: the archived secrets for the restore, and afterwards those that the real update would get.
import { randomBytes } from 'node:crypto';
import type { Scope, Vault } from '../../ports/vault.ts';
import type { Dependencies } from '../dependencies.ts';
import { createDrillVault } from '../restore/drill/drill-vault.ts';
import { toTargetScope } from '../restore/plan/synthetic-stack.ts';

export interface RehearsalVault {
  readonly vault: Vault;
  /** From now on, the live vault is read first, and a new secret gets a value that only the copy knows. */
  followLive(): void;
}

/**
 * Creates the vault for the rehearsal of `stack`, whose temporary copy is named `copy`. It never writes to the live
 * vault.
 */
export function createRehearsalVault(
  { vault: live, clock, hide }: Dependencies,
  stack: string,
  copy: string,
): RehearsalVault {
  const archived = createDrillVault(clock, hide);
  let isFollowing = false;
  const read = (method: 'find' | 'mark') => async (key: string, scopes: readonly Scope[]) => {
    for (const scope of scopes) {
      const original = toTargetScope(scope, copy, stack) as Scope;
      const found =
        (isFollowing ? await live?.[method](key, [original]) : null) ?? (await archived[method](key, [scope]));
      if (found !== null) return found;
    }
    return null;
  };
  return {
    followLive() {
      isFollowing = true;
    },
    vault: {
      ...archived,
      find: read('find'),
      mark: read('mark'),
      async mint(key, scope, policy) {
        // The made-up value is hexadecimal, because every alphabet for generated secrets includes those digits.
        if (isFollowing && (await archived.find(key, [scope])) === null)
          await archived.put(key, scope, randomBytes(policy.length).toString('hex').slice(0, policy.length));
        return archived.mint(key, scope, policy);
      },
    },
  };
}
