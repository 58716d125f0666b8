// `windlass apply`: shows the plan, asks for confirmation and deploys. A stale saved plan is rejected.
import { readFile, stat } from 'node:fs/promises';
import { hasChanges } from '../../../app/deployments/plan-changes.ts';
import { skippedStacksToJson } from '../../../app/deployments/plan-result.ts';
import type { SavedPlan } from '../../../app/deployments/saved-plan.ts';
import type { Fault } from '../../../core/fault.ts';
import { plural } from '../../../core/plural.ts';
import { type Command, listFlag, textFlag, UsageError } from '../../command.ts';
import { EXIT, getApplyExitCode, getPlanExitCode, toExitCode } from '../../exit-codes.ts';
import { createProgressObserver, VERBOSE_FLAG } from '../../progress.ts';
import { formatFault } from '../../views/fault.ts';
import { formatPlan, formatPostponedHandover, formatRemoved } from '../../views/plan.ts';
import { oneLine } from '../../views/table.ts';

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
    yes: { type: 'boolean', short: 'y', help: 'skip the confirmation prompt' },
    'without-data': {
      type: 'boolean',
      help: 'deploy new stacks without waiting for their approved restore',
    },
    'no-prune': { type: 'boolean', help: 'do not uninstall stacks that were removed from git' },
    verbose: VERBOSE_FLAG,
  },
  async run({ io, json, flags, args, openApp, stop, forceStop }) {
    const { saved, stacks } = await parseTargets(args, listFlag(flags, 'stack'));
    const app = await openApp();
    const ndjson = textFlag(flags, 'output') === 'ndjson';
    const withoutData = flags['without-data'] === true;
    const planOptions = { withoutData, prune: !flags['no-prune'] };
    const planned = saved ? await app.revalidatePlan(saved, planOptions) : await app.plan(stacks, planOptions);
    const view = flags['no-prune'] ? { ...planned, gone: { ...planned.prunePlan, removable: [] } } : planned;
    // With JSON output, stdout is reserved for the result, so the plan goes to stderr.
    if (json || ndjson) io.log(formatPlan(io.stderrPainter, view));
    else io.print(formatPlan(io, view));
    if (view.rejection) return getPlanExitCode(view);
    if (hasChanges(view) && !flags['yes']) {
      if (!io.interactive)
        throw new UsageError(
          'cannot ask for confirmation: not running in a terminal\n  help     review the plan above, then pass --yes',
        );
      if (!(await io.confirm('Apply this plan?', stop))) {
        const { DeclinedError } = await import('../../../engine/pipeline.ts');
        throw new DeclinedError();
      }
    }
    app.updateBlockedStatuses(view);
    if (view.work.length === 0 && !hasChanges(view)) {
      await app.acceptWithoutDeploy(view);
      if (json) io.json({ runs: [], removed: [], failures: {}, leftOut: skippedStacksToJson(view) });
      return getApplyExitCode(view);
    }

    const progress = await createProgressObserver(io, flags);
    const prune = !flags['no-prune'];
    const log = (line: string): void => io.log(oneLine(line));
    const result = await app.apply(view, {
      signal: forceStop,
      stop,
      progress,
      trigger: 'cli',
      prune,
      withoutData,
      note: log,
    });
    const failed = [...result.failures].filter(([, fault]) => fault.code !== 'CANCELLED');
    for (const [name, fault] of failed) io.log(formatFault(io.stderrPainter, fault, { stack: name }));
    for (const run of result.removed) io.log(formatRemoved(run));
    for (const handover of result.kept) io.log(formatPostponedHandover(handover));
    const runs = result.outcome?.runs ?? [];
    const deployed = runs.filter((run) => run.outcome === 'succeeded').length;
    const notStarted = result.outcome?.notStarted ?? [];
    const isCancelled = ([name, { code }]: [string, Fault]) => code === 'CANCELLED' && !notStarted.includes(name);
    const cancelled = [...result.failures].filter(isCancelled).length;
    const toUninstall = view.prunePlan.guard === null && prune ? view.prunePlan.removable : [];
    const notUninstalled = toUninstall.filter(
      ({ stack }) =>
        !result.failures.has(stack) &&
        !result.removed.some((run) => run.stack === stack) &&
        !result.kept.some(({ predecessor: outgoing }) => outgoing.stack === stack),
    ).length;
    if (json)
      io.json({
        runs,
        removed: result.removed,
        kept: result.kept.map(({ predecessor: outgoing, successor, resource }) => ({
          stack: outgoing.stack,
          until: successor,
          takes: resource,
        })),
        failures: Object.fromEntries(
          [...result.failures].map(([name, { code, message, data }]) => [name, { code, message, data }]),
        ),
        leftOut: skippedStacksToJson(view),
      });
    io.log(
      [
        `${deployed} deployed`,
        ...(result.removed.length > 0 ? [`${result.removed.length} uninstalled`] : []),
        ...(failed.length > 0 ? [`${failed.length} failed`] : []),
        ...(cancelled > 0 ? [`${cancelled} cancelled`] : []),
        ...(notStarted.length > 0 ? [`${plural(notStarted.length, 'stack')} not started`] : []),
        ...(notUninstalled > 0 ? [`${plural(notUninstalled, 'stack')} not uninstalled`] : []),
      ].join(', '),
    );
    const [first] = failed;
    if (first) return toExitCode(first[1]);
    if (cancelled + notStarted.length + notUninstalled > 0) return EXIT.failed;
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
      if (/^[\w-]+$/.test(arg)) return null;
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
      `cannot read the plan ${file}: ${error instanceof Error ? error.message : String(error)}\n  help     create it with \`windlass plan --out ${file}\`, or pass a stack name to apply one stack`,
    );
  }
  try {
    const plan = JSON.parse(text) as SavedPlan;
    if (
      plan.windlass === 'plan' &&
      plan.version === 1 &&
      typeof plan.digest === 'string' &&
      typeof plan.prune === 'string' &&
      typeof plan.revision === 'string' &&
      Array.isArray(plan.stacks)
    )
      return plan;
  } catch {
    // Invalid JSON gets the same error as JSON of the wrong shape.
  }
  throw new UsageError(`${file} is not a plan saved by \`windlass plan --out\``);
}
