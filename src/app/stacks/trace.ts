// Traces containers to the commit that deployed them.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';

export interface ContainerTrace {
  readonly container: string;
  readonly service: string;
  readonly stack: string;
  readonly image: string;
  readonly revision: string;
  readonly subject: string;
  readonly author: string;
  readonly signer: string | null;
}

/** Traces a stack's containers, or one container by name or ID, to the commit that deployed them. */
export async function traceContainers(
  ctx: OperationContext,
  { subject }: { readonly subject: string },
): Promise<readonly ContainerTrace[]> {
  const index = await ctx.observer.observe('known');
  const found = index.observed.containers.filter(
    (container) =>
      container.project === subject ||
      container.name === subject ||
      (subject.length >= 6 && container.id.startsWith(subject)),
  );
  if (found.length === 0) throw new Fault('NOT_FOUND', `no container or stack with containers matches ${subject}`);
  const { identifyCommitSigner } = await import('../../operations/trust/verify-deploy.ts');
  return Promise.all(
    found.map(async (container) => {
      const applied = ctx.deps.store.allApplied().find((record) => record.project === container.project);
      const commit = applied ? await ctx.deps.source.commit(applied.revision).catch(() => null) : null;
      return {
        container: container.name,
        service: container.service,
        stack: applied?.stack ?? '',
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
