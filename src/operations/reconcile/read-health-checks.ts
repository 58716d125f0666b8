// Reads what the health checks of a deployed stack printed, in a process that may not know its secrets yet.
import type { ObservedContainer } from '../../core/state/observed.ts';
import type { OperationContext } from '../context.ts';
import { hideDeployedSecrets } from '../resolve/deployed-secrets.ts';
import { formatHealthCheck } from '../runtime/health-check-output.ts';

const WITHHELD = "not shown, because the stack's secrets cannot be read to redact it";

/** Returns the output of each unhealthy container by its ID. It reads the stack's secrets only if there is one. */
export async function readHealthChecks(
  ctx: OperationContext,
  stack: string,
  containers: readonly ObservedContainer[],
): Promise<ReadonlyMap<string, string>> {
  const failing = containers.filter(({ health, detail }) => health === 'unhealthy' && detail?.healthCheck);
  if (failing.length === 0) return new Map();
  const failure = await hideDeployedSecrets(ctx.forStack(stack), stack, { includesLiterals: true });
  return new Map(
    failing.map((container) => [container.id, (!failure && formatHealthCheck(ctx.deps, container)) || WITHHELD]),
  );
}
