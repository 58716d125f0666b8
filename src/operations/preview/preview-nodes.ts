// Evaluates each stack of a pull request's preview on its own node, with the restricted dependencies of that node.
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { listOutgoingStacks } from '../lifecycle/prune.ts';
import { StackEvaluator } from '../reconcile/evaluator.ts';
import type { FleetAccess } from '../reconcile/node-handover.ts';
import type { EvaluatedStack, StackEvaluation } from '../resolve/evaluated-stack.ts';
import { createNode } from '../runtime/node.ts';
import type { FleetReader, FleetSnapshot } from '../source/fleet-reader.ts';
import type { PlaceholderScope } from './placeholder-ports.ts';
import { type Prediction, PreviewResolver } from './preview-resolver.ts';
import { restrictNodePorts } from './restricted-ports.ts';

interface PreviewNode {
  readonly deps: Dependencies;
  readonly resolver: PreviewResolver;
}

export class PreviewNodes implements FleetAccess {
  readonly deps: Dependencies;
  readonly reader: FleetReader;
  readonly #unrestricted: OperationContext;
  readonly #scope: PlaceholderScope;
  readonly #signal: AbortSignal;
  readonly #nodes = new Map<string, PreviewNode>();

  constructor(
    unrestricted: OperationContext,
    restricted: Dependencies,
    reader: FleetReader,
    scope: PlaceholderScope,
    signal: AbortSignal,
  ) {
    this.deps = restricted;
    this.reader = reader;
    this.#unrestricted = unrestricted;
    this.#scope = scope;
    this.#signal = signal;
  }

  findPrediction({ name, resolved }: EvaluatedStack): Prediction | undefined {
    return this.#nodes.get(getNodeName(name))?.resolver.predictions.get(resolved.desired);
  }

  forNode(node: string): PreviewNode {
    const known = this.#nodes.get(node);
    if (known) return known;
    const real = this.#unrestricted.forNode(node).deps;
    const deps = { ...this.deps, ...restrictNodePorts(real, this.#signal), node };
    const created = { deps, resolver: new PreviewResolver(real, deps, this.reader, this.#scope) };
    this.#nodes.set(node, created);
    return created;
  }

  /**
   * Lists the stacks of unreachable nodes separately. Throws if that leaves no stack, so that the preview is tried
   * again later.
   */
  async evaluate(
    names: readonly string[],
    snapshot: FleetSnapshot,
  ): Promise<{ readonly evaluations: readonly StackEvaluation[]; readonly unreachable: readonly string[] }> {
    const results = [...Map.groupBy(names, getNodeName)].map(([node, stacks]) =>
      this.#evaluateOnNode(node, stacks, snapshot).then(
        (evaluations) =>
          evaluations.map((evaluation) => ({ name: evaluation.name, evaluation, outage: findOutage(evaluation) })),
        (error: unknown) => {
          this.#signal.throwIfAborted();
          if (!(error instanceof Fault)) throw error;
          return stacks.map((name) => ({ name, evaluation: null, outage: error }));
        },
      ),
    );
    const all = (await Promise.all(results)).flat();
    const lost = all.filter(({ outage }) => outage !== null);
    if (lost.length === all.length && lost[0]) throw lost[0].outage;
    return {
      evaluations: all.flatMap(({ evaluation, outage }) => (evaluation && !outage ? [evaluation] : [])),
      unreachable: lost.map(({ name }) => name).sort(),
    };
  }

  async #evaluateOnNode(
    name: string,
    stacks: readonly string[],
    snapshot: FleetSnapshot,
  ): Promise<readonly StackEvaluation[]> {
    const { fleet } = snapshot;
    // The loader reports every stack of a node that is not configured.
    if (!this.#unrestricted.nodeNames.includes(name))
      return stacks.map((stack) => ({ kind: 'invalid', name: stack, diagnostics: fleet.broken.get(stack) ?? [] }));
    const { deps, resolver } = this.forNode(name);
    const node = createNode(name, deps, () => stacks.some((stack) => fleet.stacks.get(stack)?.runtime === 'swarm'));
    const evaluations = await new StackEvaluator(deps, resolver, node, this).evaluate(
      stacks,
      snapshot,
      await node.observer.observe(stacks),
      listOutgoingStacks(deps, fleet),
      undefined,
      { updates: 'automatic' },
    );
    // The evaluator reports an abort as the stack's own error.
    this.#signal.throwIfAborted();
    return evaluations;
  }
}

const findOutage = (evaluation: StackEvaluation): Fault | null =>
  evaluation.kind === 'refused' && isEngineUnavailable(evaluation.fault.code) ? evaluation.fault : null;
