// Stores the statements that failed or were skipped in the replay of a dump. The outcome of a request is published, so
// it gets only their number, and the statements stay on the controller's host.
import { Fault } from '../../core/fault.ts';
import { plural } from '../../core/plural.ts';
import type { RestoreJournal } from './restore-journal.ts';

export interface ReplayReport {
  onSkipped(service: string, statements: readonly string[]): void;
  onFailed(service: string, error: unknown): void;
}

export const describeSkipped = (count: number, id: string): string =>
  `went past ${plural(count, 'failed statement')}, which \`windlass requests ${id}\` lists on the controller's host`;

const HINT = 'if the cause is an index or a constraint, a new request with `--replay skip-failed` goes past it';

export function createReplayReport(journal: RestoreJournal): ReplayReport {
  const addOutput = (service: string, lines: readonly string[]) => ({
    replayOutput: { ...journal.record.replayOutput, [service]: lines.map((line) => journal.ctx.deps.redact(line)) },
  });
  return {
    onSkipped(service, statements) {
      const lines = statements.map((statement) => `skipped ${statement}`);
      // Nothing was skipped, so clear the output that an interrupted attempt may have left.
      if (lines.length === 0) return journal.record.replayOutput && journal.save(addOutput(service, []));
      journal.report(`database ${service}`, describeSkipped(lines.length, 'ID'), addOutput(service, lines));
    },
    onFailed(service, error) {
      if (!(error instanceof Fault) || !Array.isArray(error.data['output'])) return;
      const maySkip = error.code === 'REPLAY_FAILED' && !journal.plan.skipsFailed;
      journal.save(addOutput(service, [...error.data['output'], ...(maySkip ? [HINT] : [])]));
    },
  };
}
