// Reads a secret or config that a Compose stack mounts by an absolute path, on the stack's node. A commit can name any
// path, so only a file whose real path lies in a folder that windlass.yaml allows is read.
import { dirname, resolve } from 'node:path';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { HostPaths } from '../../ports/host-files.ts';
import type { Dependencies } from '../dependencies.ts';

const MAX_BYTES = 1024 * 1024;
const KEEP_COPY = 'keep a copy of it elsewhere';

interface Content {
  readonly bytes: Uint8Array;
  readonly realPath: string;
  readonly mode: '100644' | '100755';
}

export interface Gap {
  readonly message: string;
  readonly help: string;
}

/** Returns the first of the folders that holds `realPath`. A folder may itself be a link. */
async function findHolder(host: HostPaths, folders: readonly string[], realPath: string): Promise<string | null> {
  for (const folder of folders) {
    if (isWithin(realPath, folder)) return folder;
    const found = await host.inspect(folder).catch(ignoreCodes('OVERLAY_UNAVAILABLE', 'HOST_FILE_UNREADABLE'));
    if (found && isWithin(realPath, found.realPath)) return folder;
  }
  return null;
}

/** These keys open every secret, so the other recipients of an archive must not get them. */
async function listOwnKeys({ installation }: Dependencies): Promise<readonly string[]> {
  if (!installation) return [];
  const identity = (await installation.readSettings()).config?.vault?.identityFile;
  return [...installation.keyFiles, ...(identity ? [resolve(installation.layout.workDir, identity)] : [])];
}

/** Returns the file's content, or why no archive may or can hold it. Throws if the node does not answer. */
export async function readAbsoluteFile(deps: Dependencies, path: string): Promise<Content | Gap> {
  const { hostFiles, archives } = deps;
  const { stateDir, hostRoots = [] } = deps.settings;
  try {
    const node = (await hostFiles.getSides())?.node ?? hostFiles;
    const found = await node.inspect(path);
    if (found === null) return { message: 'it does not exist', help: "put it back on the engine's host" };
    const { kind, realPath } = found;
    if (kind !== 'file') return { message: 'it is not a regular file', help: KEEP_COPY };
    if (await findHolder(node, [stateDir, archives?.directory ?? stateDir], realPath))
      return { message: 'it lies in a folder that belongs to Windlass', help: 'move it to another folder' };
    if (await findHolder(node, await listOwnKeys(deps), realPath))
      return { message: 'it is a key of the controller', help: 'give the stack a key of its own' };
    const folder = await findHolder(node, [...hostFiles.allowedDirectories, ...hostRoots], realPath);
    if (folder === null)
      return {
        message: `it ${realPath === path ? 'lies' : `leads to ${realPath},`} outside the allowed folders`,
        help: `add ${dirname(realPath)} to \`envFileDirectories\` in windlass.yaml if every stack may read that folder, or move the file to an allowed one`,
      };
    const bytes = await hostFiles.readOnNode(folder, realPath, MAX_BYTES);
    const [entry] = await Array.fromAsync(node.walk(realPath, { isShallow: true }));
    return { bytes, realPath, mode: (entry?.mode ?? 0) & 0o100 ? '100755' : '100644' };
  } catch (error) {
    if (!(error instanceof Fault) || isEngineUnavailable(error.code)) throw error;
    return { message: error.message, help: `correct that, or ${KEEP_COPY}` };
  }
}
