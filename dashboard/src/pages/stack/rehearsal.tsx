// The details of a rehearsal: what it ran on, how long the update took, and what it leaves untested.
import { formatAge } from '../../../../src/core/status/format-condition.ts';
import type { Rehearsal } from '../../../../src/core/status/rehearsal.ts';
import { Facts } from '../../components/facts.tsx';
import { Message } from '../../components/message.tsx';
import { ContainerOutput } from './cause.tsx';
import { formatDuration } from './parts.tsx';

const renderLines = (lines: readonly string[]) =>
  lines.length > 0 &&
  [...new Set(lines)].map((line) => (
    <div key={line}>
      <Message text={line} />
    </div>
  ));

export function RehearsalDetails({ rehearsal }: { readonly rehearsal: Rehearsal }) {
  const { archive, archiveAgeMs, updateMs, downtimeMs, migrations, notExercised, log } = rehearsal;
  return (
    <>
      {log.length > 0 && <ContainerOutput title="Last log lines" text={log.join('\n')} />}
      <Facts
        facts={[
          [
            'Archive',
            archiveAgeMs !== null && (
              <>
                <span className="mono">{archive.slice(0, 12)}</span>, {formatAge(archiveAgeMs)} old at the time
              </>
            ),
          ],
          ['Update', updateMs !== null && formatDuration(updateMs)],
          ['Database down', downtimeMs !== undefined && formatDuration(downtimeMs)],
          [
            'Migration',
            renderLines(migrations.map(({ name, durationMs }) => `${formatDuration(durationMs)}, ${name}`)),
          ],
          ['Lost tables', renderLines(rehearsal.lostTables ?? [])],
          ['Not exercised', renderLines(notExercised)],
        ]}
      />
    </>
  );
}
