// Generates the history of one seed with fast-check, runs it, and describes how it went.
import { hash } from 'node:crypto';
import * as fc from 'fast-check';
import { Violation } from './judges/violation.ts';
import { arbitraryNumbers, Choices } from './model/choices.ts';
import { type Container, getService } from './system/engine.ts';
import type { StackStatus, Windlass } from './system/windlass.ts';

export interface HistoryOptions {
  readonly seed: number;
  readonly shrinks: boolean;
  /** Leaves the folder and the containers of a failed history for inspection. */
  readonly keepsFailure: boolean;
}

export interface Outcome {
  /** The start and the steps that ran, in order. */
  readonly steps: { readonly name: string; readonly notes: string[] }[];
  failure: { readonly guarantee: string; readonly message: string; readonly evidence: string } | null;
}

interface WeightedStep {
  readonly name: string;
  readonly weight: number;
}

/** A kind of history: what it runs on, and which steps it has. */
export interface Variant<Step extends WeightedStep = WeightedStep> {
  /** Gives each variant other numbers for the same seed. */
  readonly salt: string;
  readonly minLength: number;
  readonly steps: readonly Step[];
  /** `note` adds to the current step's line in the printed history. */
  createRun(seed: number, note: (text: string) => void): Run<Step>;
}

/** A running history. */
export interface Run<Step extends WeightedStep = WeightedStep> {
  readonly world: {
    readonly stack: string;
    readonly folder: string;
    readonly versions: readonly { readonly commit: string }[];
    readonly windlass: Windlass;
    readStatus(): Promise<StackStatus | null>;
    listContainers(): Promise<Container[]>;
    close(): Promise<void>;
  };
  readonly startName: string;
  start(choices: Choices): Promise<void>;
  /** `done` is the number of steps since the start. */
  allows(step: Step, done: number): boolean;
  perform(step: Step, choices: Choices): Promise<void>;
}

/** Most generated steps are not possible when their turn comes, so a history needs many more than it runs. */
const MIN_CANDIDATES = 300;
const LOG_LINES = 20;

/** This is both the model and the system for fast-check, because the steps need both to choose. */
interface Progress {
  readonly run: Run;
  readonly outcome: Outcome;
}

class StepCommand implements fc.AsyncCommand<Progress, Progress> {
  readonly #step: WeightedStep;
  readonly #numbers: readonly number[];

  constructor(step: WeightedStep, numbers: readonly number[]) {
    this.#step = step;
    this.#numbers = numbers;
  }

  check({ run, outcome }: Progress): boolean {
    return run.allows(this.#step, outcome.steps.length - 1);
  }

  run({ run, outcome }: Progress): Promise<void> {
    outcome.steps.push({ name: this.#step.name, notes: [] });
    return run.perform(this.#step, new Choices(this.#numbers));
  }

  toString(): string {
    return this.#step.name;
  }
}

/** Returns the outcome of the seed's history, or that of the smallest one which breaks the same guarantee. */
export async function runHistory(variant: Variant, options: HistoryOptions): Promise<Outcome> {
  let result: Outcome | undefined;
  let thrown: unknown;
  const command = fc.oneof(
    ...variant.steps.map((step) => ({
      weight: step.weight,
      arbitrary: arbitraryNumbers(31).map((numbers) => new StepCommand(step, numbers)),
    })),
  );
  const commands = fc.commands<Progress, Progress, false>([command], { maxCommands: 2 * MIN_CANDIDATES, size: 'max' });
  const property = fc.property(arbitraryNumbers(101), commands, async (numbers, candidates) => {
    const isShrinking = result !== undefined;
    fc.pre(isShrinking || [...candidates].length >= MIN_CANDIDATES);
    const outcome = await runOnce(variant, options, new Choices(numbers), candidates);
    if (isShrinking && outcome.failure?.guarantee !== result!.failure!.guarantee) return true;
    result = outcome;
    return outcome.failure === null;
  });
  const keepError = ({ errorInstance }: { readonly errorInstance: unknown }): void => {
    thrown = errorInstance;
  };
  await fc.assert(property, {
    // fast-check's first numbers are alike for seeds that are close to each other.
    seed: hash('sha256', `${variant.salt} ${options.seed}`, 'buffer').readInt32BE(),
    numRuns: 1,
    noDefaultPlugins: true,
    plugins: [fc.unbiased(), () => ({ onAllRunsComplete: keepError })],
    endOnFailure: !options.shrinks,
  });
  if (result === undefined) throw thrown;
  if (!result.failure && result.steps.length <= variant.minLength)
    throw new Error(`the history has fewer than ${variant.minLength} steps`);
  return result;
}

async function runOnce(
  variant: Variant,
  { seed, keepsFailure }: HistoryOptions,
  choices: Choices,
  commands: Iterable<fc.AsyncCommand<Progress, Progress>>,
): Promise<Outcome> {
  const outcome: Outcome = { steps: [], failure: null };
  const run = variant.createRun(seed, (text) => outcome.steps.at(-1)!.notes.push(text));
  const { world } = run;
  try {
    outcome.steps.push({ name: run.startName, notes: [] });
    await run.start(choices);
    await fc.asyncModelRun(() => ({ model: { run, outcome }, real: { run, outcome } }), commands);
  } catch (error) {
    const evidence = await collectEvidence(world);
    outcome.failure =
      error instanceof Violation
        ? { guarantee: error.guarantee, message: error.message, evidence }
        : { guarantee: 'none', message: `${(error as Error).stack}`, evidence };
  }
  if (outcome.failure && keepsFailure) await world.windlass.kill();
  else await world.close();
  return outcome;
}

async function collectEvidence(world: Run['world']): Promise<string> {
  const status = await world.readStatus().catch(() => null);
  const containers = await world.listContainers().catch(() => []);
  return [
    `Stack ${world.stack} in ${world.folder}, at ${world.versions.at(-1)?.commit.slice(0, 7)}:`,
    ...(status?.conditions ?? []).map(
      ({ type, status, reason, revision, message }) =>
        `  ${type}=${status} ${reason} ${revision.slice(0, 7)} ${message}`,
    ),
    ...containers.map((container) => `  ${getService(container)}: ${container.Status}`),
    "The end of the controller's log:",
    ...world.windlass
      .readLog()
      .trimEnd()
      .split('\n')
      .slice(-LOG_LINES)
      .map((line) => `  ${line}`),
  ].join('\n');
}

export const formatSteps = ({ steps }: Outcome): string =>
  steps
    .map(({ name, notes }, index) => `  ${index}. ${[name, notes.join('; ')].filter(Boolean).join(': ')}`)
    .join('\n');
