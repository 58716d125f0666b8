// `windlass reconcile`: triggers the running controller, or reconciles once in this process if there is none.

import type { App } from '../../../app/app.ts';
import { Fault } from '../../../core/fault.ts';
import { type Command, type CommandContext, durationFlag, UsageError } from '../../command.ts';
import { EXIT, getApplyExitCode, toExitCode } from '../../exit-codes.ts';
import type { Io } from '../../io.ts';
import { createProgressObserver, VERBOSE_FLAG } from '../../progress.ts';
import { formatFault } from '../../views/fault.ts';
import { formatPlan } from '../../views/plan.ts';
import { oneLine } from '../../views/table.ts';

export const command: Command = {
  path: ['reconcile'],
  summary: 'fetch the source and reconcile now',
  details:
    'Triggers the running controller, which also evaluates requests. Without a controller, reconciles once in this process, which neither prunes stacks nor executes requests. Deploy windows apply either way; `windlass apply` overrides them.',
  usage: 'STACK | --all',
  example: 'windlass reconcile shop --wait',
  arity: [0, 1],
  drains: true,
  flags: {
    all: { type: 'boolean', help: 'reconcile every stack' },
    wait: { type: 'boolean', help: 'wait until the stacks are Ready at the latest commit' },
    timeout: { type: 'string', value: '5m', help: 'how long to wait' },
    verbose: VERBOSE_FLAG,
  },
  async run(context) {
    const { io, json, flags, args, openApp } = context;
    const stack = args[0] ?? '';
    if (stack === '' && !flags['all']) throw new UsageError('specify a stack or --all');
    if (stack !== '' && flags['all']) throw new UsageError('specify either a stack or --all, not both');
    const timeoutMs = durationFlag(flags, 'timeout', 5 * 60_000);
    const app = await openApp('state');
    if (stack !== '') await app.getStackStatus(stack);
    if (!(await app.triggerReconcile(stack, true, Math.min(timeoutMs, 30_000))))
      return reconcileLocally(context, app, stack);
    io.log('reconcile triggered on the controller');
    if (!flags['wait']) {
      if (json) io.json({ by: 'controller', stacks: stack === '' ? [] : [stack] });
      return EXIT.done;
    }
    return waitForAll(context, app, stack, timeoutMs);
  },
};

async function waitForAll(
  { io, json, stop }: CommandContext,
  app: App,
  stack: string,
  timeoutMs: number,
): Promise<number> {
  // Fail early: no stack can become Ready at a commit that was not accepted.
  const denied = await app.checkTip();
  if (denied) throw denied;
  const { fleet, revision } = await app.fleet();
  const names = stack === '' ? [...fleet.stacks.keys()] : [stack];
  const deadlineMs = app.deps.clock.nowMs() + timeoutMs;
  const notReady: string[] = [];
  for (const name of names) {
    const remainingMs = Math.max(0, deadlineMs - app.deps.clock.nowMs());
    if (!(await app.wait(name, 'Ready', remainingMs, revision.commit, stop, (line) => io.log(oneLine(line)))))
      notReady.push(name);
  }
  const ready = names.filter((name) => !notReady.includes(name));
  if (json) io.json({ by: 'controller', revision: revision.commit, ready, notReady });
  else if (ready.length > 0) io.print(ready.map((name) => `${name}: Ready`).join('\n'));
  for (const name of notReady) io.log(`${name} is not Ready; run \`windlass get ${name}\` for the reason`);
  return notReady.length > 0 ? EXIT.failed : EXIT.done;
}

/** Lists the approved requests, because a reconcile without a controller does not execute them. */
async function reportReadyRequests(io: Io, app: App): Promise<void> {
  if (!app.deps.trust?.anchor) return;
  try {
    const ready = (await app.requests()).filter(({ evaluation }) => evaluation?.state === 'ready').map(({ id }) => id);
    if (ready.length > 0)
      io.log(`requests ready but not executed: ${ready.join(', ')}; only \`windlass run\` executes requests`);
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    io.log(`cannot evaluate requests:\n${formatFault(io.stderrPainter, error)}`);
  }
}

async function reconcileLocally(
  { io, json, flags, stop, forceStop }: CommandContext,
  app: App,
  stack: string,
): Promise<number> {
  io.log('no controller is running on this state directory; reconciling once in this process');
  const view = await app.plan(stack === '' ? [] : [stack], { prune: false, obeysWindows: true });
  // Uninstalling is left to `apply`, which asks for confirmation.
  const plan = { ...view, gone: { ...view.prunePlan, removable: [], guard: null } };
  io.log(formatPlan(io.stderrPainter, plan));
  if (!view.rejection) app.updateBlockedStatuses(plan);
  const progress = await createProgressObserver(io, flags);
  const log = (line: string): void => io.log(oneLine(line));
  const result = await app.apply(plan, { signal: forceStop, stop, progress, trigger: 'cli', prune: false, note: log });
  for (const [name, fault] of result.failures) io.log(formatFault(io.stderrPainter, fault, { stack: name }));
  await reportReadyRequests(io, app);
  if (json) io.json({ by: 'this process', revision: view.snapshot.revision.commit, runs: result.outcome?.runs ?? [] });
  const [first] = result.failures.values();
  return first ? toExitCode(first) : getApplyExitCode(plan);
}
