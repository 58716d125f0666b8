// Stores the step that slow work has reached, so that every process can show it. Quick work writes nothing.
import { oneLine } from '../core/escape-text.ts';
import { FLEET } from '../core/state/stack-id.ts';
import type { CurrentStep } from '../core/status/current-step.ts';
import type { LeaseDependencies } from './activities.ts';

const WRITE_MS = 1_000;
/** The fleet's steps are shown with every stack, so the usual seconds of a fetch must not count. */
const FLEET_WRITE_MS = 4_000;
const RENEW_MS = 20_000;
/** A step that was not renewed for this long is from a process that has died. */
const EXPIRY_MS = 45_000;
const MAX_LENGTH = 300;

type StepDependencies = LeaseDependencies & { readonly redact: (text: string) => string };

/** Sets the current step. Null ends the work. */
export type ReportStep = (text: string | null) => void;

export function createStepReporter(deps: StepDependencies, stack: string, work: string): ReportStep {
  const { state, clock, settings, redact } = deps;
  const id = `${stack}/${work}`;
  let current: CurrentStep | null = null;
  let stored: { readonly step: CurrentStep; readonly atMs: number } | null = null;
  let timer: AbortController | null = null;
  const store = (): void => {
    const atMs = clock.nowMs();
    if (stored?.step === current && Math.abs(atMs - stored.atMs) < RENEW_MS) return;
    try {
      const step = current && { ...current, text: oneLine(redact(current.text)).slice(0, MAX_LENGTH) };
      if (step) state.stack.currentSteps.put(id, { stack, step, atMs, owner: settings.owner }, 'soon');
      else if (stored) state.stack.currentSteps.delete(id, 'soon');
      stored = current && { step: current, atMs };
    } catch {
      // The work itself reports that the state cannot be written.
    }
  };
  const keepStored = async (signal: AbortSignal): Promise<void> => {
    while (!signal.aborted) await clock.sleep(stack === FLEET ? FLEET_WRITE_MS : WRITE_MS, signal, true).then(store);
  };
  return (text) => {
    // A warning is no step, and it may name things that only the reader of the command's output should see.
    if (text?.startsWith('warning:')) return;
    if (text !== current?.text) current = text === null ? null : { work, text, sinceMs: clock.nowMs() };
    if (current === null) {
      timer?.abort();
      timer = null;
      store();
    } else if (timer === null) {
      timer = new AbortController();
      keepStored(timer.signal).catch(() => {});
    }
  };
}

/** Gives `run` a `note` that also makes each line the current step of the work. */
export async function withSteps<T>(
  deps: StepDependencies,
  { stack, work, note }: { stack: string; work: string; note?: ((line: string) => void) | undefined },
  run: (note: (line: string) => void) => Promise<T>,
): Promise<T> {
  let report: ReportStep | null = createStepReporter(deps, stack, work);
  try {
    return await run((line) => {
      report?.(line);
      note?.(line);
    });
  } finally {
    report(null);
    report = null;
  }
}

/** Returns the steps of the work that is running, by stack. */
export function listCurrentSteps(deps: LeaseDependencies): ReadonlyMap<string, readonly CurrentStep[]> {
  const steps = new Map<string, CurrentStep[]>();
  for (const { stack, step, atMs, owner } of deps.state.stack.currentSteps.list())
    if (Math.abs(deps.clock.nowMs() - atMs) < EXPIRY_MS && !deps.settings.hasEnded(owner))
      steps.getOrInsert(stack, []).push(step);
  return steps;
}
