// The last step of an archive: tells the operator what it holds and what it lacks.

import { describeAutoQuiesce } from '../../../core/archive/auto-quiesce.ts';
import { formatCaveat } from '../../../core/archive/caveats.ts';
import { describeEmptiedData } from '../../../core/archive/lost-data.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { describeKilledWriters, describeLiveData, markPartial } from '../../../core/archive/partial.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import type { BackupResult, LastBackup } from '../../../state/records/backup.ts';
import { type BackupOptions, runsHooks } from '../backup-options.ts';
import { readOwnManifest } from '../blob-writer.ts';
import type { BackupSubject } from '../recorded-subject.ts';
import type { QuiesceChoice } from './choose-quiesce.ts';
import type { ArchivePlan } from './plan-archive.ts';
import type { ArchiveContents } from './take-dumps.ts';

export interface PublishedArchive {
  readonly archive: string;
  readonly manifest: Manifest;
}

/**
 * Returns the archive against which emptied data shows. If one hook writes a dump and a later one deletes it, only the
 * backups that run the hooks have that dump, so they are compared only with each other.
 */
function findComparableBackup(
  last: LastBackup | null,
  subject: BackupSubject,
  options: BackupOptions,
): string | undefined {
  const { hooks } = subject.stack;
  const mayDeleteDump = Object.keys(hooks).some((phase) => phase.startsWith('post_'));
  if (!last?.lastWithHooks || !hooks['pre_backup']?.length || !mayDeleteDump) return last?.archive;
  if (runsHooks(subject, options)) return last.lastWithHooks;
  return last.archive === last.lastWithHooks ? undefined : last.archive;
}

export async function reportArchive(
  { ctx: { deps }, subject, purpose, options, waits, note }: ArchivePlan,
  { databases, dumps, proofs }: ArchiveContents,
  { modes, servers }: QuiesceChoice,
  { archive, manifest }: PublishedArchive,
): Promise<BackupResult> {
  const stack = subject.stack.name;
  const unproven = options.move === undefined ? proofs.conclude(databases, manifest) : [];
  const { partial } = markPartial(manifest);
  const suffix = partial ? ` is partial: it leaves out data; run \`windlass backups coverage ${stack}\`` : '';
  if (partial) note(`warning: the archive${suffix}`);
  const reasons = [...servers.reasons].map(([service, reason]) =>
    manifest.quiesced.some((entry) => entry.service === service && entry.how === 'pause')
      ? `warning: ${service} could only be paused, although ${reason}`
      : `${service} was stopped, because ${reason}`,
  );
  const { still, stops } = describeAutoQuiesce(manifest);
  for (const line of still) (options.onStep ?? note)(line);
  for (const line of [...reasons, ...stops]) note(line);
  const unstopped = describeLiveData(manifest);
  const killed = describeKilledWriters(manifest);
  const caveats = (manifest.caveats ?? []).map(formatCaveat);
  const previousId = findComparableBackup(deps.state.stack.lastBackups.get(stack), subject, options);
  const previous = purpose === 'backup' ? await waits.waitBriefly(readOwnManifest(deps, previousId)) : null;
  const emptied = previous ? describeEmptiedData(previous, manifest) : [];
  for (const line of [...unstopped, ...killed, ...emptied, ...unproven, ...caveats]) note(`warning: ${line}`);
  for (const message of emptied)
    publishEvent(deps, { stack, level: 'warning', reason: 'DataEmptied', message, revision: '' });
  // Warn only about writers outside the stack's services. A service with `quiesce: none` keeps running on purpose.
  const hasOtherWriters = manifest.payloads.some(({ live }) => live?.services.some((name) => !modes.has(name)));
  const ofDumps = [...dumps.skipped.map(({ message }) => message), ...unproven];
  publishEvent(deps, {
    stack,
    level: partial || hasOtherWriters || ofDumps.length + caveats.length > 0 ? 'warning' : 'info',
    reason: purpose === 'safety' ? 'SafetyArchive' : 'BackedUp',
    message: [
      `archive ${archive}${suffix}`,
      ...(hasOtherWriters ? unstopped : []),
      ...killed,
      ...reasons,
      ...stops,
      ...ofDumps,
      ...caveats,
    ].join('; '),
    revision: subject.snapshot.revision.commit,
  });
  const blobs = new Map(manifest.payloads.map(({ blob }) => [blob.digest, blob.sizeBytes]));
  const sizeBytes = [...blobs.values()].reduce((sum, size) => sum + size, 0);
  return { archive, sizeBytes, payloads: manifest.payloads.length, ...(partial ? { partial } : {}) };
}
