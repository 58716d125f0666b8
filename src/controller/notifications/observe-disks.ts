// Finds the disks that are nearly or completely full.
import { describeSpace, judgeDisk } from '../../core/disk-space.ts';
import { clear, failing, listSubjects, toProblemKey } from '../../core/notify/problem.ts';
import { type DiskReading, describeDiskUse, mergeReadings, toDiskId } from '../../operations/nodes/disk-readings.ts';
import type { Observation } from './observation.ts';

/**
 * A disk has recovered only once its free space exceeds the limit by this factor, so that a disk that hovers around the
 * limit is reported once.
 */
const RECOVERY_MARGIN = 1.2;
const STAGES = {
  low: { level: 'warning', reason: 'DiskLow', state: 'nearly full' },
  full: { level: 'error', reason: 'DiskFull', state: 'full' },
} as const;

export function observeDisks({ scope, problems, findings }: Observation, readings: readonly DiskReading[]): void {
  for (const id of listSubjects(problems, 'disk')) {
    const reading = readings.find((candidate) => toDiskId(candidate) === id);
    const end = (title: string, message: string) =>
      findings.set(
        toProblemKey('disk', id),
        clear({ topic: 'disk', reason: 'Recovered', title, message, ...nameNode(reading) }),
      );
    if (reading && judgeDisk(reading, RECOVERY_MARGIN) === 'ok')
      end(`the disk of ${describeDiskUse(reading)} has space again`, describeSpace(reading));
    else if (!scope.deps.disks?.all.some((disk) => toDiskId(disk) === id))
      end(`the disk ${id} is no longer in use`, '');
  }
  for (const reading of mergeReadings(readings)) {
    const stage = judgeDisk(reading);
    if (stage === 'ok') continue;
    const { state, ...severity } = STAGES[stage];
    const content = {
      ...severity,
      ...nameNode(reading),
      topic: 'disk',
      title: `${reading.subject} is ${state}`,
      message: `${describeSpace(reading)}\nrun \`windlass doctor\` to see what takes the space`,
    };
    findings.set(toProblemKey('disk', toDiskId(reading)), { ...failing(content), stage });
  }
}

const nameNode = (reading: DiskReading | undefined) => (reading?.kind === 'docker' ? { node: reading.name } : {});
