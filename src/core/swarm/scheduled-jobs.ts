// Recognises the services that a scheduler such as swarm-cronjob runs by scaling them up from zero.
import type { FieldChange } from '../diff/change.ts';
import type { DiffInput } from '../diff/context.ts';
import type { Desired } from '../state/desired.ts';
import { getMode, getReplicas } from './spec-fields.ts';

/** swarm-cronjob sets its label for a moment, while it resets a job that has several replicas. */
const SCHEDULER_FIELDS = /^deploy\.(?:replicas|max_concurrent|labels\.swarm\.cronjob\.scaledown)$/;

export const isSchedulerField = ({ path }: FieldChange): boolean => SCHEDULER_FIELDS.test(path);

/**
 * Whether the service's tasks are a scheduler's: it is declared with no replicas, and Swarm lets a task complete. Tasks
 * that an earlier revision asked for are Windlass's to remove.
 */
export function isScheduledJob(
  { desired, applied, isReverting }: Pick<DiffInput, 'desired' | 'applied' | 'isReverting'>,
  key: string,
): boolean {
  const findSpec = (state: Desired | undefined) => state?.swarm?.services.find((service) => service.key === key)?.spec;
  const spec = findSpec(desired);
  if (!spec || isReverting || getReplicas(spec) !== 0 || getReplicas(findSpec(applied?.desired) ?? spec) !== 0)
    return false;
  return getMode(spec) === 'replicated-job' || (spec.TaskTemplate.RestartPolicy?.Condition ?? 'any') !== 'any';
}
