// Warns at the end of a deploy if a service has a new image, but still sees the old one's files in a volume.
import { listMounts, listServiceFiles } from '../../core/compose/project.ts';
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { getErrorMessage } from '../../core/fault.ts';
import { type FileDigest, sampleChangedFiles, selectHiddenFiles } from '../../core/images/hidden-files.ts';
import { isWithin } from '../../core/paths.ts';
import type { Applied } from '../../core/state/applied.ts';
import { cleanPath, isAnonymous } from '../../core/storage/location.ts';
import { listObservedUses } from '../../core/storage/stack-uses.ts';
import type { Use } from '../../core/storage/uses.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { createLocator } from '../storage/swarm-nodes.ts';

const TIMEOUT_MS = 30_000;

interface Change<Value> {
  readonly before: Value;
  readonly after: Value;
}

/**
 * Warns about each volume that hides files which the service's new image has changed. A comparison that fails is only
 * noted, because the deploy has succeeded.
 */
export async function warnAboutHiddenFiles(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  { before, after }: Change<Applied>,
  ctx: { readonly signal: AbortSignal; note(line: string): void },
): Promise<void> {
  const { index, name: stack } = evaluated;
  const identify = ({ images, desired }: Applied, service: string): string | undefined => {
    const pin = images?.[service];
    if (!pin) return desired.services.find(({ name }) => name === service)?.image;
    return findObservedImage(index, pin.id)?.id ?? pin.digest ?? pin.id;
  };
  // Check each mount of a service only once, even if the service has several containers.
  const uses = new Map(listObservedUses(after.desired, index).map((use) => [`${use.service} ${use.target}`, use]));
  let signal: AbortSignal | undefined;
  for (const use of uses.values()) {
    const { service, target, location } = use;
    const [oldImage, newImage] = [identify(before, service), identify(after, service)];
    if (location.kind !== 'volume' || use.isEphemeral || !oldImage || !newImage || oldImage === newImage) continue;
    signal ??= AbortSignal.any([ctx.signal, AbortSignal.timeout(TIMEOUT_MS)]);
    const [example] = await findHiddenFiles(deps, evaluated, use, { before: oldImage, after: newImage }, signal).catch(
      (error: unknown) => {
        ctx.signal.throwIfAborted();
        ctx.note(`cannot compare ${target} of ${service} with its new image: ${getErrorMessage(error)}`);
        return [];
      },
    );
    if (example === undefined) continue;
    const volume = isAnonymous(location) ? 'an anonymous volume' : `volume ${location.name}`;
    const message = `${volume} at ${target} hides files that the new image of ${service} changed, such as ${JSON.stringify(example)}; remove the mount, or copy the files into it when the service starts`;
    ctx.note(`warning: ${message}`);
    publishEvent(deps, { stack, level: 'warning', reason: 'ImageFilesHidden', message, revision: after.revision });
  }
}

async function findHiddenFiles(
  deps: Dependencies,
  { name: stack, index, resolved }: EvaluatedStack,
  { service, target: folder, location, container }: Use,
  images: Change<string>,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const engine = (await createLocator(deps, index)(location))?.engine;
  if (!engine || container === undefined) return [];
  const after = await engine.digestImageFiles({ image: images.after, folder, stack }, signal);
  // A volume hides nothing if the image's folder is empty, as the data folder of a database is.
  if (after.size === 0) return [];
  const project = await resolved.project(signal);
  const mounts = listMounts(project, service);
  if (mounts.some(({ target, volume }) => cleanPath(target) === folder && volume?.nocopy)) return [];
  const inner = [...mounts.map(({ target }) => target), ...listServiceFiles(project, service).map(({ path }) => path)]
    .map(cleanPath)
    .filter((target) => !isWithin(folder, target));
  const before = await engine.digestImageFiles({ image: images.before, folder, stack }, signal);
  const seen = new Map<string, FileDigest | null>();
  for (const path of sampleChangedFiles(before, after, inner))
    seen.set(path, await engine.digestFile(container, path, signal));
  return selectHiddenFiles(before, after, seen);
}
