// Compares the mounted files of the deployed and the desired commit. It reads only git, never what is on the host.
import { isUtf8 } from 'node:buffer';
import type { FileDiff, MountedFilesDiff, WithheldReason } from '../../core/diff/file-diff.ts';
import { isSecretFile } from '../../core/diff/mask-lines.ts';
import { diffText } from '../../core/diff/text-diff.ts';
import { Fault } from '../../core/fault.ts';
import { detectEncryption } from '../../core/spec/encrypted-file.ts';
import type { Applied } from '../../core/state/applied.ts';
import { type Desired, getRealSource, type MountedContent } from '../../core/state/desired.ts';
import type { TreeEntry } from '../../core/state/listing.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';

const MAX_FILE_BYTES = 256 * 1024;
const MAX_FILES = 50;
const MAX_LINES_PER_FILE = 200;

interface MountedFile extends TreeEntry {
  readonly isSecret: boolean;
}

interface Versions extends Pick<EvaluatedStack, 'name' | 'stack' | 'resolved'> {
  readonly applied: Pick<Applied, 'revision' | 'desired'> | null;
}

export async function diffMountedFiles(
  ctx: OperationContext,
  { name, applied, stack, resolved }: Versions,
): Promise<MountedFilesDiff> {
  const { deps } = ctx;
  const none = { files: [], omittedFiles: 0, error: null };
  if (!applied || summarizeMounts(applied.desired) === summarizeMounts(resolved.desired)) return none;
  let deployedFiles: readonly TreeEntry[];
  try {
    const snapshot = await ctx.reader.read(applied.revision);
    const deployed = snapshot.fleet.stacks.get(name);
    if (!deployed) return { ...none, error: `${name} cannot be loaded from the deployed commit` };
    deployedFiles = deployed.files;
    // Loading a model registers its secrets for redaction, which a cached resolve has not done.
    await resolved.modelText();
    await (await ctx.resolver.resolve(deployed, snapshot, undefined, { closed: true, allowBlocked: true })).modelText();
  } catch (error) {
    if (!(error instanceof Fault || error instanceof InvalidStack)) throw error;
    return { ...none, error: deps.redact(error.message) };
  }
  const before = selectMounted(deps, applied.desired, deployedFiles);
  const after = selectMounted(deps, resolved.desired, stack.files);
  const changed = [...new Set([...before.keys(), ...after.keys()])]
    .filter(
      (path) => before.get(path)?.oid !== after.get(path)?.oid || before.get(path)?.mode !== after.get(path)?.mode,
    )
    .sort();
  const files: FileDiff[] = [];
  for (const path of changed.slice(0, MAX_FILES))
    files.push(await diffFile(deps, path, before.get(path), after.get(path)));
  return { files, omittedFiles: changed.length - files.length, error: null };
}

const listMounts = ({ services }: Desired): MountedContent[] => services.flatMap(({ mounts }) => mounts);

const summarizeMounts = (desired: Desired): string =>
  listMounts(desired)
    .map(({ digest }) => digest)
    .join();

/** Returns the files that a service mounts, by their path in the repository. */
function selectMounted(
  deps: Dependencies,
  desired: Desired,
  files: readonly TreeEntry[],
): ReadonlyMap<string, MountedFile> {
  const mounted = new Map<string, MountedFile>();
  for (const mount of listMounts(desired)) {
    const root = toRepositoryPath(deps, desired, getRealSource(mount));
    if (root === null) continue;
    for (const file of files) {
      const inside = root === '' ? file.path : pathWithin(root, file.path);
      if (inside === null || file.mode === '160000') continue;
      const isSecret =
        mount.kind === 'secret' ||
        Boolean(file.isSealed || mounted.get(file.path)?.isSecret) ||
        isSecretFile(`${root.split('/').at(-1)}/${inside}`) ||
        isSecretFile(mount.target);
      mounted.set(file.path, { ...file, isSecret });
    }
  }
  return mounted;
}

/** Reverses the relocation of a mount by decryption, the overlay or a restore. Null if the source is not in git. */
function toRepositoryPath(deps: Dependencies, { stack, decrypted, overlay }: Desired, source: string): string | null {
  const hostPath = source.replaceAll('$$', '$');
  const encrypted = decrypted?.find(({ path }) => path === hostPath);
  if (encrypted) return encrypted.oid === null ? null : encrypted.name;
  const path = pathWithin(getTreeDir(deps.settings.stateDir, stack), hostPath);
  if (path === null) return overlay ? pathWithin(overlay.directory, hostPath) : null;
  for (const [declared, restored] of Object.entries(deps.state.stack.generations.get(stack)?.folders ?? {}))
    if (pathWithin(restored, path) !== null) return declared + path.slice(restored.length);
  return path;
}

async function diffFile(
  deps: Dependencies,
  path: string,
  before: MountedFile | undefined,
  after: MountedFile | undefined,
): Promise<FileDiff> {
  const change = !before ? 'added' : !after ? 'removed' : before.oid === after.oid ? 'mode changed' : 'modified';
  const withoutLines = (withheld: WithheldReason | null): FileDiff => ({
    path,
    change,
    lines: [],
    omittedLines: 0,
    withheld,
  });
  if (change === 'mode changed') return withoutLines(null);
  if (before?.isSecret || after?.isSecret) return withoutLines('secret');
  const read = async (file: MountedFile | undefined): Promise<Buffer> =>
    Buffer.from(file ? await deps.source.blob(file.oid, MAX_FILE_BYTES) : []);
  let versions: readonly [Buffer, Buffer];
  try {
    versions = [await read(before), await read(after)];
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    return withoutLines(error.code === 'GIT_TOO_LARGE' ? 'too-large' : 'unreadable');
  }
  if (versions.some((bytes) => detectEncryption(path, bytes) !== null)) return withoutLines('encrypted');
  if (versions.some((bytes) => bytes.includes(0) || !isUtf8(bytes))) return withoutLines('binary');
  const lines = diffText(versions[0].toString(), versions[1].toString(), deps.redact);
  if (lines === null) return withoutLines('too-large');
  const shown = lines.slice(0, MAX_LINES_PER_FILE);
  return { path, change, lines: shown, omittedLines: lines.length - shown.length, withheld: null };
}
