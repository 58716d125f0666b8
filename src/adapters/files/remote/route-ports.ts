// Routes each file operation for a node either to this host's file system or to helper containers on the node. The
// choice depends on the path, and on whether the node's engine shares this host's file system.

import { resolve } from 'node:path';
import type { OwnerBase } from '../../../core/archive/owner-shift.ts';
import { isWithin } from '../../../core/paths.ts';
import type { Files } from '../../../ports/files.ts';
import type { HostFiles, HostPaths } from '../../../ports/host-files.ts';
import type { NodePorts } from '../../../ports/node.ts';
import type { PlaintextFiles } from '../../../ports/plaintext-files.ts';
import { LocalHostFiles } from '../host-files.ts';
import { remapUsers } from '../remap-users.ts';
import { RemoteFolders } from './remote-folders.ts';
import { RemoteHostFiles } from './remote-host-files.ts';
import type { RemoteNode } from './remote-node.ts';
import { RemotePlaintextFiles } from './remote-plaintext-files.ts';
import { type HelperAccess, openUnprivilegedFiles, openUnprivilegedHostPaths } from './unprivileged-ports.ts';

export type FilePorts = Pick<NodePorts, 'files' | 'plaintextFiles' | 'hostFiles'>;

export type Access = 'read' | 'write';

export interface RouteOptions {
  isShared(access: Access): Promise<boolean>;
  readOwnerBase(): Promise<OwnerBase | null>;
  /** Set if this process is not root, and so needs helper containers to reach the files of other users. */
  readonly helper: HelperAccess | null;
  readonly nodeOverlay: string | undefined;
}

export function routeFilePorts(
  local: FilePorts,
  node: RemoteNode,
  { isShared, readOwnerBase, helper, nodeOverlay }: RouteOptions,
): FilePorts {
  const own = helper
    ? {
        files: openUnprivilegedFiles(local.files, node, helper),
        hostFiles: openUnprivilegedHostPaths(local.hostFiles, node, helper),
      }
    : local;
  const remote = {
    files: new RemoteFolders(node, local.files),
    plaintextFiles: new RemotePlaintextFiles(node, local.plaintextFiles),
    hostFiles: new RemoteHostFiles(node),
  };
  const scratchDir = resolve(node.stacksDir, '../scratch');
  const isInNodeOverlay = (path: string): boolean => nodeOverlay !== undefined && isWithin(path, nodeOverlay);
  const isAllowedOnController = (path: string): boolean =>
    !isInNodeOverlay(path) && local.hostFiles.allowedDirectories.some((root) => isWithin(path, resolve(root)));

  async function isLocal(path: string, access: Access): Promise<boolean> {
    const isControllers = path === node.stacksDir || isWithin(path, scratchDir) || isAllowedOnController(path);
    return (isControllers && node.findStackDir(path) === null) || (await isShared(access));
  }
  const getFiles = async (path: string, access: Access): Promise<Files> =>
    ((await isLocal(path, access)) ? own : remote).files;
  const getPlaintext = async (access: Access): Promise<PlaintextFiles> =>
    ((await isShared(access)) ? local : remote).plaintextFiles;
  const getHost = async (path: string): Promise<HostPaths> => ((await isLocal(path, 'read')) ? own : remote).hostFiles;

  const files: Files = {
    async materialize(input) {
      const target = await getFiles(input.directory, 'write');
      if (!input.writable?.length) return await target.materialize(input);
      return await target.materialize({ ...input, writable: remapUsers(input.writable, await readOwnerBase()) });
    },
    conflicts: async (input) => (await getFiles(input.directory, 'read')).conflicts(input),
    changed: async (directory, written) => (await getFiles(directory, 'read')).changed(directory, written),
    saveCopy: async (directory, path, saveTo) => (await getFiles(directory, 'write')).saveCopy(directory, path, saveTo),
    move: async (directory, from, to) => (await getFiles(directory, 'write')).move(directory, from, to),
    scratch: () => local.files.scratch(),
    edited: async (input) => (await getFiles(input.directory, 'read')).edited(input),
    listUntracked: async (input) => (await getFiles(input.directory, 'read')).listUntracked(input),
    ensureFolder: async (path) => (await getFiles(path, 'write')).ensureFolder(path),
    exists: async (path) => (await getFiles(path, 'read')).exists(path),
    removeFolder: async (path) => (await getFiles(path, 'write')).removeFolder(path),
  };
  const plaintextFiles: PlaintextFiles = {
    protect: async (directory) => (await getPlaintext('write')).protect(directory),
    write: async (directory, file) => (await getPlaintext('write')).write(directory, file),
    fingerprint: async (path, expected) => (await getPlaintext('read')).fingerprint(path, expected),
    prune: async (directory, keep) => (await getPlaintext('write')).prune(directory, keep),
  };
  const hostFiles: HostFiles = {
    overlay: local.hostFiles.overlay,
    allowedDirectories: local.hostFiles.allowedDirectories,
    ...(nodeOverlay === undefined ? {} : { isOverlayOnNode: true }),
    async appendInOverlay(path, lines) {
      if (nodeOverlay !== undefined) throw new Error(`cannot append to ${path}: the overlay is on the node`);
      await local.hostFiles.appendInOverlay(path, lines);
    },
    read: async (path, maxBytes) =>
      nodeOverlay !== undefined && isInNodeOverlay(path) && !(await isShared('read'))
        ? remote.hostFiles.readBelow(nodeOverlay, path, maxBytes)
        : local.hostFiles.read(path, maxBytes),
    readOnNode: async (directory, path, maxBytes) =>
      (await isShared('read'))
        ? new LocalHostFiles(null, [directory]).read(path, maxBytes)
        : remote.hostFiles.readBelow(directory, path, maxBytes),
    stat: async (path, options) =>
      (options?.isControllers && !isInNodeOverlay(path) ? local.hostFiles : await getHost(path)).stat(path, options),
    inspect: async (path) => (await getHost(path)).inspect(path),
    async *walk(path, options) {
      yield* (await getHost(path)).walk(path, options);
    },
    forMount: () => null,
    getSides: async () => ((await isShared('read')) ? null : { controller: local.hostFiles, node: remote.hostFiles }),
  };
  return { files, plaintextFiles, hostFiles };
}
