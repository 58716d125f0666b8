// The fleet as a pull request would leave it, and the stacks that its requests would create, read with placeholders.
import { Fault } from '../../../core/fault.ts';
import { listChangedStacks } from '../../../core/preview/changed-stacks.ts';
import { Placeholders } from '../../../core/preview/placeholders.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import { ArchiveSource } from '../../archive/archive-source.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { OperationContext } from '../../context.ts';
import type { SectionInput } from '../../pull-requests/section.ts';
import { InvalidStack } from '../../resolve/invalid-stack.ts';
import type { FleetSnapshot } from '../../source/fleet-reader.ts';
import { mergeInMemory, type ReadOnlySource } from '../merged-source.ts';
import { PlaceholderPorts } from '../placeholder-ports.ts';
import { PlaceholderResolve } from '../placeholder-resolve.ts';
import { restrictDependencies, restrictNodePorts } from '../restricted-ports.ts';

export interface MergedFleet {
  /** The controller's own context. It must never load or resolve anything that comes from the pull request. */
  readonly real: OperationContext;
  /** The context for all that does. It has no key, so it opens no sealed file of an archive. */
  readonly confined: OperationContext;
  readonly snapshot: FleetSnapshot;
  /** The stacks that the pull request adds, changes or removes. */
  readonly changed: readonly string[];
  readonly commits: Pick<ArchiveSource, 'addPlannedCommit'>;
  readonly placeholders: Placeholders;
  readonly signal: AbortSignal;
  /** Returns null if the stack does not resolve with placeholders. */
  resolve(name: string, snapshot: FleetSnapshot): Promise<Desired | null>;
}

export async function openMergedFleet(input: SectionInput): Promise<MergedFleet> {
  const { ctx, snapshot: current, head, signal } = input;
  const merge = await mergeInMemory({ ...input, target: current.listing });
  const { store } = requireArchiveTools(ctx.deps).archives;
  const commits = new ArchiveSource(restrictDependencies(ctx.deps, merge.source, signal), store);
  const source: ReadOnlySource = {
    ...merge.source,
    commit: (id) => commits.commit(id),
    list: (id) => commits.list(id),
    blob: (oid, maxBytes) => commits.blob(oid, maxBytes),
  };
  const deps = restrictDependencies(ctx.deps, source, signal);
  const placeholders = new Placeholders(`${deps.state.controller.salt.get()} ${head}`);
  const scope = {
    placeholders,
    source: deps.source,
    listing: await source.list(merge.commit),
    realFleet: current.fleet,
  };
  const { hostFiles, providers } = new PlaceholderPorts(ctx.deps, scope);
  const confined = new OperationContext({ ...deps, hostFiles, providers });
  const before = await confined.reader.read(current.revision.commit);
  const snapshot = await confined.reader.read(merge.commit);
  async function resolve(name: string, declared: FleetSnapshot): Promise<Desired | null> {
    const stack = declared.fleet.stacks.get(name);
    if (!stack) return null;
    const real = ctx.forStack(name).deps;
    const restricted = { ...deps, ...restrictNodePorts(real, signal), node: getNodeName(name) };
    try {
      return (await new PlaceholderResolve({ real, restricted }, scope, stack, declared).run(signal)).desired;
    } catch (error) {
      if (!signal.aborted && (error instanceof InvalidStack || error instanceof Fault)) return null;
      throw error;
    }
  }
  const changed = listChangedStacks(before.fleet, snapshot.fleet);
  return { real: ctx, confined, snapshot, changed, commits, placeholders, signal, resolve };
}
