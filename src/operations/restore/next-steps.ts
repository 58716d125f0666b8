// Says what an operator can try after a restore has been rolled back.

import type { RestoreJournal } from './restore-journal.ts';

/** In the first boot and after the switch, these faults mean that the restored version has not come up on its data. */
const START_FAULTS: ReadonlySet<string> = new Set([
  'COMPOSE_FAILED',
  'ENGINE_REFUSED',
  'ONE_SHOT_FAILED',
  'SERVICE_CRASHED',
  'SERVICE_UNHEALTHY',
  'SETTLE_TIMEOUT',
]);

/**
 * Windlass cannot tell whether the data or the version has kept a stack from starting, so this names a step for each.
 * `isDown` is set if the previous version has not started either.
 */
export function suggestNextSteps({ ctx, plan, record }: RestoreJournal, isDown: boolean): readonly string[] {
  const { stack, target, only, live } = plan;
  const hasFailedToStart = (record.isBooting || Boolean(record.switch)) && START_FAULTS.has(record.fault?.code ?? '');
  // The copy of a drill or rehearsal has its own verdict.
  if (plan.made.enclosed) return [];
  const anotherArchive = `another archive from \`windlass backups list ${stack}\``;
  // The damage may be in the archive that is restored, or in one that the safety archive builds on.
  if (record.fault?.code === 'ARCHIVE_DAMAGED')
    return [`once \`windlass backups check\` has run, try again, or restore ${anotherArchive}`];
  const isCopy = live === null && stack !== target && ctx.deps.store.applied(stack) !== null;
  if (isCopy && (hasFailedToStart || record.fault?.code === 'HOOK_FAILED')) {
    const fix = `push a fix for ${stack} and copy that version, or use ${anotherArchive}`;
    if (!plan.made.isolation) return [fix];
    return [
      fix,
      `${target} was isolated, so if it needs another stack, recover both under new names in one request, or let it use the live one with --no-isolation`,
    ];
  }
  if (!hasFailedToStart && !isDown) return [];
  const steps = [`${isDown || only ? 'push a fix, or ' : ''}restore ${anotherArchive}`];
  // No commit can fix the version in an archive.
  if (hasFailedToStart && !only && stack === target && live !== null)
    steps.push('if the archived version cannot run here, deploy one that can, and restore just the data with --only');
  return steps;
}
