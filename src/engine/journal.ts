// Defines the journal, which records each step on each target before and after it executes. The caller provides the
// storage.
import { asError } from './thrown.ts';

/** `unknown` means that the deadline expired and the step may still be running. */
export type JournalOutcome = 'started' | 'done' | 'failed' | 'cancelled' | 'unknown';

export interface JournalRecord {
  /** The caller's id of the plan or run. */
  readonly plan: string;
  readonly phase: string;
  readonly target: string;
  readonly step: string;
  readonly event: 'start' | 'end';
  readonly outcome: JournalOutcome;
  /** Milliseconds since the epoch. */
  readonly at: number;
  readonly error?: string;
}

export interface Journal {
  /**
   * Must make the record durable before it returns or resolves. A step does not execute if its start cannot be
   * recorded.
   */
  record(entry: JournalRecord): void | Promise<void>;
}

export class JournalError extends Error {
  override readonly name = 'JournalError';
  readonly entry: JournalRecord;
  constructor(entry: JournalRecord, cause: unknown) {
    super(
      `cannot write the ${entry.event} of ${entry.step} on ${entry.target} to the journal: ${asError(cause).message}`,
      { cause },
    );
    this.entry = entry;
  }
}

export async function record(journal: Journal | undefined, entry: JournalRecord): Promise<void> {
  if (!journal) return;
  try {
    await journal.record(entry);
  } catch (thrown) {
    throw new JournalError(entry, thrown);
  }
}
