// Keeps files of a restic repository on this host for the length of one operation. Packs and indexes, which restic has
// encrypted, go to an unlinked temporary file. All other files, including the key, stay in memory.
import { tmpdir } from 'node:os';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { getStateDirectory } from '../../files/disk-calls.ts';
import { Spool } from '../../payload/staging/spool.ts';
import { STAGING_LIMITS } from '../../payload/staging/stage-folder.ts';

type SpooledFile = { readonly sizeBytes: number } & ({ readonly position: number } | { readonly bytes: Uint8Array });

export class SpooledFiles implements RepositoryFiles {
  readonly #directory = getStateDirectory() ?? tmpdir();
  readonly url = `a temporary repository in ${this.#directory}`;
  readonly #files = new Map<string, SpooledFile>();
  #spool: Promise<Spool> | null = null;

  async getSize(path: string): Promise<number | null> {
    return this.#files.get(path)?.sizeBytes ?? null;
  }

  async read(path: string, fromByte: number, maxBytes: number): Promise<Uint8Array | null> {
    const file = this.#files.get(path);
    if (file === undefined) return null;
    if ('bytes' in file) return file.bytes.subarray(fromByte, fromByte + maxBytes);
    const bytes = Buffer.allocUnsafe(Math.max(0, Math.min(maxBytes, file.sizeBytes - fromByte)));
    await (await this.#openSpool()).read(bytes, file.position + fromByte);
    return bytes;
  }

  /** Throws PAYLOAD_NO_SPACE before the disk is full. */
  async write(path: string, bytes: Uint8Array): Promise<void> {
    const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    const isLarge = /^(?:data|index)\//.test(path);
    const content = isLarge ? { position: await (await this.#openSpool()).append([buffer]) } : { bytes };
    this.#files.set(path, { sizeBytes: bytes.length, ...content });
  }

  /** Forgets the file. Its space in the temporary file is freed only by `close`. */
  async remove(path: string): Promise<void> {
    this.#files.delete(path);
  }

  async list(folder: string): ReturnType<RepositoryFiles['list']> {
    return [...this.#files].flatMap(([path, { sizeBytes }]) =>
      path.startsWith(folder) ? { name: path.slice(path.lastIndexOf('/') + 1), sizeBytes } : [],
    );
  }

  /** Never throws. */
  async close(): Promise<void> {
    const spool = this.#spool;
    this.#spool = null;
    this.#files.clear();
    await spool?.then((open) => open.close()).catch(() => {});
  }

  #openSpool(): Promise<Spool> {
    this.#spool ??= Spool.create(this.#directory, STAGING_LIMITS.reserveBytes);
    return this.#spool;
  }
}

/** Copies the config and the keys, which restic reads at every start. */
export async function copyKeyFiles(from: RepositoryFiles, to: RepositoryFiles, maxBytes: number): Promise<void> {
  for (const path of ['config', ...(await from.list('keys/')).map(({ name }) => `keys/${name}`)]) {
    const bytes = await from.read(path, 0, maxBytes);
    if (bytes !== null) await to.write(path, bytes);
  }
}
