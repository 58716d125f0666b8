// Recognises the services that a scheduler such as swarm-cronjob runs by scaling them up from zero.
import type { FieldChange } from '../diff/change.ts';
import type { DiffInput } from '../diff/context.ts';
import type { Desired } from '../state/desired.ts';
import { getMode, getReplicas } from './spec-fields.ts';

/**
 * The fields that a scheduler changes, which are no drift. swarm-cronjob sets the `scaledown` label for a moment, while
 * it resets a job that has several replicas.
 */
const SCHEDULER_FIELDS = /^deploy\.(?:replicas|max_concurrent|labels\.swarm\.cronjob\.scaledown)$/;

export const isSchedulerField = ({ path }: FieldChange): boolean => SCHEDULER_FIELDS.test(path);

/**
 * Whether an outside scheduler runs the service: it is declared with no replicas, and Swarm lets its tasks complete.
 * This is false if the deployed revision had replicas, because Windlass must then remove their tasks.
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
