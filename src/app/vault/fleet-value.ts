// Checks what a secret that is set without a scope would reach. It goes to the fleet, and a stack's own value hides it.
import { ignoreFault } from '../../core/fault.ts';
import { renderApp, type SecretRef } from '../../core/render/app/render-app.ts';
import { renderHooks } from '../../core/render/hooks.ts';
import { buildStackVariables } from '../../core/render/plain-stack.ts';
import { listStoreReferences } from '../../core/self-backup/named-paths.ts';
import { PHASES } from '../../core/spec/kinds/hooks.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { formatNameList } from '../../core/spec/suggest.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { OperationContext } from '../../operations/context.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import type { Scope } from '../../ports/vault.ts';
import { listInventory } from '../../state/inventory.ts';
import { getScopeStack, requireVault } from './access.ts';

/** Lists the stacks that would keep another value than the fleet's. Throws UsageError if nothing would get the fleet's. */
export async function checkFleetValue(
  ctx: OperationContext,
  { key }: { readonly key: string },
): Promise<readonly string[]> {
  // A token that may not list an external vault can still set a secret.
  const listed = (await requireVault(ctx).list().catch(ignoreFault)) ?? [];
  const narrower = listed.flatMap((secret) => (secret.key === key && secret.scope !== 'fleet' ? secret.scope : []));
  if (narrower.length === 0) return [];
  const fleet = (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet;
  const deployed = listInventory(ctx.deps).map(({ stack }) => stack);
  const stacks = new Set([...deployed, ...(fleet?.stacks.keys() ?? []), ...(fleet?.broken.keys() ?? [])]);
  const keptScopes = new Map<string, Scope>();
  let isUsed = await isUsedBySettings(ctx, key);
  for (const secret of [...stacks].flatMap((stack) => listReferences(ctx, fleet, stack))) {
    if (secret.scheme !== 'vault' || secret.key !== key) continue;
    const scope = secret.scopes.find((candidate) => candidate === 'fleet' || narrower.includes(candidate));
    if (scope === 'fleet') isUsed = true;
    else if (scope !== undefined) keptScopes.set(getScopeStack(scope) ?? secret.stack, scope);
  }
  for (const stack of stacks) if (narrower.includes(`stack/${stack}`)) keptScopes.set(stack, `stack/${stack}`);
  const keeping = [...keptScopes.keys()].sort();
  if (isUsed || keeping.length === 0) return keeping;
  const flags = [...new Set(keptScopes.values())].sort().map((scope) => `--scope ${scope}`);
  throw new UsageError(
    `nothing was set: no stack uses the fleet's ${key}, and ${formatNameList(keeping)} would keep the current value\n  help     pass ${flags.join(' or ')} to replace that value, or --scope fleet to set the fleet's anyway`,
  );
}

async function isUsedBySettings({ deps }: OperationContext, key: string): Promise<boolean> {
  const references = listStoreReferences((await deps.installation?.readSettings())?.config ?? null);
  return references.includes(`ref+vault://${key}`) || references.includes(`ref+vault://fleet/${key}`);
}

/** Git is read too, because a stack that waits for the secret has never been resolved. */
function listReferences(
  { deps }: OperationContext,
  fleet: LoadedFleet | undefined,
  name: string,
): readonly SecretRef[] {
  const resolved = deps.state.stack.resolveMetadata.get(name)?.secrets ?? [];
  const stack = fleet?.stacks.get(name);
  if (!fleet || !stack) return resolved;
  const declared = stack.layout.kind === 'app' ? renderApp({ stack, fleet: fleet.stacks }) : buildStackVariables(stack);
  return [
    ...resolved,
    ...declared.secrets,
    ...PHASES.flatMap((phase) => renderHooks(stack, fleet.stacks, phase).secrets),
  ];
}
