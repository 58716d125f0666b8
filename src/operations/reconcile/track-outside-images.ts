// Keeps a heal from putting an older image back on data that another image has run on. A newer image of the same tag
// becomes the recorded one. Any other is remembered, even once its container is gone, and the start check holds the service.

import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { ignoreFault } from '../../core/fault.ts';
import { findBuildTime, listStartedImages, type StartedImage, worksOnData } from '../../core/images/outside-images.ts';
import { isSameReference, readAppliedImages } from '../../core/images/pins.ts';
import type { Applied } from '../../core/state/applied.ts';
import { addVersion } from '../../core/state/deployed-versions.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import { formatImage, type ImagePin, type ImagePins, type ImageSelection } from '../../core/state/image-pin.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { OutsideImage } from '../../state/records/images.ts';
import { findUnfinishedRestore } from '../../state/unfinished-restores.ts';
import type { Dependencies } from '../dependencies.ts';
import { findSameContent } from '../images/equal-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { listDataUses } from '../storage/data-uses.ts';
import { listDeployedVersions, toDeployedVersion } from './list-versions.ts';

/** Brings the records up to date with the observation. It calls the engine only if a service runs an unknown image. */
export async function trackOutsideImages(deps: Dependencies, stack: string, index: ObservedIndex): Promise<void> {
  const { store, state, clock } = deps;
  const applied = store.applied(stack);
  if (!applied || applied.desired.sandbox) return;
  // An observation from before the last deploy shows the images that the deploy has replaced.
  if (index.observed.atMs < applied.atMs && applied.atMs <= clock.nowMs()) return;
  const recorded = applied.images ?? readAppliedImages(applied, index);
  const known = readOutsideImages(deps, stack);
  const outside = { ...known };
  const newer: Record<string, ImagePin> = {};
  for (const service of applied.desired.services) {
    const { name } = service;
    const started = listStartedImages(applied.desired, service, recorded[name], index);
    const pin = started.find((image) => !image.isRecorded && !mayBeFromDeploy(deps, stack, name, image))?.pin;
    const hasReturned = started.length > 0 && started.every(({ isRecorded }) => isRecorded);
    if (hasReturned && index.observed.atMs >= (known[name]?.seenAtMs ?? 0)) delete outside[name];
    // An observation may show a container before its image, whose age is then known only later.
    const isJudged = pin?.id === known[name]?.pin.id && (!pin?.builtAtMs || known[name]?.pin.builtAtMs);
    if (!pin || isJudged || findUnfinishedRestore(deps, stack)) continue;
    const verdict = await judgeImage(deps, applied, index, service, recorded[name], pin);
    if (verdict !== 'hold' && pin.id === known[name]?.pin.id) delete outside[name];
    if (verdict === 'record') newer[name] = { ...pin, reference: service.image };
    if (verdict === 'hold')
      outside[name] = { pin, replaces: identifyRecorded(applied, name), seenAtMs: index.observed.atMs };
  }
  const hasNewer = Object.keys(newer).length > 0;
  if (!hasNewer && JSON.stringify(outside) === JSON.stringify(state.stack.outsideImages.get(stack) ?? {})) return;
  if (hasNewer) await deps.source.pin(`stack-${stack}-previous`, applied.revision).catch(ignoreFault);
  // Another evaluation or a deploy may have changed the record meanwhile.
  if (JSON.stringify(store.applied(stack)) !== JSON.stringify(applied)) return;
  if (Object.keys(outside).length > 0) state.stack.outsideImages.put(stack, outside);
  else state.stack.outsideImages.delete(stack);
  if (hasNewer) recordNewerImages(deps, applied, recorded, newer);
}

/** Whether an unfinished deploy may have given the service an image that is not recorded yet. */
function mayBeFromDeploy({ store }: Dependencies, stack: string, service: string, started: StartedImage): boolean {
  const attempt = store.attempt(stack);
  if (!attempt || !started.mayBeOwn) return false;
  if (attempt.operation === 'heal') return attempt.followsPartialDeploy === true || attempt.changedBy !== undefined;
  if (attempt.lastFault === null) return true;
  if (!attempt.touched && !attempt.followsPartialDeploy && !attempt.owedPhases?.length) return false;
  // A failed deploy can last for days, during which a tool goes on updating containers.
  const [lastRun] = store.runs({ stack, operations: ['deploy', 'rollback', 'restore'], limit: 1 });
  const isFromLater = (started.createdAtMs ?? 0) > (lastRun?.endedAtMs ?? Number.POSITIVE_INFINITY);
  return !isFromLater || attempt.imageUpdates?.[service]?.id === started.pin.id;
}

async function judgeImage(
  deps: Dependencies,
  applied: Applied,
  index: ObservedIndex,
  service: DesiredService,
  recorded: ImagePin | undefined,
  started: ImagePin,
): Promise<'heal' | 'record' | 'hold'> {
  const { stack, desired } = applied;
  const { rollbacks, rejectedImages } = deps.state.stack;
  if (!worksOnData(desired, service, new Set(listDataUses(deps, applied, index).map((use) => use.service))))
    return 'heal';
  // A build of unchanged files in the old checkout differs from the recorded image only by its labels.
  if (recorded && !desired.swarm && (await findSameContent(deps, started.id, [recorded.id]))) return 'heal';
  const ageMs = (findBuildTime(index, recorded) ?? Number.NaN) - (findBuildTime(index, started) ?? Number.NaN);
  const isSameTag = isSameReference(started.reference, service.image) && recorded?.build === undefined;
  // Across tags, the build time alone says nothing, because an old version may have been built again.
  const wasDeployed = listDeployedVersions(deps, stack).some(({ images }) => images?.[service.name]?.id === started.id);
  if (ageMs > 0 && (isSameTag || wasDeployed)) return 'heal';
  // A rollback is a decision for certain images, which only a person or a commit may end.
  const isRolledBack = rollbacks.get(stack)?.images !== undefined || rejectedImages.get(stack)?.includes(started.id);
  return ageMs < 0 && isSameTag && !isRolledBack ? 'record' : 'hold';
}

/** The former images stay a version of their own, so that `windlass rollback` returns to them. */
function recordNewerImages(deps: Dependencies, applied: Applied, before: ImagePins, newer: ImagePins): void {
  const { stack, revision, desired } = applied;
  const ids = Object.fromEntries(Object.entries(newer).map(([service, { id }]) => [service, id]));
  const after = { ...applied, images: { ...before, ...newer }, imageIds: { ...applied.imageIds, ...ids } };
  const { previous, deployedVersions } = deps.state.stack;
  previous.put(stack, { revision, digest: desired.digest, images: before });
  deployedVersions.put(stack, addVersion(listDeployedVersions(deps, stack), toDeployedVersion(after)));
  deps.store.putApplied(after);
  const moves = Object.entries(newer).map(
    ([service, pin]) =>
      `${service} to a newer ${pin.reference} (${formatImage(before[service] ?? pin)} → ${formatImage(pin)})`,
  );
  const message = `something else has updated ${moves.join(' and ')}, without the stack's hooks; the update may have migrated data, so heals keep it`;
  publishEvent(deps, { stack, level: 'warning', reason: 'ImageRecorded', message, revision });
}

const identifyRecorded = ({ desired, imageIds }: Applied, service: string): string =>
  `${desired.services.find(({ name }) => name === service)?.image} ${imageIds[service]}`;

/** An entry ends once another image is recorded for its service. */
function readOutsideImages({ store, state }: Dependencies, stack: string): Readonly<Record<string, OutsideImage>> {
  const entries = Object.entries(state.stack.outsideImages.get(stack) ?? {});
  const applied = entries.length > 0 ? store.applied(stack) : null;
  return Object.fromEntries(
    entries.filter(([service, { replaces }]) => applied && replaces === identifyRecorded(applied, service)),
  );
}

/** Adds the remembered images to a selection that must not replace them. */
export function withOutsideImages(deps: Dependencies, stack: string, selection: ImageSelection): ImageSelection {
  if (!selection.outside) return selection;
  const outside = Object.entries(readOutsideImages(deps, stack)).map(([service, { pin }]) => [service, pin]);
  return { ...selection, outside: Object.fromEntries(outside) };
}

/**
 * Lets a selection follow the images that were recorded after it was made. A heal looks at the stack several times, and
 * a tool may replace a container in between.
 */
export function followRecordedImages(
  { store }: Dependencies,
  { name, applied, images }: EvaluatedStack,
): ImageSelection {
  if (!images.outside || images.isRollback) return images;
  const recorded = store.applied(name)?.images ?? {};
  const pins = Object.entries(images.pins).map(([service, pin]) => {
    const after = recorded[service];
    const isKept = pin.id === applied?.images?.[service]?.id && after?.reference === pin.reference;
    return [service, isKept && after.id !== pin.id ? after : pin];
  });
  return { ...images, pins: Object.fromEntries(pins) };
}
