// Names and finds the Swarm services that run hook jobs.
// They lack the stack's namespace label, so they are never taken for services of the stack.
import type { ObservedSwarm, SwarmService } from './objects.ts';

export const JOB_LABELS = {
  owner: 'dev.windlass.job',
  project: 'dev.windlass.job.project',
  /** Tells controllers on the same cluster apart. */
  home: 'dev.windlass.job.home',
} as const;

const MAX_NAME_LENGTH = 63;

/** Fits a job's container name to the rules for services. It keeps the digest at the end, which makes it unique. */
export function toJobServiceName(name: string): string {
  const suffix = name.slice(name.lastIndexOf('-'));
  const prefix = name.slice(0, -suffix.length).replaceAll('.', '-');
  return prefix.slice(0, MAX_NAME_LENGTH - suffix.length) + suffix;
}

export const listJobServices = (
  { services }: Pick<ObservedSwarm, 'services'>,
  project: string,
): readonly SwarmService[] => services.filter(({ Spec }) => Spec.Labels?.[JOB_LABELS.project] === project);
