// Tells the consequences of another stack's deploy from drift that the operator caused.

import type { Cause } from '../../core/diff/change.ts';
import { findExternalContainer } from '../../core/diff/namespaces.ts';
import { formatStackId, getNodeName } from '../../core/state/stack-id.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

const REJOIN_CAUSES: ReadonlySet<Cause> = new Set(['stranger-replaced', 'shared-mounts-changed', 'namespace-lost']);
const KNOCK_ON_CAUSES: ReadonlySet<Cause> = new Set(['parent-recreated', 'dependency-anew']);

/**
 * Whether the stack only has to rejoin containers that Windlass itself replaced or restarted. That completes the other
 * stack's deploy, so neither the `drift` setting nor the heal backoff may prevent it.
 */
export function followsOtherDeploy({ store }: Dependencies, { name, diff, index, resolved }: EvaluatedStack): boolean {
  const isStartedByDeploy = (containerName: string): boolean => {
    const container = findExternalContainer(index, containerName);
    if (!container || container.project === '' || container.project === resolved.desired.project) return false;
    const owner = formatStackId(container.project, getNodeName(name));
    if (store.attempt(owner)?.lastFault === null) return true;
    const startedAtMs = container.detail ? Date.parse(container.detail.startedAt) : container.createdAtMs;
    return startedAtMs <= (store.applied(owner)?.atMs ?? 0);
  };
  const isOwnService = (detail: string): boolean => resolved.desired.services.some((spec) => spec.name === detail);
  const causes = diff.changes.filter(
    ({ cause, detail }) => !KNOCK_ON_CAUSES.has(cause) && !(cause === 'namespace-lost' && isOwnService(detail)),
  );
  return (
    causes.length > 0 && causes.every(({ cause, detail }) => REJOIN_CAUSES.has(cause) && isStartedByDeploy(detail))
  );
}
