// `windlass rollback`: deploys an earlier revision of a stack.

import type { RollbackEnd } from '../../../app/deployments/await-rollback.ts';
import type { RollbackPlan } from '../../../app/deployments/rollback-plan.ts';
import { oneLine } from '../../../core/escape-text.ts';
import type { Fault } from '../../../core/fault.ts';
import { formatStackDiff } from '../../../core/plan/format.ts';
import { formatVersionId } from '../../../core/state/revision.ts';
import { describeUndeployedPush } from '../../../core/status/describe-rollback.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, durationFlag, textFlag } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT, toExitCode } from '../../exit-codes.ts';
import { createProgressObserver, VERBOSE_FLAG } from '../../progress.ts';
import { formatFault } from '../../views/fault.ts';
import { formatPhases, paintDiff } from '../../views/plan.ts';

/** A commit that was never deployed successfully may still have replaced containers, which the rollback then changes. */
function describeUnfinished({ isUndeployed, from, toChange, diff }: RollbackPlan): string {
  if (!isUndeployed || from.id === toChange.id) return '';
  if (diff.changes.length > 0) return ', which has no finished deploy; the stack returns to its last deployed revision';
  return ', which was not deployed; the stack keeps its last deployed revision';
}

export const command: Command = {
  path: ['rollback'],
  summary: 'roll a stack back to its previous revision',
  details:
    'Returns to the version before the one that runs, or after a failed deploy to the last good one. A second rollback goes further back. The rollback lasts until a commit changes the stack. It needs no git server, and ignores deploy windows. If a controller runs, the command waits for its result.',
  usage: 'STACK',
  example: 'windlass rollback shop --yes',
  arity: [1, 1],
  drains: true,
  remote: true,
  flags: {
    to: { type: 'string', value: 'COMMIT', help: 'roll back to this commit (7 to 40 hex digits)' },
    hold: { type: 'boolean', help: 'deploy no commit until `windlass resume`' },
    'no-wait': { type: 'boolean', help: 'do not wait until the controller has rolled the stack back' },
    timeout: { type: 'string', value: '15m', help: 'how long to wait for the controller' },
    yes: { type: 'boolean', short: 'y', help: 'skip the confirmation prompt' },
    verbose: VERBOSE_FLAG,
  },
  async run({ io, json, flags, args, openServices, stop, call, env }) {
    const stack = args[0] ?? '';
    const target = textFlag(flags, 'to');
    if (target !== undefined && !/^[0-9a-f]{7,40}$/.test(target))
      throw new UsageError(`--to takes a commit id of 7 to 40 hex digits, not ${target}`);
    if (flags['no-wait'] && flags['timeout'] !== undefined)
      throw new UsageError('--timeout has no effect with --no-wait');
    const timeoutMs = durationFlag(flags, 'timeout', 15 * 60_000);
    const app = await openServices('state');
    let plan: RollbackPlan | undefined;
    const { result, details } = await app.deployments.rollback(
      { stack, to: target, hold: flags['hold'] === true },
      {
        ...call,
        user: env['SUDO_USER'] || env['USER'] || env['LOGNAME'] || undefined,
        progress: await createProgressObserver(io, flags),
        confirm: () =>
          requireConfirmation({ io, flags, stop }, `Roll back ${stack}?`, 'review the preview above, then pass --yes'),
        onPreview(shown) {
          plan = shown;
          const { from, toChange: to, diff, hooks } = shown;
          io.log(
            `from    ${formatVersionId(from.id, from.restored, 12)}  ${oneLine(from.subject)}${describeUnfinished(shown)}`,
          );
          io.log(`back to ${formatVersionId(to.id, to.restored, 12)}  ${oneLine(to.subject)}`);
          const painter = io.stderrPainter;
          const changes = shown.keepsContainers ? [`${stack}: only its jobs or hooks change`] : formatStackDiff(diff);
          io.log([...paintDiff(painter, changes), ...formatPhases(painter, hooks)].join('\n'));
          const warning = describeUndeployedPush(shown);
          if (warning) io.log(`${painter.paint('yellow', 'warning')}: ${warning}`);
          if (shown.replacesRestore) io.log('this replaces the restored version; the restored data stays');
          if (shown.keptValues) io.log(`a rollback does not undo the change of the ${oneLine(shown.keptValues)}`);
          if (shown.closedWindow) io.log(`${shown.closedWindow}; the rollback goes ahead`);
        },
      },
    );
    if (json) io.json(result);
    // The revision that was deployed may be about another stack, so people are told the commit that changed this one.
    const version = formatVersionId(plan?.toChange.id ?? result.to, plan?.toChange.restored, 12);
    const imageHint = plan?.replacesImages ? '; the images that it left are skipped until that resume' : '';
    const end = flags['hold'] === true || plan?.staysHeld ? 'only' : 'after its next change in git, or';
    const resumeHint = `it follows git again ${end} after \`windlass resume ${stack}\`${imageHint}`;
    const failures = details?.failures ?? new Map<string, Fault>();
    for (const [name, fault] of failures) io.log(formatFault(io.stderrPainter, fault, { stack: name }));
    const [first] = failures.values();
    if (first) {
      io.log(`the rollback of ${stack} to ${version} failed`);
      return toExitCode(first);
    }
    const hold = details === null ? plan?.hold : details.hold;
    if (hold) {
      io.log(`${stack} is ${hold.kind}; it rolls back to ${version} after \`windlass resume\``);
      return EXIT.done;
    }
    const awaitEnd = async (): Promise<RollbackEnd> => {
      if (details !== null || plan?.isInPlace) return { outcome: 'succeeded' };
      return flags['no-wait']
        ? { outcome: 'queued' }
        : app.deployments.awaitRollback({ stack, to: result.to, timeoutMs }, call);
    };
    const ended = await awaitEnd();
    if ('message' in ended) {
      io.log(`${stack}: ${oneLine(ended.message)}; run \`windlass get ${stack}\` for its state`);
      return EXIT.failed;
    }
    if (ended.outcome === 'queued') io.log(`the controller is rolling ${stack} back to ${version}; ${resumeHint}`);
    else io.log(`${stack} is back at ${version}; ${resumeHint}`);
    return EXIT.done;
  },
};
