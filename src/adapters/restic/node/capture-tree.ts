// Backs up one volume or folder with restic, in as many passes as the backup needs. Each pass reads only what has changed
// since the one before it.

import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import type { OwnerBase } from '../../../core/archive/owner-shift.ts';
import { awaitAll } from '../../../core/async/concurrency.ts';
import { Fault } from '../../../core/fault.ts';
import { getAt, type UnknownMap } from '../../../core/json.ts';
import { hasWording } from '../../../core/wording.ts';
import {
  type CopyTreeOptions,
  type OpenCaptureOptions,
  TREE_ROOT,
  type TreeCapture,
  type TreeFacts,
} from '../../../ports/trees.ts';
import { withFaults } from '../../payload/payload-errors.ts';
import { QUIET_MS } from '../../payload/staging/write-barrier.ts';
import { READ_CAPABILITIES } from '../../payload/transports/helper-container.ts';
import type { PayloadLocation } from '../../payload/transports/transport.ts';
import { ID } from '../repository-files.ts';
import { RepositoryKey } from '../repository-key.ts';
import { RESTIC_WORDINGS } from '../restic-wordings.ts';
import { BackupFiles } from './node-files.ts';
import {
  DoubtfulFiles,
  findParent,
  formatOrderTags,
  formatParentTags,
  isFullReadDue,
  type Parent,
} from './parent-snapshot.ts';
import { toResticExcludes } from './restic-excludes.ts';
import { describeFailure, ResticHelper, type ResticNode, type RunOptions } from './restic-helper.ts';
import { type PlaceScan, scanPlace } from './scan-place.ts';

/** restic has written a snapshot, but could not read every file. */
const EXIT_INCOMPLETE = 3;
/**
 * Files that may have changed unnoticed are normally removed from the parent snapshot, so that restic reads them again.
 * If the other files are smaller than this in total, reading everything again is quicker than rewriting that snapshot.
 */
const SMALL_BYTES = 32 * 1024 * 1024;
/**
 * The most passes over data that must not change while it is read. A program on the host may write to it now and then.
 */
const MAX_ATTEMPTS = 3;
/** The latest date that `find` can compare with everywhere. */
const NEVER_MS = 2 ** 33 * 1000;

export interface CapturedPlace {
  readonly location: PayloadLocation;
  readonly ownerBase: OwnerBase | null;
  /** Throws if what the helper container has mounted may not be the data of this volume or folder. */
  assertSameData(signal: AbortSignal): Promise<void>;
  /**
   * Offers the helper container for other scans of the same data. It is called with null when the container is removed.
   */
  share(helper: Pick<ResticHelper, 'stream'> | null): void;
}

/** Returns an `obstacle` with the reason if restic cannot back up this volume or folder. */
export async function openTreeCapture(
  node: ResticNode,
  place: CapturedPlace,
  options: OpenCaptureOptions,
): Promise<TreeCapture | { readonly obstacle: string }> {
  const { repository, exclude, signal } = options;
  const excludeFlags = toResticExcludes(exclude);
  if (excludeFlags === null) return { obstacle: 'restic reads a pattern of `backup.exclude` differently than tar' };
  const key = await RepositoryKey.open(repository.files);
  const repositoryId = await key.readId();
  const snapshots = await key.listSnapshots(signal);
  const parent = findParent(snapshots, options.place);
  const tags = [...options.tags, ...formatOrderTags(snapshots, Date.now())];
  const files = await BackupFiles.open(repository.files, key, node.isThisHost);
  const helper = await ResticHelper.open(
    node,
    { location: place.location, access: 'read', capabilities: READ_CAPABILITIES },
    signal,
  );
  if ('obstacle' in helper) return helper;
  place.share(helper);
  return new ResticCapture({ ...options, ...place, tags, excludeFlags, key, repositoryId, files, helper }, parent);
}

interface CaptureContext extends OpenCaptureOptions, CapturedPlace {
  readonly excludeFlags: readonly string[];
  readonly key: RepositoryKey;
  readonly repositoryId: string;
  readonly files: BackupFiles;
  readonly helper: ResticHelper;
}

interface Walk {
  readonly tree: string;
  /** When restic began to read the files, by the node's clock. */
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  readonly readBytes: number;
}

class ResticCapture implements TreeCapture {
  readonly #context: CaptureContext;
  /** The snapshot with which the next pass compares the files: that of the last pass, or else of the last backup. */
  #parent: Parent | null;
  /**
   * The result of the last pass over the files. It is null until a pass has succeeded, and again during the next one.
   */
  #last: { readonly scan: PlaceScan; readonly readBytes: number } | null = null;
  #removing: Promise<void> | null = null;

  constructor(context: CaptureContext, parent: Parent | null) {
    this.#context = context;
    this.#parent = parent;
  }

  copy(options: CopyTreeOptions): Promise<void> {
    return withFaults(this.#copy(options), options.signal);
  }

  confirmUnchanged(): void {
    if (this.#parent && this.#last) this.#parent = { ...this.#parent, inUse: null };
  }

  finish(signal: AbortSignal, onProgress?: (doneBytes: number, totalBytes: number) => void): Promise<TreeFacts> {
    return withFaults(this.#finish(signal, onProgress), signal);
  }

  async close(): Promise<void> {
    await this.#removeHelper();
    await this.#context.files.close();
  }

  /** A container that cannot be removed now is removed before the node's next helper starts. */
  #removeHelper(): Promise<void> {
    if (this.#removing === null) this.#context.share(null);
    this.#removing ??= this.#context.helper.remove(true).catch(() => {});
    return this.#removing;
  }

  async #copy(options: CopyTreeOptions): Promise<void> {
    const { files, helper, assertSameData } = this.#context;
    const { signal, isDowntime, allowChanging, onStall } = options;
    const onOverflow = (reason: string): void =>
      onStall?.(`the changes of ${helper.displayName} are uploaded during the downtime: ${reason}`);
    files.holdUploads(isDowntime ? onOverflow : null);
    for (let attempt = 1; ; attempt++) {
      const changed = await this.#makePass(options);
      if (allowChanging || changed === null) return await assertSameData(signal);
      if (attempt === MAX_ATTEMPTS) {
        this.#last = null;
        throw new Fault('PAYLOAD_CHANGED', `${helper.displayName} changed while it was being read: ${changed}`);
      }
    }
  }

  /** Runs restic over the volume or folder once. Returns a path that changed during this pass, if it saw any. */
  async #makePass(options: CopyTreeOptions): Promise<string | null> {
    const { helper, exclude, place } = this.#context;
    const { isDowntime, allowChanging, onChanged, onProgress } = options;
    const failed = new AbortController();
    const run = { signal: AbortSignal.any([options.signal, failed.signal]), onStall: options.onStall };
    const endOthersOnFailure = <T>(work: Promise<T>): Promise<T> => {
      work.catch((error: unknown) => failed.abort(error));
      return work;
    };
    const [beganAt, nowMs] = [performance.now(), Date.now()];
    const previous = this.#parent;
    const isDue = previous !== null && !isDowntime && isFullReadDue(previous, place, nowMs);
    const parent = isDue ? null : previous;
    this.#last = null;
    let changedPath: string | null = null;
    const noteChange = (path: string): void => {
      changedPath ??= path;
      if (allowChanging) onChanged?.(`./${path}`);
    };

    // The file system is synced, because the next write through mmap then updates the file's ctime. If the writers are
    // stopped, the sync can run beside restic, and only has to end before they start again.
    const syncing = endOthersOnFailure(helper.sync(run));
    const doubtful = new DoubtfulFiles();
    const changed = parent?.inUse ? { ...parent.inUse, onFile: doubtful.add.bind(doubtful) } : null;
    let totalBytes = 0;
    const scanning = endOthersOnFailure(
      scanPlace(helper, { ...run, exclude, changed }).then((scan) => {
        totalBytes = scan.readBytes;
        return this.#rejectDevices(scan);
      }),
    );
    const walkAfterBarrier = async (): Promise<Walk & { readonly isFull: boolean }> => {
      if (allowChanging) await syncing;
      const from =
        parent && changed ? await this.#withoutFiles(parent.tree, doubtful, await scanning, run) : parent?.tree;
      const onBytes = (doneBytes: number): void => {
        if (totalBytes > 0) onProgress?.(Math.min(doneBytes, totalBytes), totalBytes);
      };
      return { ...(await this.#walk(from ?? null, run, onBytes, noteChange)), isFull: !from };
    };
    const [, scan, walk] = await awaitAll([syncing, scanning, endOthersOnFailure(walkAfterBarrier())]).catch(
      (error: unknown) => Promise.reject(failed.signal.reason ?? error),
    );
    // The start of the pass by the node's clock. The estimate can be too early, which is safe, but never too late.
    const fromMs = Math.floor(walk.endedAtMs - (performance.now() - beganAt)) - QUIET_MS;

    // restic does not notice a file that changes while it is read.
    if (!allowChanging || onChanged) {
      const since = { fromMs: walk.startedAtMs, toMs: NEVER_MS };
      const paths: string[] = [];
      const onFile = (path: string): void => void (paths.length < 10_000 && paths.push(path));
      if ((await scanPlace(helper, { ...run, exclude, changed: { ...since, onFile } })).digest !== scan.digest) {
        for (const path of paths) noteChange(path);
        changedPath ??= 'a file was added, changed or removed';
      }
    }
    const inUse = allowChanging || changedPath !== null ? { fromMs, toMs: walk.endedAtMs + 1 } : null;
    this.#parent = { tree: walk.tree, readAtMs: walk.isFull || !parent ? nowMs : parent.readAtMs, inUse };
    this.#last = { scan, readBytes: walk.readBytes };
    return changedPath;
  }

  /** Throws if the scan found a device node, because a restore would reject it. */
  #rejectDevices(scan: PlaceScan): PlaceScan {
    if (scan.firstDevice === null) return scan;
    const path = `./${JSON.stringify(scan.firstDevice.slice(0, 200)).slice(1, -1)}`;
    throw new Fault(
      'PAYLOAD_FAILED',
      `cannot back up ${this.#context.helper.displayName}: ${path} is a device node, which cannot be restored; add it to \`backup.exclude\` of the stack`,
      { data: { path } },
    );
  }

  /**
   * Returns the parent's tree without the files that may have changed unnoticed, so that restic reads those again.
   * Returns null if restic should read all files.
   */
  async #withoutFiles(tree: string, doubtful: DoubtfulFiles, scan: PlaceScan, run: RunOptions): Promise<string | null> {
    const { helper, files } = this.#context;
    if (doubtful.patterns.size === 0) return tree;
    if (scan.readBytes - doubtful.sizeBytes < SMALL_BYTES && scan.entryCount < 1_000) return null;
    const patternFile = await helper.writePatterns(doubtful.patterns, run.signal);
    const id = await files.offerSnapshot(this.#describeSnapshot(tree));
    const args = ['rewrite', '--quiet', `--exclude-file=${patternFile}`, id!];
    if ((await helper.runRestic(args, { ...run, files, isSilent: true })).exitCode !== 0) return null;
    // restic writes no snapshot if the tree has none of the files.
    const rewritten = files.readNewSnapshot();
    return rewritten === null ? tree : readTreeId(rewritten);
  }

  async #walk(
    parentTree: string | null,
    run: RunOptions,
    onBytes: (doneBytes: number) => void,
    onVanished: (path: string) => void,
  ): Promise<Walk> {
    const { helper, files, excludeFlags } = this.#context;
    const parent = await files.offerSnapshot(parentTree === null ? null : this.#describeSnapshot(parentTree));
    const args = [
      'backup',
      '--no-scan',
      parent === null ? '--force' : `--parent=${parent}`,
      ...excludeFlags,
      TREE_ROOT,
    ];
    let hasHarmlessError = false;
    const running = helper.runRestic(args, {
      ...run,
      files,
      onReport: (report) => onBytes(Number(report['bytes_done'] ?? report['total_bytes_processed']) || 0),
      isHarmless(message, item) {
        const hasVanished =
          hasWording(RESTIC_WORDINGS.vanished, message) && item.startsWith(TREE_ROOT) && item !== TREE_ROOT;
        if (hasVanished) onVanished(item.slice(TREE_ROOT.length + 1));
        const isHarmless = hasVanished || hasWording(RESTIC_WORDINGS.parentIncomplete, message);
        hasHarmlessError ||= isHarmless;
        return isHarmless;
      },
    });
    const result = await running.catch((error: unknown) => {
      if (!(error instanceof Fault) || error.code !== 'ARCHIVE_DAMAGED') throw error;
      // The damage is in an earlier snapshot. A check drops it from the index, so that the next backup stores it anew.
      const cure = 'run `windlass backups check`, and then back up again';
      throw new Fault(error.code, error.message, { data: { ...error.data, cure }, cause: error });
    });
    const { exitCode, errors } = result;
    const snapshot = files.readNewSnapshot();
    const tree = snapshot && readTreeId(snapshot);
    const getFact = (name: string): unknown => getAt(snapshot, ['summary', name]);
    const [startedAtMs, endedAtMs] = [Date.parse(`${getFact('backup_start')}`), Date.parse(`${getFact('backup_end')}`)];
    const isComplete = errors.length === 0 && (exitCode === 0 || (exitCode === EXIT_INCOMPLETE && hasHarmlessError));
    if (!isComplete || tree === null || Number.isNaN(startedAtMs + endedAtMs))
      throw new Fault('PAYLOAD_FAILED', `cannot read all of ${helper.displayName}: ${describeFailure(result)}`, {
        data: { exitCode, complaints: errors },
      });
    const readBytes = Number(getFact('total_bytes_processed'));
    return { tree, startedAtMs, endedAtMs, readBytes: Number.isSafeInteger(readBytes) ? Math.max(0, readBytes) : 0 };
  }

  #describeSnapshot(tree: string): UnknownMap {
    return { time: new Date().toISOString(), tree, paths: [TREE_ROOT], hostname: this.#context.place };
  }

  async #finish(signal: AbortSignal, onProgress?: (doneBytes: number, totalBytes: number) => void): Promise<TreeFacts> {
    const { files, key, repository, repositoryId, tags, ownerBase } = this.#context;
    const [parent, last] = [this.#parent, this.#last];
    if (parent === null || last === null) throw new Error('cannot finish a capture whose last pass has not succeeded');
    const [{ tree }, { scan }] = [parent, last];
    await awaitAll([this.#removeHelper(), files.upload(signal, onProgress)]);
    const bytes = key.seal({
      ...this.#describeSnapshot(tree),
      tags: [...new Set(['windlass', ...tags]), ...formatParentTags(parent)],
      summary: { total_bytes_processed: last.readBytes },
    });
    const snapshot = sha256Hex(bytes);
    await repository.files.write(`snapshots/${snapshot}`, bytes);
    if ((await key.readSnapshot(snapshot))?.tree !== tree)
      throw new Fault(
        'ARCHIVE_FAILED',
        `${files.url} does not have the snapshot ${snapshot} that it has just accepted`,
      );
    return {
      restic: { repository: repositoryId, snapshot, tree },
      entryCount: scan.entryCount,
      addedBytes: files.addedBytes + bytes.length,
      plainBytes: scan.plainBytes,
      contentBytes: scan.contentBytes,
      root: scan.root,
      ...(ownerBase && { ownerBase }),
      way: 'helper-container',
      notCaptured: scan.sockets.map((path) => `socket ${path}`),
    };
  }
}

const readTreeId = ({ tree }: UnknownMap): string | null => (typeof tree === 'string' && ID.test(tree) ? tree : null);
