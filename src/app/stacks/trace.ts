// Traces containers to the commit that deployed them.

import { Fault } from '../../core/fault.ts';
import { formatStackId, getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listInventory } from '../../operations/lifecycle/inventory.ts';
import { toNodeFault } from '../nodes/node-fault.ts';

export interface ContainerTrace {
  readonly container: string;
  readonly service: string;
  readonly stack: string;
  readonly node: string;
  readonly image: string;
  readonly revision: string;
  readonly subject: string;
  readonly author: string;
  readonly signer: string | null;
}

/** `NAME@NODE` searches one node. A bare name searches the nodes that have a stack of that name, or else any stack. */
function listSearchedNodes(ctx: OperationContext, subject: string): readonly string[] {
  if (subject.includes('@')) return [getNodeName(subject)];
  const stacks = listInventory(ctx.deps).map(({ stack }) => stack);
  const named = stacks.filter((stack) => getProjectName(stack) === subject);
  const nodes = new Set((named.length > 0 ? named : stacks).map(getNodeName));
  return nodes.size > 0 ? [...nodes] : ctx.nodeNames;
}

async function findContainers(ctx: OperationContext, subject: string) {
  const name = getProjectName(subject);
  const faults: Fault[] = [];
  const searches = listSearchedNodes(ctx, subject).map(async (node) => {
    try {
      const { containers } = (await ctx.forNode(node).observer.observe('known')).observed;
      return containers
        .filter(
          (container) =>
            container.project === name ||
            container.name === name ||
            (name.length >= 6 && container.id.startsWith(name)),
        )
        .map((container) => ({ container, node }));
    } catch (error) {
      faults.push(toNodeFault(ctx, error));
      return [];
    }
  });
  const found = (await Promise.all(searches)).flat();
  // A stack's trace would be incomplete without one of its nodes.
  if (faults[0] && found.every(({ container }) => container.project === name)) throw faults[0];
  if (found.length === 0) throw new Fault('NOT_FOUND', `no container or stack with containers matches ${subject}`);
  return found;
}

/** Traces a stack's containers, or one container by name or ID, to the commit that deployed them. */
export async function traceContainers(
  ctx: OperationContext,
  { subject }: { readonly subject: string },
): Promise<readonly ContainerTrace[]> {
  const found = await findContainers(ctx, subject);
  const { identifyCommitSigner } = await import('../../operations/trust/verify-deploy.ts');
  return Promise.all(
    found.map(async ({ container, node }) => {
      const applied = ctx.deps.store
        .allApplied()
        .find((record) => record.stack === formatStackId(container.project, node));
      const commit = applied ? await ctx.deps.source.commit(applied.revision).catch(() => null) : null;
      return {
        container: container.name,
        service: container.service,
        stack: applied?.stack ?? '',
        node,
        image: container.image,
        revision: applied?.revision ?? '',
        subject: commit?.subject ?? '',
        author: commit?.author ?? '',
        // A synthetic commit is not a git object and has no signature.
        signer:
          commit && !ctx.deps.state.archive.syntheticCommits.get(commit.id)
            ? await identifyCommitSigner(ctx.deps, commit.id)
            : null,
      };
    }),
  );
}
