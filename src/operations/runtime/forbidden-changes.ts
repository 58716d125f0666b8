// Finds the changes that Windlass refuses to make, because they would harm data or another project.
import { CAUSES, type Cause } from '../../core/diff/change.ts';
import { Fault, type FaultCode } from '../../core/fault.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

const REFUSALS: Partial<Record<Cause, FaultCode>> = {
  'foreign-project': 'PROJECT_CONFLICT',
  'volume-changed': 'VOLUME_CHANGED',
  'network-unlabelled': 'NETWORK_CONFLICT',
  'foreign-service': 'NAME_TAKEN',
  'network-immutable': 'NETWORK_IN_USE',
  'engine-too-old': 'ENGINE_TOO_OLD',
  'network-in-use': 'NETWORK_IN_USE',
};

/**
 * Returns the error for the first change that Windlass refuses to make. Callers check this before they change anything.
 */
export function findForbiddenChange(evaluated: EvaluatedStack): Fault | null {
  for (const change of evaluated.diff.changes) {
    if (change.repair !== 'refuse') continue;
    const detail = change.detail ? `: ${change.detail}` : '';
    return new Fault(REFUSALS[change.cause] ?? 'ENGINE_REFUSED', `${change.name}: ${CAUSES[change.cause]}${detail}`, {
      data: { stack: evaluated.name, name: change.name },
    });
  }
  return null;
}
