// Registers a deployed stack's secrets for redaction, for work that shows or stores its output without planning it.
import { Fault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import { findInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { renderDeclaration } from './declaration.ts';
import { InvalidStack } from './invalid-stack.ts';
import { hasSecretFiles, hideKeptSecrets } from './kept-secrets.ts';
import { hideSecrets } from './secrets.ts';

export interface HideOptions {
  /** Also hides the passwords that are written in git, which may cost a call of Compose. */
  readonly includesLiterals?: boolean;
}

/**
 * Hides every value that can be read, because logs are needed most when a stack is broken. Returns the reason why the
 * containers may hold a secret that is not hidden, or null.
 */
export async function hideDeployedSecrets(
  ctx: OperationContext,
  name: string,
  options: HideOptions = {},
): Promise<Fault | null> {
  const isKept = await hideKeptSecrets(ctx.deps, name);
  const desired = findInInventory(ctx.deps, name)?.desired;
  if (!desired) return null;
  // Read the last resolved state first, because resolving the deployed revision below replaces that record.
  const attempted = ctx.deps.store.resolved(name) ?? desired;
  // If the secret values of the last deploy were not stored, the current values match those in the containers only if
  // no secret or host file has changed since.
  const mustBeUnchanged = !isKept && options.includesLiterals === true && ctx.deps.store.applied(name) !== null;
  const failure = await hideRevision(ctx, name, desired, desired.revision, { ...options, mustBeUnchanged });
  // A failed deploy leaves containers of its own revision, and Swarm keeps the logs of its tasks.
  const attempt = ctx.deps.store.attempt(name);
  if (!attempt || attempt.revision === desired.revision) return failure;
  const attemptFailure = await hideRevision(ctx, name, attempted, attempt.revision, options);
  return failure ?? (attempt.touched ? attemptFailure : null);
}

async function hideRevision(
  { deps, reader, resolver }: OperationContext,
  name: string,
  desired: Desired,
  revision: string,
  { includesLiterals, mustBeUnchanged }: HideOptions & { readonly mustBeUnchanged?: boolean },
): Promise<Fault | null> {
  const usesFiles = hasSecretFiles(desired);
  let failure: Fault | null = null;
  const lastUsed = deps.state.stack.resolveMetadata.get(name)?.secrets ?? [];
  let areRefsPending = lastUsed.length > 0;
  try {
    const snapshot = await reader.read(revision);
    const stack = snapshot.fleet.stacks.get(name);
    if (!stack) throw new Fault('COMPOSE_INVALID', `stack ${name} is invalid in commit ${revision.slice(0, 12)}`);
    // References in env files are not a part of the declaration.
    const inStores = lastUsed.filter(({ scheme }) => scheme === 'store');
    const refs = [...renderDeclaration(stack, snapshot).secrets, ...inStores];
    failure = await hideSecrets(deps, snapshot.listing, refs);
    areRefsPending = false;
    if (!includesLiterals && !usesFiles) return failure;
    const isCompared = mustBeUnchanged && (usesFiles || refs.length > 0);
    // The content of a Swarm secret is read only together with the secret references.
    const closed = !(desired.swarm || isCompared) || failure !== null;
    const resolved = await resolver.resolve(stack, snapshot, undefined, { closed });
    await resolved.modelText();
    if (isCompared && resolved.desired.digest !== desired.digest)
      failure ??= new Fault(
        'SECRET_MISSING',
        'a secret or host file has changed since the last deploy, and the earlier values were not kept; the next deploy ends this',
      );
  } catch (error) {
    if (!(error instanceof InvalidStack || error instanceof Fault)) throw error;
    if (areRefsPending || usesFiles)
      failure ??= error instanceof Fault ? error : new Fault('COMPOSE_INVALID', error.message);
  }
  return failure;
}
