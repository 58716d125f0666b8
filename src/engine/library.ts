// The entry point of `windlass/engine`.
export { type Closer, PlanCache, type PlanKey, planKey } from './cache.ts';
export { VerifyError } from './cell.ts';
export { type Clock, systemClock, type Timer } from './clock.ts';
export { DEFAULT_GRACE_MS, DeadlineError } from './deadline.ts';
export { assertFresh, canonicalJson, planDigest, StalePlanError } from './digest.ts';
export { CancelledError, type Schedule } from './fan-out.ts';
export { type Journal, JournalError, type JournalOutcome, type JournalRecord } from './journal.ts';
export { type BuildObserver, multiplex, type Observer, type PhaseOutline } from './observer.ts';
export { type LineOptions, lineObserver } from './observers/line.ts';
export { type LiveOptions, liveObserver } from './observers/live.ts';
export { NDJSON_HEADER, type NdjsonOptions, ndjsonObserver } from './observers/ndjson.ts';
export { silentObserver } from './observers/silent.ts';
export { type ExecuteOptions, type ProbeOptions, type RunOptions, RunOptionsError, runOptionsFrom } from './options.ts';
export { DEFAULT_CONCURRENCY, type ExecutablePhase, Phase } from './phase.ts';
export { DeclinedError, execWithConfirm, type PipelineOptions } from './pipeline.ts';
export { BuildError, ExecutablePlan, type PhaseData, Plan, type PlanData, type PlanRegistry } from './plan.ts';
export {
  countPreview,
  formatPreview,
  formatStyledPreview,
  type PlanDisplayHints,
  type PreviewCounts,
} from './preview.ts';
export type { Preview, ProbeCell, ProbeStatus } from './probe.ts';
export { BarrierError, type RunOutcome } from './run.ts';
export {
  type Barrier,
  type CellOutcome,
  type CellResult,
  type Check,
  type Json,
  NoopStep,
  type Step,
  type StepContext,
  type Target,
  type Touches,
} from './step.ts';
