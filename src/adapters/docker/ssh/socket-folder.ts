// Provides the private folder of a forwarded socket. Anyone who can open that socket controls the remote engine.
import { randomBytes } from 'node:crypto';
import { lstatSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';

const FOLDER_NAME = /^windlass-ssh-[0-9a-f]{16}$/;
const SOCKET_NAME = 'engine.sock';
/** A socket's path is limited to about 100 bytes, and ssh gives `:`, `%` and `$` a meaning in it. */
const USABLE_PARENT = /^\/[\w./-]{0,55}$/;
/** A younger folder may belong to a process that is still connecting. */
const ABANDONED_MS = 60_000;

/** Returns a random path for the tunnel's socket. It creates neither the folder nor the socket. */
export function chooseSocketPath(): string {
  const parent = USABLE_PARENT.test(tmpdir()) ? tmpdir() : '/tmp';
  return join(parent, `windlass-ssh-${randomBytes(8).toString('hex')}`, SOCKET_NAME);
}

/** Creates the folder if it is missing, as it is after a cleanup of /tmp, and removes an old socket from it. */
export function prepareSocketFolder(socketPath: string): void {
  const folder = dirname(socketPath);
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  if (!isPrivateFolder(folder)) throw new Error(`${folder} is not a private folder of this user`);
  rmSync(socketPath, { force: true });
}

export function removeSocketFolder(socketPath: string): void {
  if (isPrivateFolder(dirname(socketPath))) rmSync(dirname(socketPath), { recursive: true, force: true });
}

/** Removes the socket folders that killed Windlass processes left next to the folder of `socketPath`. */
export function removeAbandonedFolders(socketPath: string): void {
  const parent = dirname(dirname(socketPath));
  for (const name of readdirSync(parent)) {
    if (!FOLDER_NAME.test(name) || name === basename(dirname(socketPath))) continue;
    const other = join(parent, name, SOCKET_NAME);
    if (!isPrivateFolder(dirname(other))) continue;
    const stats = lstatSync(other, { throwIfNoEntry: false });
    if (!stats || Date.now() - stats.mtimeMs < ABANDONED_MS) continue;
    const probe = connect(other, () => probe.destroy()).unref();
    probe.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'ECONNREFUSED') removeSocketFolder(other);
    });
  }
}

function isPrivateFolder(folder: string): boolean {
  const stats = lstatSync(folder, { throwIfNoEntry: false });
  return stats?.isDirectory() === true && stats.uid === process.getuid?.() && (stats.mode & 0o077) === 0;
}
