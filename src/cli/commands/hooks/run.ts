// `windlass hooks run` and `windlass stack test`: manually run a hook phase of a deployed stack.

import { oneLine } from '../../../core/escape-text.ts';
import type { HookPhase } from '../../../core/spec/kinds/hooks.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import type { Command, CommandContext } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { mentionSafeguards } from './mention-safeguards.ts';
import { parseHookPhase } from './parse-phase.ts';

async function runPhase(
  { io, json, openApp, call }: CommandContext,
  stack: string,
  phase: HookPhase,
  action?: string,
): Promise<number> {
  const app = await openApp();
  const record = await app.hooks.run({ stack, phase, action }, call);
  const hasSafeguards = await mentionSafeguards(io, app.hooks, { stack, phase });
  if (json) io.json(record);
  else if (record === null) io.log(`${stack} has no ${hasSafeguards ? 'other ' : ''}${phase} hooks`);
  else {
    for (const action of record.actions)
      io.print(
        `${action.name}: ${action.result} in ${formatAge(action.durationMs)}${action.message ? `: ${oneLine(action.message)}` : ''}`,
      );
    for (const change of record.changed ?? []) io.log(`${phase} of ${stack}: ${oneLine(change)}`);
    io.log(`${phase} of ${stack}: ${record.outcome}${record.message === '' ? '' : ` (${oneLine(record.message)})`}`);
  }
  return EXIT.done;
}

export const run: Command = {
  path: ['hooks', 'run'],
  summary: 'run a hook phase of a deployed stack now',
  details:
    'Uses the hooks of the deployed revision. ACTION selects one action by its number. The run is recorded in `windlass history`.',
  usage: 'STACK PHASE [ACTION]',
  example: 'windlass hooks run sso post_update',
  arity: [2, 3],
  drains: true,
  async run(context) {
    const [stack = '', phaseName = '', action] = context.args;
    return runPhase(context, stack, parseHookPhase(phaseName), action);
  },
};

export const test: Command = {
  path: ['stack', 'test'],
  summary: 'run the `test` hooks of a stack',
  details: 'Exits with 1 if a hook fails.',
  usage: 'STACK',
  example: 'windlass stack test shop',
  arity: [1, 1],
  drains: true,
  run: (context) => runPhase(context, context.args[0] ?? '', 'test'),
};
