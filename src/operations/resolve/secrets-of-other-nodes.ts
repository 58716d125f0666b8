// A stack's vault scope includes its node, so its secrets do not follow a change of `node`. Only the operator knows whether a
// stack of the same name on another node was this one, so its secrets are neither used nor silently replaced.
import { Fault } from '../../core/fault.ts';
import type { SecretRef } from '../../core/render/app/render-app.ts';
import { withPublishFlag } from '../../core/request/publish-flag.ts';
import { formatStackAddress } from '../../core/state/stack-address.ts';
import { formatStackId, getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import type { Vault } from '../../ports/vault.ts';
import { isInInventory } from '../../state/inventory.ts';
import { listDeployedStacks } from '../source/stack-names.ts';
import type { Resolution } from './resolution.ts';

/** Throws VAULT_SECRET_MISSING before the first deploy of a stack whose secrets are still in the scope of its former node. */
export async function checkSecretsOfOtherNodes(resolution: Resolution, secrets: readonly SecretRef[]): Promise<void> {
  const { deps, snapshot, secretUse } = resolution;
  const { vault } = deps;
  // A restore brings its own secrets.
  if (!vault || secretUse === 'closed' || snapshot.origin === 'archive') return;
  for (const owner of new Set(secrets.map(({ stack }) => stack))) {
    const own = secrets.filter(({ stack, scopes }) => stack === owner && scopes[0] === `stack/${owner}`);
    if (own.length === 0) continue;
    await warnAboutOtherCopies(resolution, vault, owner, own);
    if (isInInventory(deps, owner)) continue;
    for (const former of listFormerIds(resolution, owner))
      await checkFormerScope(resolution, vault, owner, former, own);
  }
}

/**
 * Lists the IDs that the stack may have had before: its name on other nodes, unless git or a request keeps a stack
 * there.
 */
function listFormerIds({ deps, snapshot: { fleet } }: Resolution, id: string): string[] {
  const name = getProjectName(id);
  const deployed = listDeployedStacks(deps).filter((stack) => getProjectName(stack.name) === name);
  const configured = Object.keys(deps.settings.nodes).map((node) => formatStackId(name, node));
  return [...new Set([...configured, ...deployed.map((stack) => stack.name)])].filter(
    (other) =>
      !fleet.stacks.has(other) &&
      !fleet.broken.has(other) &&
      !deployed.some((stack) => stack.name === other && stack.isFromArchive),
  );
}

async function checkFormerScope(
  resolution: Resolution,
  vault: Vault,
  id: string,
  former: string,
  secrets: readonly SecretRef[],
): Promise<void> {
  const [from, to] = [former, id].map((stack) => `stack/${formatStackAddress(stack)}`);
  const command = `windlass vault copy --from ${from} --to ${to}`;
  const missing = new Set<string>();
  for (const { key } of secrets) {
    const formerValue = await vault.find(key, [`stack/${former}`]);
    if (formerValue === null) continue;
    const value = await vault.find(key, [`stack/${id}`]);
    if (value === null) missing.add(key);
    else if (value !== formerValue)
      resolution.warn({
        code: 'SECRET_DIFFERS',
        summary: `the secret ${key} of ${to} differs from that of ${from}`,
        help: `if the stack has moved from there, run \`${command} --overwrite\``,
      });
  }
  // This check comes before the one for data, so it must name the move as well.
  const move = `windlass request move ${formatStackAddress(former)} --node ${getNodeName(id)} --reason "new node"`;
  const help = isInInventory(resolution.deps, former)
    ? `to move the stack with its data and secrets, run \`${withPublishFlag(resolution.deps, move)}\`; to copy only the secrets`
    : 'if the stack has moved';
  if (missing.size > 0)
    throw new Fault(
      'VAULT_SECRET_MISSING',
      `the vault has ${[...missing].join(', ')} in ${from}, but not in ${to}; ${help}, run \`${command}\`; otherwise set its own values, or remove those of ${from}`,
      { data: { keys: [...missing], formerStack: former } },
    );
}

/**
 * Warns if the same stack on another node has its own value of a secret, and this one has none. On a node that was
 * added later, the stack would otherwise use the group's or the fleet's value unnoticed.
 */
async function warnAboutOtherCopies(
  resolution: Resolution,
  vault: Vault,
  id: string,
  secrets: readonly SecretRef[],
): Promise<void> {
  const others = (resolution.snapshot.fleet.copies?.get(id) ?? []).filter((other) => other !== id);
  const scopes = others.map((other) => `stack/${other}` as const);
  for (const { key, policy } of others.length === 0 ? [] : secrets)
    if (
      policy === null &&
      (await vault.mark(key, [`stack/${id}`])) === null &&
      (await vault.mark(key, scopes)) !== null
    )
      resolution.warn({
        code: 'SECRET_DIFFERS',
        summary: `another copy of the stack has its own value of the secret ${key}, but ${id} has none`,
        help: `to set it for all copies, run \`windlass vault set ${key} --scope stack/${getProjectName(id)}\``,
      });
}
