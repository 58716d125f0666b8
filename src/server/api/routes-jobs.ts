// The routes of jobs. They take no arguments, so git alone decides what a token can run.
import { createMessage } from './messages.ts';
import { defineRoute, type Route } from './route.ts';

export const JOB_ROUTES: readonly Route[] = [
  defineRoute({
    id: 'runJob',
    method: 'POST',
    path: '/stacks/{id}/jobs/{job}/run',
    summary: 'Run a job that has `manual: true`, like `windlass job run`. It goes on if the client disconnects',
    action: (_body, { job = '' }) => `job ${job.slice(0, 100)}`,
    messages: ['output', 'note', 'result', 'error'],
    handle: ({ app, stack, params: { job = '' }, call, send }) =>
      app.jobs.run(
        { stack, job, isServed: true },
        { ...call, onItem: (line) => send?.(createMessage('output', line)) },
      ),
  }),
  defineRoute({
    id: 'getJobLog',
    method: 'GET',
    path: '/stacks/{id}/jobs/{job}/log',
    summary: "Get the output of a job's current or last run, like `windlass job log`",
    cost: 'inspect',
    handle: ({ app, stack, params: { job = '' } }) => app.jobs.log({ stack, job }),
  }),
];
