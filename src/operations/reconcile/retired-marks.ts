// Records on the engine that a stack was moved away. This "mark" is an empty volume with labels. A controller that has
// lost its state gets the stack's hold back from the mark, and so does not start the old stack on outdated data.
import { listProjectContainers, RUNNING } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { Hold } from '../../core/state/applied.ts';
import { formatRetiredLabels, toRetiredVolumeName } from '../../core/state/retired-mark.ts';
import { getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { Dependencies } from '../dependencies.ts';
import { isMovedHold } from './request-holds.ts';

type Records = Pick<Dependencies, 'store' | 'state'>;

/**
 * Whether the hold says that the stack has moved away for good. While a move to another name is still running, the hold
 * has neither `replacedBy` nor `whileDeclared`, and the stack may yet start again.
 */
const isRetiring = (hold: Hold): boolean =>
  isMovedHold(hold) && (hold.replacedBy !== undefined || hold.whileDeclared !== undefined);

/** Lists the stacks whose mark must be added, replaced or removed. */
export function listOutdatedMarks({ store, state }: Records): readonly string[] {
  const marks = state.stack.retiredMarks.entries();
  const holds = store.allHolds();
  return [...new Set([...holds.keys(), ...marks.keys()])].filter(
    (stack) => (holds.get(stack)?.find(isRetiring)?.reason ?? null) !== (marks.get(stack)?.reason ?? null),
  );
}

/** The stacks whose failed mark this process has reported, so that each resync does not repeat the event. */
const reported = new WeakMap<Records['state'], Set<string>>();

/**
 * Adds and removes the marker volumes on the node of `deps` to match the holds of moved stacks, and makes no call if
 * they match. The hold alone keeps a moved stack down, so a failure is reported, stops nothing, and is retried by the
 * next call.
 */
export async function updateRetiredMarks(deps: Dependencies, node: string, signal: AbortSignal): Promise<void> {
  for (const stack of listOutdatedMarks(deps).filter((stack) => getNodeName(stack) === node))
    try {
      await updateMark(deps, stack, signal);
    } catch (error) {
      if (!(error instanceof Fault) || signal.aborted) throw error;
      const known = reported.get(deps.state) ?? new Set<string>();
      if (known.has(stack)) continue;
      reported.set(deps.state, known.add(stack));
      const message = `cannot record on node ${node} whether the stack has moved away: ${error.message}`;
      publishEvent(deps, { stack, level: 'warning', reason: 'RetiredMarkFailed', message, revision: '' });
    }
}

async function updateMark(deps: Dependencies, stack: string, signal: AbortSignal): Promise<void> {
  const { store, state, clock, payloads, redact } = deps;
  if (!payloads) return;
  const name = toRetiredVolumeName(getProjectName(stack));
  const hold = store.holds(stack).find(isRetiring);
  const known = state.stack.retiredMarks.get(stack);
  // The labels of a volume cannot change, so an earlier mark has to go first.
  await payloads.removeVolume(name, signal);
  // The ID stays, so that an observation from before the removal does not bring a lifted hold back.
  const id = known && (known.reason !== null || !hold) ? known.id : clock.id();
  state.stack.retiredMarks.put(stack, { id, reason: null });
  if (!hold) return;
  const labels = formatRetiredLabels({ ...hold, id, reason: redact(hold.reason) });
  // Another process may have just added the mark.
  await payloads.createVolume({ kind: 'volume', name, labels }, signal).catch(ignoreCodes('PAYLOAD_EXISTS'));
  state.stack.retiredMarks.put(stack, { id, reason: hold.reason });
}

/**
 * Restores a moved stack's hold from its marker volume, if the stored state does not know that marker. If it does, a
 * missing hold was lifted on purpose.
 */
export function rediscoverRetirement({ store, state, clock }: Dependencies, stack: string, index: ObservedIndex): void {
  const project = getProjectName(stack);
  const mark = index.volumes.get(toRetiredVolumeName(project))?.retired;
  if (!mark || state.stack.retiredMarks.get(stack)?.id === mark.id) return;
  const { id, ...fields } = mark;
  // The mark was made after the moved stack had stopped for good. If it runs now, someone has started it on purpose.
  const isRunning = listProjectContainers(index, project).some(({ state }) => RUNNING.has(state));
  if (!isRunning && !store.holds(stack).some(isRetiring))
    store.putHold(stack, {
      ...fields,
      kind: 'held',
      because: 'moved',
      sinceMs: clock.nowMs(),
      untilMs: 0,
      service: '',
    });
  state.stack.retiredMarks.put(stack, { id, reason: mark.reason });
}
