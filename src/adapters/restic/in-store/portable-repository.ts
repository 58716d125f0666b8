// The restic repository inside an exported file. It holds only the snapshots of that archive, and restic reads it as it
// is once the file is unpacked.
import { PassThrough } from 'node:stream';
import type { NodePayload } from '../../../core/archive/payload.ts';
import { Fault } from '../../../core/fault.ts';
import type { SnapshotSource, TreeReader } from '../../../ports/blob-repository.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { run, spawnStream } from '../../process/run.ts';
import { RepositoryKey } from '../repository-key.ts';
import { withTrees } from './copy-payloads.ts';
import { copySnapshots, createRepository } from './create-repository.ts';
import { openMemoryFiles } from './memory-files.ts';
import { isSnapshotAt } from './node-repository.ts';

const programs = { run, spawnStream };

interface PortableFile {
  readonly path: string;
  readonly bytes: Uint8Array;
}

/** Where a file of the repository is within the exported file. */
export interface FileExtent {
  readonly offset: number;
  readonly sizeBytes: number;
}

/** Yields each pack as restic writes it, so that an export needs no second copy of the data. */
export async function* exportSnapshots(
  source: TreeReader,
  payloads: readonly NodePayload[],
  outerSignal: AbortSignal | undefined,
): AsyncGenerator<PortableFile> {
  const cancel = new AbortController();
  const signal = AbortSignal.any([cancel.signal, ...(outerSignal ? [outerSignal] : [])]);
  const packs = new PassThrough({ objectMode: true, highWaterMark: 1 });
  const others = new Map<string, Uint8Array>();
  const memory = openMemoryFiles('the exported repository', others);
  const write: RepositoryFiles['write'] = (path, bytes) =>
    path.startsWith('data/')
      ? new Promise((resolve) => packs.write({ path, bytes }, () => resolve()))
      : memory.write(path, bytes);
  const options = { programs, cacheDirectory: null, files: { ...memory, write } };
  const copying = withTrees(source, payloads, signal, async (trees) => {
    await createRepository(options, trees[0]?.files, signal);
    for (const group of Map.groupBy(trees, ({ files }) => files.url).values())
      await copySnapshots(options, group[0]!.files, [...new Set(group.map(({ snapshot }) => snapshot))], signal);
    await findSnapshots(memory, payloads, signal);
  }).then(
    () => void packs.end(),
    (error: unknown) => void packs.destroy(error as Error),
  );
  try {
    yield* packs as AsyncIterable<PortableFile>;
    for (const [path, bytes] of others) yield { path, bytes };
  } finally {
    cancel.abort();
    await copying;
  }
}

/** Serves the repository from where it is in the exported file. Throws ARCHIVE_DAMAGED if it lacks a snapshot. */
export async function openExportedSnapshots(
  extents: ReadonlyMap<string, FileExtent>,
  readRange: (fromByte: number, maxBytes: number) => Promise<Uint8Array | null>,
  payloads: readonly NodePayload[],
  signal: AbortSignal,
): Promise<SnapshotSource> {
  const refuse = () => Promise.reject(new Fault('ARCHIVE_FAILED', 'an imported file cannot be changed'));
  const files: RepositoryFiles = {
    url: 'the repository in the imported file',
    getSize: async (path) => extents.get(path)?.sizeBytes ?? null,
    async read(path, fromByte, maxBytes) {
      const extent = extents.get(path);
      if (extent === undefined) return null;
      const length = Math.min(maxBytes, extent.sizeBytes - fromByte);
      return length > 0 ? await readRange(extent.offset + fromByte, length) : new Uint8Array();
    },
    write: refuse,
    remove: refuse,
    list: async (folder) =>
      [...extents].flatMap(([path, { sizeBytes }]) =>
        path.startsWith(folder) ? { name: path.slice(path.lastIndexOf('/') + 1), sizeBytes } : [],
      ),
  };
  const snapshots = await findSnapshots(files, payloads, signal);
  return {
    withTree: ({ restic }, _signal, work) =>
      work({ files, snapshot: snapshots.get(restic?.snapshot ?? '') ?? '', node: restic?.node ?? '' }),
  };
}

/** Maps each snapshot ID in the manifests to the ID of that snapshot's copy in `files`. */
async function findSnapshots(
  files: RepositoryFiles,
  payloads: readonly NodePayload[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> {
  const copies = await (await RepositoryKey.open(files)).listSnapshots(signal);
  return new Map(
    payloads.map(({ kind, name, restic }) => {
      const copy = copies.find((snapshot) => isSnapshotAt(snapshot, restic));
      if (!copy) throw new Fault('ARCHIVE_DAMAGED', `${files.url} lacks the snapshot of ${kind} ${name}`);
      return [restic.snapshot, copy.id];
    }),
  );
}
