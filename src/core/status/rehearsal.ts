// The result of trying an update on a copy of a stack's data.

import type { Evidence } from '../ask/evidence.ts';
import { oneLine } from '../escape-text.ts';
import { plural } from '../plural.ts';
import { formatDuration } from '../spec/duration.ts';
import type { Condition } from './condition.ts';

export interface Rehearsal {
  readonly stack: string;
  /** The commit that was rehearsed. */
  readonly revision: string;
  /** `inconclusive` says nothing about the update: the rehearsal could not run, or lacked data. */
  readonly outcome: 'passed' | 'failed' | 'inconclusive';
  /** The error code, or an empty string if it passed. */
  readonly code: string;
  /** Explains the outcome. Secrets are redacted, but it may quote the stack's data. */
  readonly message: string;
  /** The step at which the rehearsal ended, such as `restore`, `build`, `pre_update` or `test`. Null if it passed. */
  readonly step: string | null;
  /** The last log lines of what failed, or else the errors that are new. Like the message, they may quote data. */
  readonly log: readonly string[];
  /** The ID of the archive, or an empty string if there is none. */
  readonly archive: string;
  /** The age of the archive when the rehearsal began. */
  readonly archiveAgeMs: number | null;
  /** The update's hook jobs, commands and one-shot services. */
  readonly migrations: readonly { readonly name: string; readonly durationMs: number }[];
  /** How long the update took on the copy, including its builds and the settle time. Null if it did not start. */
  readonly updateMs: number | null;
  /** How long the database was down on the copy. Only an update with a major upgrade has it. */
  readonly downtimeMs?: number;
  /**
   * What the rehearsal did not test: things that the real update does or has, and the stack's temporary copy did not.
   */
  readonly notExercised: readonly string[];
  /** What the outcome rests on. Absent if the update did not come up, and in the results of older versions. */
  readonly evidence?: Evidence;
  /** The tables of declared databases that the update dropped or shrank. Absent if there are none. */
  readonly lostTables?: readonly string[];
  /** The new schemas, databases and SQLite files that repeat old tables, but do not hold the update. Absent if there are none. */
  readonly freshStarts?: readonly string[];
  /** Set with `REHEARSAL_NO_DATA` if the stack has never had any data to back up. The gate then lets the update through. */
  readonly neverHadData?: true;
  readonly atMs: number;
  readonly durationMs: number;
}

export interface RehearsalLimits {
  readonly timeoutMs: number;
  /** The memory limit of each container. */
  readonly memoryBytes: number;
}

export const DEFAULT_REHEARSAL_LIMITS: RehearsalLimits = { timeoutMs: 60 * 60_000, memoryBytes: 2 * 1024 ** 3 };

/** Says how the rehearsal ended, in one line. */
export function summarizeRehearsal(rehearsal: Rehearsal): string {
  const { outcome, step, message } = rehearsal;
  if (outcome === 'failed') return `failed at ${step}: ${message}`;
  return [`${outcome}: ${message}`, ...summarizeLostTables(rehearsal)].join('; ');
}

/** Gives only the number of tables, so that it may reach an alert or a pull request. */
export const summarizeLostTables = ({ lostTables = [] }: Rehearsal): readonly string[] =>
  lostTables.length > 0 ? [`the update shrank or dropped ${plural(lostTables.length, 'table')}`] : [];

const MAX_NAMED_TABLES = 5;

/** Lists what a rehearsal that ran to its end has seen. Names and row counts can be data, so never publish the lines. */
export function listObservations({
  stack,
  step,
  log,
  lostTables = [],
  freshStarts = [],
}: Rehearsal): readonly string[] {
  if (step !== null) return [];
  const lines = [...freshStarts, ...lostTables.slice(0, MAX_NAMED_TABLES)];
  const help = `see \`windlass history ${stack}\``;
  const rest = lostTables.length - MAX_NAMED_TABLES;
  if (rest > 0) lines.push(`the update shrank or dropped ${plural(rest, 'more table')}; ${help}`);
  if (log.length > 0) lines.push(`the log has ${plural(log.length, 'new error')}; ${help}`);
  return lines.map((line) => oneLine(`in the rehearsal, ${line}`));
}

/** Whether the result is as good as a pass. */
export const isClear = ({ outcome, neverHadData }: Rehearsal): boolean => outcome === 'passed' || neverHadData === true;

/**
 * Whether the update itself failed. If the copy lacked data, that counts only if the old version worked on the same
 * copy.
 */
export const hasUpdateFailed = ({ outcome, code }: Pick<Rehearsal, 'outcome' | 'code'>): boolean =>
  outcome === 'failed' || code === 'REHEARSAL_FAILED';

export const describeTimeLimit = (timeoutMs: number): string =>
  `it took longer than ${formatDuration(timeoutMs)}; raise \`rehearsals.timeout\` in windlass.yaml`;

/** Returns the Ready condition if the gate holds the stack's update. */
export const findGateFailure = (conditions: readonly Condition[]): Condition | undefined =>
  conditions.find(
    ({ type, reason }) => type === 'Ready' && (reason === 'RehearsalFailed' || reason === 'RehearsalInconclusive'),
  );

/** How much of a rehearsal's message is sure to fit into a condition. */
const QUOTED_LENGTH = 100;

const isQuoted = (conditions: readonly Condition[], { message }: Rehearsal): boolean =>
  findGateFailure(conditions)?.message.includes(message.slice(0, QUOTED_LENGTH)) ?? false;

/** Returns the log of `last` if that rehearsal holds the update. It may instead be the rehearsal of a pull request. */
export const findGateLog = (conditions: readonly Condition[], last: Rehearsal | undefined): readonly string[] =>
  last && isQuoted(conditions, last) ? last.log : [];

/** Dates the gate's failure by its rehearsal, because each later commit fails the gate anew without rehearsing again. */
export function withRehearsalTime(
  conditions: readonly Condition[],
  rehearsals: readonly Rehearsal[],
): readonly Condition[] {
  const rehearsal = rehearsals.find((candidate) => !isClear(candidate) && isQuoted(conditions, candidate));
  const reason = findGateFailure(conditions)?.reason;
  return conditions.map((condition) =>
    rehearsal && condition.reason === reason
      ? { ...condition, sinceMs: Math.min(condition.sinceMs, rehearsal.atMs) }
      : condition,
  );
}
