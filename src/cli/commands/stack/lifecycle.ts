// `windlass stack start|stop|restart|scale`: manual operations that the controller does not treat as drift.

import type { RunStateResult } from '../../../app/stacks/lifecycle.ts';
import { plural } from '../../../core/plural.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { Command, CommandContext } from '../../command.ts';

const WITHOUT_DATA = {
  'without-data': { type: 'boolean', help: 'let Swarm delete the anonymous volumes of the tasks that end' },
} as const;

function printRunState({ io, json }: Pick<CommandContext, 'io' | 'json'>, result: RunStateResult): number {
  const { containers, unhooked: skippedHooksReason } = result;
  if (json) io.json(result);
  else for (const name of containers) io.print(name);
  if (skippedHooksReason !== undefined)
    io.log(
      `${io.stderrPainter.paint('yellow', 'warning')}: not all post_start and pre_stop hooks have completed: ${skippedHooksReason}`,
    );
  io.log(summarizeRunState(result));
  return 0;
}

function summarizeRunState({ stack, act, containers, replaced, isRecreated }: RunStateResult): string {
  if (replaced) {
    const version = `${replaced.commit.slice(0, 12)} instead of the release that was rolled back`;
    if (replaced.isDeployed) return `started ${stack} at ${version}`;
    return `the controller deploys ${version}; run \`windlass wait ${stack}\` for the result`;
  }
  if (containers.length === 0) return 'nothing to do';
  if (isRecreated) return `recreated ${plural(containers.length, 'container')}`;
  return `${act === 'stop' ? 'stopped' : `${act}ed`} ${plural(containers.length, 'container')}`;
}

const defineLifecycleCommand = (action: 'start' | 'stop', summary: string): Command => ({
  path: ['stack', action],
  summary,
  usage: 'STACK',
  example: `windlass stack ${action} shop`,
  arity: [1, 1],
  drains: true,
  ...(action === 'start' ? {} : { flags: WITHOUT_DATA }),
  async run({ io, json, flags, args: [stack = ''], openApp, call }) {
    const input = { stack, action, withoutData: flags['without-data'] === true };
    return printRunState({ io, json }, await (await openApp('state')).stacks.changeRunState(input, call));
  },
});

export const stop = defineLifecycleCommand('stop', 'stop a stack until `windlass stack start`');
export const start = defineLifecycleCommand('start', 'start a stopped stack');

export const restart: Command = {
  path: ['stack', 'restart'],
  summary: "restart a stack's running containers one at a time",
  details: 'With SERVICE, restarts only that service, even if it has crashed.',
  usage: 'STACK [SERVICE]',
  example: 'windlass stack restart shop web',
  arity: [1, 2],
  drains: true,
  remote: true,
  flags: {
    recreate: { type: 'boolean', help: 'replace the containers, keeping their version, image, values and volumes' },
    'without-data': { type: 'boolean', help: 'accept the loss of data that only a replaced container or task has' },
  },
  localFlags: ['without-data'],
  async run({ io, json, flags, args: [stack = '', service], openServices, call }) {
    const input = { stack, service, recreate: flags['recreate'] === true, withoutData: flags['without-data'] === true };
    return printRunState({ io, json }, await (await openServices('state')).stacks.restart(input, call));
  },
};

const MAX_REPLICAS = 1_000;

export const scale: Command = {
  path: ['stack', 'scale'],
  summary: 'scale the services of a suspended stack',
  details: '`windlass resume` restores the declared replica counts.',
  usage: 'STACK SERVICE=N…',
  example: 'windlass stack scale shop web=3',
  arity: [2, 100],
  drains: true,
  flags: WITHOUT_DATA,
  async run({ io, json, flags, args, openApp, call }) {
    const [stack = '', ...pairs] = args;
    const replicas = new Map<string, number>();
    for (const pair of pairs) {
      const [, service, count] = /^([^=]+)=(\d{1,4})$/.exec(pair) ?? [];
      if (service === undefined || count === undefined || Number(count) > MAX_REPLICAS)
        throw new UsageError(`expected SERVICE=N with N at most ${MAX_REPLICAS}, such as web=3, not ${pair}`);
      replicas.set(service, Number(count));
    }
    const app = await openApp('state');
    const result = await app.stacks.scale(
      { stack, replicas: Object.fromEntries(replicas), withoutData: flags['without-data'] === true },
      call,
    );
    if (json) io.json(result);
    else for (const change of result.scaled) io.print(`${change.service}: ${change.before} → ${change.after}`);
    return 0;
  },
};
