// Redirects a first boot's secrets to its target stack, so that the rebuilt data matches the target's passwords.
import type { Store } from '../../ports/store.ts';
import type { Scope, Vault } from '../../ports/vault.ts';

const targetKey = (boot: string): string => `secrets-of/${boot}`;

/** Stores the redirect, so that jobs resumed after a crash use the same secrets. A null `target` removes it. */
export function setSecretRedirect(store: Pick<Store, 'putValue' | 'deleteValue'>, boot: string, target: string | null) {
  if (target === null) store.deleteValue(targetKey(boot));
  else store.putValue(targetKey(boot), target);
}

/** Applies the redirects to the calls that stacks make. The operator's put, remove and list are not redirected. */
export function withSecretRedirects(vault: Vault, store: Pick<Store, 'value'>): Vault {
  const redirect = (scope: Scope): Scope => {
    const target = scope.startsWith('stack/') ? store.value(targetKey(scope.slice('stack/'.length))) : undefined;
    return typeof target === 'string' ? `stack/${target}` : scope;
  };
  return {
    find: (key, scopes) => vault.find(key, scopes.map(redirect)),
    mark: (key, scopes) => vault.mark(key, scopes.map(redirect)),
    mint: (key, scope, policy) => vault.mint(key, redirect(scope), policy),
    put: (key, scope, value) => vault.put(key, scope, value),
    remove: (key, scope) => vault.remove(key, scope),
    list: () => vault.list(),
    check: () => vault.check(),
  };
}
