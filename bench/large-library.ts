// Measures backups of many files under `backup.restic` beside plain restic, here and on a node behind sshd, and the
// memory that a million files take. WINDLASS_BENCH_LIBRARY_MIB, WINDLASS_BENCH_LIBRARY_FILES and
// WINDLASS_BENCH_SMALL_FILES set the sizes.
//
// The files are random, and every hundredth is rewritten before each of three later backups. Plain restic has its
// cache. In the comparison with the SSH node, it reaches its repository by SFTP through the same sshd, so both programs
// pay for the connection. For the stop, the service also gets a second volume, in which it keeps rewriting the pages of
// a file. The node's engine relays the data, and shares its cores with the controller.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Host } from '../test/hosts/host.ts';
import { startHosts } from '../test/hosts/host-set.ts';
import { FIRST_FILE, type Library, LibraryFleet, readCount, writeLibrary } from './library-fleet.ts';
import type { MemoryRow } from './memory.ts';
import { measureWindlass, runWindlass } from './program.ts';
import { measureFolder, type TransferRow } from './restic-replica.ts';
import { compareTimes, median, type Row, round } from './rig.ts';
import { IMAGE, MIB } from './volume-data.ts';

/** The versions of the library after the first, each with 1 % of the files changed. */
const CHANGES = [1, 2, 3];
const MEMORY_BUDGET_MIB = 300;

interface Costs {
  readonly firstMs: number;
  readonly nextMs: number;
  readonly extractMs: number;
  readonly restoreMs: number;
  /** With the read-back that Windlass always makes. */
  readonly verifiedRestoreMs: number;
  readonly firstBytes: number;
  readonly nextBytes: number;
}

function readLibrary(): Library {
  const files = readCount('WINDLASS_BENCH_LIBRARY_FILES', 100_000);
  return { files, fileBytes: Math.ceil((readCount('WINDLASS_BENCH_LIBRARY_MIB', 2_048) * MIB) / files) };
}

/** Runs a backup of each version of the library. `backUp` returns its time. */
function measureBackups(root: string, library: Library, repository: string, backUp: (version: number) => number) {
  const [first, ...later] = [0, ...CHANGES].map((version) => {
    writeLibrary(root, library, version);
    return { elapsedMs: backUp(version), bytes: measureFolder(repository) };
  });
  return {
    firstMs: first!.elapsedMs,
    nextMs: median(later.map(({ elapsedMs }) => elapsedMs)),
    firstBytes: first!.bytes,
    nextBytes: Math.round((later.at(-1)!.bytes - first!.bytes) / later.length),
  };
}

/** Returns restic's flags for a repository on the host, and the repository's path on this machine. */
function locateOverSftp(host: Host): { readonly flags: readonly string[]; readonly repository: string } {
  const { sshKeyFile, knownHostsFile, host: url } = host.getSettings('ssh');
  const path = '/var/lib/restic-repository';
  const ssh = `-F none -i ${sshKeyFile} -o UserKnownHostsFile=${knownHostsFile}`;
  return {
    flags: ['-r', `${url.replace(/^ssh/, 'sftp')}/${path}`, '-o', `sftp.args=${ssh}`],
    repository: host.disk + path,
  };
}

/**
 * restic has its default settings and its cache. Its repository is on the same disk as the files. With a host, it is
 * reached by SFTP, so that the data crosses the same SSH connection as that of Windlass.
 */
function measureRestic(library: Library, host?: Host): Costs {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-bench-'));
  const [root, local] = [join(folder, 'photos'), join(folder, 'repository')];
  const { flags, repository } = host ? locateOverSftp(host) : { flags: ['-r', local], repository: local };
  const env = { ...process.env, RESTIC_PASSWORD: 'bench', RESTIC_CACHE_DIR: join(folder, 'cache') };
  const timeRestic = (...args: readonly string[]): number => {
    execFileSync('sync');
    const startedAt = performance.now();
    execFileSync('restic', ['-q', ...flags, ...args], { env, stdio: ['ignore', 'ignore', 'pipe'] });
    // Windlass flushes restored data before it starts a service on it.
    if (args[0] === 'restore') execFileSync('sync');
    return performance.now() - startedAt;
  };
  try {
    timeRestic('init');
    return {
      ...measureBackups(root, library, repository, () => timeRestic('backup', root)),
      extractMs: median(CHANGES.map(() => timeRestic('dump', 'latest', join(root, FIRST_FILE)))),
      restoreMs: timeRestic('restore', `latest:${root}`, '--target', join(folder, 'restored')),
      verifiedRestoreMs: timeRestic('restore', `latest:${root}`, '--verify', '--target', join(folder, 'verified')),
    };
  } finally {
    for (const path of [folder, repository]) rmSync(path, { recursive: true, force: true });
  }
}

function measureOurs(stack: LibraryFleet, library: Library) {
  const { fleet, name, store } = stack;
  stack.deploy();
  // Only `backups replicate` knows the replica, so that no other command spends time on it.
  const [replica, config] = [join(fleet.dir, 'replica'), join(fleet.dir, 'replica.yaml')];
  const archives = { directory: store, replicas: [{ name: 'offsite', directory: replica }] };
  writeFileSync(config, JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Controller', archives }));
  const root = stack.locate('/photos');
  const sent: number[] = [];
  let archive = '';
  const backups = measureBackups(root, library, store, () => {
    const { output, elapsedMs } = measureWindlass(fleet, 'backup', name);
    archive = output;
    runWindlass(fleet, 'backups', 'replicate', '--config', config);
    sent.push(measureFolder(replica));
    return elapsedMs;
  });
  rmSync(replica, { recursive: true });
  const extract = (run: number): number => {
    const folder = join(fleet.dir, `extracted-${run}`);
    const { elapsedMs } = measureWindlass(fleet, 'backups', 'extract', archive, `photos/${FIRST_FILE}`, '--to', folder);
    if (!readFileSync(join(folder, '0.jpg')).equals(readFileSync(join(root, FIRST_FILE))))
      throw new Error('the extracted file differs from the original');
    return elapsedMs;
  };
  return {
    ...backups,
    firstSentBytes: sent[0]!,
    nextSentBytes: Math.round((sent.at(-1)! - sent[0]!) / CHANGES.length),
    extractMs: median(CHANGES.map(extract)),
    stopMs: stack.measureBusyStop(),
    restoreMs: stack.measureRestore(archive, library).elapsedMs,
  };
}

async function compareWithRestic(prefix: string, host?: Host): Promise<readonly (Row | TransferRow)[]> {
  const library = readLibrary();
  const peer = measureRestic(library, host);
  const stack = new LibraryFleet(host);
  const ours = await Promise.try(measureOurs, stack, library).finally(() => stack.dispose());
  const toTimeRow = (name: string, command: string, times: ReturnType<typeof compareTimes>, note: string): Row => ({
    bench: `${prefix}-${name}`,
    kind: 'command',
    stacks: 1,
    peer: command,
    ...times,
    note,
  });
  const toBytesRow = (name: string, oursBytes: number, peerBytes: number, note: string): TransferRow => ({
    bench: `${prefix}-${name}`,
    oursBytes,
    peer: 'restic backup',
    peerBytes,
    budgetBytes: Math.round(1.2 * peerBytes),
    note,
  });
  const size = `${Math.round((library.files * library.fileBytes) / MIB)} MiB in ${library.files} files`;
  const [middle, mean] = ['median', 'mean'].map((kind) => `1 % changed; ${kind} of ${CHANGES.length}`) as [
    string,
    string,
  ];
  const extract = { ...compareTimes(ours.extractMs, peer.extractMs, null), budgetMs: round(peer.extractMs + 1_000) };
  const stopNote =
    ours.stopMs === 0 ? 'the service was not stopped' : 'the service mounts the files and a busy database';
  return [
    toTimeRow('first', 'restic backup', compareTimes(ours.firstMs, peer.firstMs, 1.3), size),
    toTimeRow('next', 'restic backup', compareTimes(ours.nextMs, peer.nextMs, 1.35), middle),
    toTimeRow(
      'restore',
      'restic restore && sync',
      compareTimes(ours.restoreMs, peer.restoreMs, 1.3),
      '`run --once` also verifies, switches and deploys; no safety archive',
    ),
    toTimeRow(
      'restore-verified',
      'restic restore --verify && sync',
      compareTimes(ours.restoreMs, peer.verifiedRestoreMs, 1.3),
      'the same restore, beside one that also reads the files back',
    ),
    toBytesRow('stored-first', ours.firstBytes, peer.firstBytes, size),
    toBytesRow('stored-next', ours.nextBytes, peer.nextBytes, mean),
    toBytesRow('sent-first', ours.firstSentBytes, peer.firstBytes, 'what a replica gets'),
    toBytesRow('sent-next', ours.nextSentBytes, peer.nextBytes, mean),
    toTimeRow('extract', 'restic dump', extract, `one file; median of ${CHANGES.length}`),
    toTimeRow('stop', "a full read: restic's first backup", compareTimes(ours.stopMs, peer.firstMs, 0.1), stopNote),
  ];
}

export const benchLibrary = (): Promise<readonly (Row | TransferRow)[]> => compareWithRestic('library');

export async function benchLibraryOverSsh(): Promise<readonly (Row | TransferRow)[]> {
  const set = await startHosts(['attic'], { images: [IMAGE] });
  try {
    return await compareWithRestic('library-ssh', set.hosts.attic);
  } finally {
    await set.stop();
  }
}

export async function benchSmallFiles(): Promise<readonly MemoryRow[]> {
  const library = { files: readCount('WINDLASS_BENCH_SMALL_FILES', 1_000_000), fileBytes: 100 };
  const stack = new LibraryFleet();
  const { fleet, name } = stack;
  try {
    stack.deploy();
    const backUp = (version: number) => {
      writeLibrary(stack.locate('/photos'), library, version);
      return measureWindlass(fleet, 'backup', name);
    };
    const [first, next] = [backUp(0), backUp(1)];
    const drill = measureWindlass(fleet, 'backups', 'drill', name);
    const restore = stack.measureRestore(next.output, library);
    return Object.entries({ first, next, drill, restore }).map(([step, { peakMib, elapsedMs }]) => ({
      bench: `small-files-${step}`,
      kind: 'command',
      stacks: 1,
      oursMib: peakMib,
      budgetMib: MEMORY_BUDGET_MIB,
      note: `peak RSS of Windlass without restic; ${library.files} files; took ${round(elapsedMs / 1_000)} s`,
    }));
  } finally {
    await stack.dispose();
  }
}
