// The state remembers the overlay, so that a later command without `--overlay` sees the same files.
import { Fault, ignoreFault } from '../../core/fault.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Pin } from '../../state/records/files.ts';
import type { State } from '../../state/state.ts';
import type { Dependencies } from '../dependencies.ts';
import { wasReplacedByEmptyDirectory } from './pins.ts';

export const storedOverlay = (state: State): string | null => state.controller.overlay.get()?.location ?? null;

/** Whether the stack's node has an overlay of its own. */
export const hasNodeOverlay = ({ nodePorts }: Dependencies, stack: string): boolean =>
  nodePorts?.get(getNodeName(stack))?.hostFiles.isOverlayOnNode === true;

/** Throws OVERLAY_UNAVAILABLE for a missing overlay, whose files would otherwise all count as deleted. */
export async function requireOverlay({
  state,
  hostFiles,
}: Pick<Dependencies, 'state' | 'hostFiles'>): Promise<Pin | null> {
  const path = hostFiles.overlay;
  if (path === null) return null;
  const unavailable = (reason: string): Fault =>
    new Fault(
      'OVERLAY_UNAVAILABLE',
      `the overlay ${path}${hostFiles.isOverlayOnNode ? ' on the node' : ''} ${reason}`,
      { data: { path } },
    );
  const info = await hostFiles.inspect(path);
  if (info?.kind !== 'directory') throw unavailable(info ? 'is not a directory' : 'does not exist');
  const pin = hostFiles.isOverlayOnNode ? null : state.controller.overlay.get();
  if (pin && wasReplacedByEmptyDirectory(pin, info)) throw unavailable('is empty and is not the directory used before');
  return { location: path, inode: info.inode };
}

export async function rememberOverlay(deps: Dependencies): Promise<void> {
  const pin = await requireOverlay(deps);
  // Only windlass.yaml names the overlay of a node.
  if (deps.hostFiles.isOverlayOnNode) return;
  if (JSON.stringify(pin) === JSON.stringify(deps.state.controller.overlay.get())) return;
  if (pin === null) deps.state.controller.overlay.delete();
  else deps.state.controller.overlay.put(pin);
}

/** Stores the overlay in a run that may deploy nothing. A mistyped one must not replace the overlay that stacks use. */
export async function rememberOverlayIfSafe(deps: Dependencies): Promise<void> {
  const { store, state, hostFiles } = deps;
  if (hostFiles.isOverlayOnNode || hostFiles.overlay === storedOverlay(state)) return;
  const users = store.allApplied().filter(({ stack }) => !hasNodeOverlay(deps, stack));
  if (users.some(({ desired }) => desired.overlay && desired.overlay.directory !== hostFiles.overlay)) return;
  // Each stack reports an unavailable overlay when it is resolved.
  await rememberOverlay(deps).catch(ignoreFault);
}
