// Decides which stack backs up a volume or folder that several stacks mount, and marks it as foreign in the others.
import { isWithin } from '../../core/paths.ts';
import { assignOwners, type Claim } from '../../core/protect/assign-owners.ts';
import { isDispensable, isPersonal } from '../../core/protect/classify.ts';
import type { Part, Place } from '../../core/protect/decide-place.ts';
import { findPathWithin, isSameLocation } from '../../core/storage/location.ts';
import { isExcludedPath } from '../../operations/restore/switch/excluded-paths.ts';
import { decidePlaces, type FileSurvey, isHeld } from './propose-settings.ts';

/** `bystanders` are the mounts of the stacks that this run does not change, but that may still own shared data. */
export function sharePlaces(surveyed: readonly FileSurvey[], bystanders: readonly Claim[]): readonly FileSurvey[] {
  const files = poolKnowledge(surveyed);
  const claims = new Map<Place, Claim>();
  for (const survey of files) {
    const decisions = decidePlaces(survey);
    for (const { declared, places } of survey.stacks)
      for (const place of places) {
        const isBackedUp = isHeld(place, decisions.get(place)) && place.obstacle === null;
        const skipped = [...place.excludedPaths, ...place.parts.map(({ path }) => path)];
        claims.set(place, {
          stack: declared.name,
          file: survey.file.path,
          address: place.address,
          isWritable: place.isWritable,
          isGeneral: place.kind === 'system' || place.kind === 'others',
          // The stack that already backs the data up is preferred as its owner, and then one that declares the volume.
          preference:
            4 * Number(place.verdict.status === 'captured' || place.isListed) +
            2 * Number(place.type === 'volume') +
            Number(!place.isOnlyManaged),
          holds: (path) => isBackedUp && (path === '' || !isExcludedPath(skipped, path)),
        });
      }
  }
  const owners = assignOwners([...claims.values(), ...bystanders]);
  const sizes = new Map([...claims].map(([{ sizeBytes }, claim]) => [claim, sizeBytes]));
  const innerOwners = [...claims.values(), ...bystanders].filter(
    (claim) => claim.isWritable && !owners.has(claim) && claim.holds(''),
  );
  return mapPlaces(files, (place) => {
    const claim = claims.get(place)!;
    const owner = owners.get(claim);
    if (owner) {
      const isBackedUp = owner.holds(findPathWithin(owner.address, place.address) ?? '');
      if (!isBackedUp && place.isExpendable) return place;
      return { ...place, owner: { stack: owner.stack, isBackedUp, isUndecided: owner.isUndecided === true } };
    }
    const foreign = innerOwners.flatMap((inner): readonly Part[] => {
      const path = inner.file === claim.file ? null : findPathWithin(place.address, inner.address);
      return path ? [{ path, kind: 'others', sizeBytes: sizes.get(inner) ?? null, owner: inner.stack }] : [];
    });
    const parts = [...place.parts, ...foreign];
    const isOutermost = ({ path }: Part, index: number): boolean =>
      parts.every((other, at) => (other.path === path ? at >= index : !isWithin(path, other.path)));
    return { ...place, parts: parts.filter(isOutermost) };
  });
}

/**
 * If one stack shows that a volume or folder holds personal files, no other stack may take it for replaceable media.
 */
function poolKnowledge(files: readonly FileSurvey[]): readonly FileSurvey[] {
  const personal = files
    .flatMap(({ stacks }) => stacks.flatMap(({ places }) => places))
    .filter(({ kind }) => isPersonal(kind));
  return mapPlaces(files, (place) => {
    if (!isDispensable(place.kind) || place.kind === 'system') return place;
    const known = personal.find(({ address }) => isSameLocation(address, place.address));
    return known ? { ...place, kind: known.kind, sizeBytes: known.sizeBytes, isExpendable: false } : place;
  });
}

const mapPlaces = (files: readonly FileSurvey[], change: (place: Place) => Place): readonly FileSurvey[] =>
  files.map((file) => ({
    ...file,
    stacks: file.stacks.map((stack) => ({ ...stack, places: stack.places.map(change) })),
  }));
