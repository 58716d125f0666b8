// Records a second, small controller whose stores are the other way round: restic writes straight into an encrypted
// main store, and the replica is a plain folder.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { type SftpDouble, USER } from '../../test/adapters/archive/sftp/sftp-double.ts';
import {
  composeWithPostgres,
  composeWithVolume,
  exec,
  RESTIC_BACKUP,
  ROOT,
  STACK,
  writeFiles,
} from './installation.ts';

const FOLDER = join(ROOT, 'second');
const STACKS = ['pin-files', 'pin-orders'];

async function createController(server: SftpDouble): Promise<void> {
  mkdirSync(server.pathOf('main'));
  writeFiles(FOLDER, {
    'fleet/stacks/pin-files/compose.yaml': composeWithVolume('data'),
    'fleet/stacks/pin-files/stack.yaml': `${STACK}${RESTIC_BACKUP}`,
    'fleet/stacks/pin-orders/compose.yaml': composeWithPostgres(15),
    'fleet/stacks/pin-orders/stack.yaml': `${STACK}databases: { db: postgres }\n${RESTIC_BACKUP}`,
    'store-key': server.clientKey,
    'windlass.yaml': stringify({
      apiVersion: 'windlass/v1',
      kind: 'Controller',
      state: 'state',
      sources: [{ url: 'fleet', ref: 'main' }],
      reconcile: { settle: '1s' },
      archives: {
        kind: 'sftp',
        url: `sftp://${USER}@127.0.0.1:${server.port}/main`,
        sshKeyFile: 'store-key',
        hostKey: server.fingerprint,
        encrypt: true,
        replicas: [{ name: 'disk', kind: 'dir', directory: join(FOLDER, 'disk'), keep: { last: 3 } }],
      },
    }),
  });
  mkdirSync(join(FOLDER, 'disk'));
  const git = (...args: string[]): Promise<string> => exec(join(FOLDER, 'fleet'), 'git', args);
  await git('init', '-q', '-b', 'main', '--template=');
  await git('add', '-A');
  await git('-c', 'user.name=test', '-c', 'user.email=test@example.invalid', 'commit', '-qm', 'Add stacks');
}

export async function recordEncryptedMainStore(program: string, server: SftpDouble, target: string): Promise<void> {
  const windlass = (...args: string[]): Promise<string> => exec(FOLDER, program, args);
  const docker = (...args: string[]): Promise<string> => exec(FOLDER, 'docker', args);
  await createController(server);
  try {
    await windlass('apply', '--yes');
    await docker('exec', 'pin-files-web-1', 'sh', '-c', 'printf "archived under encryption" > /data/note');
    const sql = "CREATE TABLE orders AS SELECT generate_series(1, 3) AS id, 'archived' AS note";
    await docker('exec', 'pin-orders-db-1', 'psql', '-U', 'postgres', '-c', sql);
    const shown: Record<string, unknown> = {};
    for (const stack of STACKS) {
      const id = await windlass('backup', stack);
      shown[stack] = JSON.parse(await windlass('backups', 'show', id, '-o', 'json'));
    }
    await windlass('backups', 'replicate');
    writeFiles(FOLDER, { 'archives.json': JSON.stringify(shown) });
    const controller = ['windlass.yaml', 'archives.json', 'fleet', 'state', 'disk'];
    const store = ['-C', server.pathOf(''), 'main'];
    const tar = join(target, 'encrypted-main-store.tar.gz');
    await exec(FOLDER, 'tar', ['--numeric-owner', '-czf', tar, ...controller, ...store]);
  } finally {
    for (const stack of STACKS) await docker('compose', '-p', stack, 'down', '--volumes', '--timeout', '1');
  }
}
