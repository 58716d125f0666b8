// `windlass apply`: shows the plan, asks for confirmation and deploys. A stale saved plan is rejected.

import { readFile, stat } from 'node:fs/promises';
import type { SavedPlan } from '../../../app/deployments/saved-plan.ts';
import { getErrorMessage } from '../../../core/fault.ts';
import { parseJson } from '../../../core/json.ts';
import { plural } from '../../../core/plural.ts';
import { STACK_ADDRESS } from '../../../core/state/stack-address.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { identifyCaller } from '../../caller.ts';
import { type Command, listFlag, textFlag } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT, getApplyExitCode, getPlanExitCode, toExitCode } from '../../exit-codes.ts';
import { createProgressObserver, VERBOSE_FLAG } from '../../progress.ts';
import { formatFault } from '../../views/fault.ts';
import { formatPlan, formatPostponedHandover, formatRemoved } from '../../views/plan.ts';

const MAX_PLAN_BYTES = 1024 * 1024;

export const command: Command = {
  path: ['apply'],
  summary: 'deploy the latest commit or a saved plan',
  usage: '[STACK… | PLAN-FILE]',
  example: 'windlass apply --yes --source https://git.example.org/fleet.git',
  arity: [0, Number.POSITIVE_INFINITY],
  outputs: ['json', 'ndjson'],
  drains: true,
  flags: {
    stack: { type: 'string', value: 'NAME', multiple: true, help: 'deploy only this stack; may be repeated' },
    node: { type: 'string', value: 'NAME', help: 'deploy and prune only the stacks of this node' },
    yes: { type: 'boolean', short: 'y', help: 'skip the confirmation prompt' },
    'without-data': {
      type: 'boolean',
      help: 'deploy new stacks without waiting for their approved restore, and named ones although they leave data behind',
    },
    'accept-loss': {
      type: 'boolean',
      help: 'deploy the named stacks although they lose the values, settings or files that the plan lists',
    },
    'skip-rehearsal': {
      type: 'boolean',
      help: 'deploy the waiting commit of the named stacks without its rehearsal; the backup is still taken',
    },
    'no-prune': { type: 'boolean', help: 'do not uninstall stacks that were removed from git' },
    verbose: VERBOSE_FLAG,
  },
  isFileArgument: async (arg) => (await readPlan(arg).catch(() => null)) !== null,
  async run({ io, json, flags, args, openApp, stop, call, env }) {
    const targets = await parseTargets(args, listFlag(flags, 'stack'));
    const node = textFlag(flags, 'node');
    if (targets.saved && node !== undefined)
      throw new UsageError('cannot select a node when applying a saved plan; pass --node to `windlass plan` instead');
    const acceptsLoss = flags['accept-loss'] === true;
    if (acceptsLoss && targets.stacks.length === 0)
      throw new UsageError(
        '--accept-loss applies only to named stacks\n  help     run `windlass apply STACK --accept-loss`',
      );
    const skipRehearsal = flags['skip-rehearsal'] === true;
    if (skipRehearsal && targets.stacks.length === 0)
      throw new UsageError(
        '--skip-rehearsal applies only to named stacks\n  help     run `windlass apply STACK --skip-rehearsal`',
      );
    const format = { showsDigest: flags['verbose'] === true };
    const app = await openApp();
    const { result, details } = await app.deployments.apply(
      {
        ...targets,
        node,
        acceptsLoss,
        skipRehearsal,
        withoutData: flags['without-data'] === true,
        prune: !flags['no-prune'],
      },
      {
        ...call,
        user: identifyCaller(env),
        progress: await createProgressObserver(io, flags),
        // With -o, stdout is reserved for JSON, so the plan goes to stderr.
        onPreview: (plan) =>
          flags['output'] ? io.log(formatPlan(io.stderrPainter, plan, format)) : io.print(formatPlan(io, plan, format)),
        confirm: () =>
          requireConfirmation({ io, flags, stop }, 'Apply this plan?', 'review the plan above, then pass --yes'),
      },
    );
    const { view, summary } = details;
    if (result === null) return getPlanExitCode(view);
    if (json) io.json(result);
    if (summary === null) return getApplyExitCode(view);
    const { deployed, dropped, failed, cancelled, notStarted, notUninstalled } = summary;
    for (const [stack, fault] of failed) io.log(formatFault(io.stderrPainter, fault, { stack }));
    for (const run of result.removed) io.log(formatRemoved(run));
    for (const handover of summary.postponed) io.log(formatPostponedHandover(handover));
    io.log(
      [
        `${deployed} deployed`,
        ...(dropped > 0 ? [`${plural(dropped, 'update')} dropped`] : []),
        ...(result.removed.length > 0 ? [`${result.removed.length} uninstalled`] : []),
        ...(failed.size > 0 ? [`${failed.size} failed`] : []),
        ...(view.unknown.length > 0 ? [`${view.unknown.length} unknown`] : []),
        ...(cancelled > 0 ? [`${cancelled} cancelled`] : []),
        ...(notStarted > 0 ? [`${plural(notStarted, 'stack')} not started`] : []),
        ...(notUninstalled > 0 ? [`${plural(notUninstalled, 'stack')} not uninstalled`] : []),
      ].join(', '),
    );
    const [first] = failed;
    if (first) return toExitCode(first[1]);
    if (cancelled + notStarted + notUninstalled > 0) return EXIT.failed;
    return getApplyExitCode(view);
  },
};

/**
 * Treats an argument as a plan file if it holds a saved plan or looks like a path. An unrelated file or directory never
 * shadows a stack of the same name.
 */
async function parseTargets(
  args: readonly string[],
  stackFlags: readonly string[],
): Promise<{ readonly saved: SavedPlan | null; readonly stacks: readonly string[] }> {
  for (const arg of args) {
    const saved = await readPlan(arg).catch((error: unknown) => {
      if (STACK_ADDRESS.test(arg)) return null;
      throw error;
    });
    if (saved === null) continue;
    if (args.length + stackFlags.length > 1)
      throw new UsageError(
        `cannot select stacks when applying the saved plan ${arg}; omit --stack and the other arguments`,
      );
    return { saved, stacks: [] };
  }
  return { saved: null, stacks: [...new Set([...args, ...stackFlags])] };
}

async function readPlan(file: string): Promise<SavedPlan> {
  let text: string;
  try {
    if ((await stat(file)).size > MAX_PLAN_BYTES) throw new UsageError(`${file} is too large for a plan`);
    text = await readFile(file, 'utf8');
  } catch (error) {
    if (error instanceof UsageError) throw error;
    throw new UsageError(
      `cannot read the plan ${file}: ${getErrorMessage(error)}\n  help     create it with \`windlass plan --out ${file}\`, or pass a stack name to apply one stack`,
    );
  }
  const plan = parseJson(text) as SavedPlan | null | undefined;
  if (
    plan?.windlass === 'plan' &&
    plan.version === 1 &&
    typeof plan.digest === 'string' &&
    typeof plan.prune === 'string' &&
    typeof plan.revision === 'string' &&
    (plan.node === undefined || typeof plan.node === 'string') &&
    Array.isArray(plan.stacks)
  )
    return plan;

  throw new UsageError(`${file} is not a plan saved by \`windlass plan --out\``);
}
