// Gives a partial restore or a recreated container the secrets that its stack runs with. A newer value may be waiting
// for a deploy window, or may have failed its rehearsal, and only a deploy may bring it in.

import type { SecretProvider } from '../../../ports/secret-providers.ts';
import type { Vault } from '../../../ports/vault.ts';
import { readRunningInputs } from '../../backup/archived-inputs.ts';
import type { OperationContext } from '../../context.ts';
import { loadDeployedSubject } from '../../hooks/load-revision.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { ignoreUnresolved } from '../../resolve/invalid-stack.ts';
import { hasInputs, type RunningSecret, recallRunningInputs } from '../../resolve/running-inputs.ts';
import { withSecretRedirects } from '../first-boot-secrets.ts';

/** Returns a context in which the stack's own references keep their running values, whatever their sources say later. */
export async function withRunningSecrets(
  parent: OperationContext,
  stack: string,
  signal: AbortSignal,
): Promise<OperationContext> {
  const ctx = parent.forStack(stack);
  const { store, state, vault, providers = {} } = ctx.deps;
  const applied = store.applied(stack);
  if (!applied) return ctx;
  const read = await loadDeployedSubject(ctx, applied, signal)
    .then((subject) => readRunningInputs(ctx, subject, () => {}))
    .catch(ignoreUnresolved);
  const { secrets = [] } = read ?? (await recallRunningInputs(ctx.deps, stack)) ?? {};
  if (secrets.length === 0) return ctx;
  const pinned = Object.entries(providers).map(([scheme, provider]) => {
    const own = secrets.filter(({ ref }) => ref.startsWith(`ref+${scheme}://`));
    return [scheme, own.length > 0 ? pinProvider(provider as SecretProvider, own) : provider];
  });
  // The first boot asks under its own name, and must give a database the password that the stack runs with.
  const pinnedVault = vault && withSecretRedirects(pinVault(vault, stack, secrets), state);
  return ctx.withSecretSources({ vault: pinnedVault, providers: Object.fromEntries(pinned) });
}

const pinProvider = (provider: SecretProvider, secrets: readonly RunningSecret[]): SecretProvider => ({
  ...provider,
  read: async (key, listing) => secrets.find((secret) => secret.key === key)?.value ?? provider.read(key, listing),
});

function pinVault(vault: Vault, stack: string, secrets: readonly RunningSecret[]): Vault {
  const findRunning = (key: string, scopes: readonly string[]): RunningSecret | undefined => {
    // A provider may have a value of its own for a key that the stack takes from a wider scope.
    const isOfProvider = scopes[0]?.startsWith('stack/') && scopes[0] !== `stack/${stack}`;
    const pinned = isOfProvider ? scopes.slice(0, 1) : scopes;
    return pinned.flatMap((scope) => secrets.filter((secret) => secret.key === key && secret.scope === scope))[0];
  };
  return {
    ...vault,
    find: async (key, scopes) => findRunning(key, scopes)?.value ?? vault.find(key, scopes),
    async mark(key, scopes) {
      const running = findRunning(key, scopes);
      const mark = await vault.mark(key, scopes);
      // A cached result of the running value must not pass for one of the vault's value.
      return running && running.value !== (await vault.find(key, scopes)) ? `${mark} running` : mark;
    },
  };
}

/**
 * Returns a reason to wait if a value has changed that `withRunningSecrets` cannot keep: a file on the host, a
 * provider's secret, or one that the last deploy did not record.
 */
export async function findWaitingValues(ctx: OperationContext, evaluated: EvaluatedStack): Promise<string | null> {
  const { name, applied, resolved } = evaluated;
  if (resolved.desired.digest === applied?.desired.digest) return null;
  const { waiting } = await readRunningInputs(ctx, evaluated, () => {});
  const isUnrecorded = hasInputs(evaluated) && (await recallRunningInputs(ctx.deps, name)) === null;
  const files = waiting.files.map(({ hostPath, path }) => hostPath ?? path).join(', ');
  if (files === '' && !isUnrecorded && resolved.secrets.every(({ stack }) => stack === name)) return null;
  return `a partial restore keeps the running secrets, but a change of ${files || 'a secret or host file'} has not been deployed to ${name}: undo that change, deploy it with \`windlass apply --stack ${name}\`, or restore the whole stack`;
}
