// Creates the bare mirror repository, records which processes use it and cleans up after those that crashed.
import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { parseJsonMap } from '../../core/json.ts';
import type { Clock } from '../../ports/clock.ts';
import { getProcessIdentity, isAlive, ownIdentity, type ProcessIdentity, parseIdentity } from '../process/identity.ts';
import { signalGroup } from '../process/process-group.ts';
import { readRef, removeBrokenRefs, replaceFile } from './ref-files.ts';

/** The commit that the last successful fetch accepted. */
export const TIP_REF = 'refs/windlass/tip';
/** The previous tip, kept so that it can still be read after a force push. */
export const PREVIOUS_REF = 'refs/windlass/previous';
/** The value of the source's ref at the last fetch, before validation. */
export const FETCHED_REF = 'refs/windlass/fetched';
export const PIN_REFS = 'refs/windlass/pins';
/** The source's `refs/tags/windlass/` is fetched under this prefix. */
export const TAG_REFS = 'refs/windlass/tags/';

/** The remote has no URL. It exists only because isomorphic-git needs a refspec for what it fetches. */
const CONFIG = `[core]
\trepositoryformatversion = 0
\tfilemode = true
\tbare = true
[remote "windlass"]
\tfetch = +refs/*:refs/windlass/in-process/*
`;

const OWNERS_DIRECTORY = 'windlass-owners';
const SOURCE_FILE = 'windlass-source';
/** Temporary files of this age are abandoned, because no fetch is allowed to take that long. */
const ABANDONED_MS = 3_600_000;

export class Mirror {
  readonly dir: string;
  readonly #clock: Clock;
  readonly #ownerPath: string;
  #drafts = 0;

  constructor(dir: string, clock: Clock) {
    this.dir = dir;
    this.#clock = clock;
    this.#ownerPath = join(dir, OWNERS_DIRECTORY, `${clock.id()}.json`);
  }

  /**
   * Creates the mirror if needed and removes leftovers. `source` identifies the URL and ref, or is null until the ref
   * is chosen.
   */
  async open(source: string | null): Promise<void> {
    // Register first, so that processes opening the mirror concurrently do not delete each other's files as leftovers.
    await mkdir(join(this.dir, OWNERS_DIRECTORY), { recursive: true, mode: 0o700 });
    await this.#writeOwnerFile(null);
    const { mtimeMs } = await stat(this.#ownerPath);
    await this.#create();
    await this.#removeLeftovers(mtimeMs, () => true);
    if (source !== null) await this.setSource(source);
  }

  async readRef(ref: string): Promise<string | null> {
    const oid = await readRef({ gitDir: this.dir, commonDir: this.dir }, ref);
    return oid === 'unknown' ? null : oid;
  }

  readSource(): Promise<string | null> {
    return readFile(join(this.dir, SOURCE_FILE), 'utf8').catch(() => null);
  }

  async close(): Promise<void> {
    // If this fails, a later cleanup removes the owner file once this process has exited.
    await rm(this.#ownerPath, { force: true }).catch(() => {});
  }

  /** Records a git child process, so that the next Windlass process can kill it if this one crashes. */
  async recordChild(pid: number | null): Promise<void> {
    await this.#writeOwnerFile(pid === null ? null : getProcessIdentity(pid));
  }

  /**
   * Removes the partial packs and locks of a failed fetch. Other ref locks stay, because this process may hold them.
   */
  async cleanUpFailedFetch(): Promise<void> {
    // Newer files belong to a process that has opened the mirror since. Files with the same timestamp are from this
    // fetch.
    await this.#writeOwnerFile(null);
    const { mtimeMs } = await stat(this.#ownerPath);
    await this.#removeLeftovers(mtimeMs + 1, (ref) => ref === FETCHED_REF);
  }

  /**
   * Removes locks and partial packs older than `since`, a file system timestamp. If another process is using the
   * mirror, only abandoned ones are removed.
   */
  async #removeLeftovers(since: number, mayUnlock: (ref: string) => boolean): Promise<void> {
    const isOnlyUser = await this.#removeCrashedOwners();
    const cutoffMs = isOnlyUser ? since : this.#clock.nowMs() - ABANDONED_MS;
    for (const path of await this.#listLeftovers(mayUnlock)) {
      const stats = await stat(path).catch(() => null);
      if (stats !== null && stats.mtimeMs < cutoffMs) await rm(path, { force: true, recursive: true });
    }
    await removeBrokenRefs(this.dir);
  }

  async #create(): Promise<void> {
    const head = await readFile(join(this.dir, 'HEAD'), 'latin1').catch(() => '');
    if (head !== '') return;
    for (const folder of ['objects/info', 'objects/pack', 'refs/heads', 'refs/windlass']) {
      await mkdir(join(this.dir, folder), { recursive: true });
    }
    await replaceFile(join(this.dir, 'config'), CONFIG);
    // HEAD is written last because it marks the mirror as complete. The branch that it names is never created.
    await replaceFile(join(this.dir, 'HEAD'), 'ref: refs/heads/windlass\n');
  }

  /** Records the mirror's source. If it changed, the refs of the previous source are deleted. */
  async setSource(source: string): Promise<void> {
    const path = join(this.dir, SOURCE_FILE);
    const known = await this.readSource();
    if (known === source) return;
    if (known !== null) {
      for (const ref of [TIP_REF, PREVIOUS_REF, FETCHED_REF]) await rm(join(this.dir, ref), { force: true });
      await this.#dropPackedRefs();
    }
    await replaceFile(path, source);
  }

  async #dropPackedRefs(): Promise<void> {
    const path = join(this.dir, 'packed-refs');
    const text = await readFile(path, 'latin1').catch(() => null);
    if (text === null) return;
    const droppedRefs = new Set([TIP_REF, PREVIOUS_REF, FETCHED_REF].map((ref) => ` ${ref}`));
    const lines = text.split('\n').filter((line) => !droppedRefs.has(line.slice(40)));
    await writeFile(path, lines.join('\n'), { encoding: 'latin1', flush: true });
  }

  /**
   * Writes the file that records this process, and its git child, as a user of the mirror. Another process would take a
   * half-written file for that of a crashed user, so the file is written elsewhere first and then renamed.
   */
  async #writeOwnerFile(child: ProcessIdentity | null): Promise<void> {
    const draft = join(this.dir, `${basename(this.#ownerPath)}.${this.#drafts++}.draft`);
    await writeFile(draft, JSON.stringify({ self: ownIdentity, child }), { mode: 0o600 });
    await rename(draft, this.#ownerPath);
  }

  /** Kills the orphaned fetches of crashed processes. Returns true if no other running process uses the mirror. */
  async #removeCrashedOwners(): Promise<boolean> {
    const folder = join(this.dir, OWNERS_DIRECTORY);
    let isOnlyUser = true;
    for (const name of await readdir(folder).catch(() => [])) {
      const path = join(folder, name);
      if (path === this.#ownerPath) continue;
      const owner = await readOwnerFile(path);
      if (owner.self !== null && isAlive(owner.self)) {
        isOnlyUser = false;
        continue;
      }
      // A fetch keeps running after its controller is killed, and its locks would block the next fetch.
      if (owner.child !== null && isAlive(owner.child)) signalGroup(owner.child.pid, 'SIGKILL');
      await rm(path, { force: true });
    }
    return isOnlyUser;
  }

  /** Lists temporary files and locks. `mayUnlock` selects the refs whose locks are included. */
  async #listLeftovers(mayUnlock: (ref: string) => boolean): Promise<readonly string[]> {
    const leftovers: string[] = [];
    const scan = async (folder: string, isLeftover: (name: string) => boolean): Promise<readonly string[]> => {
      const names = await readdir(join(this.dir, folder)).catch(() => []);
      for (const name of names) if (isLeftover(name)) leftovers.push(join(this.dir, folder, name));
      return names;
    };
    await scan('.', (name) => name.endsWith('.lock') || name.endsWith('.new') || name === 'gc.pid');
    await scan('objects/pack', (name) => /^(tmp_|\.tmp-)|\.(temp|keep|lock)$/.test(name));
    const objects = await scan('objects', (name) => /^(tmp_|incoming-)/.test(name));
    for (const name of objects)
      if (/^[0-9a-f]{2}$/.test(name)) await scan(`objects/${name}`, (file) => /^tmp_/.test(file));
    const refs = await readdir(join(this.dir, 'refs'), { recursive: true }).catch(() => []);
    for (const name of refs)
      if (name.endsWith('.lock') && mayUnlock(`refs/${name.slice(0, -'.lock'.length)}`))
        leftovers.push(join(this.dir, 'refs', name));
    return leftovers;
  }
}

async function readOwnerFile(path: string): Promise<{ self: ProcessIdentity | null; child: ProcessIdentity | null }> {
  const owner = parseJsonMap(await readFile(path, 'utf8').catch(() => ''));
  return { self: parseIdentity(owner?.['self']), child: parseIdentity(owner?.['child']) };
}
