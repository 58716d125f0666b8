// Remembers which dumps of a database were proven by a trial restore (a replay), and why its newest archive has no
// proven dump.
import type { DumpProblem, DumpProofs, ReplayedDump } from './records/dump-proof.ts';
import type { State } from './state.ts';

const MAX_REPLAYED = 20;

export interface StackDatabase {
  readonly stack: string;
  readonly service: string;
}

const toId = ({ stack, service }: StackDatabase): string => `${stack}/${service}`;

export const readDumpProofs = (state: State, database: StackDatabase): DumpProofs =>
  state.stack.dumpProofs.get(toId(database)) ?? { replayed: [] };

/** Returns what is known about the dumps of each of the stack's databases, by service. */
export const listDumpProofs = (state: State, stack: string): ReadonlyMap<string, DumpProofs> =>
  new Map([...state.stack.dumpProofs.entries(`${stack}/`)].map(([id, proofs]) => [id.slice(stack.length + 1), proofs]));

/** Whether a replay has failed. Rows alone can cause that, so earlier replays of the same schema then prove nothing. */
export const hasFailed = ({ failedDump }: DumpProofs): boolean => failedDump !== undefined;

const isSameKind = (a: ReplayedDump, b: ReplayedDump): boolean => a.schema === b.schema && a.image === b.image;

export const isProven = (proofs: DumpProofs, dump: ReplayedDump): boolean =>
  !hasFailed(proofs) && proofs.replayed.some((other) => isSameKind(other, dump));

/** Records a successful replay of a dump. It clears a problem that was about the same schema or the same dump. */
export function recordReplay(state: State, database: StackDatabase, dump: ReplayedDump): void {
  const proofs = readDumpProofs(state, database);
  const { problem, untried } = proofs;
  const replayed = [dump, ...proofs.replayed.filter((other) => other.dump !== dump.dump)].slice(0, MAX_REPLAYED);
  const isSolved =
    problem?.kind === 'unproven'
      ? untried && (isSameKind(untried, dump) || untried.dump === dump.dump)
      : problem?.kind === 'failed' && proofs.failedDump === dump.dump;
  state.stack.dumpProofs.put(toId(database), isSolved ? { replayed } : { ...proofs, replayed });
}

interface FailedReplay {
  /** The digest of the blob. */
  readonly dump: string;
  readonly reason: string;
  readonly atMs: number;
  /** Set if the stack's last backup has this dump. A safety archive that has the files since does not replace it. */
  readonly isOfLastBackup?: boolean;
}

/** Records a failed replay. If the database is already backed up as files, that remains its reported problem. */
export function recordFailedReplay(state: State, database: StackDatabase, failure: FailedReplay): void {
  const { dump, reason, atMs, isOfLastBackup } = failure;
  const proofs = readDumpProofs(state, database);
  const problem: DumpProblem =
    proofs.problem?.kind === 'files' && !isOfLastBackup ? proofs.problem : { kind: 'failed', reason, sinceMs: atMs };
  const replayed = proofs.replayed.filter((other) => other.dump !== dump);
  state.stack.dumpProofs.put(toId(database), { replayed, problem, failedDump: dump });
}

/** Stores what a finished backup has found, or null for no problem. Returns whether the problem is a new one. */
export function recordDumpProblem(
  state: State,
  database: StackDatabase,
  problem: DumpProblem | null,
  untried?: ReplayedDump,
): boolean {
  const proofs = readDumpProofs(state, database);
  const previous = proofs.problem;
  if (!problem) {
    if (previous) state.stack.dumpProofs.put(toId(database), { replayed: proofs.replayed });
    return false;
  }
  const isNew = previous?.kind !== problem.kind;
  const sinceMs = isNew ? problem.sinceMs : previous.sinceMs;
  state.stack.dumpProofs.put(toId(database), {
    ...proofs,
    problem: { ...problem, sinceMs },
    ...(untried && { untried }),
  });
  return isNew;
}

export function describeDumpProblem(service: string, { kind, reason }: Pick<DumpProblem, 'kind' | 'reason'>): string {
  if (kind === 'unproven') return `the dump of database ${service} is unproven, because it was not replayed: ${reason}`;
  if (kind === 'files') return `database ${service} is backed up as stopped files instead of a dump: ${reason}`;
  return `the dump of database ${service} does not restore, so the next backup takes its stopped files: ${reason}`;
}

/** Lists the stack's databases whose newest archive has no proven dump. It reads only the stored state. */
export const listDumpProblems = (
  state: State,
  stack: string,
): readonly (DumpProblem & { readonly service: string; readonly message: string })[] =>
  [...listDumpProofs(state, stack)].flatMap(([service, { problem }]) =>
    problem ? { ...problem, service, message: describeDumpProblem(service, problem) } : [],
  );
