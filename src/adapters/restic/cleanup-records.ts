// Records, in one small file each, the restic repository's ID, the restic runs (backups and prunes) that this
// controller started, and the snapshots of removed archives. Only recorded snapshots are ever deleted, because a
// missing manifest does not prove that a snapshot is unused. Losing a record only wastes space.
import { randomBytes } from 'node:crypto';
import { appendFileSync } from 'node:fs';
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { nullIfMissing } from '../files/errno.ts';

const RUN_FILE = /^begun-([0-9a-f]{32})$/;
const UNNEEDED_FILE = /^unneeded-([0-9a-f]{64})$/;
const REPOSITORY_FILE = 'repository';
const MAX_BYTES = 64 * 1024;

export class CleanupRecords {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Creates the directory and returns the path of the writer lock. */
  async lockPath(): Promise<string> {
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    return join(this.#directory, 'lock');
  }

  /** Returns the ID of the repository that was used first, or null before first use. */
  async readRepositoryId(): Promise<string | null> {
    const text = await readRecord(join(this.#directory, REPOSITORY_FILE));
    return text === null ? null : text.trim();
  }

  get repositoryPath(): string {
    return join(this.#directory, REPOSITORY_FILE);
  }

  async writeRepositoryId(id: string): Promise<void> {
    const tempPath = join(this.#directory, `${REPOSITORY_FILE}.part`);
    await writeFile(tempPath, `${id}\n`, { mode: 0o600, flush: true });
    await rename(tempPath, join(this.#directory, REPOSITORY_FILE));
  }

  /** Records a new run and returns its ID, with which its snapshot is tagged. */
  async startRun(): Promise<string> {
    const runId = randomBytes(16).toString('hex');
    await writeFile(join(this.#directory, `begun-${runId}`), '', { mode: 0o600, flag: 'wx' });
    return runId;
  }

  /** Records a run's restic process, so that a lock it leaves behind can be recognised. */
  recordProcess(runId: string, hostname: string, pid: number): void {
    try {
      appendFileSync(join(this.#directory, `begun-${runId}`), `${hostname} ${pid}\n`);
    } catch {
      // restic is already running, so carry on. If it leaves a lock, that is reported as another client's.
    }
  }

  async finishRun(runId: string): Promise<void> {
    await rm(join(this.#directory, `begun-${runId}`), { force: true });
  }

  async markUnneeded(snapshot: string): Promise<void> {
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    await writeFile(join(this.#directory, `unneeded-${snapshot}`), '', { mode: 0o600 });
  }

  async clearUnneeded(snapshot: string): Promise<void> {
    await rm(join(this.#directory, `unneeded-${snapshot}`), { force: true });
  }

  async listUnfinishedRuns(): Promise<readonly string[]> {
    return (await this.#listFiles()).flatMap((name) => RUN_FILE.exec(name)?.[1] ?? []);
  }

  async listUnneeded(): Promise<readonly string[]> {
    return (await this.#listFiles()).flatMap((name) => UNNEEDED_FILE.exec(name)?.[1] ?? []);
  }

  /** Returns `host pid` for the processes of all unfinished runs. */
  async listProcesses(): Promise<ReadonlySet<string>> {
    const processes = new Set<string>();
    for (const runId of await this.listUnfinishedRuns())
      for (const line of ((await readRecord(join(this.#directory, `begun-${runId}`))) ?? '').split('\n'))
        if (line !== '') processes.add(line);
    return processes;
  }

  async #listFiles(): Promise<readonly string[]> {
    return (await readdir(this.#directory).catch(nullIfMissing)) ?? [];
  }
}

async function readRecord(path: string): Promise<string | null> {
  return (await readFile(path, 'utf8').catch(nullIfMissing))?.slice(0, MAX_BYTES) ?? null;
}
