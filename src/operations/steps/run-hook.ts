// The deploy steps that run pre and post hooks and finish interrupted hook runs.

import { asFault, Fault } from '../../core/fault.ts';
import { describe, flattened } from '../../core/hook/action.ts';
import { type HookPhase, isPre } from '../../core/hook/phase.ts';
import type { HookRun, HookState } from '../../core/hook/run-state.ts';
import { describeChanged, runKey } from '../../core/hook/run-state.ts';
import { type OtherOperation, operationPhases } from '../../core/hook/situation.ts';
import type { SecretRef } from '../../core/render/context.ts';
import { findTokens, replaceTokens } from '../../core/render/token.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Attempt } from '../../core/state/applied.ts';
import type { Model } from '../../core/state/desired.ts';
import type { HookRecord } from '../../core/status/event.ts';
import type { Step } from '../../engine/step.ts';
import { storeJournal } from '../../hooks/journal.ts';
import { hookPortsOn, sweepJobs } from '../../hooks/on-runtime.ts';
import { type HookDeps, type HookResult, resultOf, resumeHooks, startHook, type Verdict } from '../../hooks/run.ts';
import type { KeptLog } from '../../ports/hooks.ts';
import type { Store } from '../../ports/store.ts';
import { cluster } from '../../refs/cluster.ts';
import { dns } from '../../refs/dns.ts';
import { hook } from '../../refs/hook.ts';
import { node } from '../../refs/node.ts';
import { createRefs } from '../../refs/registry.ts';
import { stack as stackRefs } from '../../refs/stack.ts';
import { restedBy, stacksAtRest, wake } from '../archive/quiesce.ts';
import { type DeployRun, type DeployTarget, judgedOf, setJudged } from '../deploy-run.ts';
import type { FleetAt } from '../fleet-at.ts';
import { everDeployed } from '../gone.ts';
import { isOneShot } from '../hook-check.ts';
import { type HookSubject, modelAt, stackAt } from '../hook-subject.ts';
import { actionsOf, dueOf } from '../hooks-of.ts';
import { isHeld } from '../leases.ts';
import { acceptedKey } from '../lineage.ts';
import { homeOf, InvalidStack, type Resolved, treeDirOf } from '../resolve.ts';
import { openSecrets } from '../secrets.ts';
import { holdOf } from '../survey.ts';
import type { Workbench } from '../workbench.ts';

export interface PhaseOptions {
  readonly signal: AbortSignal;
  /** Aborts when a newer revision supersedes this one. A pre phase then stops after its current action. */
  readonly superseded?: AbortSignal;
  /** Checked after each action. A pre phase stops if the stack has been suspended. */
  readonly isSuspended?: () => boolean;
  readonly note?: (line: string) => void;
}

/** The phases that an earlier attempt at the same operation completed. */
export interface CompletedPhases {
  has(phase: string): boolean;
  add(phase: string): void;
}

/** Creates the step that runs hooks before converge or after settle. Each phase is recorded before the next starts. */
export function runHooks(run: DeployRun, when: 'before' | 'after'): Step<DeployTarget> {
  const { store } = run.house;
  const loadDuePhases = async (ctx: Parameters<typeof judgedOf>[1], name: string) => {
    // The due phases depend on the stored attempt, so there is no need to observe the engine again.
    const evaluated = await judgedOf(run, { cache: ctx.cache, fresh: false }, name);
    return { judged: evaluated, phases: dueOf(evaluated, store.attempt(name))[when] };
  };
  /** The summaries of the phases that ran, by stack name. */
  const summaries = new Map<string, string[]>();
  return {
    name: when === 'before' ? 'pre-hooks' : 'post-hooks',
    title: when === 'before' ? 'run the hooks before the change' : 'run the hooks after the change',
    touches: 'runtime',
    applicable: () => true,
    async check(ctx, { payload }) {
      const { judged: evaluated, phases } = await loadDuePhases(ctx, payload.stack);
      const lines = phases.flatMap((phase) =>
        actionsOf(evaluated.stack, evaluated.at, phase).actions.map((action) => `${phase}: ${describe(action)}`),
      );
      return { satisfied: lines.length === 0, ...(lines.length > 0 ? { note: lines.join('\n') } : {}) };
    },
    async execute(ctx, { payload }) {
      const name = payload.stack;
      const { judged: evaluated, phases } = await loadDuePhases(ctx, name);
      for (const phase of phases) {
        ctx.signal.throwIfAborted();
        const attempt = store.attempt(name);
        if (!attempt) throw new Error(`no deploy attempt is stored for stack ${name}`);
        const result = await runPhase(
          run.bench,
          { ...evaluated, runs: when === 'before' ? 'deployed' : 'this' },
          { operation: getAttemptOperation(attempt), phase, attempt: attempt.count },
          {
            signal: ctx.signal,
            ...getSupersededOption(run, name),
            // Suspension does not stop a restore, because the operator requested it explicitly.
            isSuspended: () => attempt.operation !== 'restore' && isSuspended(run.bench, evaluated.stack),
            note: ctx.note,
          },
        );
        if (result) {
          run.hookEnded(name, recordOf(result.state));
          summaries.set(name, [...(summaries.get(name) ?? []), summarizeRun(result.state)]);
        }
        if (result?.fault) {
          forget(run.bench, result);
          throw result.fault;
        }
        store.putAttempt({ ...attempt, completedPhases: [...attempt.completedPhases, phase] });
        if (result) forget(run.bench, result);
      }
      // The hooks may have kept a manual change to a replica count, so observe again before converging.
      if (when === 'before' && summaries.has(name)) await judgedOf(run, { cache: ctx.cache, fresh: true }, name);
    },
    async verify(ctx, { payload }) {
      const { phases } = await loadDuePhases(ctx, payload.stack);
      return { satisfied: phases.length === 0, note: (summaries.get(payload.stack) ?? []).join('\n') };
    },
  };
}

/** Summarizes a run, listing only the actions that started. */
function summarizeRun({ run, ended, records, actions }: HookState): string {
  const started = records.filter((record) => record.tries > 0).map((record) => record.name);
  const total = flattened(actions).length;
  return [
    `${run.phase} ${ended?.outcome}`,
    ...(ended?.message ? [` (${ended.message})`] : []),
    started.length === total ? '' : `, ${started.length} of ${total} actions ran`,
    started.length === 0 ? '' : `: ${started.join(', ')}`,
  ].join('');
}

/** Describes a stack's interrupted hook runs, backups and restarts for display. */
export function describeLeft(ctx: Workbench, stack: string): readonly string[] {
  const unfinished = storeJournal(ctx.house.store)
    .all()
    .filter(({ run }) => run.stack === stack);
  return [
    ...unfinished.map(({ run, ended }) =>
      ended?.outcome === 'restoreFailed'
        ? `replica counts were not restored after ${run.phase}`
        : `${run.phase} was interrupted`,
    ),
    ...(stacksAtRest(ctx).includes(stack) ? [`a ${restedBy(ctx, stack)} was interrupted`] : []),
  ];
}

/** Finds the stacks that an interrupted backup or restart left quiesced, or whose hooks failed to restore replicas. */
export function notBack(ctx: Workbench): ReadonlyMap<string, { readonly fault: Fault; readonly atMs: number }> {
  const { house: deps } = ctx;
  const unrestored = new Map<string, { readonly fault: Fault; readonly atMs: number }>();
  for (const stack of stacksAtRest(ctx)) {
    if (isHeld(deps, stack)) continue;
    const quiescedBy = restedBy(ctx, stack);
    const run = deps.store.runs({ stack }).find(({ operation }) => operation === quiescedBy);
    const message = `a ${quiescedBy} was interrupted, and the services that it quiesced have not been resumed`;
    unrestored.set(stack, {
      fault: new Fault('RESTORE_FAILED', message),
      atMs: run?.startedAtMs ?? deps.clock.nowMs(),
    });
  }
  for (const state of storeJournal(deps.store).all()) {
    if (state.ended?.outcome !== 'restoreFailed') continue;
    const { fault } = resultOf(state);
    if (fault) unrestored.set(state.run.stack, { fault, atMs: state.ended.atMs });
  }
  return unrestored;
}

/** Creates the step that finishes a stack's interrupted hook runs before anything else changes the stack. */
export function finishHooks(run: DeployRun): Step<DeployTarget> {
  return {
    name: 'finish-hooks',
    title: 'finish the hooks of an interrupted run',
    touches: 'runtime',
    applicable: (_ctx, { payload: { stack } }) =>
      describeLeft(run.bench, stack).length > 0 || run.cut?.has(stack) === true,
    check(_ctx, { payload }) {
      const lines = [...describeLeft(run.bench, payload.stack)];
      if (run.cut?.has(payload.stack)) lines.push('a hook phase failed because the controller crashed');
      return { satisfied: lines.length === 0, ...(lines.length === 0 ? {} : { note: lines.join('\n') }) };
    },
    async execute(ctx, { payload }) {
      const resumed = await takeUpHooks(run.bench, [payload.stack], {
        signal: ctx.signal,
        note: ctx.note,
        ended: (stack, hook) => run.hookEnded(stack, hook),
        newest: () => run.judged.get(payload.stack)?.at ?? null,
      });
      await wake(run.bench, payload.stack, ctx.signal);
      // Replica counts have been restored, so evaluate the stack again.
      setJudged(run, ctx, await judgedOf(run, { cache: ctx.cache, fresh: true }, payload.stack));
      // A phase that failed because of the crash fails this attempt too, since its jobs may not be safe to repeat.
      const attempt = run.house.store.attempt(payload.stack);
      const crashFault =
        attempt && resumed.map((result) => cutOf(result, attempt.digest, getAttemptOperation(attempt))).find(Boolean);
      const fault = crashFault ?? run.cut?.get(payload.stack);
      if (fault) throw fault;
    },
  };
}

const getAttemptOperation = (attempt: Attempt): string => attempt.operation ?? 'deploy';

const NEWER_REVISION_MESSAGE = 'a newer revision arrived';
const SUSPENDED_MESSAGE = 'the stack was suspended';

const isSuspended = ({ house: { store, clock } }: Workbench, stack: LoadedStack): boolean =>
  holdOf(stack, store.holds(stack.name), clock.nowMs())?.kind === 'suspended';

function getSupersededOption(run: DeployRun, name: string): { superseded?: AbortSignal } {
  const superseded = run.superseded?.get(name);
  return superseded ? { superseded } : {};
}

/** Returns null if the phase has no actions. The caller records the outcome and then calls `clearHookRun`. */
export async function runPhase(
  ctx: Workbench,
  subject: HookSubject,
  identity: Pick<HookRun, 'operation' | 'phase' | 'attempt'>,
  options: PhaseOptions,
): Promise<HookResult | null> {
  const { stack, at: snapshot, resolved } = subject;
  const { actions, secrets } = actionsOf(stack, snapshot, identity.phase);
  if (actions.length === 0) return null;
  const stopIfSuspended = (): void => {
    if (options.isSuspended?.()) handle.supersede(SUSPENDED_MESSAGE);
  };
  const hookDeps = { ...createHookDeps(ctx, subject, secrets, options.note), afterAction: stopIfSuspended };
  const handle = startHook(hookDeps, {
    run: {
      stack: stack.name,
      project: resolved.desired.project,
      home: homeOf(ctx.house.settings.stateDir),
      digest: resolved.desired.digest,
      ...identity,
    },
    revision: snapshot.revision.commit,
    actions,
    signal: options.signal,
  });
  stopIfSuspended();
  const supersede = (): void => void handle.supersede(NEWER_REVISION_MESSAGE);
  options.superseded?.addEventListener('abort', supersede, { once: true });
  if (options.superseded?.aborted) supersede();
  try {
    const result = await handle.result;
    emitCountChanges(ctx, result.state);
    return result;
  } finally {
    options.superseded?.removeEventListener('abort', supersede);
  }
}

/**
 * Runs an operation's hook phases before and after `work`. An unsuccessful phase throws its Fault and skips the rest.
 */
export async function withHooks<T>(
  ctx: Workbench,
  subject: HookSubject,
  operation: OtherOperation,
  options: PhaseOptions & {
    readonly attempt: number;
    readonly ended?: (hook: HookRecord) => void;
    readonly completed?: CompletedPhases;
  },
  work: () => Promise<T>,
): Promise<T> {
  const { before, after } = operationPhases(operation);
  const run = async (phases: readonly HookPhase[], runs: HookSubject['runs']): Promise<void> => {
    for (const phase of phases) {
      if (options.completed?.has(phase)) continue;
      const identity = { operation, phase, attempt: options.attempt };
      const result = await runPhase(ctx, { ...subject, runs }, identity, options);
      if (!result) continue;
      options.ended?.(recordOf(result.state));
      if (!result.fault) options.completed?.add(phase);
      forget(ctx, result);
      if (result.fault) throw result.fault;
    }
  };
  await run(before, 'deployed');
  const workResult = await work();
  await run(after, subject.runs);
  return workResult;
}

/** Deletes a run from the journal, unless its restore failed: the next restore needs the stored replica counts. */
export function forget(ctx: Workbench, { outcome, state }: HookResult): void {
  if (outcome !== 'restoreFailed') storeJournal(ctx.house.store).clear(runKey(state.run));
}

/** Lists the stacks that have an unfinished hook run or unrestored replica counts. */
export const stacksWithHooksLeft = ({ house: deps }: Workbench): readonly string[] => [
  ...new Set(
    storeJournal(deps.store)
      .all()
      .map((state) => state.run.stack),
  ),
];

/** The result of a hook run that was resumed after a crash. */
export interface TakenUp extends HookResult {
  /**
   * True if the run failed and this has not been reported yet. The caller must fail instead of restarting the phase.
   */
  readonly isCut: boolean;
}

/** Returns the run's unreported failure if it belongs to the given digest and operation, and otherwise null. */
export const cutOf = (
  { isCut: isUnreportedFailure, fault, state: { run } }: TakenUp,
  digest: string,
  operation: string,
): Fault | null => (isUnreportedFailure && run.digest === digest && run.operation === operation ? fault : null);

/**
 * Resumes and finishes the interrupted hook runs of `stacks`, or of all stacks if null. Call it with the leases held,
 * before any other change. Throws RESTORE_FAILED if replica counts cannot be restored; that stack must then not be
 * changed.
 */
export async function takeUpHooks(
  ctx: Workbench,
  stacks: readonly string[] | null,
  options: PhaseOptions & {
    readonly ended?: (stack: string, hook: HookRecord) => void;
    /** Returns the current fleet after replica counts are restored. It defaults to the last accepted commit. */
    readonly newest?: () => FleetAt | null | Promise<FleetAt | null>;
  },
): Promise<readonly TakenUp[]> {
  const { house: deps } = ctx;
  const journal = storeJournal(deps.store);
  const unfinished = journal.all().filter((state) => stacks === null || stacks.includes(state.run.stack));
  if (unfinished.length === 0) return [];
  /** The runs whose commit cannot be loaded, so that only their replica counts can be restored. */
  const lost = new Map<string, Verdict>();
  const declared = new Map<string, LoadedStack>();
  const newest = options.newest ?? (() => readAcceptedFleet(ctx));
  const decide = async (state: HookState): Promise<Verdict | null> => {
    const stack = declared.get(runKey(state.run));
    if (!stack || !canBeSuperseded(state.run)) return lost.get(runKey(state.run)) ?? null;
    if (isSuspended(ctx, stack)) return { ending: 'superseded', why: SUSPENDED_MESSAGE };
    return (await isSuperseded(ctx, stack, await newest()))
      ? { ending: 'superseded', why: NEWER_REVISION_MESSAGE }
      : null;
  };
  const results = await resumeHooks(
    { ...journal, all: () => unfinished },
    async (state) => {
      try {
        const { at: snapshot, stack } = await stackAt(ctx, state.revision, state.run.stack);
        const resolved = await ctx.resolver.resolve(stack, snapshot, options.signal);
        const runs = isPre(state.run.phase) ? 'deployed' : 'this';
        const { secrets } = actionsOf(stack, snapshot, state.run.phase);
        declared.set(runKey(state.run), stack);
        return createHookDeps(ctx, { stack, at: snapshot, resolved, runs }, secrets, options.note);
      } catch (error) {
        if (options.signal.aborted || isTransient(error)) throw error;
        const reason = `replica counts were restored, but the hook cannot continue: ${deps.redact(asFault(error, 'NOT_FOUND').message)}`;
        lost.set(runKey(state.run), { ending: 'failed', why: reason });
        return createRestoreOnlyDeps(ctx, state, options.note);
      }
    },
    { signal: options.signal, decide },
  );
  // A run that is only retrying its restore has already reported its failure.
  const alreadyReported = new Set(
    unfinished.filter(({ ended }) => ended?.outcome === 'restoreFailed').map(({ run }) => runKey(run)),
  );
  const resumed = results.map((result): TakenUp => {
    const isUnreportedFailure = result.outcome === 'failed' && !alreadyReported.has(runKey(result.state.run));
    return { ...result, isCut: isUnreportedFailure };
  });
  for (const result of resumed) {
    recordResumedRun(ctx, result);
    const { stack } = result.state.run;
    if (!isInHistory(ctx, result.state)) {
      emitCountChanges(ctx, result.state);
      (options.ended ?? appendToLatestRun(ctx))(stack, recordOf(result.state));
    }
    forget(ctx, result);
  }
  const failedRestore = results.find((result) => result.outcome === 'restoreFailed');
  if (failedRestore?.fault) throw failedRestore.fault;
  return resumed;
}

/** A newer revision can supersede these operations until they start to change the stack. */
const SUPERSEDABLE_OPERATIONS: ReadonlySet<string> = new Set(['deploy', 'install', 'update', 'scale', 'rollback']);
const canBeSuperseded = ({ phase, operation }: HookRun): boolean =>
  isPre(phase) && SUPERSEDABLE_OPERATIONS.has(operation);

/**
 * Applies the same rule as a running deploy: a changed declaration supersedes the run, but an invalid one does not. A
 * rollback supersedes the revision that it reverts, and is itself superseded once git moves on from that revision.
 */
async function isSuperseded(ctx: Workbench, stack: LoadedStack, newest: FleetAt | null): Promise<boolean> {
  if (!newest || newest.fleet.broken.has(stack.name)) return false;
  // If the revisions of a rollback cannot be read, compare with the newest declaration.
  const snapshot = await ctx.effective(stack.name, newest).catch(() => newest);
  return snapshot.fleet.stacks.get(stack.name)?.sourceDigest !== stack.sourceDigest;
}

/** Returns null if no commit has been accepted or the commit cannot be read. */
async function readAcceptedFleet({ house: deps, reader }: Workbench): Promise<FleetAt | null> {
  const commit = deps.store.value(acceptedKey(deps.source.spec.name));
  return typeof commit === 'string' ? reader.read(commit).catch(() => null) : null;
}

/**
 * After these errors, a later attempt can continue the sequence. Any other error may be permanent and must not leave
 * the stack scaled down.
 */
const TRANSIENT_CODES: ReadonlySet<string> = new Set([
  'CANCELLED',
  'ENGINE_UNREACHABLE',
  'ENGINE_TIMEOUT',
  'COMPOSE_FAILED',
  'FILES_FAILED',
]);
const isTransient = (error: unknown): boolean =>
  error instanceof Fault ? TRANSIENT_CODES.has(error.code) : !(error instanceof InvalidStack);

/**
 * Builds the dependencies for a run whose commit can no longer be read or resolved. They can count, stop and start
 * containers, but they create nothing from that commit and start no jobs.
 */
function createRestoreOnlyDeps(ctx: Workbench, { run, captured }: HookState, note: PhaseOptions['note']): HookDeps {
  const { clock, store, runtime, oneShots, redact } = ctx.house;
  const deployed = everDeployed(store).find((applied) => applied.stack === run.stack);
  const desired = deployed?.desired ?? {
    stack: run.stack,
    project: run.project,
    projectDir: treeDirOf(ctx.house.settings.stateDir, run.stack),
    revision: '',
    inputDigest: '',
    digest: '',
    digestUnscaled: '',
    composeVersion: '',
    recipe: 0,
    services: [],
    networks: [],
    volumes: [],
    owners: [],
  };
  const model = async (signal: AbortSignal): Promise<Model> => {
    if (!deployed)
      throw new Fault(
        'HOOK_FAILED',
        `cannot create a container for stack ${run.stack}: its deployed definition is unknown`,
      );
    return modelAt(ctx, deployed.revision, run.stack, signal);
  };
  return {
    clock,
    redact,
    journal: storeJournal(store),
    ports: hookPortsOn(
      {
        runtime,
        oneShots,
        http: () => Promise.reject(new Error('HTTP requests are unavailable while restoring replica counts')),
      },
      {
        home: homeOf(ctx.house.settings.stateDir),
        desired,
        model,
        jobs: { desired, model },
        others: Object.keys(captured),
        open: () => Promise.reject(new Error('secrets are unavailable while restoring replica counts')),
      },
    ),
    refs: { resolve: async (text) => text },
    ...(note ? { note } : {}),
  };
}

/** Tracks the completed phases of an uninstall, so that a retry after a crash does not repeat them. */
export function uninstallPhases(store: Store, stack: string): CompletedPhases & { clear(): void } {
  const key = `uninstalling/${stack}`;
  const readCompleted = () => (store.value(key) ?? []) as readonly string[];
  return {
    has: (phase) => readCompleted().includes(phase),
    add: (phase) => store.putValue(key, [...new Set([...readCompleted(), phase])]),
    clear: () => store.deleteValue(key),
  };
}

/** Records a resumed phase on its attempt, as completed or as the last fault. Manual runs do not affect the attempt. */
function recordResumedRun(ctx: Workbench, result: HookResult): void {
  const { store, clock } = ctx.house;
  const { run, revision } = result.state;
  const attempt = store.attempt(run.stack);
  if (run.operation === 'uninstall' && !result.fault) uninstallPhases(store, run.stack).add(run.phase);
  if (attempt?.digest === run.digest && getAttemptOperation(attempt) === run.operation)
    store.putAttempt(
      result.fault
        ? { ...attempt, lastFault: { code: result.fault.code, message: result.fault.message } }
        : { ...attempt, completedPhases: [...new Set([...attempt.completedPhases, run.phase])] },
    );
  store.appendEvent({
    atMs: clock.nowMs(),
    stack: run.stack,
    level: result.outcome === 'restoreFailed' ? 'error' : result.fault ? 'warning' : 'info',
    reason: 'HookResumed',
    message: `${run.phase}: resumed, ${result.outcome}${result.fault ? `: ${result.fault.message}` : ''}`,
    revision,
  });
}

/** Detects a crash that happened after the result was added to the history but before the journal was cleared. */
const isInHistory = ({ house: { store } }: Workbench, { run, startedAtMs, ended }: HookState): boolean =>
  store
    .runs({ stack: run.stack, limit: 5 })
    .flatMap(({ hooks }) => hooks ?? [])
    .some(
      (record) => record.phase === run.phase && record.startedAtMs === startedAtMs && record.endedAtMs === ended?.atMs,
    );

/** Emits external replica changes as events, so that they remain visible after the progress output is gone. */
function emitCountChanges({ house: { store, clock } }: Workbench, { run, revision, changed }: HookState): void {
  for (const change of changed)
    store.appendEvent({
      atMs: clock.nowMs(),
      stack: run.stack,
      level: 'warning',
      reason: 'CountChanged',
      message: `${run.phase}: ${describeChanged(change)}`,
      revision,
    });
}

const appendToLatestRun =
  ({ house: { store } }: Workbench) =>
  (stack: string, hook: HookRecord): void => {
    const [newest] = store.runs({ stack, limit: 1 });
    if (newest) store.putRun({ ...newest, hooks: [...(newest.hooks ?? []), hook] });
  };

export function recordOf(state: HookState): HookRecord {
  return {
    phase: state.run.phase,
    outcome: state.ended?.outcome ?? 'running',
    message: state.ended?.message ?? '',
    startedAtMs: state.startedAtMs,
    endedAtMs: state.ended?.atMs ?? 0,
    ...(state.changed.length === 0 ? {} : { changed: state.changed.map(describeChanged) }),
    resumes: state.resumes,
    actions: state.records.map((record) => ({
      name: record.name,
      result: record.result,
      message: record.message,
      tries: record.tries,
      durationMs: record.endedAtMs - record.startedAtMs,
      tail: record.tail,
    })),
  };
}

export const hookLogs = ({ house: deps }: Workbench, stack: string, phase: HookPhase): readonly KeptLog[] =>
  storeJournal(deps.store).logs(stack, phase);

/** Removes the finished job containers whose TTL has expired. */
export const sweepHookJobs = ({ house: deps }: Workbench, signal: AbortSignal): Promise<readonly string[]> =>
  sweepJobs(deps, homeOf(deps.settings.stateDir), signal);

function createHookDeps(
  ctx: Workbench,
  subject: HookSubject,
  secrets: readonly SecretRef[],
  note: ((line: string) => void) | undefined,
): HookDeps {
  const { house: deps, look: observer } = ctx;
  const { clock, store, runtime, oneShots, net, settings, redact } = deps;
  const { stack, at: snapshot, resolved } = subject;
  const applied = store.applied(stack.name);
  // The deployed revision is resolved again only if one of its containers must be created.
  const running: Pick<Resolved, 'desired'> & { model(signal: AbortSignal): Promise<Model> } =
    subject.runs === 'deployed' && applied
      ? { desired: applied.desired, model: (signal) => modelAt(ctx, applied.revision, stack.name, signal) }
      : resolved;
  return {
    clock,
    redact,
    journal: storeJournal(store),
    ports: hookPortsOn(
      { runtime, oneShots, http: (call, signal) => net.http(call, signal) },
      {
        home: homeOf(settings.stateDir),
        desired: running.desired,
        model: (signal) => running.model(signal),
        isOneShot: (service) => isOneShot(service, running.desired, applied),
        ...(ctx.makeArchive
          ? { backup: (_reason: string, signal: AbortSignal) => ctx.makeArchive!(stack.name, signal) }
          : {}),
        jobs: { desired: resolved.desired, model: (signal) => resolved.model(signal) },
        async open(values) {
          const wanted = new Set(Object.values(values).flatMap((value) => findTokens(value)));
          if (wanted.size === 0) return values;
          const needed = secrets.filter(({ ref }) => wanted.has(ref));
          const secretValues = (await openSecrets(deps, snapshot.listing, needed, { mint: true })).values;
          const getSecret = (ref: string): string => {
            const value = secretValues.get(ref);
            if (value === undefined) throw new Fault('VAULT_SECRET_MISSING', `cannot read secret ${ref}`);
            return value;
          };
          return Object.fromEntries(
            Object.entries(values).map(([name, value]) => [name, replaceTokens(value, getSecret)]),
          );
        },
      },
    ),
    refs: createRefs({
      hook,
      node: node(() => settings.nodes[stack.node] ?? {}),
      cluster: cluster(() => ({
        'node-count': Math.max(1, Object.keys(settings.nodes).length),
        'leader-ip': settings.nodes['local']?.ip ?? '',
      })),
      dns: dns((name, kind) => net.lookup(name, kind)),
      stack: stackRefs({
        knows: (name) => snapshot.fleet.stacks.has(name) || store.applied(name) !== null,
        revision: (name) => store.applied(name)?.revision ?? null,
        async containerId(name, service) {
          const project = store.applied(name)?.project ?? name;
          const { containers } = (await observer.fresh('known')).observed;
          const running = containers.find(
            (container) =>
              container.project === project &&
              container.service === service &&
              container.state === 'running' &&
              !container.oneOff,
          );
          return running?.id ?? null;
        },
      }),
    }),
    ...(note ? { note } : {}),
  };
}
