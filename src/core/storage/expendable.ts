// Recognises the storage that a service can do without, so that losing it holds no change by default.
import { basename } from 'node:path';
import { getImageName } from '../images/image-name.ts';
import { classifyPlace, type DataKind, findNamedKind, isOnlyManaged, type PlaceSigns } from '../protect/classify.ts';
import type { Desired } from '../state/desired.ts';
import { getHostPath, isAnonymous } from './location.ts';
import { isVolume } from './record.ts';
import type { Use } from './uses.ts';

type Mount = Pick<Use, 'service' | 'target' | 'location'>;

/** The targets of logs, sockets and installed packages. */
const REGENERATED =
  /^\/var\/log\/|^(?:\/var)?\/run(?:\/|$)|\/(?:logs?|sock(?:et)?s?|node_modules)$|\.(?:log|sock|pid)$/;
/** These programs call their data a log. */
const LOG_STORES = /kafka|redpanda|zookeeper|loki|logs$|syslog/;
/** These servers are a database or a cache, and only the name of their storage or service tells which. */
export const KEY_VALUE_STORES = /redis|valkey|keydb|dragonfly/;

/** `desired` is a version of the stack that has the mount. */
export function describePlace(desired: Desired, { service, target, location }: Mount): PlaceSigns {
  const image = desired.services.find(({ name }) => name === service)?.image ?? '';
  const volume = isVolume(location) && !isAnonymous(location) ? location.name : '';
  const name = getHostPath(location) ?? desired.volumes.find(({ name }) => name === volume)?.key ?? volume;
  return { name, uses: [{ service, image, target, isWritable: true }] };
}

/** Whether the place, which has one use, holds a cache, logs, sockets or a part of the host. */
export function isExpendablePlace(place: PlaceSigns): boolean {
  const { image, service, target } = place.uses[0]!;
  const program = getImageName(image);
  const kind = classifyPlace(place);
  const isNamedCache = [basename(place.name), service].some((name) => findNamedKind(name) === 'cache');
  if (kind === 'cache' || kind === 'system' || (isNamedCache && KEY_VALUE_STORES.test(program))) return true;
  return REGENERATED.test(target) && !LOG_STORES.test(program);
}

/** Like `classifyPlace`, but also tells what a service writes anew, or only shows and copies for others. */
export function classifyMount(desired: Desired, mount: Mount): DataKind | 'expendable' {
  const place = describePlace(desired, mount);
  if (isExpendablePlace(place)) return 'expendable';
  const kind = classifyPlace(place);
  const isOwn =
    getHostPath(mount.location) === null || kind === 'database' || findNamedKind(basename(mount.target)) === 'data';
  return isOnlyManaged(place) && !isOwn ? 'others' : kind;
}

export const isExpendable = (desired: Desired, mount: Mount): boolean => classifyMount(desired, mount) === 'expendable';
