// The last step of an archive: tells the operator what it holds and what it lacks.

import { describeAutoQuiesce } from '../../../core/archive/auto-quiesce.ts';
import { formatCaveat } from '../../../core/archive/caveats.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { describeKilledWriters, describeLiveData } from '../../../core/archive/partial.ts';
import { formatGap, listArchiveGaps } from '../../../core/archive/wholeness.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import type { BackupResult } from '../../../state/records/backup.ts';
import { findEmptiedData } from '../emptied-data.ts';
import type { QuiesceChoice } from './choose-quiesce.ts';
import type { ArchivePlan } from './plan-archive.ts';
import type { ArchiveContents } from './take-dumps.ts';

const MAX_GAPS_SHOWN = 10;

export interface PublishedArchive {
  readonly archive: string;
  readonly manifest: Manifest;
}

export async function reportArchive(
  plan: ArchivePlan,
  { databases, dumps, proofs }: ArchiveContents,
  { servers }: QuiesceChoice,
  { archive, manifest }: PublishedArchive,
): Promise<BackupResult> {
  const { ctx, subject, purpose, options, waits, note } = plan;
  const { deps } = ctx;
  const stack = subject.stack.name;
  const unproven = options.move === undefined ? proofs.conclude(databases, manifest) : [];
  const gaps = listArchiveGaps(manifest)
    .slice(0, MAX_GAPS_SHOWN)
    .map(({ kind, detail, help = '' }) => ({ kind, detail: deps.redact(detail), help: deps.redact(help) }));
  const partial = gaps.length > 0;
  const suffix = partial ? ` is partial: ${gaps.map(formatGap).join('; ')}` : '';
  for (const gap of gaps) note(`warning: the archive is partial: ${formatGap(gap)}`);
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
  const emptied = (purpose === 'backup' && (await waits.waitBriefly(findEmptiedData(plan, manifest)))) || [];
  for (const line of [...unstopped, ...killed, ...emptied, ...unproven, ...caveats]) note(`warning: ${line}`);
  for (const message of emptied)
    publishEvent(deps, { stack, level: 'warning', reason: 'DataEmptied', message, revision: '' });
  const ofDumps = [...dumps.skipped.map(({ message }) => message), ...unproven];
  publishEvent(deps, {
    stack,
    level: partial || ofDumps.length + caveats.length > 0 ? 'warning' : 'info',
    reason: purpose === 'safety' ? 'SafetyArchive' : 'BackedUp',
    message: [`archive ${archive}${suffix}`, ...killed, ...reasons, ...stops, ...ofDumps, ...caveats].join('; '),
    revision: subject.snapshot.revision.commit,
  });
  const blobs = new Map(manifest.payloads.map(({ blob }) => [blob.digest, blob.sizeBytes]));
  const sizeBytes = [...blobs.values()].reduce((sum, size) => sum + size, 0);
  return { archive, sizeBytes, payloads: manifest.payloads.length, ...(partial && { partial, gaps }) };
}
