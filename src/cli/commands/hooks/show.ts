// `windlass hooks show|graph`: show a stack's hooks at the latest commit, without using the engine or the vault.

import { renderMermaid } from '../../../core/hook/mermaid.ts';
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { formatSequences } from '../../views/hooks.ts';
import { mentionSafeguards } from './mention-safeguards.ts';
import { parseHookPhase } from './parse-phase.ts';

export const show: Command = {
  path: ['hooks', 'show'],
  summary: 'show the actions in each hook phase of a stack',
  details: "Lists the app's and the stack's actions together, in execution order.",
  usage: 'STACK [PHASE]',
  example: 'windlass hooks show sso post_update',
  arity: [1, 2],
  remote: true,
  async run({ io, json, args: [stack = '', phaseName], openServices }) {
    const phase = phaseName === undefined ? undefined : parseHookPhase(phaseName);
    const sequences = await (await openServices('state')).hooks.show({ stack, phase });
    if (json) io.json(sequences);
    else if (sequences.length > 0) io.print(formatSequences(io, sequences));
    else io.log(`${stack} has no ${phase === undefined ? '' : `${phase} `}hooks`);
    return EXIT.done;
  },
};

export const graph: Command = {
  path: ['hooks', 'graph'],
  summary: 'print a hook phase as a Mermaid state diagram',
  details: 'With -o json, prints the state machine definition instead.',
  usage: 'STACK PHASE',
  example: 'windlass hooks graph sso post_update > post_update.mmd',
  arity: [2, 2],
  remote: true,
  async run({ io, json, args: [stack = '', phaseName = ''], openServices }) {
    const phase = parseHookPhase(phaseName);
    const { hooks } = await openServices('state');
    const chart = await hooks.graph({ stack, phase });
    if (json) io.json(chart);
    else if (chart) io.print(renderMermaid(chart).trimEnd());
    const hasSafeguards = await mentionSafeguards(io, hooks, { stack, phase });
    if (!chart) io.log(`${stack} has no ${hasSafeguards ? 'other ' : ''}${phase} hooks`);
    return EXIT.done;
  },
};
