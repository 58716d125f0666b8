// Reads one index file of a restic repository, which says where in which pack each blob lies.
import { Fault } from '../../../core/fault.ts';
import { asList, asMap, parseJsonMap, type UnknownMap } from '../../../core/json.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { ID } from '../repository-files.ts';
import type { RepositoryKey } from '../repository-key.ts';
import { readStoredFile } from './stored-file.ts';

export interface IndexedBlob {
  readonly id: string;
  readonly pack: string;
  readonly isTree: boolean;
  readonly offset: number;
  readonly length: number;
  readonly isCompressed: boolean;
}

export interface IndexedPack {
  readonly id: string;
  readonly blobs: readonly IndexedBlob[];
}

export async function readIndex(
  files: RepositoryFiles,
  key: RepositoryKey,
  id: string,
): Promise<readonly IndexedPack[] | 'missing' | 'damaged'> {
  const bytes = await readStoredFile(files, `index/${id}`);
  if (typeof bytes === 'string') return bytes;
  const index = parseJsonMap(key.unseal(bytes) ?? '');
  // The file is as it was written, so it must not be taken for damaged and deleted.
  if (index === null) throw new Fault('ARCHIVE_FAILED', `${files.url}index/${id} is no index of this repository`);
  return parsePacks(index);
}

export function parsePacks(index: UnknownMap): readonly IndexedPack[] {
  const packs: IndexedPack[] = [];
  for (const { id: pack, blobs } of asList(index['packs']).map(asMap))
    if (typeof pack === 'string' && ID.test(pack))
      packs.push({ id: pack, blobs: asList(blobs).map((blob) => parseBlob(pack, blob)) });
  return packs;
}

function parseBlob(pack: string, value: unknown): IndexedBlob {
  const { id, type, offset, length, uncompressed_length: plainLength } = asMap(value);
  return {
    id: String(id),
    pack,
    isTree: type === 'tree',
    offset: Number(offset),
    length: Number(length),
    isCompressed: Boolean(plainLength),
  };
}
