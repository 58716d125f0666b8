// Stores the project files, host files and app source of an archive.
import type { FileRecord, Manifest } from '../../core/archive/manifest.ts';
import { SEALED_PREFIX } from '../../core/archive/sealed-path.ts';
import { Fault } from '../../core/fault.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import type { LoadedApp, LoadedStack } from '../../core/spec/loaded.ts';
import type { SealedFile } from '../archive/sealed-files.ts';
import type { Dependencies } from '../dependencies.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import { listBundledFiles } from '../resolve/proxy-trust.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { withoutOmittedFiles } from '../stack-paths.ts';
import { type BlobWriter, readLastManifest } from './blob-writer.ts';
import { type GitFile, storeGitFiles } from './project-files.ts';

export type StoredProject = Pick<Manifest, 'files' | 'packedFiles' | 'app'>;

interface StoreProjectInput {
  readonly sealed: ReadonlyMap<string, SealedFile>;
  readonly writer: BlobWriter;
  /** Whether the packs of the last backup may be reused. */
  readonly mayReuse: boolean;
}

export async function storeProject(
  deps: Dependencies,
  { stack, snapshot, resolved }: HookSubject,
  { sealed, writer, mayReuse }: StoreProjectInput,
): Promise<StoredProject> {
  const gitFiles = listProjectFiles({ stack, resolved }).filter(({ path }) => !sealed.has(path));
  const readLast = async () => (mayReuse ? readLastManifest(deps, stack.name) : null);
  const stored = await storeGitFiles(deps.source, gitFiles, writer, async () => (await readLast())?.packedFiles);
  const files = [...stored.records];
  for (const [path, { mode, ciphertext }] of sealed)
    files.push({ path: SEALED_PREFIX + path, mode: mode as FileRecord['mode'], blob: await writer.put(ciphertext) });
  const app = await archiveApp(deps, snapshot, stack, writer, readLast);
  return { files, app, ...(stored.packed ? { packedFiles: stored.packed } : {}) };
}

export function listProjectFiles({ stack, resolved }: Pick<HookSubject, 'stack' | 'resolved'>): readonly GitFile[] {
  const gitFiles: GitFile[] = [];
  for (const { path, mode, oid } of withoutOmittedFiles(stack, resolved.desired).files) {
    if (path.startsWith(SEALED_PREFIX))
      throw new Fault('USAGE', `cannot archive ${path}: ${SEALED_PREFIX} is reserved; rename the folder`, {
        data: { isOfDeployedFiles: true },
      });
    // A restore regenerates the Stack document, so a copy in stacks/ would declare the stack twice.
    const isDocument =
      path === stack.place.file &&
      /^stacks\/[^/]+$/.test(path) &&
      stack.layout.kind === 'compose' &&
      !stack.layout.files.includes(path);
    if (mode !== '160000' && !isDocument) gitFiles.push({ path, mode, oid });
  }
  return gitFiles;
}

/** A bundled app has no files in the repository. */
export const listAppFiles = ({ listing }: FleetSnapshot, { directory }: LoadedApp): readonly GitFile[] =>
  listing.entries.flatMap(({ path, mode, oid, isSealed }) =>
    !isSealed && isStrictlyWithin(path, directory) && mode !== '160000' ? [{ path, mode, oid }] : [],
  );

async function archiveApp(
  deps: Dependencies,
  snapshot: FleetSnapshot,
  stack: LoadedStack,
  writer: BlobWriter,
  readLast: () => Promise<Manifest | null>,
): Promise<Manifest['app']> {
  if (stack.layout.kind !== 'app') return null;
  const { app } = stack.layout;
  const described = { name: app.name, version: app.version, catalog: { origin: app.origin, directory: app.directory } };
  if (app.origin === 'bundled') {
    const source: FileRecord[] = [];
    for (const [path, text] of listBundledFiles(deps, stack, app.name))
      source.push({ path: `apps/${path}`, mode: '100644', blob: await writer.put(Buffer.from(text)) });
    return { ...described, source };
  }
  const files = listAppFiles(snapshot, app);
  const findPrevious = async () => (await readLast())?.app?.packedSource;
  const { records, packed } = await storeGitFiles(deps.source, files, writer, findPrevious);
  return { ...described, source: [...records], ...(packed ? { packedSource: packed } : {}) };
}
