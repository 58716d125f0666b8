// The hook action `job` runs a job that the stack or its app declares.
import type { JobSpec } from '../job.ts';
import type { ActionDefinition } from './definition.ts';

export type JobBody = { readonly kind: 'job'; readonly job: JobSpec };

export const JOB: ActionDefinition<JobBody> = {
  needs: 'nothing',
  isWait: false,
  changesData: true,
  mayMigrate: true,
  isRepeatable: false,
  build(declared, jobs) {
    const job = jobs.get(declared.job);
    if (!job) throw new Error(`job ${declared.job} not found`);
    return { kind: 'job', job };
  },
  describe: ({ job }) => `job ${job.name}`,
  listServices: () => [],
  needsRunning: ({ job }, service) => job.context === 'exec' && job.service === service,
  findProgram: ({ job }) => job,
};
