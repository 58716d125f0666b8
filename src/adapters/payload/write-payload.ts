// Extracts a blob into a new volume or folder. Each entry is validated before tar receives it. The target is removed
// unless the blob matches its manifest and the target reads back the same, apart from extended attributes.

import { createHash } from 'node:crypto';
import {
  type OwnerBase,
  type OwnerShift,
  planOwnerShifts,
  planRootlessShifts,
} from '../../core/archive/owner-shift.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { createPartFilter } from '../../core/archive/payload-part.ts';
import type { TarEntry, TarSummary } from '../../core/archive/tar-listing.ts';
import { Fault, getErrorMessage } from '../../core/fault.ts';
import type { PayloadTarget, PayloadWritten, WritePayloadOptions } from '../../ports/payloads.ts';
import { toAbortFault } from '../docker/api/client.ts';
import { AdminAttributeFound, hasAdminAttribute } from './attribute-comparison.ts';
import { removeInheritedAcl } from './inherited-acl.ts';
import { mapPayloadError } from './payload-errors.ts';
import { payloadNoSpaceFault } from './tar-command.ts';
import { fingerprintTar, isSameTree, readBack, type TarFingerprint, TarFingerprinter } from './tar-comparison.ts';
import { filterTar } from './tar-filter.ts';
import { createEntryValidator, decodeBlob } from './tar-validation.ts';
import {
  describePayloadLocation,
  getPayloadHostPath,
  type PayloadLocation,
  type PayloadTransport,
  READ_ALL,
} from './transports/transport.ts';

export interface TargetAccess {
  /** Creates the volume or folder, and returns a function that removes it. */
  create(target: PayloadTarget, signal: AbortSignal): Promise<() => Promise<void>>;
  locate(target: PayloadTarget, signal: AbortSignal): Promise<PayloadLocation>;
  selectTransport(location: PayloadLocation, signal: AbortSignal): Promise<PayloadTransport>;
  findOwnerBase(): Promise<OwnerBase | null>;
  /** This process's user, if the engine runs rootless on this host. */
  findRootlessUser(): Promise<OwnerBase | null>;
  shiftOwners(location: PayloadLocation, shifts: readonly OwnerShift[], signal: AbortSignal): Promise<void>;
  /** Returns null if the file system has no size, or cannot be asked. */
  findFreeBytes(location: PayloadLocation, signal: AbortSignal): Promise<number | null>;
}

type OpenBlob = () => AsyncIterable<Uint8Array>;

/** The largest size of one extended attribute. */
const MAX_ATTRIBUTE_BYTES = 64 * 1024;

export async function writePayload(
  access: TargetAccess,
  open: OpenBlob,
  target: PayloadTarget,
  options: WritePayloadOptions,
): Promise<PayloadWritten> {
  try {
    return await attemptWrite(access, open, target, options, false);
  } catch (error) {
    if (!(error instanceof AdminAttributeFound)) throw error;
    // The second attempt verifies the whole blob first, because only verified data may get a container with SYS_ADMIN.
    return await attemptWrite(access, open, target, options, true);
  }
}

function attemptWrite(
  access: TargetAccess,
  open: OpenBlob,
  target: PayloadTarget,
  options: WritePayloadOptions,
  mustCheckFirst: boolean,
): Promise<PayloadWritten> {
  const { signal } = options;
  return fillNewTarget(access, target, options, async (location) => {
    const transport = await access.selectTransport(location, signal);
    const { summary: empty } = await fingerprintTar(transport.read(location, { ...READ_ALL, signal }));
    if (empty.entries.count !== 1) throw notEmptyFault(location);
    const isChecked = mustCheckFirst || !isDisposable(location, transport);
    let needsAdmin = false;
    if (isChecked)
      await readBlob(open, options, 'checking', undefined, (entry) => {
        needsAdmin ||= hasAdminAttribute(entry);
      });
    options.assertOwnership?.();
    if (empty.holds.attributes) await removeInheritedAcl(transport, location, signal);
    const extract = (tar: AsyncIterable<Buffer>) =>
      transport.write(location, tar, { signal, root: options.expected.root, needsAdmin });
    const owners = { uid: new Set<number>(), gid: new Set<number>() };
    const onEntry = (entry: TarEntry): void => {
      if (!isChecked && transport.kind === 'helper-container' && hasAdminAttribute(entry))
        throw new AdminAttributeFound();
      owners.uid.add(entry.uid);
      owners.gid.add(entry.gid);
    };
    const written = await readBlob(open, options, 'writing', extract, onEntry);
    const missing = await flushAndVerify(transport, location, written, options);
    // The archive API cannot read attributes back, so it does not show which ones are set.
    const refused = transport.fidelity === 'exact' ? missing : [];
    if (refused.length > 0) await assertRoomForAttributes(access, location, signal);
    // The archive API maps the owners itself.
    const ownerBase = transport.kind === 'engine-api' ? null : await access.findOwnerBase();
    const hasHostOwners = location.kind === 'folder' && options.expected.way === 'host-path';
    const shifts = [
      ...planOwnerShifts(owners, options.expected.ownerBase ?? null, ownerBase),
      ...planRootlessShifts(owners, hasHostOwners ? await access.findRootlessUser() : null),
    ];
    if (shifts.length > 0) await access.shiftOwners(location, shifts, signal);
    const isExact = transport.fidelity === 'exact' && shifts.length === 0;
    return { way: transport.kind, notRestored: [...refused, ...(isExact ? [] : listLosses(written.summary.holds))] };
  });
}

/**
 * Throws if attributes are missing because the disk is full. ext4 gives the same error for an attribute that is too
 * large for it, so only the free space tells the two apart.
 */
export async function assertRoomForAttributes(
  access: TargetAccess,
  location: PayloadLocation,
  signal: AbortSignal,
): Promise<void> {
  const freeBytes = await access.findFreeBytes(location, signal);
  if (freeBytes === null || freeBytes >= MAX_ATTRIBUTE_BYTES) return;
  const target = { displayName: describePayloadLocation(location), folder: getPayloadHostPath(location) };
  throw payloadNoSpaceFault(target, 'the extended attributes do not fit');
}

export const notEmptyFault = (location: PayloadLocation): Fault =>
  new Fault(
    'PAYLOAD_EXISTS',
    `cannot restore into ${describePayloadLocation(location)}: it is not empty, and was left unchanged`,
  );

/** Creates the target, and removes it again if `fill` fails with anything but the `notEmptyFault`. */
export async function fillNewTarget(
  access: TargetAccess,
  target: PayloadTarget,
  options: WritePayloadOptions,
  fill: (location: PayloadLocation) => Promise<PayloadWritten>,
): Promise<PayloadWritten> {
  const { signal } = options;
  let undo: (() => Promise<void>) | null = null;
  try {
    if (signal.aborted) throw toAbortFault(signal);
    undo = await access.create(target, signal);
    const written = await fill(await access.locate(target, signal));
    if (signal.aborted) throw toAbortFault(signal);
    return written;
  } catch (error) {
    // This restore did not write the existing data, so it must not remove it.
    if (error instanceof Fault && error.code === 'PAYLOAD_EXISTS') undo = null;
    const fault = mapPayloadError(error, signal);
    options.assertOwnership?.();
    const undoError = undo === null ? null : await undo().then(() => null, getErrorMessage);
    if (undoError === null || !(fault instanceof Fault)) throw fault;
    throw new Fault(fault.code, `${fault.message}; the partly restored data could not be removed: ${undoError}`, {
      data: { ...fault.data, left: target.kind === 'volume' ? target.name : target.path },
      cause: fault,
    });
  }
}

/**
 * Whether removing the target is sure to remove what was written to it. The data of a device or of another driver
 * outlives its volume, and a helper container can fill a folder with files that this process may not delete.
 */
const isDisposable = (location: PayloadLocation, transport: PayloadTransport): boolean =>
  location.kind === 'volume' ? location.isAtMountpoint : transport.kind === 'host-path';

/**
 * Passes the blob's validated tar, or the part that a partial restore selects, to `consume`, and returns the
 * fingerprint of what it passed. Throws unless the whole blob matches the manifest.
 */
async function readBlob(
  open: OpenBlob,
  { signal, expected, part, onProgress }: WritePayloadOptions,
  pass: 'checking' | 'writing',
  consume: (tar: AsyncIterable<Buffer>) => Promise<void> = async () => {},
  onEntry?: (entry: TarEntry) => void,
): Promise<TarFingerprint> {
  const validate = createEntryValidator();
  const fingerprinter = new TarFingerprinter({
    onEntry(entry) {
      validate(entry);
      onEntry?.(entry);
    },
  });
  const hash = createHash('sha256');
  async function* decode(): AsyncGenerator<Buffer> {
    for await (const chunk of decodeBlob(open(), expected)) {
      if (signal.aborted) throw toAbortFault(signal);
      hash.update(chunk);
      yield chunk;
    }
  }
  let fingerprint: TarFingerprint | undefined;
  // A mismatch is thrown from the stream, so that it takes precedence over what tar reports about the same data.
  async function* check(): AsyncGenerator<Buffer> {
    yield* fingerprinter.through(decode(), (bytes) => onProgress?.(pass, bytes));
    const found = fingerprinter.end();
    assertMatchesRecord(found, hash.digest('hex'), expected);
    fingerprint = found;
  }
  const selected = part && new TarFingerprinter();
  const tar = part && selected ? selected.through(filterTar(check(), createPartFilter(part))) : check();
  try {
    // tar may exit at the end marker, but the rest of the stream must be checked too. So `consume` gets an iterator
    // that it cannot close, and the loop below reads the rest.
    await consume({ [Symbol.asyncIterator]: () => ({ next: () => tar.next() }) });
    for await (const _ of tar);
  } finally {
    await tar.return(undefined);
  }
  if (fingerprint === undefined) throw new Error('the transport ignored an error of the tar stream');
  return selected?.end() ?? fingerprint;
}

function assertMatchesRecord(
  { summary, sizeBytes }: TarFingerprint,
  digest: string,
  expected: WritePayloadOptions['expected'],
): void {
  const mismatch =
    digest !== expected.plainDigest
      ? 'digest'
      : sizeBytes !== expected.plainBytes
        ? 'size'
        : summary.entries.digest !== expected.entries.digest || summary.entries.count !== expected.entries.count
          ? 'list of entries'
          : JSON.stringify(summary.root) !== JSON.stringify(normalizeRoot(expected.root))
            ? 'root'
            : null;
  if (mismatch === null) return;
  throw new Fault('PAYLOAD_CORRUPT', `the stored payload does not match the manifest: its ${mismatch} differs`, {
    data: { rule: 'RECORD' },
  });
}

/** Reads the target back while the disk is busy with the flush, and describes the attributes that it lacks. */
async function flushAndVerify(
  transport: PayloadTransport,
  location: PayloadLocation,
  written: TarFingerprint,
  { signal, onProgress }: WritePayloadOptions,
): Promise<readonly string[]> {
  const flushing = transport.flush(location, signal);
  const reading = readBack(written, transport.read(location, { ...READ_ALL, signal }), (bytes) =>
    onProgress?.('verifying', Math.min(bytes, written.sizeBytes)),
  );
  // The flush and the read must both have ended before an error is thrown, because the error removes the target.
  await Promise.allSettled([flushing, reading]);
  await flushing;
  const { copy: restored, lostAttributes } = await reading;
  if (isSameTree(written, restored, transport.fidelity)) return lostAttributes;
  const [entries, found] = [written.summary.entries, restored.summary.entries];
  throw new Fault(
    'PAYLOAD_UNVERIFIED',
    `verification failed: the data restored to ${describePayloadLocation(location)} differs from the archive`,
    { data: { entries: entries.count, entriesFound: found.count, isListEqual: found.digest === entries.digest } },
  );
}

/**
 * Lists what is lost if the data is restored through the engine's archive API, or if its owners are changed afterwards.
 */
export function listLosses(holds: TarSummary['holds']): string[] {
  return [
    ...(holds.setuid ? ['setuid and setgid bits of files'] : []),
    ...(holds.attributes ? ['extended attributes and access control lists, which cannot be verified'] : []),
  ];
}

const normalizeRoot = (root: PayloadRecord['root']) =>
  root === null ? null : { uid: root.uid, gid: root.gid, mode: root.mode };
