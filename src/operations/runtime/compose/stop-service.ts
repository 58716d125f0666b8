// The one way to stop the containers of a Compose service. The reason for the stop decides which steps come before it:
// the drain command, the drain delay and the `pre_stop` hooks. Callers choose the order and store what they stopped.
//
// The hooks cannot be left to Compose, which skips them when it recreates a container.

import { awaitAll } from '../../../core/async/concurrency.ts';
import { type ComposeHook, parseProject } from '../../../core/compose/project.ts';
import { hasPreStopHooks } from '../../../core/diff/compose-hooks.ts';
import { listAnonymousMounts } from '../../../core/diff/containers.ts';
import { DRAINING_SUFFIX, isDraining } from '../../../core/diff/draining.ts';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault, getErrorMessage } from '../../../core/fault.ts';
import { renderApp } from '../../../core/render/app/render-app.ts';
import type { Drain } from '../../../core/spec/load/compose/drain.ts';
import type { Desired, Model } from '../../../core/state/desired.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';

const MAX_OUTPUT_LINES = 20;
const MAX_LINE_LENGTH = 500;

const STEPS = {
  /** The container is replaced or scaled away. */
  retire: { drains: true, runsPreStop: true, end: 'remove' },
  /** Compose is about to recreate the container, and stops it without hooks once its successor exists. */
  recreate: { drains: true, runsPreStop: true, end: 'leave' },
  /** The service makes way for a hook, a migration or its successor, and may have to return in its old version. */
  'make-way': { drains: true, runsPreStop: true, end: 'stop' },
  /** The same container starts again later, as after a backup or a restart. A drain command would leave it useless. */
  interrupt: { drains: false, runsPreStop: true, end: 'stop' },
  /** The container serves nobody, or must stop writing at once. */
  halt: { drains: false, runsPreStop: false, end: 'stop' },
  /** The container is removed although it has never served, or although its service is no longer declared. */
  discard: { drains: false, runsPreStop: false, end: 'remove' },
} as const;

export type StopReason = keyof typeof STEPS;

/** Says what a stack's services want done before they stop. */
export interface StopSettings {
  readonly desired: Desired;
  /** Loads the Compose model. It is called only for a service with `pre_stop` hooks. */
  model(signal: AbortSignal): Promise<Model>;
  readDrain?(service: string): Drain | null;
  /** The limit for each `pre_stop` hook. It defaults to the controller's deploy timeout. */
  readonly timeoutMs?: number | null | undefined;
}

export interface StopScope {
  readonly deps: Pick<Dependencies, 'engine' | 'clock' | 'redact'> & {
    readonly settings: Pick<Dependencies['settings'], 'timeoutMs'>;
  };
  readonly signal: AbortSignal;
  readonly note?: ((line: string) => void) | undefined;
  /** Called for each drain command or hook that has failed. The failure also goes to `note`. */
  readonly onFailure?: (problem: string) => void;
  /** Without settings, no drain and no hook runs. */
  readonly stopSettings?: StopSettings | undefined;
  /** Called for each running container after its hooks, right before it gets the stop signal. */
  readonly beforeStop?: (container: ObservedContainer) => Promise<void>;
}

/**
 * Reads the service's drain setting from its declaration. It is not part of the desired state, so that changing it
 * deploys nothing.
 */
export function readDrain(
  { stack, snapshot }: Pick<EvaluatedStack, 'stack' | 'snapshot'>,
  service: string,
): Drain | null {
  const { extensions } = stack.layout.kind === 'app' ? renderApp({ stack, fleet: snapshot.fleet.stacks }) : stack;
  return extensions[service]?.drain ?? null;
}

/**
 * Stops the containers side by side, and returns those that it has also removed. A drain or hook that fails causes only
 * a warning, because a broken container must not block the operation that stops it.
 */
export async function stopService(
  scope: StopScope,
  containers: readonly ObservedContainer[],
  reason: StopReason,
): Promise<readonly ObservedContainer[]> {
  const { engine } = scope.deps;
  const { drains, runsPreStop, end } = STEPS[reason];
  const running = containers.filter(({ state }) => state === 'running');
  const findDrain = ({ service }: ObservedContainer): Drain | null =>
    (drains && scope.stopSettings?.readDrain?.(service)) || null;
  // A drain command cannot be undone, so the service can return only in a new container. A container with anonymous
  // volumes has to stay, because only Compose's recreate carries those over.
  const spent = running.filter((container) => findDrain(container)?.command);
  const isRemoved = (container: ObservedContainer): boolean =>
    end === 'remove' || (end === 'stop' && spent.includes(container) && listAnonymousMounts(container).length === 0);
  const hooks = await loadPreStopHooks(scope, runsPreStop ? running : []);
  // Mark the container as drained in its name, so that a deploy that resumes after a crash replaces it.
  for (const container of spent)
    if (isRemoved(container) && !isDraining(container))
      await engine.rename(container.id, `${container.name}${DRAINING_SUFFIX}`, scope.signal);
  await awaitAll(running.map((container) => drainContainer(scope, container, findDrain(container))));
  const stop = async (container: ObservedContainer): Promise<void> => {
    const timeoutMs = scope.stopSettings?.timeoutMs ?? scope.deps.settings.timeoutMs;
    if (running.includes(container))
      for (const hook of hooks.get(container.service) ?? [])
        await runCommand(scope, container, 'pre_stop hook', hook, timeoutMs);
    scope.signal.throwIfAborted();
    if (running.includes(container)) await scope.beforeStop?.(container);
    if (isRemoved(container)) await engine.remove(container.id, scope.signal);
    else if (reason === 'halt') await engine.stop(container.id, scope.signal);
    else if (end === 'stop') await finishIfCancelled(scope.signal, (signal) => engine.stop(container.id, signal));
  };
  await awaitAll(containers.map(stop));
  return containers.filter(isRemoved);
}

/**
 * Runs a stop or pause, and waits for its end even if `signal` aborts, because the engine completes a cancelled request
 * anyway. Otherwise the caller's recovery would find the container still running and skip it, and the container would
 * then stay down.
 */
export async function finishIfCancelled(
  signal: AbortSignal,
  call: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const repeat = async (): Promise<void> => call(new AbortController().signal);
  try {
    await call(signal);
  } catch (error) {
    if (signal.aborted) await repeat().catch(() => {});
    throw error;
  }
}

async function drainContainer(scope: StopScope, container: ObservedContainer, drain: Drain | null): Promise<void> {
  if (!drain) return;
  scope.note?.(`draining ${container.name}`);
  if (drain.command) await runCommand(scope, container, 'drain command', { command: drain.command }, drain.timeoutMs);
  if (drain.delayMs > 0) await scope.deps.clock.sleep(drain.delayMs, scope.signal);
}

/** Returns the hooks by service. Windlass runs them itself, because Compose cannot stop one chosen container. */
async function loadPreStopHooks(
  { deps, signal, note, stopSettings }: StopScope,
  containers: readonly ObservedContainer[],
): Promise<ReadonlyMap<string, readonly ComposeHook[]>> {
  const names = (stopSettings?.desired.services ?? [])
    .filter((service) => containers.some((container) => container.service === service.name) && hasPreStopHooks(service))
    .map(({ name }) => name);
  if (!stopSettings || names.length === 0) return new Map();
  try {
    const { services } = parseProject((await stopSettings.model(signal)).text);
    return new Map(names.map((name) => [name, services[name]?.pre_stop ?? []]));
  } catch (error) {
    signal.throwIfAborted();
    if (error instanceof Fault && isEngineUnavailable(error.code)) throw error;
    note?.(`warning: stopping ${names.join(', ')} without its pre_stop hooks: ${deps.redact(getErrorMessage(error))}`);
    return new Map();
  }
}

async function runCommand(
  scope: StopScope,
  container: ObservedContainer,
  label: string,
  { command, user = '', working_dir: workingDir = '', privileged = false, environment = {} }: ComposeHook,
  timeoutMs: number,
): Promise<void> {
  const { engine, clock, redact } = scope.deps;
  const limit = new AbortController();
  const signal = AbortSignal.any([scope.signal, limit.signal]);
  const expire = (): void => limit.abort();
  clock.sleep(timeoutMs, signal).then(expire, expire);
  const output: string[] = [];
  const onLine = ({ text }: { text: string }): void => {
    if (output.push(redact(text).slice(0, MAX_LINE_LENGTH)) > MAX_OUTPUT_LINES) output.shift();
  };
  const variables = Object.fromEntries(
    Object.entries(environment).flatMap(([name, value]) => (value === null ? [] : [[name, value]])),
  );
  let problem: string | null;
  try {
    const input = { command, user, workingDir, privileged, environment: variables, signal, onLine };
    const { exitCode, timedOut } = await engine.exec(container.id, input);
    problem = timedOut ? 'timed out' : exitCode === 0 ? null : `exited with code ${exitCode}`;
  } catch (error) {
    if (!(error instanceof Fault) || isEngineUnavailable(error.code)) throw error;
    problem = `failed: ${redact(error.message)}`;
  } finally {
    expire();
  }
  scope.signal.throwIfAborted();
  if (problem === null) return;
  const message = `the ${label} of ${container.name} ${problem}`;
  scope.onFailure?.(message);
  for (const line of [`warning: ${message}`, ...output]) scope.note?.(line);
}
