// Defines a phase, a matrix of targets and steps, as a builder and in its frozen, executable form.
import type { Barrier, Step, Target } from './step.ts';

export const DEFAULT_CONCURRENCY = 4;

/** A phase can be modified until the plan is built. */
export class Phase<P = unknown> {
  readonly name: string;
  readonly targets: Target<P>[] = [];
  readonly steps: Step<P>[] = [];
  /** The maximum number of targets that run at once. It must be a positive integer. */
  concurrency: number = DEFAULT_CONCURRENCY;
  barrier: Barrier | undefined;

  constructor(name: string) {
    this.name = name;
  }

  addTargets(...targets: readonly Target<P>[]): this {
    this.targets.push(...targets);
    return this;
  }

  addStep(...steps: readonly Step<P>[]): this {
    this.steps.push(...steps);
    return this;
  }
}

export interface ExecutablePhase<P = unknown> {
  readonly name: string;
  readonly targets: readonly Target<P>[];
  readonly steps: readonly Step<P>[];
  readonly concurrency: number;
  readonly barrier: Barrier | undefined;
}
