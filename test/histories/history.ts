// Generates the history of one seed with fast-check, runs it, and describes how it went.
import { hash } from 'node:crypto';
import fc from 'fast-check';
import { Judge } from './judges/judge.ts';
import { Violation } from './judges/violation.ts';
import { arbitraryNumbers, Choices } from './model/choices.ts';
import { describeProject, drawProject } from './model/project.ts';
import { COMMIT_STEPS } from './steps/commits.ts';
import { DATA_STEPS, MOVE } from './steps/data.ts';
import { DISTURBANCE_STEPS } from './steps/disturbances.ts';
import { INSTALL, selectStart } from './steps/starts.ts';
import type { Model, Scene, Step } from './steps/step.ts';
import { getService } from './system/engine.ts';
import { REMOTE_NODES, World } from './system/world.ts';

export interface HistoryOptions {
  readonly seed: number;
  readonly nodes: 1 | 2;
  readonly shrinks: boolean;
  /** Leaves the folder and the containers of a failed history for inspection. */
  readonly keepsFailure: boolean;
}

export interface Outcome {
  /** The start and the steps that ran, in order. */
  readonly steps: { readonly name: string; readonly notes: string[] }[];
  failure: { readonly guarantee: string; readonly message: string; readonly evidence: string } | null;
}

const STEPS: readonly Step[] = [...COMMIT_STEPS, ...DISTURBANCE_STEPS, ...DATA_STEPS];
const LENGTH = 10;
/** Most generated steps are not possible when their turn comes, so a history needs many more than it runs. */
const MIN_CANDIDATES = 300;
const LOG_LINES = 20;

/** A running history. It is both the model and the system for fast-check, because the steps need both to choose. */
class Run implements Scene {
  readonly model: Model = { phase: 'ready', hasEarlierVersion: false, disturbances: 0, backup: null, hasMoved: false };
  readonly world = new World();
  readonly judge = new Judge(this.world);
  readonly outcome: Outcome = { steps: [], failure: null };

  readonly note = (text: string): void => void this.outcome.steps.at(-1)!.notes.push(text);

  async perform(name: string, work: () => Promise<void>): Promise<void> {
    this.outcome.steps.push({ name, notes: [] });
    await work();
    await this.judge.records.append();
  }

  allows(step: Step): boolean {
    const { model, world } = this;
    const done = this.outcome.steps.length - 1;
    // Every history with two nodes gets to its move.
    if (done >= LENGTH / 2 && MOVE.isPossible(model, world)) return step === MOVE;
    // A history goes on until the stack is Ready, so that the judges see what its last steps did.
    return (done < LENGTH || model.phase !== 'ready') && step.isPossible(model, world);
  }
}

class StepCommand implements fc.AsyncCommand<Run, Run> {
  readonly #step: Step;
  readonly #numbers: readonly number[];

  constructor(step: Step, numbers: readonly number[]) {
    this.#step = step;
    this.#numbers = numbers;
  }

  check(run: Run): boolean {
    return run.allows(this.#step);
  }

  run(run: Run): Promise<void> {
    return run.perform(this.#step.name, () => this.#step.run(run, new Choices(this.#numbers)));
  }

  toString(): string {
    return this.#step.name;
  }
}

const arbitraryCommand = fc.oneof(
  ...STEPS.map((step) => ({
    weight: step.weight,
    arbitrary: arbitraryNumbers(31).map((numbers) => new StepCommand(step, numbers)),
  })),
);

/** Returns the outcome of the seed's history, or that of the smallest one which breaks the same guarantee. */
export async function runHistory(options: HistoryOptions): Promise<Outcome> {
  let result: Outcome | undefined;
  const commands = fc.commands<Run, Run, false>([arbitraryCommand], { maxCommands: 2 * MIN_CANDIDATES, size: 'max' });
  const property = fc.asyncProperty(arbitraryNumbers(101), commands, async (numbers, candidates) => {
    const isShrinking = result !== undefined;
    fc.pre(isShrinking || [...candidates].length >= MIN_CANDIDATES);
    const outcome = await runOnce(options, new Choices(numbers), candidates);
    if (isShrinking && outcome.failure?.guarantee !== result!.failure!.guarantee) return true;
    result = outcome;
    return outcome.failure === null;
  });
  const details = await fc.check(property, {
    // fast-check's first numbers are alike for seeds that are close to each other.
    seed: hash('sha256', `${options.nodes} ${options.seed}`, 'buffer').readInt32BE(),
    numRuns: 1,
    unbiased: true,
    endOnFailure: !options.shrinks,
  });
  if (result === undefined) throw details.errorInstance;
  if (!result.failure && result.steps.length <= LENGTH) throw new Error(`the history has fewer than ${LENGTH} steps`);
  return result;
}

async function runOnce(
  { seed, nodes, keepsFailure }: HistoryOptions,
  choices: Choices,
  commands: Iterable<fc.AsyncCommand<Run, Run>>,
): Promise<Outcome> {
  const run = new Run();
  const { world, outcome } = run;
  const project = drawProject(choices, nodes === 1 ? 'local' : REMOTE_NODES[0]);
  const start = nodes === 1 ? selectStart(seed) : INSTALL;
  try {
    await world.create(project.node);
    await run.perform(start.name, () => {
      run.note(describeProject(project));
      return start.run(run, project, choices);
    });
    await fc.asyncModelRun(() => ({ model: run, real: run }), commands);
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

async function collectEvidence(world: World): Promise<string> {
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
