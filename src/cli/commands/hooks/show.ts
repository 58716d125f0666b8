// `windlass hooks show|graph`: show a stack's hooks at the latest commit, without using the engine or the vault.

import { type PhaseActions, showSecretRefs } from '../../../app/hooks/sequences.ts';
import { ACTION_KINDS } from '../../../core/hook/action.ts';
import { compileHookChart } from '../../../core/hook/compile.ts';
import { renderMermaid } from '../../../core/hook/mermaid.ts';
import { type HookPhase, PHASES } from '../../../core/hook/phase.ts';
import { renderHooks } from '../../../core/render/hooks.ts';
import type { Diagnostic } from '../../../core/spec/diagnostic.ts';
import { unknownStackFault } from '../../../core/spec/unknown-stack.ts';
import type { Command, CommandContext } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { formatDiagnostic } from '../../views/diagnostic.ts';
import { formatSequences } from '../../views/hooks.ts';
import { parseHookPhase } from './parse-phase.ts';

export const show: Command = {
  path: ['hooks', 'show'],
  summary: 'show the actions in each hook phase of a stack',
  details: "Lists the app's and the stack's actions together, in execution order.",
  usage: 'STACK [PHASE]',
  example: 'windlass hooks show sso post_update',
  arity: [1, 2],
  async run(context) {
    const { io, json, args } = context;
    const [name = '', phase] = args;
    const loaded = await loadSequences(context, name, phase === undefined ? PHASES : [parseHookPhase(phase)]);
    if ('diagnostics' in loaded) return reportDiagnostics(context, loaded.diagnostics);
    const sequences = loaded.filter((sequence) => sequence.actions.length > 0);
    if (json) io.json(showSecretRefs(sequences));
    else if (sequences.length > 0) io.print(formatSequences(io, sequences));
    else io.log(`${name} has no ${phase === undefined ? '' : `${phase} `}hooks`);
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
  async run(context) {
    const { io, json, args } = context;
    const [stack = '', phase = ''] = args;
    const loaded = await loadSequences(context, stack, [parseHookPhase(phase)]);
    if ('diagnostics' in loaded) return reportDiagnostics(context, loaded.diagnostics);
    const [sequence] = loaded;
    if (sequence === undefined || sequence.actions.length === 0) {
      if (json) io.json(null);
      io.log(`${stack} has no ${phase} hooks`);
      return EXIT.done;
    }
    const chart = compileHookChart({
      stack,
      phase: sequence.phase,
      actions: showSecretRefs(sequence.actions),
      actors: ACTION_KINDS,
    });
    if (json) io.json(chart);
    else io.print(renderMermaid(chart).trimEnd());
    return EXIT.done;
  },
};

async function loadSequences(
  { openApp }: CommandContext,
  name: string,
  phases: readonly HookPhase[],
): Promise<readonly PhaseActions[] | { readonly diagnostics: readonly Diagnostic[] }> {
  const { fleet, revision } = await (await openApp('state')).fleet();
  const stack = fleet.stacks.get(name);
  if (!stack) {
    const diagnostics = fleet.broken.get(name);
    if (diagnostics) return { diagnostics };
    throw unknownStackFault(name, fleet, revision);
  }
  const errors: Diagnostic[] = [];
  const sequences = phases.map((phase) => {
    const { actions, diagnostics } = renderHooks(stack, fleet.stacks, phase);
    errors.push(...diagnostics);
    return { phase, actions };
  });
  return errors.length > 0 ? { diagnostics: errors } : sequences;
}

function reportDiagnostics({ io }: CommandContext, diagnostics: readonly Diagnostic[]): number {
  for (const diagnostic of diagnostics) io.log(formatDiagnostic(io.stderrPainter, diagnostic));
  return EXIT.usage;
}
