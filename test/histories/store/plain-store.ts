// Reads a copy of a store as the manual says to do without Windlass: with age, and plain restic or tar.

import { hash } from 'node:crypto';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';
import { armor, Decrypter } from 'age-encryption';
import { run } from '../system/run.ts';
import { listFiles, measureFolder } from './disk.ts';
import { describeContent, type StoreName, type StoreWorld } from './world.ts';

/** Returns null if the file is damaged, or is encrypted to another key. */
async function decrypt(file: string, keys: readonly string[]): Promise<Buffer | null> {
  const decrypter = new Decrypter();
  for (const key of keys) decrypter.addIdentity(key);
  const content = readFileSync(file);
  const isArmored = content.toString('latin1', 0, 10) === '-----BEGIN';
  try {
    return Buffer.from(await decrypter.decrypt(isArmored ? armor.decode(content.toString()) : content));
  } catch {
    return null;
  }
}

async function readStoreKeys(store: string, recoveryKey: string): Promise<string[]> {
  const folder = join(store, 'age-v1/keys');
  const texts = await Promise.all(listFiles(folder).map((file) => decrypt(join(folder, file), [recoveryKey])));
  return texts.join('\n').match(/^AGE-SECRET-KEY-.*/gm) ?? [];
}

export class PlainStore {
  readonly #folder: string;
  readonly #isTar: boolean;
  /** The manifests and blobs, by the digests of their content. */
  readonly #objects = new Map<string, Buffer>();
  #snapshots: { id: string; original?: string }[] | undefined;

  private constructor(folder: string, isTar: boolean) {
    this.#isTar = isTar;
    this.#folder = folder;
  }

  static async download(world: StoreWorld, name: StoreName): Promise<PlainStore> {
    const { store } = world.disks[name];
    const copy = new PlainStore(join(world.folder, `judged-${name}`), world.setup.format === 'tar');
    rmSync(copy.#folder, { recursive: true, force: true });
    const keys = await readStoreKeys(store, world.recoveryKey);
    for (const file of listFiles(store)) {
      const path = join(store, file);
      const content = name === 'main' ? readFileSync(path) : await decrypt(path, keys);
      if (content === null) continue;
      const inRepository = /restic-nodes\/local\/(.*?)(\.age)?$/.exec(file)?.[1];
      if (inRepository === undefined) {
        copy.#objects.set(hash('sha256', content), content);
        continue;
      }
      const target = join(copy.#folder, 'repository', inRepository);
      mkdirSync(dirname(target), { recursive: true });
      writeFileSync(target, content);
    }
    return copy;
  }

  #restic(repository: string, ...args: readonly string[]): Promise<string> {
    return run(
      ['restic', '-r', repository, '--insecure-no-password', '--no-cache', '--no-lock', ...args],
      this.#folder,
    );
  }

  #readPayload(archive: string) {
    const text = this.#objects.get(archive);
    if (!text) throw new Error('its manifest is missing or damaged');
    const manifest = JSON.parse(text.toString());
    for (const { path, blob } of manifest.files)
      if (!this.#objects.has(blob.digest)) throw new Error(`its file ${path} is missing or damaged`);
    return manifest.payloads[0];
  }

  #readTar(archive: string): Buffer {
    const { format, blob } = this.#readPayload(archive);
    const stored = this.#objects.get(blob.digest);
    if (!stored) throw new Error('its tar is missing or damaged');
    return format === 'tar+zstd' ? zstdDecompressSync(stored) : stored;
  }

  async #findSnapshot(archive: string): Promise<string> {
    this.#snapshots ??= JSON.parse(await this.#restic('repository', 'snapshots', '--json'));
    const wanted = this.#readPayload(archive).restic.snapshot;
    const snapshot = this.#snapshots!.find(({ id, original }) => id === wanted || original === wanted);
    if (!snapshot) throw new Error('its snapshot is missing');
    return snapshot.id;
  }

  /** Restores the archive's volume, and describes its content. */
  async restore(archive: string): Promise<string> {
    if (this.#isTar) {
      mkdirSync(join(this.#folder, archive), { recursive: true });
      writeFileSync(join(this.#folder, 'payload.tar'), this.#readTar(archive));
      await run(['tar', '-xf', 'payload.tar', '-C', archive], this.#folder);
    } else
      await this.#restic('repository', 'restore', `${await this.#findSnapshot(archive)}:/data`, '--target', archive);
    return describeContent(join(this.#folder, archive));
  }

  /** Returns the size of a new store that has only these archives. */
  async measureFresh(archives: readonly string[]): Promise<number> {
    if (this.#isTar) return archives.reduce((sum, archive) => sum + this.#readTar(archive).length, 0);
    const snapshots: string[] = [];
    for (const archive of archives) snapshots.push(await this.#findSnapshot(archive));
    await this.#restic('fresh', 'init');
    await this.#restic('fresh', 'copy', '--from-repo', 'repository', '--from-insecure-no-password', ...snapshots);
    return measureFolder(join(this.#folder, 'fresh'));
  }
}
