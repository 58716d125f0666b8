// Remembers which variables were unset for the containers that a stack runs. The applied record alone cannot tell,
// because giving a variable an empty value or default changes no container, and so causes no deploy.
import { formatUnsetNames } from '../../core/state/desired.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

/** Whether containers have this desired state. Those of a failed deploy count, because the variable may be the cause. */
function isDeployed({ store }: Dependencies, stack: string, digest: string): boolean {
  const attempt = store.attempt(stack);
  return store.applied(stack)?.desired.digest === digest || (attempt?.digest === digest && Boolean(attempt.touched));
}

export function listUnsetVariables(deps: Dependencies, stack: string): readonly string[] {
  const record = deps.state.stack.unsetVariables.get(stack);
  // The names that an older version has stored may be parts of passwords.
  if (!record) return [];
  return isDeployed(deps, stack, record.digest) ? record.names : (deps.store.applied(stack)?.desired.unset ?? []);
}

/** Publishes one event when a variable is first deployed without a value. */
export function trackUnsetVariables(deps: Dependencies, { name: stack, resolved, snapshot }: EvaluatedStack): void {
  const { digest, unset: names = [] } = resolved.desired;
  const known = deps.state.stack.unsetVariables.get(stack);
  if (!known && names.length === 0 && !deps.store.applied(stack)?.desired.unset) return;
  if (!isDeployed(deps, stack, digest) || (known?.digest === digest && known.names.join() === names.join())) return;
  deps.state.stack.unsetVariables.put(stack, { digest, names });
  if (deps.isCopy || names.every((name) => known?.names.includes(name))) return;
  const message = formatUnsetNames(names);
  publishEvent(deps, { stack, level: 'warning', reason: 'VariableUnset', message, revision: snapshot.revision.commit });
}
