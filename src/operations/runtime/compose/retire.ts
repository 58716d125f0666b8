// Takes containers out of service before they stop: the drain command, the drain delay and the `pre_stop` hooks.

import type { ComposeHook } from '../../../core/compose/project.ts';
import { DRAINING_SUFFIX, isDraining } from '../../../core/diff/draining.ts';
import { hasComposeOnlyPreStop } from '../../../core/diff/update-config.ts';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault } from '../../../core/fault.ts';
import { renderApp } from '../../../core/render/app/render-app.ts';
import type { Drain } from '../../../core/spec/load/compose/drain.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { hasField } from '../../../core/state/service-fields.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import type { ConvergeRun } from './converge-run.ts';

const MAX_OUTPUT_LINES = 20;
const MAX_LINE_LENGTH = 500;

/** The setting is not part of the desired state, so that changing it deploys nothing. */
export function readDrain({ stack, snapshot }: EvaluatedStack, service: string): Drain | null {
  const { extensions } = stack.layout.kind === 'app' ? renderApp({ stack, fleet: snapshot.fleet.stacks }) : stack;
  return extensions[service]?.drain ?? null;
}

const filterRunning = (containers: readonly ObservedContainer[]): readonly ObservedContainer[] =>
  containers.filter(({ state }) => state === 'running');

/** Drains containers that the caller is about to stop. They may belong to several services. */
export async function drainContainers(run: ConvergeRun, containers: readonly ObservedContainer[]): Promise<void> {
  const results = await Promise.allSettled(
    filterRunning(containers).map(async (container) => {
      const drain = readDrain(run.evaluated, container.service);
      if (!drain) return;
      run.note(`draining ${container.name}`);
      if (drain.command) await runCommand(run, container, 'drain command', { command: drain.command }, drain.timeoutMs);
      if (drain.delayMs > 0) await run.deps.clock.sleep(drain.delayMs, run.signal);
    }),
  );
  for (const result of results) if (result.status === 'rejected') throw result.reason;
}

/** Drains and removes containers of declared services. */
export async function retireContainers(run: ConvergeRun, containers: readonly ObservedContainer[]): Promise<void> {
  const { engine } = run.deps;
  // A drain command cannot be undone. The name records it, so that no diff after a crash keeps the container.
  for (const container of filterRunning(containers))
    if (readDrain(run.evaluated, container.service)?.command && !isDraining(container))
      await engine.rename(container.id, `${container.name}${DRAINING_SUFFIX}`, run.signal);
  await drainContainers(run, containers);
  for (const container of containers) {
    if (container.state === 'running')
      for (const hook of await listPreStopHooks(run, container.service))
        await runCommand(run, container, 'pre_stop hook', hook, run.timeoutMs);
    await engine.remove(container.id, run.signal);
  }
}

/** Compose cannot stop one chosen container, so Windlass runs these hooks itself. */
async function listPreStopHooks(run: ConvergeRun, name: string): Promise<readonly ComposeHook[]> {
  const service = run.getService(name);
  if (!hasField(service, 'pre_stop.0.command.0') || hasComposeOnlyPreStop(service)) return [];
  return (await run.evaluated.resolved.project(run.signal)).services[name]?.pre_stop ?? [];
}

/** A failure is only logged, because a broken old container must not block the update that replaces it. */
async function runCommand(
  run: ConvergeRun,
  container: ObservedContainer,
  label: string,
  command: ComposeHook,
  timeoutMs: number,
): Promise<void> {
  const { engine, clock, redact } = run.deps;
  const limit = new AbortController();
  const signal = AbortSignal.any([run.signal, limit.signal]);
  const expire = (): void => limit.abort();
  clock.sleep(timeoutMs, signal).then(expire, expire);
  const output: string[] = [];
  const onLine = ({ text }: { text: string }): void => {
    if (output.push(redact(text).slice(0, MAX_LINE_LENGTH)) > MAX_OUTPUT_LINES) output.shift();
  };
  let problem: string | null;
  try {
    const { exitCode, timedOut } = await engine.exec(container.id, { ...command, signal, onLine });
    problem = timedOut ? 'timed out' : exitCode === 0 ? null : `exited with code ${exitCode}`;
  } catch (error) {
    if (!(error instanceof Fault) || isEngineUnavailable(error.code)) throw error;
    problem = `failed: ${redact(error.message)}`;
  } finally {
    expire();
  }
  run.signal.throwIfAborted();
  if (problem !== null)
    for (const line of [`warning: the ${label} of ${container.name} ${problem}`, ...output]) run.note(line);
}
