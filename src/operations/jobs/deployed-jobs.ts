// What a deploy records about the jobs that run outside hooks, so that their status needs no git.
import { digestParts } from '../../core/render/content-digests.ts';
import { withJobsAsTest } from '../../core/render/hooks.ts';
import { isStandalone } from '../../core/spec/kinds/job.ts';
import type { Applied, AppliedJob } from '../../core/state/applied.ts';
import { isSameSchedule } from '../../core/status/schedule.ts';
import { computeHooksDigest, digestPhase } from '../hooks/hooks-digest.ts';
import { listContainerJobs, type ResolvedStack } from '../mounted-files/stack-mounts.ts';

export function describeDeployedJobs(
  subject: ResolvedStack,
  before: Applied | null,
  nowMs: number,
): Pick<Applied, 'jobs' | 'jobInputs'> {
  const jobs = Object.entries(subject.stack.jobs)
    .filter(([, job]) => isStandalone(job))
    .map(([name, { manual = false, schedule }]): AppliedJob => {
      const kept = before?.jobs?.find((job) => job.name === name && isSameSchedule(job.schedule ?? '', schedule ?? ''));
      return { name, manual, ...(schedule && { schedule }), sinceMs: kept?.sinceMs ?? nowMs };
    });
  const jobInputs = digestJobInputs(subject);
  return { ...(jobs.length > 0 && { jobs }), ...(jobInputs && { jobInputs }) };
}

/** Hashes all that a deploy records about jobs. The digest may also cover files that no job reads. */
export const digestDeployedJobs = (subject: ResolvedStack): string =>
  digestParts(computeHooksDigest(subject.stack), digestJobInputs(subject) ?? '');

/**
 * Returns a digest of the inputs of the jobs that run outside hooks, so that a changed script causes a deploy. A hook's
 * job needs none, because it gets its script with the deploy that runs it.
 */
export function digestJobInputs(subject: ResolvedStack): string | null {
  const { stack } = subject;
  const isUnhooked = (name: string): boolean =>
    stack.layout.kind === 'compose' && !listContainerJobs(subject).some((job) => job.name === name);
  const names = Object.entries(stack.jobs).flatMap(([name, job]) =>
    isStandalone(job) || ((job.context ?? 'container') === 'container' && isUnhooked(name)) ? name : [],
  );
  return names.length === 0 ? null : digestPhase({ ...subject, stack: withJobsAsTest(stack, names) }, 'test');
}
