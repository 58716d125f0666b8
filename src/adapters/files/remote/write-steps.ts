// The steps from which changes to a folder on another host are composed. None of them follows a link.
import { randomBytes } from 'node:crypto';
import { dirname, join } from 'node:path';
import type { NumericUser } from '../../../ports/files.ts';
import { HELPER_TMP } from '../../docker/helper/helper-containers.ts';
import { describeNonFolder, PathBlockedError } from '../open-folder.ts';
import { getBaseName, getParentPath } from '../tree-paths.ts';
import { listPathChain } from './node-reader.ts';
import {
  type Action,
  expectFailure,
  ignoreFailure,
  type NodeWriter,
  runProgram,
  type WriteStep,
} from './node-writer.ts';
import type { RemoteView } from './remote-view.ts';

/**
 * The largest file whose old content is written back after a failed overwrite. That content is kept in the node's
 * memory.
 */
const MAX_RESTORED_BYTES = 64n * 1024n * 1024n;

export const createStagedName = (): string => `.wl-new-${randomBytes(12).toString('hex')}`;

export const REMOVE_STAGED: Action = runProgram(
  'find',
  '.',
  '-maxdepth',
  '1',
  '-name',
  `.wl-new-${'[0-9a-f]'.repeat(24)}`,
  '-delete',
);

/**
 * Changes the owner of a path. As on the controller's host, a failure is ignored, because a file system may not allow
 * that owner.
 */
export const changeOwner = (path: string, { uid, gid }: NumericUser): Action =>
  ignoreFailure(runProgram('chown', '-h', gid === null ? `+${uid}` : `+${uid}:+${gid}`, path));

/** Fails if `to` exists. Some versions of `mv -n` report success in that case. */
export const moveIfAbsent = (from: string, to: string): Action => [
  ...runProgram('mv', '-nT', from, to),
  ...expectFailure(runProgram('test', '-e', from, '-o', '-L', from)),
];

/** Overwrites `target` with `source` in place. The file keeps its inode, and is never empty in between. */
export const overwrite = (source: string, target: string, sizeBytes: number): Action => {
  const output = [`of=${target}`, 'oflag=nofollow,nonblock', 'status=none'];
  return [
    ...runProgram('dd', `if=${source}`, 'bs=1M', 'conv=notrunc,nocreat', ...output),
    ...runProgram('dd', 'if=/dev/null', 'bs=1', `seek=${sizeBytes}`, 'conv=nocreat,fsync', ...output),
  ];
};

/** Runs `action`, which writes `target` in place. If it fails, the old content is written back and the step fails. */
export function restoreOnFailure(target: string, oldSizeBytes: bigint, action: Action): Action {
  if (oldSizeBytes > MAX_RESTORED_BYTES) return action;
  const old = `${HELPER_TMP}/old-content`;
  const input = [`if=${target}`, 'iflag=nofollow,nonblock,count_bytes', `count=${oldSizeBytes}`];
  return [
    ...runProgram('dd', ...input, `of=${old}`, 'bs=1M', 'status=none'),
    ...['(', ...action, '-o', ...overwrite(old, target, Number(oldSizeBytes)), '-false', ')'],
  ];
}

/** Returns the folders that must be created for `path` to be one, outermost first. Throws if an entry is in the way. */
export async function listMissingFolders(view: RemoteView, path: string): Promise<string[]> {
  const chain = path === '' ? [] : listPathChain(path).slice(1);
  const states = await Promise.all(chain.map((folder) => view.getState(folder)));
  return chain.filter((folder, index) => {
    const state = states[index]!;
    if (state.kind !== 'present') return true;
    if (state.stats.isDirectory()) return false;
    throw new PathBlockedError(folder, describeNonFolder(state.stats.isSymbolicLink()));
  });
}

export function createFolderStep(path: string, mode = 0o755, owner?: NumericUser): WriteStep {
  const name = `./${getBaseName(path)}`;
  return {
    folder: getParentPath(path),
    actions: [runProgram('mkdir', '-m', mode.toString(8), name), owner ? changeOwner(name, owner) : []],
  };
}

const createPrivateFolder = (path: string): Action => runProgram('mkdir', '-p', '-m', '700', path);

/** Copies a regular file to `saveTo/HASH/path`, and returns that path. */
export async function copyToSaved(
  writer: NodeWriter,
  path: string,
  sizeBytes: bigint,
  saveTo: string,
): Promise<string> {
  const saved = writer.locateInStack(saveTo);
  const partial = join(saved, `.partial-${randomBytes(8).toString('hex')}`);
  // The count ends the copy of a file that keeps growing.
  const input = [`if=./${getBaseName(path)}`, 'iflag=nofollow,nonblock,count_bytes', `count=${sizeBytes}`];
  const copy = runProgram('dd', ...input, `of=${partial}`, 'bs=1M', 'conv=fsync', 'status=none');
  const actions = [
    createPrivateFolder(saved),
    copy,
    runProgram('chmod', '600', partial),
    runProgram('sha256sum', partial),
  ];
  const output = await writer.runOrThrow([{ folder: getParentPath(path), actions }]);
  const name = join(/^[0-9a-f]{16}/m.exec(output)![0], path);
  await writer.runOrThrow([{ folder: '', actions: moveDurably(partial, join(saved, name)) }]);
  return join(saveTo, name);
}

/** Saves a folder, link or other entry that cannot be copied as a file. */
export async function moveToSaved(writer: NodeWriter, path: string, saveTo: string): Promise<void> {
  const saved = writer.locateInStack(saveTo);
  const move = moveDurably(`./${getBaseName(path)}`, join(saved, randomBytes(8).toString('hex'), path));
  await writer.runOrThrow([{ folder: getParentPath(path), actions: [createPrivateFolder(saved), ...move] }]);
}

const moveDurably = (from: string, to: string): Action[] => [
  createPrivateFolder(dirname(to)),
  runProgram('mv', '-T', from, to),
  runProgram('sync', dirname(to)),
];
