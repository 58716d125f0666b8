// Recognises an image that differs from another only by its ID. The containerd store and Swarm identify an image by the
// digest of its index, which also changes when only another platform was rebuilt.
import { ignoreFault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ImagePins, ImageSelection } from '../../core/state/image-pin.ts';
import { readPlatform } from '../../core/state/service-fields.ts';
import type { Dependencies } from '../dependencies.ts';

const INSPECT_TIMEOUT_MS = 10_000;

/** Returns the first candidate with the layers and settings of `image`. An image that cannot be read equals no other. */
export async function findSameContent(
  { engine }: Dependencies,
  image: string,
  candidates: readonly string[],
  platform?: string,
): Promise<string | undefined> {
  if (candidates.includes(image)) return image;
  const signal = AbortSignal.timeout(INSPECT_TIMEOUT_MS);
  const read = (name: string) => engine.digestImageContent(name, signal, platform).catch(ignoreFault);
  const content = await read(image);
  if (content === null) return undefined;
  for (const candidate of candidates) if ((await read(candidate)) === content) return candidate;
  return undefined;
}

/** Keeps the deployed image of each service whose tag was pulled again, and equals it or one that was rolled back. */
export async function dropEqualUpdates(
  deps: Dependencies,
  desired: Desired,
  deployed: ImagePins,
  rejected: readonly string[],
  selection: ImageSelection,
): Promise<ImageSelection> {
  const pins = { ...selection.pins };
  const updates = { ...selection.updates };
  for (const service of desired.services) {
    const [current, update] = [deployed[service.name], updates[service.name]];
    if (!current || !update?.digest) continue;
    if (!(await findSameContent(deps, update.id, [current.id, ...rejected], readPlatform(service)))) continue;
    pins[service.name] = current;
    delete updates[service.name];
  }
  return { ...selection, pins, updates };
}
