// Finds failed and overdue jobs. Their output may quote data, so no message has it.
import { clear, failing, listSubjects, toProblemKey } from '../../core/notify/problem.ts';
import { describeStack } from '../../core/notify/stack-findings.ts';
import { listJobStatuses } from '../../operations/jobs/job-schedule.ts';
import { toJobId } from '../../state/records/job.ts';
import type { Observation } from './observation.ts';

/** After a downtime, the controller gets this long to start the jobs that it missed. */
const OVERDUE_DELAY_MS = 60_000;

export function observeJobs({ scope: { deps }, problems, findings }: Observation): void {
  const declared = deps.store
    .allApplied()
    .flatMap(({ stack, jobs = [] }) => jobs.map(({ name }) => toJobId(stack, name)));
  for (const id of new Set([...declared, ...listSubjects(problems, 'job')])) {
    const [stack = '', name] = id.split('/');
    const status = listJobStatuses(deps, stack).find((job) => job.name === name);
    const key = toProblemKey('job', id);
    const describe = (summary: string, reason: string, message = '') => ({
      ...describeStack(stack, `job ${name} ${summary}`),
      topic: 'job',
      reason,
      message,
    });
    if (!status || status.pausedBy)
      findings.set(key, clear(describe(status ? 'is paused' : 'is no longer scheduled', 'ScheduleChanged')));
    else if (status.overdueSinceMs !== null) {
      const message = `the run of ${new Date(status.overdueSinceMs).toISOString()} has not started; run \`windlass get ${stack}\``;
      const content = describe('overdue', 'JobOverdue', message);
      findings.set(key, { ...failing({ ...content, level: 'error' }, OVERDUE_DELAY_MS), stage: 'overdue' });
    } else if (status.failing) {
      const content = describe(
        'failed',
        'JobFailed',
        `${status.failing.message}; run \`windlass job log ${stack} ${name}\``,
      );
      findings.set(key, { ...failing({ ...content, level: 'error' }), stage: 'failed' });
    } else if ((status.succeededAtMs ?? 0) >= (problems.get(key)?.sinceMs ?? 0))
      findings.set(key, clear(describe('succeeded', 'JobRecovered')));
    else if (!status.isDue && !status.running) findings.set(key, clear(describe('is not due', 'ScheduleChanged')));
  }
}
