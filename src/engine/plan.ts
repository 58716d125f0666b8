// Builds a plan in code or from JSON, validates it, and freezes it into an ExecutablePlan.
import { type BuildObserver, multiplex } from './observer.ts';
import type { ExecuteOptions, ProbeOptions } from './options.ts';
import { DEFAULT_CONCURRENCY, type ExecutablePhase, Phase } from './phase.ts';
import { formatPreview, formatStyledPreview, type PlanDisplayHints } from './preview.ts';
import { type Preview, probePhases } from './probe.ts';
import { type RunOutcome, runPhases } from './run.ts';
import { type Barrier, type Step, type Target, TOUCHES } from './step.ts';
import { asError } from './thrown.ts';

/** A plan as JSON. It refers to steps and barriers by name, so it can be stored and run later. */
export interface PlanData<P = unknown> {
  readonly operation: string;
  readonly phases: readonly PhaseData<P>[];
}

export interface PhaseData<P = unknown> {
  readonly name: string;
  readonly steps: readonly string[];
  readonly targets: readonly Target<P>[];
  readonly concurrency?: number;
  readonly barrier?: string;
}

/** The steps and barriers that PlanData can refer to by name. */
export interface PlanRegistry<P = unknown> {
  readonly steps: Iterable<Step<P>>;
  readonly barriers?: Iterable<Barrier>;
}

/** Lists all validation errors of a plan. */
export class BuildError extends Error {
  override readonly name = 'BuildError';
  readonly problems: readonly string[];
  constructor(problems: readonly string[]) {
    super(`the plan cannot be built: ${problems.join('; ')}`);
    this.problems = problems;
  }
}

export class Plan<P = unknown> {
  readonly operation: string;
  readonly phases: Phase<P>[] = [];

  constructor(operation = 'plan') {
    this.operation = operation;
  }

  /** Rejects malformed data and names that are not in the registry. `build` validates the rest. */
  static fromData<P = unknown>(data: PlanData<P>, registry: PlanRegistry<P>): Plan<P> {
    const problems: string[] = [];
    const steps = indexByName('step', registry.steps, problems);
    const barriers = indexByName('barrier', registry.barriers ?? [], problems);
    if (!isPlanData(data))
      throw new BuildError([...problems, 'expected {operation, phases: [{name, steps, targets}]}']);
    const plan = new Plan<P>(data.operation);
    for (const phaseData of data.phases) {
      const phase = plan.addPhase(phaseData.name).addTargets(...phaseData.targets);
      phase.concurrency = phaseData.concurrency ?? DEFAULT_CONCURRENCY;
      for (const name of phaseData.steps) {
        const step = steps.get(name);
        if (step) phase.addStep(step);
        else problems.push(describeUnknownName('step', name, phaseData.name, steps));
      }
      if (phaseData.barrier === undefined) continue;
      phase.barrier = barriers.get(phaseData.barrier);
      if (!phase.barrier) problems.push(describeUnknownName('barrier', phaseData.barrier, phaseData.name, barriers));
    }
    if (problems.length > 0) throw new BuildError(problems);
    return plan;
  }

  addPhase(name: string): Phase<P> {
    const phase = new Phase<P>(name);
    this.phases.push(phase);
    return phase;
  }

  /** Validates the plan, reports each step to the observers, and returns a copy that later edits do not affect. */
  build(...observers: readonly (BuildObserver | undefined)[]): ExecutablePlan<P> {
    const problems = validatePlan(this);
    if (problems.length > 0) throw new BuildError(problems);
    const phases = this.phases.map(({ name, targets, steps, concurrency, barrier }) =>
      Object.freeze({ name, targets: [...targets], steps: [...steps], concurrency, barrier }),
    );
    const observer = multiplex(...observers);
    for (const phase of phases) for (const step of phase.steps) observer.onPlanning(phase.name, step.name);
    return new ExecutablePlan(this.operation, phases);
  }
}

/** A validated, immutable plan, as returned by `Plan.build`. */
export class ExecutablePlan<P = unknown> {
  readonly operation: string;
  readonly phases: readonly ExecutablePhase<P>[];

  constructor(operation: string, phases: readonly ExecutablePhase<P>[]) {
    this.operation = operation;
    this.phases = Object.freeze([...phases]);
  }

  toData(): PlanData<P> {
    return {
      operation: this.operation,
      phases: this.phases.map(({ name, steps, targets, concurrency, barrier }) => ({
        name,
        steps: steps.map((step) => step.name),
        targets: targets.map(({ id, payload }) => ({ id, payload })),
        concurrency,
        ...(barrier && { barrier: barrier.name }),
      })),
    };
  }

  probe(options: ProbeOptions = {}): Promise<Preview> {
    return probePhases(this.phases, options);
  }

  /** Probes the plan and formats the preview as plain text. Hints override options. */
  async describe(hints: PlanDisplayHints = {}, options: ProbeOptions = {}): Promise<string> {
    return formatPreview(this.operation, await this.probe(withHints(options, hints)));
  }

  /** Probes the plan and formats the preview as a tree at most `width` columns wide. */
  async describeStyled(width: number, hints: PlanDisplayHints = {}, options: ProbeOptions = {}): Promise<string> {
    return formatStyledPreview(this.operation, await this.probe(withHints(options, hints)), width, hints);
  }

  /**
   * Runs the plan, and returns any error and a result for each step that started on a target. It never rejects. A dry
   * run only checks what would be done.
   */
  async run(options: ExecuteOptions = {}): Promise<RunOutcome> {
    if (!options.dryRun) return runPhases(this.operation, this.phases, options);
    try {
      return { cells: [], preview: await this.probe(options) };
    } catch (thrown) {
      return { cells: [], error: asError(thrown) };
    } finally {
      await options.cache?.close();
    }
  }

  /** Works like `run`, but rejects if the run fails. */
  async execute(options: ExecuteOptions = {}): Promise<RunOutcome> {
    const outcome = await this.run(options);
    if (outcome.error) throw outcome.error;
    return outcome;
  }
}

function withHints(options: ProbeOptions, { dryRun, skipPhases }: PlanDisplayHints): ProbeOptions {
  return { ...options, ...(dryRun !== undefined && { dryRun }), ...(skipPhases && { skipPhases }) };
}

function validatePlan<P>(plan: Plan<P>): string[] {
  const problems: string[] = [];
  if (isBlank(plan.operation)) problems.push('its operation has no name');
  if (plan.phases.length === 0) problems.push('it has no phases');
  for (const name of findDuplicateNames(plan.phases)) problems.push(`two phases are called "${name}"`);
  for (const [index, phase] of plan.phases.entries()) {
    const label = isBlank(phase.name) ? `phase ${index + 1}` : `phase "${phase.name}"`;
    const report = (problem: string) => problems.push(`${label} ${problem}`);
    if (isBlank(phase.name)) report('has no name');
    if (!Number.isInteger(phase.concurrency) || phase.concurrency < 1)
      report(`has concurrency ${phase.concurrency}; it must be an integer of at least 1`);
    if (phase.targets.length === 0) report('has no targets');
    if (phase.targets.some((target) => isBlank(target?.id))) report('has a target without an id');
    for (const id of findDuplicateNames(phase.targets.map((target) => ({ name: target?.id }))))
      report(`has the target "${id}" twice`);
    if (phase.steps.length === 0) report('has no steps');
    for (const name of findDuplicateNames(phase.steps)) report(`has the step "${name}" twice`);
    for (const step of phase.steps) {
      if (isBlank(step?.name)) report(step ? 'has a step without a name' : 'has a null or undefined step');
      else for (const problem of validateStep(step)) report(`has the step "${step.name}" ${problem}`);
    }
    if (phase.barrier && (isBlank(phase.barrier.name) || typeof phase.barrier.evaluate !== 'function'))
      report('has a barrier without a name or evaluate method');
  }
  return problems;
}

function* validateStep<P>(step: Step<P>): Iterable<string> {
  if (!TOUCHES.includes(step.touches)) yield `that touches ${String(step.touches)}; it must be ${TOUCHES.join(', ')}`;
  if (step.deadlineMs !== undefined && !(Number.isFinite(step.deadlineMs) && step.deadlineMs > 0))
    yield `with a deadline of ${step.deadlineMs} ms`;
  for (const method of ['applicable', 'check', 'execute'] as const)
    if (typeof step[method] !== 'function') yield `without ${method}`;
}

const isBlank = (name: unknown): boolean => typeof name !== 'string' || name.trim() === '';

/** Returns the names that occur more than once. Blank names are reported separately. */
function findDuplicateNames(named: readonly ({ readonly name: string } | null | undefined)[]): ReadonlySet<string> {
  const names = named.map((item) => item?.name).filter((name): name is string => !isBlank(name));
  const seen = new Set<string>();
  return new Set(names.filter((name) => seen.size === seen.add(name).size));
}

function indexByName<T extends { readonly name: string }>(kind: string, items: Iterable<T>, problems: string[]) {
  const index = new Map<string, T>();
  for (const item of items) {
    if (index.has(item.name)) problems.push(`the registry has two ${kind}s called "${item.name}"`);
    index.set(item.name, item);
  }
  return index;
}

function describeUnknownName(kind: string, name: string, phase: string, known: ReadonlyMap<string, unknown>): string {
  return `phase "${phase}" refers to unknown ${kind} "${name}"; known: ${[...known.keys()].join(', ') || 'none'}`;
}

function isPlanData(data: unknown): boolean {
  const plan = data as Partial<PlanData> | null;
  return (
    typeof plan === 'object' &&
    typeof plan?.operation === 'string' &&
    Array.isArray(plan.phases) &&
    plan.phases.every(
      (phase: Partial<PhaseData> | null) =>
        typeof phase?.name === 'string' &&
        Array.isArray(phase.steps) &&
        Array.isArray(phase.targets) &&
        phase.targets.every((target: Partial<Target> | null) => typeof target?.id === 'string'),
    )
  );
}
