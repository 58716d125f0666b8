// The bodies of the API's responses and the messages of its streams. `scripts/generate/openapi.ts` derives their
// schemas from here.

import type { App } from '../../app/app.ts';
import type { StackCoverage } from '../../app/backups/coverage.ts';
import type { ArchiveDescription, ArchiveSummary } from '../../app/backups/list.ts';
import type { BackupTimelines } from '../../app/backups/timeline.ts';
import type { DiffResult } from '../../app/deployments/diff.ts';
import type { PlanResult } from '../../app/deployments/plan-result.ts';
import type { ReconcileNowResult } from '../../app/deployments/reconcile.ts';
import type { PhaseActions } from '../../app/hooks/sequences.ts';
import type { NodeStatus } from '../../app/nodes/list.ts';
import type { ArchiveDetailsJson, DiffDetailsJson, PlanDetailsJson } from '../../app/remote/details.ts';
import type { RequestView } from '../../app/requests/list.ts';
import type { RequestReviews } from '../../app/requests/review.ts';
import type { StackStatus } from '../../app/stacks/details.ts';
import type { RunSummary } from '../../app/stacks/history.ts';
import type { ResumeResult, Suspension } from '../../app/stacks/holds.ts';
import type { JobOutput } from '../../app/stacks/jobs.ts';
import type { ContainerLogLine } from '../../app/stacks/logs.ts';
import type { StackSummary } from '../../app/stacks/status.ts';
import type { MountedFilesDiff } from '../../core/diff/file-diff.ts';
import type { RestoreCommand } from '../../core/request/commands.ts';
import type { Permission } from '../../core/sign-in/permission.ts';
import type { StackEvent } from '../../core/status/event.ts';
import type { ErrorBody } from '../errors.ts';

type ResultOf<Method extends (...args: never[]) => unknown> = Awaited<ReturnType<Method>>;

export interface Session extends Permission {
  /** The name of the token. */
  readonly name: string;
  readonly version: string;
  /** The controller's time, against which a client can compute ages. */
  readonly nowMs: number;
}

export type ApiError = ErrorBody;

/** The body of each route's response, by its OpenAPI operation ID. */
export interface ApiResults {
  getSession: Session;
  getOpenApi: Readonly<Record<string, unknown>>;
  listStacks: readonly StackSummary[];
  getStack: StackStatus;
  planFleet: PlanResult;
  planStack: PlanResult;
  diffStack: DiffResult;
  diffStackFiles: MountedFilesDiff | null;
  diffStackFailure: ResultOf<App['serving']['findFailingChange']>;
  diffStackWaiting: ResultOf<App['serving']['findWaitingChange']>;
  listRefusals: ResultOf<App['serving']['listRefusals']>;
  getSource: ResultOf<App['serving']['describeSource']>;
  listRuns: readonly RunSummary[];
  listStackRuns: readonly RunSummary[];
  listHooks: readonly PhaseActions[];
  getHookGraph: ResultOf<App['hooks']['graph']>;
  getHookLog: ResultOf<App['hooks']['logs']>;
  listHookRuns: ResultOf<App['hooks']['listRuns']>;
  getHookRun: ResultOf<App['hooks']['getRun']>;
  getStackOverview: ResultOf<App['stacks']['overview']>;
  listStackServices: ResultOf<App['stacks']['services']>;
  getStackUsage: ResultOf<App['stacks']['usage']>;
  getLogs: readonly ContainerLogLine[];
  listNodes: readonly NodeStatus[];
  listBackups: readonly ArchiveSummary[];
  listCoverage: readonly StackCoverage[];
  listReplicas: ResultOf<App['backups']['replicas']>;
  listBackupTimelines: BackupTimelines;
  getBackup: ArchiveDescription;
  listRequests: readonly RequestView[];
  getRestoreCommand: RestoreCommand;
  reviewRequests: RequestReviews;
  countRequests: ResultOf<App['requests']['count']>;
  getRequest: RequestView;
  listEvents: readonly StackEvent[];
  /** This route answers only with a stream of events, so it has no JSON body. */
  streamEvents?: never;
  reconcileFleet: ReconcileNowResult;
  reconcileStack: ReconcileNowResult;
  skipRehearsal: ReconcileNowResult;
  acceptHold: ReconcileNowResult;
  suspendStack: Suspension;
  resumeStack: ResumeResult;
  planRollback: ResultOf<App['serving']['planRollback']>;
  rollBackStack: ResultOf<App['serving']['requestRollback']>;
  restartStack: ResultOf<App['stacks']['restart']>;
  cancelStackWork: ResultOf<App['stacks']['cancel']>;
  acknowledgeData: ResultOf<App['stacks']['acknowledge']>;
  backUpStack: ResultOf<App['backups']['create']>;
  runJob: ResultOf<App['jobs']['run']>;
  getJobLog: ResultOf<App['jobs']['log']>;
  cliResolveAddress: readonly string[];
  cliPlan: { readonly result: PlanResult; readonly details: PlanDetailsJson };
  cliDiff: { readonly result: DiffResult; readonly details: DiffDetailsJson };
  cliShowBackup: { readonly result: ArchiveDescription; readonly details: ArchiveDetailsJson };
  cliGetReceipt: ResultOf<App['requests']['receipt']>;
  cliGetDeniedTip: ResultOf<App['trust']['checkTip']>;
  cliWaitForStacks: ResultOf<App['stacks']['wait']>;
  cliAwaitRollback: ResultOf<App['deployments']['awaitRollback']>;
  cliWaitUntilReady: ReconcileNowResult;
  cliBackUp: ResultOf<App['backups']['create']>;
}

/** The data of each server-sent event, by the event's name. */
export interface StreamMessages {
  /** A line that a job has printed. */
  output: JobOutput;
  /** The first message of the event stream. Every event after `seq` and every later change of a stack follows. */
  ready: { readonly seq: number };
  /** An event of a stack. The ID of the server-sent message is the event's `seq`. */
  event: StackEvent;
  stacks: { readonly changed: readonly StackSummary[]; readonly removed: readonly string[] };
  /** Events were skipped. `missed` is 0 if their number is unknown. */
  gap: { readonly missed: number };
  log: ContainerLogLine;
  note: { readonly message: string };
  /** The containers have stopped logging. */
  end: Readonly<Record<string, never>>;
  /** The result of a route that reports progress. It is the last message. */
  result: unknown;
  error: ApiError;
}

/** The root of the generated schemas. */
export interface ApiTypes {
  readonly results: ApiResults;
  readonly messages: StreamMessages;
}
