// A first boot is a temporary stack that rebuilds restored data from dumps. This file redirects its secrets to the
// stack being restored, so that the rebuilt data matches that stack's passwords.
import type { Scope, Vault } from '../../ports/vault.ts';
import type { State } from '../../state/state.ts';

/** Applies the redirects to the calls that stacks make. The operator's put, remove and list are not redirected. */
export function withSecretRedirects(vault: Vault, state: State): Vault {
  const redirect = (scope: Scope): Scope => {
    const target = scope.startsWith('stack/') ? state.stack.secretRedirects.get(scope.slice('stack/'.length)) : null;
    return target === null ? scope : `stack/${target}`;
  };
  return {
    find: (key, scopes) => vault.find(key, scopes.map(redirect)),
    mark: (key, scopes) => vault.mark(key, scopes.map(redirect)),
    mint: (key, scope, policy) => vault.mint(key, redirect(scope), policy),
    put: (key, scope, value) => vault.put(key, scope, value),
    remove: (key, scope) => vault.remove(key, scope),
    list: () => vault.list(),
    check: () => vault.check(),
    keepAlive: async (onWarning) => vault.keepAlive(onWarning),
  };
}
