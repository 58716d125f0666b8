// Tells whether two locations hold the same files, with the same owners and modes. Times do not count, as `cp` drops them.
import { createHash } from 'node:crypto';
import { dirname } from 'node:path';
import { type TarEntry, TarListing } from '../../core/archive/tar-listing.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { Location } from '../../core/storage/location.ts';
import { getHostPath } from '../../core/storage/location.ts';
import type { PayloadSource } from '../../ports/payloads.ts';
import type { Dependencies } from '../dependencies.ts';

export interface DataPlace {
  readonly location: Location;
  /** The dependencies of the node that has the location. */
  readonly deps: Dependencies;
}

export interface CompareOptions {
  /** The relative paths to leave out. */
  readonly except: readonly string[];
  readonly limitMs: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Data that cannot be read, or that changes during the read, counts as different. `too-large` means that the comparison
 * did not end within `limitMs`.
 */
export async function compareFiles(
  from: DataPlace,
  to: DataPlace,
  { except, limitMs, signal }: CompareOptions,
): Promise<'equal' | 'different' | 'too-large'> {
  const timeout = AbortSignal.timeout(Math.ceil(limitMs));
  const limited = AbortSignal.any([timeout, ...(signal ? [signal] : [])]);
  try {
    const copy = await digestData(to, except, limited);
    return copy !== null && copy === (await digestData(from, except, limited)) ? 'equal' : 'different';
  } catch (error) {
    signal?.throwIfAborted();
    if (timeout.aborted) return 'too-large';
    if (error instanceof Fault) return 'different';
    throw error;
  }
}

async function findSource(
  { deps: { hostFiles, payloads }, location }: DataPlace,
  signal: AbortSignal,
): Promise<PayloadSource | null> {
  const path = getHostPath(location);
  if (path !== null) {
    const info = await ((await hostFiles.getSides())?.node ?? hostFiles).inspect(path);
    if (!info || info.kind === 'other' || info.isEmpty) return null;
    return { kind: info.kind === 'file' ? 'file' : 'folder', path: info.realPath, within: dirname(info.realPath) };
  }
  if (location.kind !== 'volume' || location.name === '' || location.subpath) return null;
  return (await payloads?.inspectVolume(location.name, signal)) ? { kind: 'volume', name: location.name } : null;
}

/** Returns a digest of the location's files with their owners and modes, or null if there is nothing to read. */
async function digestData(place: DataPlace, except: readonly string[], signal: AbortSignal): Promise<bigint | null> {
  // A sum does not depend on the order in which a transport lists the files.
  let sum = 0n;
  await walkData(place, signal, (name, facts) => {
    if (except.some((path) => isWithin(name, path))) return;
    sum += BigInt(`0x${createHash('sha256').update(JSON.stringify(facts)).digest('hex')}`);
  });
  return sum === 0n ? null : sum;
}

/** Calls `visit` with the relative path of each entry, and with what a copy of that entry must have too. */
export async function walkData(
  place: DataPlace,
  signal: AbortSignal,
  visit: (name: string, facts: readonly unknown[], entry: TarEntry) => void,
): Promise<void> {
  const { payloads } = place.deps;
  const source = payloads && (await findSource(place, signal));
  if (!payloads || !source) return;
  const listing = new TarListing({
    fingerprint: true,
    onDigest(entry, name, digest) {
      const { type, mode, uid, gid, linkTarget } = entry;
      if (name !== '.' || source.kind !== 'file')
        visit(name, [source.kind === 'file' ? '' : name, type, mode, uid, gid, linkTarget, digest], entry);
    },
  });
  const { stream, done } = payloads.read(source, { signal, plain: true });
  // Ignore the rejection of `done`, because reading the stream throws the same error.
  done.catch(() => {});
  for await (const chunk of stream) listing.write(chunk);
  listing.end();
}
