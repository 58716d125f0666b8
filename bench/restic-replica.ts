// Measures what a replica gets for a backup after 1 % was appended to the data, against what plain restic stores for it.
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { appendFileSync, cpSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { BenchFleet, docker } from './fleet.ts';
import { runWindlass } from './program.ts';
import { COMPOSE_FILE, MIB, readSizeMib } from './volume-data.ts';

export interface TransferRow {
  readonly bench: string;
  readonly oursBytes: number;
  readonly peer: string;
  readonly peerBytes: number;
  readonly budgetBytes: number;
  readonly note: string;
}

/** restic cuts chunks by content, so a single append varies by a chunk. The row is the sum of several. */
const APPENDS = 5;
const FILES = 4;
const BUDGET = 2.5;

export const measureFolder = (folder: string): number =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, entry) => sum + statSync(join(entry.parentPath, entry.name)).size, 0);

/** Hex digits compress to half their size. */
function appendToFiles(root: string, totalBytes: number): void {
  for (let file = 0; file < FILES; file++)
    for (let rest = Math.round(totalBytes / FILES / 2); rest > 0; rest -= MIB)
      appendFileSync(join(root, `table-${file}`), randomBytes(Math.min(rest, MIB)).toString('hex'));
}

export async function benchResticReplica(): Promise<readonly TransferRow[]> {
  const mib = readSizeMib();
  const fleet = new BenchFleet(1);
  const name = fleet.names[0]!;
  const volume = `${name}_data`;
  const locate = (file: string): string => join(fleet.dir, file);
  const [repository, peer, replica] = [locate('restic'), locate('peer'), locate('replica')];
  const passwordFile = locate('password');
  const restic = (at: string, ...args: readonly string[]): void =>
    void execFileSync('restic', ['-q', '--no-cache', '-r', at, '-p', passwordFile, ...args], { stdio: 'pipe' });
  try {
    writeFileSync(passwordFile, 'bench\n', { mode: 0o600 });
    const archives = { restic: { repository, passwordFile }, replicas: [{ name: 'offsite', directory: replica }] };
    writeFileSync(locate('windlass.yaml'), JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Controller', archives }));
    const windlass = (...args: readonly string[]) => runWindlass(fleet, ...args, '--config', locate('windlass.yaml'));
    // Both repositories get the same chunker parameters.
    restic(repository, 'init');
    cpSync(repository, peer, { recursive: true });
    fleet.commit({
      [`stacks/${name}/compose.yaml`]: COMPOSE_FILE,
      [`stacks/${name}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nbackup: { restic: ["**"] }\n',
    });
    windlass('apply', '--yes', '--settle', '0s');
    const root = docker('volume', 'inspect', '-f', '{{.Mountpoint}}', volume);
    const backUp = (appendedBytes: number) => {
      appendToFiles(root, appendedBytes);
      windlass('backup', name);
      windlass('backups', 'replicate');
      restic(peer, 'backup', root);
      return { ours: measureFolder(replica), peer: measureFolder(peer) };
    };
    const first = backUp(mib * MIB);
    const last = Array.from({ length: APPENDS }, () => backUp((mib * MIB) / 100)).at(-1)!;
    const peerBytes = Math.round((last.peer - first.peer) / APPENDS);
    return [
      {
        bench: 'restic-replica',
        oursBytes: Math.round((last.ours - first.ours) / APPENDS),
        peer: 'restic backup',
        peerBytes,
        budgetBytes: Math.round(BUDGET * peerBytes),
        note: `${mib} MiB in ${FILES} files that each grow by 1 %; mean of ${APPENDS}; the first backup took ${first.ours} bytes, and ${first.peer} with restic`,
      },
    ];
  } finally {
    await fleet.dispose();
    docker('volume', 'rm', '-f', volume);
  }
}
