// Defines the stored state of a hook run, which lets it resume after a crash. It contains no secret values.

import { sha256Hex } from '../archive/canonical-json.ts';
import type { Fault } from '../fault.ts';
import { type ActionKind, findCommand, flattenActions, type HookAction } from './action.ts';
import type { Ending, HookChart, HookOutcome } from './chart.ts';
import type { HookPhase } from './phase.ts';

/** Identifies a run. A different attempt, digest or operation is a different run. */
export interface HookRun {
  readonly stack: string;
  /** The Compose project name, which prefixes the names of job containers. */
  readonly project: string;
  /** The controller's projects directory. It distinguishes controllers that share an engine and a project name. */
  readonly home: string;
  readonly operation: string;
  readonly phase: HookPhase;
  /** The digest of the desired state. */
  readonly digest: string;
  readonly attempt: number;
  /** Differs for each start, so that only a resumed run finds its job containers. Records from older versions lack it. */
  readonly instance?: string;
}

/** A job that runs by itself has no phase. */
export type ActionRun = Omit<HookRun, 'phase'> & { readonly phase: HookPhase | 'job' };

export type ActionResult = 'done' | 'halted' | 'failed' | 'cancelled' | 'skipped';

/** The stored result of one action. */
export interface ActionRecord {
  readonly id: string;
  readonly name: string;
  readonly kind: ActionKind;
  readonly result: ActionResult;
  readonly branch: 'yes' | 'no' | null;
  /** A redacted explanation of the result. It may be empty. */
  readonly message: string;
  readonly exitCode: number | null;
  /** Set if the command had started, but failed without an exit code, as after a timeout. */
  readonly wasCutShort?: true;
  readonly tries: number;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** The last lines of the redacted log. The journal stores the full log, up to its size limit. */
  readonly tail: readonly string[];
}

/** Tracks the replica count of a service that the run scaled. */
export interface CapturedReplicas {
  /** The replica count before the run first scaled the service. */
  readonly count: number;
  /** The container numbers that existed before the run scaled up. Scaling back removes all other stopped containers. */
  readonly kept?: readonly number[];
  /** The replica count that the sequence set most recently. */
  readonly aim: number;
  /**
   * The lowest and highest replica count that the hook's own last scaling can explain. Any other count was set
   * externally. The two differ while that scaling is under way.
   */
  readonly ours: readonly [number, number];
  /** True if the service was scaled externally, in which case the run does not restore its count. */
  readonly isReleased: boolean;
}

/** A replica count that was changed externally during the run. */
export interface ChangedCount {
  readonly service: string;
  readonly captured: number;
  readonly expected: number;
  readonly found: number;
  /** True if the run replaced the external count with its own. */
  readonly isOverwritten: boolean;
}

export const describeChangedCount = ({ service, expected, found, isOverwritten }: ChangedCount): string =>
  `${service} has ${found} container${found === 1 ? '' : 's'}, but the hook expected ${expected}: ${isOverwritten ? 'overwritten' : 'left unchanged'}`;

export interface LeftoverAttempt {
  readonly actionId: string;
  readonly attempt: number;
}

/** A service whose original replica count could not be restored. */
export interface UnrestoredService {
  readonly service: string;
  readonly captured: number;
  /** The current count, or null if it could not be read. */
  readonly found: number | null;
  readonly message: string;
  /** The engine answered, but the service cannot get that count, for example because it cannot start. */
  readonly isRefused?: true;
}

/** What the pre phase of a deploy knows about the stack's services. */
export interface DeployServices {
  /** The services that the deploy replaces or removes. */
  readonly replaced: readonly string[];
  /** The services that worked when the phase began. */
  readonly working: readonly string[];
  /** The services that were brought up for a job, successfully or not. */
  readonly started: readonly string[];
}

export interface HookState {
  readonly version: 1;
  readonly run: HookRun;
  readonly revision: string;
  readonly actions: readonly HookAction[];
  /** The statechart is stored so that a resumed run follows its original sequence even if git has changed. */
  readonly chart: HookChart;
  /** XState's persisted snapshot, or null before the machine starts. */
  readonly snapshot: unknown;
  readonly startedAtMs: number;
  /** How many times the run has been resumed. */
  readonly resumes: number;
  readonly stop: '' | 'cancelled' | 'superseded';
  /** The explanation of `stop` that is shown to the operator. */
  readonly stopWhy?: string;
  /** How the sequence ended. Once this is set, all that remains is to scale services back to their original counts. */
  readonly ending: Ending | null;
  readonly captured: Readonly<Record<string, CapturedReplicas>>;
  /** Present in the pre phase of a deploy. */
  readonly services?: DeployServices;
  readonly outputs: Readonly<Record<string, string>>;
  readonly records: readonly ActionRecord[];
  /** The running action. It is stored before the action starts and cleared when the result is stored. */
  readonly current: {
    readonly id: string;
    readonly attempt: number;
    readonly startedAtMs: number;
    /** When this attempt times out. Records from older versions lack it. */
    readonly deadlineMs?: number;
  } | null;
  readonly changed: readonly ChangedCount[];
  /** Attempts that were asked to stop but may still be running. */
  readonly leftovers: readonly LeftoverAttempt[];
  readonly unrestored: readonly UnrestoredService[];
  readonly ended: { readonly outcome: HookOutcome; readonly message: string; readonly atMs: number } | null;
}

/**
 * Whether a finished run must stay in the journal, which keeps other work off its stack: a job may still be running, or
 * the engine has not answered. A service that cannot start is left to heals, because a commit may be its only cure.
 */
export const isCleanupDue = ({ ended, leftovers, unrestored }: HookState): boolean =>
  ended?.outcome === 'restoreFailed' &&
  (leftovers.length > 0 || unrestored.length === 0 || unrestored.some(({ isRefused }) => !isRefused));

/** A job or `exec` of `pre_update` that has run, and has ended the phase by failing. It is part of the fault's data. */
export type FailedCommand = {
  /** Empty for a job that has only an image. */
  readonly commandService: string;
  /** The services that the phase has brought up for its jobs. */
  readonly startedServices: readonly string[];
  readonly commandEndedAtMs: number;
};

export const getFailedCommand = ({
  data: { commandService, startedServices, commandEndedAtMs },
}: Fault): FailedCommand | null =>
  commandService === undefined ? null : ({ commandService, startedServices, commandEndedAtMs } as FailedCommand);

export function findFailedCommand({ run, actions, records, services }: HookState): FailedCommand | null {
  const last = records.at(-1);
  if (run.operation !== 'update' || run.phase !== 'pre_update' || last?.result !== 'failed') return null;
  const action = flattenActions(actions).find(({ id }) => id === last.id);
  if (action?.onFailure !== 'abort' || (last.exitCode === null && !last.wasCutShort)) return null;
  const command = findCommand(action);
  if (!command) return null;
  return {
    commandService: command.service ?? '',
    startedServices: services?.started ?? [],
    commandEndedAtMs: last.endedAtMs,
  };
}

export function runKey(run: ActionRun): string {
  return [run.stack, run.operation, run.phase, run.digest, run.attempt].join('/');
}

/** Builds the key that records a `once` action. It is the same for every attempt at the phase. */
export function actionKey(run: Pick<HookRun, 'stack' | 'phase'>, action: HookAction): string {
  return [run.stack, run.phase, action.id, sha256Hex(JSON.stringify(action))].join('/');
}

/** Builds a container name that is unique to the controller, run, action and attempt. */
export function jobContainerName(run: ActionRun, action: HookAction, attempt: number): string {
  const name = action.kind === 'job' ? action.job.name : action.kind;
  const identity = [runKey(run), action.id, attempt, run.home, ...(run.instance === undefined ? [] : [run.instance])];
  const digest = sha256Hex(JSON.stringify(identity)).slice(0, 12);
  return `${run.project}-${run.phase}-${name}-${digest}`.replace(/[^A-Za-z0-9_.-]/g, '-').slice(0, 200);
}
