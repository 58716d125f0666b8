// `windlass job run` and `windlass job log`: run a job of the deployed revision, and read its output.
import { formatAge } from '../../../core/status/format-condition.ts';
import { identifyCaller } from '../../caller.ts';
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

export const run: Command = {
  path: ['job', 'run'],
  summary: 'run a job of the deployed revision now',
  details:
    'Prints the output of the job, and exits with 1 if it fails. Ctrl+C stops the job. With --server, the job needs `manual: true`, and goes on after Ctrl+C.',
  usage: 'STACK JOB',
  example: 'windlass job run shop reindex',
  arity: [2, 2],
  remote: true,
  async run({ io, json, env, args: [stack = '', job = ''], openServices, call }) {
    const { jobs } = await openServices('state');
    const result = await jobs.run(
      { stack, job },
      {
        ...call,
        trigger: identifyCaller(env),
        onItem: ({ stream, text }) => (json || stream === 'stderr' ? io.log(text) : io.print(text)),
      },
    );
    if (json) io.json(result);
    else io.log(`job ${job} of ${stack} succeeded in ${formatAge(result.endedAtMs - result.startedAtMs)}`);
    return EXIT.done;
  },
};

export const log: Command = {
  path: ['job', 'log'],
  summary: "print the output of a job's current or last run",
  usage: 'STACK JOB',
  example: 'windlass job log shop cleanup',
  arity: [2, 2],
  remote: true,
  async run({ io, json, args: [stack = '', job = ''], openServices }) {
    const result = await (await openServices('state')).jobs.log({ stack, job });
    if (json) io.json(result);
    else if (result.text === '') io.log(`job ${job} of ${stack} has printed nothing`);
    else io.print(result.text);
    return EXIT.done;
  },
};
