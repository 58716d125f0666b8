// Decides whether a renamed stack may replace its former self: it must find its data, and the two must never both run.
import { listWorkloads } from '../../core/diff/workloads.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { findFormerStacks } from '../../core/plan/renames.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { OutgoingStacks } from './port-and-name-conflicts.ts';
import { type LostData, listLostData } from './renamed-data.ts';

/**
 * Lists the stacks among `removed` that this one is a rename of. The list is empty if this stack is already deployed or
 * has containers.
 */
export function listFormerNames(
  { applied, resolved: { desired }, index }: EvaluatedStack,
  removed: readonly Applied[],
): readonly Applied[] {
  if (removed.length === 0 || applied || listWorkloads(index, desired.project).length > 0) return [];
  return findFormerStacks(desired, removed);
}

/** A stack that a request created was never in git, so no commit can have renamed it. */
const listRemovedFromGit = ({ state }: Dependencies, { undeclared }: OutgoingStacks): readonly Applied[] =>
  undeclared.filter(({ prune, revision }) => prune || state.archive.syntheticCommits.get(revision) === null);

/** Returns the names of the removed stacks that must keep running because of this error. */
export const listKeptStacks = ({ code, data: { from } }: Fault): readonly string[] =>
  code === 'STACK_RENAMED' && Array.isArray(from) ? from : [];

/** Returns STACK_RENAMED if the stack would start without the data of its former name. A check that fails refuses too. */
export async function checkRenamedData(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  outgoing: OutgoingStacks,
): Promise<Fault | null> {
  const { name, snapshot } = evaluated;
  const formers = listFormerNames(evaluated, listRemovedFromGit(deps, outgoing));
  // A stack that is restored from an archive brings its own data and secrets.
  if (formers.length === 0 || snapshot.origin === 'archive') return null;
  const from = formers.map(({ stack }) => stack);
  for (const former of formers) {
    let lost: readonly LostData[];
    try {
      lost = await listLostData(deps, former, evaluated);
    } catch (error) {
      const { code, message } = asFault(error, 'FILES_FAILED');
      if (code === 'NOT_PREVIEWED')
        return new Fault(code, `it looks like a rename of ${former.stack}, whose data on the host it may not find`);
      lost = [{ what: `data that cannot be checked (${message})`, cure: null }];
    }
    if (lost.length === 0) continue;
    const cures = lost.flatMap(({ cure }) => cure ?? []);
    const command = former.desired.swarm
      ? `windlass stack stop ${former.stack}`
      : `docker compose -p ${former.project} stop`;
    const stop = lost.some(({ isInUse }) => isInUse) ? [`run \`${command}\``] : [];
    const cure =
      cures.length === lost.length
        ? `to use the data under the new name: ${[...stop, ...cures].join('; ')}`
        : `set \`name: ${former.project}\` in stack.yaml`;
    return new Fault(
      'STACK_RENAMED',
      `stack ${name} looks like a rename of ${former.stack}, and would start without ${lost.map(({ what }) => what).join(', ')}`,
      { data: { stack: name, from, cure } },
    );
  }
  return null;
}

/** Returns STACK_RENAMED if the stack's former self is not pruned in this run, and so would run beside it. */
export function checkSecondCopy(deps: Dependencies, evaluated: EvaluatedStack, outgoing: OutgoingStacks): Fault | null {
  const former = listFormerNames(evaluated, listRemovedFromGit(deps, outgoing)).find(
    ({ stack, project }) =>
      !outgoing.pruned.some((pruned) => pruned.stack === stack) &&
      listWorkloads(evaluated.index, project).some(({ isRunning }) => isRunning),
  );
  if (!former || evaluated.snapshot.origin === 'archive') return null;
  return new Fault(
    'STACK_RENAMED',
    `stack ${evaluated.name} looks like a rename of ${former.stack}, which ${former.prune ? 'is not pruned in this run' : 'has `prune: false`'}, so both would run`,
    { data: { stack: evaluated.name, cure: `run \`windlass prune ${former.stack}\` first` } },
  );
}
