// Runs one hook phase, or the pre and post phases around an operation.

import {
  describeAction,
  flattenActions,
  followsBackup,
  type HookAction,
  isHttpAction,
  omitActions,
  withoutHttpActions,
} from '../../core/hook/action.ts';
import { readUrl } from '../../core/hook/own-calls.ts';
import type { HookPhase } from '../../core/hook/phase.ts';
import type { DeployServices, HookRun, HookState } from '../../core/hook/run-state.ts';
import { type NonDeployOperation, selectOperationPhases } from '../../core/hook/select-phases.ts';
import type { HookRecord } from '../../core/status/event.ts';
import type { HookResult } from '../../hooks/result.ts';
import { type HookDeps, startHook } from '../../hooks/run.ts';
import type { OperationContext } from '../context.ts';
import { hideDeployedSecrets } from '../resolve/deployed-secrets.ts';
import { getStacksDir } from '../stack-paths.ts';
import type { CompletedPhases } from './completed-phases.ts';
import { renderPhaseActions } from './due-phases.ts';
import { type AroundBackup, createHookDeps, leavesIsolation } from './hook-dependencies.ts';
import { forgetOutputs } from './kept-outputs.ts';
import type { HookSubject } from './load-revision.ts';
import { clearHookRun, emitCountChanges, toHookRecord } from './run-history.ts';
import { type PendingDeploy, startDependencies } from './start-dependencies.ts';
import { recordKeptStopped } from './stopped-services.ts';
import { SUSPENDED_MESSAGE, type Supervision, supervisePhase } from './supersede.ts';

/** How the `backup` actions of `pre_update` take part in their deploy. */
export interface UpdateBackup {
  readonly aroundBackup: AroundBackup;
  /** Writes the files under writable mounts, which have waited for the backup. */
  writeFiles(signal: AbortSignal): Promise<void>;
}

export const writeFilesAfterBackup =
  (actions: readonly HookAction[], update: UpdateBackup): NonNullable<HookDeps['beforeAction']> =>
  async (action, signal) => {
    if (followsBackup(actions, action)) await update.writeFiles(signal);
  };

export interface PhaseOptions {
  readonly signal: AbortSignal;
  /** For a deploy that a newer revision may supersede. */
  readonly supervision?: Omit<Supervision, 'stack' | 'phase'> | undefined;
  /** Set for the pre phase of a deploy, so that the phase can start the services that its jobs depend on. */
  readonly deploy?: (PendingDeploy & { readonly services: DeployServices }) | undefined;
  readonly update?: UpdateBackup | undefined;
  /** Checked after each action. A pre phase stops if the stack has been suspended. */
  readonly isSuspended?: () => boolean;
  readonly note?: (line: string) => void;
  /** Runs only these of the phase's actions, with the outputs of those that ran before. */
  readonly remainder?: Pick<HookState, 'actions' | 'outputs'>;
}

/** Returns null if the phase has no actions. The caller records the outcome and then calls `clearHookRun`. */
export async function runPhase(
  ctx: OperationContext,
  subject: HookSubject,
  identity: Pick<HookRun, 'operation' | 'phase' | 'attempt'>,
  options: PhaseOptions,
): Promise<HookResult | null> {
  const { stack, snapshot, resolved } = subject;
  const { actions: declared, secrets } = renderPhaseActions(stack, snapshot, identity.phase);
  const due = options.remainder?.actions ?? declared;
  // A rehearsal skips HTTP actions, which would reach a live address, and lists them as not exercised. A drill does not
  // skip them, but blocks the request and fails.
  const allowed = resolved.desired.sandbox?.rehearsal ? withoutHttpActions(due) : due;
  const callsOriginal = (action: HookAction): boolean =>
    isHttpAction(action) && leavesIsolation(ctx.deps, resolved.desired, readUrl(action));
  for (const action of flattenActions(allowed).filter(callsOriginal))
    options.note?.(`skipping ${describeAction(action)}, because ${stack.name} is an isolated copy`);
  const actions = omitActions(allowed, callsOriginal);
  if (actions.length === 0) return null;
  // The kept outputs describe data that the restore has replaced.
  if (identity.phase === 'post_restore') forgetOutputs(ctx.deps, stack.name);
  // Register the deployed secrets for redaction, because an action may print the environment of a container that an
  // earlier process deployed.
  await hideDeployedSecrets(ctx.forStack(stack), stack.name);
  const stopIfSuspended = (): void => {
    if (options.isSuspended?.()) handle.supersede(SUSPENDED_MESSAGE);
  };
  const { deploy, update } = options;
  const hookDeps: HookDeps = {
    ...createHookDeps(ctx, subject, secrets, options.note, update?.aroundBackup),
    ...(update && { beforeAction: writeFilesAfterBackup(actions, update) }),
    afterAction: stopIfSuspended,
    ...(deploy ? { startDependencies: (request) => startDependencies(ctx, subject, deploy, request) } : {}),
  };
  const handle = startHook(hookDeps, {
    run: {
      stack: stack.name,
      project: resolved.desired.project,
      home: getStacksDir(ctx.deps.settings.stateDir),
      digest: resolved.desired.digest,
      instance: ctx.deps.clock.id(),
      ...identity,
    },
    revision: snapshot.revision.commit,
    actions,
    outputs: options.remainder?.outputs,
    services: deploy?.services,
    signal: options.signal,
  });
  stopIfSuspended();
  const { supervision } = options;
  const result = await (supervision
    ? supervisePhase(ctx, handle, { ...supervision, stack, phase: identity.phase })
    : handle.result);
  recordKeptStopped(ctx, result.state);
  emitCountChanges(ctx, result.state);
  return result;
}

/**
 * Runs an operation's hook phases before and after `work`. An unsuccessful phase throws its Fault and skips the rest.
 */
export async function withHooks<T>(
  ctx: OperationContext,
  subject: HookSubject,
  operation: NonDeployOperation,
  options: PhaseOptions & {
    readonly attempt: number;
    readonly ended?: (hook: HookRecord) => void;
    readonly completed?: CompletedPhases;
  },
  work: () => Promise<T>,
): Promise<T> {
  const { before, after } = selectOperationPhases(operation);
  const run = async (phases: readonly HookPhase[], runs: HookSubject['runningRevision']): Promise<void> => {
    for (const phase of phases) {
      if (options.completed?.has(phase)) continue;
      const identity = { operation, phase, attempt: options.attempt };
      const result = await runPhase(ctx, { ...subject, runningRevision: runs }, identity, options);
      if (!result) continue;
      options.ended?.(toHookRecord(result.state));
      if (!result.fault) options.completed?.add(phase);
      clearHookRun(ctx, result, operation === 'backup' ? subject.stack : undefined);
      if (result.fault) throw result.fault;
    }
  };
  await run(before, 'deployed');
  const workResult = await work();
  await run(after, subject.runningRevision);
  return workResult;
}
