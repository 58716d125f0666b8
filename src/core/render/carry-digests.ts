// Keeps the digests of unchanged definitions when a restore or another version of Compose spells them differently.
import type { Desired, DesiredNetwork, DesiredService, DesiredVolume } from '../state/desired.ts';
import { LABELS } from '../state/labels.ts';
import { MAX_FIELD_LENGTH } from './desired.ts';
import { digestDesired, getResolvedDigest, getServiceDigest } from './desired-digest.ts';

/** `earlier` holds desired states of the same stack. The first one with the same definition gives its digest. */
export function carryDigests(desired: Desired, earlier: readonly Desired[]): Desired {
  const services = desired.services.map((service) => {
    for (const before of earlier) {
      const old = before.services.find(({ name }) => name === service.name);
      if (old && isUnchanged({ desired: before, service: old }, { desired, service })) return inherit(service, old);
    }
    return service;
  });
  const carried = {
    ...desired,
    services,
    networks: desired.networks.map((network) => carryHash(network, desired, earlier, ({ networks }) => networks)),
    volumes: desired.volumes.map((volume) => carryHash(volume, desired, earlier, ({ volumes }) => volumes)),
  };
  return { ...carried, ...digestDesired(carried) };
}

/**
 * Records for each restored service the digest that it has as declared, so that it does not count as changed later.
 * `declared` is the same revision without the names that the restore gave to anonymous volumes.
 */
export const withDeclaredDigests = (restored: Desired, declared: Desired): Desired => ({
  ...restored,
  services: restored.services.map((service) => {
    const original = declared.services.find(({ name }) => name === service.name);
    return original ? { ...service, declaredDigest: getResolvedDigest(original) } : service;
  }),
});

interface Definition {
  readonly desired: Desired;
  readonly service: DesiredService;
}

function isUnchanged(before: Definition, after: Definition): boolean {
  if (getResolvedDigest(before.service) === getResolvedDigest(after.service)) return true;
  if (before.service.declaredDigest === getResolvedDigest(after.service)) return true;
  if (!isSpelledDifferently(before.desired, after.desired)) return false;
  return hasSameInputs(before.desired, after.desired) || differsOnlyInSpelling(before, after);
}

/**
 * Whether two desired states may spell the same definition differently. A record without `versionlessDigest` was not
 * converted to the spelling of Compose 2, and so has that of its own Compose version.
 */
const isSpelledDifferently = (before: Desired, after: Desired): boolean =>
  before.composeVersion !== after.composeVersion ||
  before.recipe !== after.recipe ||
  (before.versionlessDigest === undefined && !before.composeVersion.startsWith('2.'));

const hasSameInputs = (before: Desired, after: Desired): boolean =>
  before.versionlessDigest !== undefined && before.versionlessDigest === after.versionlessDigest;

/** The fields that versions spell differently, and the label that is derived from the spelling. */
const isSpellingField = (path: string): boolean =>
  path.endsWith('.bind.create_host_path') || path.startsWith('label_file.') || path === `labels.${LABELS.definition}`;

/**
 * Whether two definitions of a service differ only in spelling, for when the stack's files and the Compose version have
 * both changed. In doubt the service counts as changed: `fields` omits empty values and shortens long ones, so equal
 * fields alone do not explain a different hash.
 */
function differsOnlyInSpelling(before: Definition, after: Definition): boolean {
  if (after.service.otherHashes?.includes(before.service.hash)) return true;
  const [old, current] = [before.service.fields, after.service.fields];
  if (Object.values(current).some((value) => value.length >= MAX_FIELD_LENGTH)) return false;
  const differing = Object.keys({ ...old, ...current }).filter(
    (path) => path !== 'deploy.replicas' && old[path] !== current[path],
  );
  const describe = ({ mounts, networks }: DesiredService): string => JSON.stringify([mounts, networks]);
  return (
    differing.every(isSpellingField) &&
    (differing.some((path) => !path.startsWith('labels.')) || before.desired.revision === after.desired.revision) &&
    describe(before.service) === describe(after.service)
  );
}

function inherit(service: DesiredService, old: DesiredService): DesiredService {
  const digest = getServiceDigest(old);
  if (digest === getResolvedDigest(service)) return service;
  const otherHashes = new Set([...(service.otherHashes ?? []), old.hash, ...(old.otherHashes ?? [])]);
  otherHashes.delete(service.hash);
  return { ...service, digest, otherHashes: [...otherHashes] };
}

function carryHash<Resource extends DesiredNetwork | DesiredVolume>(
  resource: Resource,
  desired: Desired,
  earlier: readonly Desired[],
  list: (desired: Desired) => readonly Resource[],
): Resource {
  for (const before of earlier) {
    const old = list(before).find(({ key, name }) => key === resource.key && name === resource.name);
    if (!old) continue;
    if (old.hash !== resource.hash && !(isSpelledDifferently(before, desired) && hasSameInputs(before, desired)))
      continue;
    const formerHash = old.formerHash ?? old.hash;
    return formerHash === resource.hash ? resource : { ...resource, formerHash };
  }
  return resource;
}
