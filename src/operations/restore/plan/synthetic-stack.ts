// Builds the synthetic commit for a restore from the archived stack, the request's overrides and the current providers.
// Such a commit exists only in Windlass's state, and lets the restored stack be deployed like one from git.

import { readArchivedHostnames } from '../../../core/archive/caveats.ts';
import { type FileRecord, findFileError, type Manifest, type ManifestVar } from '../../../core/archive/manifest.ts';
import { checkArchivePath } from '../../../core/archive/safe-path.ts';
import { findHostPathOf, SEALED_PREFIX } from '../../../core/archive/sealed-path.ts';
import { Fault } from '../../../core/fault.ts';
import { isStrictlyWithin } from '../../../core/paths.ts';
import { isHostPort } from '../../../core/render/variant.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { dirname, join } from '../../../core/spec/repository-path.ts';
import { parseDocument, stringifyDocument } from '../../../core/spec/yaml.ts';
import { getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import type { ArchiveStore } from '../../../ports/archive-store.ts';
import type { RestoreOverrides } from '../../../state/records/restore-plan.ts';
import type { SyntheticCommit, SyntheticFile } from '../../../state/records/synthetic-commit.ts';
import { ISOLATION_KEY } from '../../archive/archived-isolation.ts';
import { listPackedFiles } from '../../archive/packed-files.ts';
import { FOLDER_KEY } from '../../archive/pinned-layout.ts';
import { readAbsoluteBytes } from '../../archive/read-absolute-files.ts';
import { readArchiveBlob } from '../../archive/read-archive.ts';
import { openContent } from '../../archive/sealed-content.ts';
import { computeBlobOid, createSyntheticFile } from '../../archive/synthetic-commit.ts';
import type { OperationContext } from '../../context.ts';
import type { FleetSnapshot } from '../../source/fleet-reader.ts';
import { MAX_PROJECT_FILE_BYTES } from '../../stack-paths.ts';
import { mergePortOverrides } from './overrides.ts';
import { planPrivateData } from './private-data.ts';

export interface SyntheticStackInput {
  readonly ctx: OperationContext;
  readonly archive: string;
  readonly manifest: Manifest;
  readonly target: string;
  readonly overrides: RestoreOverrides;
  /** The current fleet, or null if no commit is available. */
  readonly live: FleetSnapshot | null;
  /** Maps the providers that are restored before this stack to their synthetic commits. */
  readonly plannedProviders: ReadonlyMap<string, string>;
  /** A preview cannot reach volumes, so its commit does not say where the data goes. */
  readonly isPreview?: true;
  /** Replaces the files of the archive. */
  readonly files?: readonly SyntheticFile[];
  /** The file blobs are read from this store to compute their git IDs. */
  readonly archives: ArchiveStore;
  readonly signal: AbortSignal;
}

export interface SyntheticStack {
  readonly synthetic: SyntheticCommit;
  /** Maps each plug to its provider, with the request's overrides applied. */
  readonly integrate: Readonly<Record<string, string>>;
  readonly lines: readonly string[];
}

type Doc = Record<string, unknown>;

const FLEET_FILES = ['fleet.yaml', 'fleet.yml'];
const DEFAULT_COMPOSE = /^(?:docker-)?compose\.ya?ml$/;

export async function buildSyntheticStack(input: SyntheticStackInput): Promise<SyntheticStack> {
  const { manifest, target, overrides } = input;
  const lines: string[] = [];
  const isApp = manifest.app !== null;
  const integrate = resolveIntegrations(manifest, overrides);
  const stackFiles = input.files ?? (await collectStackFiles(input, isApp));
  for (const { path, sealed } of stackFiles)
    if (sealed)
      lines.push(
        `host file ${path} comes from the archive until the stack follows git again; the host's copy is not changed`,
      );
  const folder = isApp ? '' : findProjectFolder(manifest, stackFiles);
  const document = buildStackDocument(input, integrate);
  const docPath = isApp ? `stacks/${getProjectName(target)}.yaml` : join(folder, 'stack.yaml');

  const byPath = new Map<string, SyntheticFile>();
  const folders = new Set<string>(isApp ? [] : [folder]);
  for (const provider of await collectProviderFiles(input, integrate, folders)) byPath.set(provider.path, provider);
  for (const file of stackFiles) byPath.set(file.path, file);
  for (const name of ['stack.yaml', 'stack.yml']) if (!isApp) byPath.delete(join(folder, name));
  byPath.set(docPath, createSyntheticFile(docPath, stringifyDocument(document)));
  byPath.delete('fleet.yml');
  byPath.set(
    'fleet.yaml',
    createSyntheticFile('fleet.yaml', stringifyDocument(await buildFleetDocument(input, folders))),
  );
  const { enclosed, imitation, rehearsal } = overrides;
  const privateData =
    !input.isPreview &&
    (await planPrivateData(input.ctx, input.archive, manifest, target, overrides.isSuccessor === true, input.signal));
  const ports = mergePortOverrides(manifest.requestedPorts, overrides.ports);
  const hostnames = readArchivedHostnames(manifest);
  const synthetic: SyntheticCommit = {
    archive: input.archive,
    stack: target,
    subject: `archive ${input.archive.slice(0, 12)} of ${manifest.stack}`,
    madeAtMs: manifest.madeAtMs,
    files: [...byPath.values()].sort((a, b) => (a.path < b.path ? -1 : 1)),
    ...(Object.keys(ports).length > 0 ? { ports } : {}),
    ...(Object.keys(hostnames).length > 0 ? { hostnames } : {}),
    ...(enclosed ? { enclosed: [...enclosed] } : {}),
    ...(imitation ? { imitation } : {}),
    ...(rehearsal ? { rehearsal } : {}),
    ...(privateData ? { private: privateData } : {}),
    ...(overrides.images === 'current' ? { images: 'current' as const } : {}),
    ...collectMintExpressions(manifest, overrides),
  };
  return { synthetic, integrate, lines };
}

export function resolveIntegrations(
  manifest: Manifest,
  { integrate = {}, skipIntegration = [] }: RestoreOverrides,
): Record<string, string> {
  const original = Object.fromEntries(Object.entries(manifest.integrate).map(([plug, edge]) => [plug, edge.provider]));
  const edges: Record<string, string> = { ...original, ...integrate };
  for (const plug of skipIntegration) delete edges[plug];
  return edges;
}

export async function collectStackFiles(
  {
    manifest,
    archives,
    signal,
    ctx,
    target,
  }: Pick<SyntheticStackInput, 'manifest' | 'archives' | 'signal' | 'ctx'> & {
    readonly target?: string;
  },
  isApp: boolean,
): Promise<readonly SyntheticFile[]> {
  const name = manifest.app?.name ?? '';
  const placeInApp = <File extends { readonly path: string }>(file: File): File =>
    file.path.startsWith(`apps/${name}/`) ? file : { ...file, path: `apps/${name}/${file.path}` };
  const records: FileRecord[] = isApp ? (manifest.app?.source ?? []).map(placeInApp) : [...manifest.files];
  if (isApp) records.push(...manifest.files.filter(({ path }) => path.startsWith(SEALED_PREFIX)));
  const files: SyntheticFile[] = [];
  for (const { path, mode, blob } of records) {
    if (blob.sizeBytes > MAX_PROJECT_FILE_BYTES)
      throw new Fault('ARCHIVE_INVALID', `the archived project file ${path} is too large: ${blob.sizeBytes} bytes`);
    const bytes = await readArchiveBlob(archives, blob.digest, blob.sizeBytes, signal);
    const file = { path, mode: mode as SyntheticFile['mode'], oid: computeBlobOid(bytes), blob: { ...blob } };
    if (path.startsWith(SEALED_PREFIX)) {
      const restoredPath = path.slice(SEALED_PREFIX.length);
      const opened = await openContent(ctx.deps, restoredPath, bytes);
      const isMounted =
        opened.isMounted &&
        target !== undefined &&
        (await needsArchivedCopy(ctx.forStack(target), restoredPath, opened.bytes));
      files.push({
        ...file,
        path: restoredPath,
        oid: computeBlobOid(opened.bytes),
        sealed: { salt: opened.salt },
        ...(isMounted && { isMounted }),
      });
    } else files.push(file);
  }
  const packed = isApp ? manifest.app?.packedSource : manifest.packedFiles;
  if (!packed) return files;
  const unpacked = await listPackedFiles(archives, packed, signal);
  // The manifest does not list these paths, so they were not checked with it.
  const error = findFileError([...unpacked, ...(isApp ? (manifest.app?.source ?? []) : manifest.files)]);
  if (error !== null) throw new Fault('ARCHIVE_HOSTILE', `the archive ${error}`);
  if (unpacked.some(({ path }) => path.startsWith(SEALED_PREFIX)))
    throw new Fault('ARCHIVE_HOSTILE', `the archive has a packed file in ${SEALED_PREFIX}, which is reserved`);
  return [...(isApp ? unpacked.map(placeInApp) : unpacked), ...files];
}

/** While the node has the same secret or config, the stack mounts that file, whose owner and mode it may rely on. */
async function needsArchivedCopy({ deps }: OperationContext, path: string, archived: Buffer): Promise<boolean> {
  const hostPath = findHostPathOf(path);
  if (hostPath === null) return false;
  const current = await readAbsoluteBytes(deps, hostPath);
  return current === null || !archived.equals(current);
}

/** Returns the folder where the loader discovers the project: the one with its Compose file or `.env`. */
function findProjectFolder(manifest: Manifest, files: readonly SyntheticFile[]): string {
  const { layout } = manifest;
  if (layout.kind !== 'compose')
    throw new Fault('ARCHIVE_INVALID', 'the archive contains neither an app nor a Compose project');
  const pinned = manifest.spec[FOLDER_KEY];
  if (typeof pinned === 'string' && (pinned === '' || checkArchivePath(pinned) === null)) return pinned;
  if (pinned !== undefined) throw new Fault('ARCHIVE_HOSTILE', 'the manifest names an unsafe project folder');
  const has = (path: string): boolean => files.some((file) => file.path === path);
  for (let folder = layout.directory; ; folder = dirname(folder)) {
    const hasDefault = files.some(
      (file) =>
        dirname(file.path) === folder && DEFAULT_COMPOSE.test(file.path.slice(folder === '' ? 0 : folder.length + 1)),
    );
    if (hasDefault || has(join(folder, '.env'))) return folder;
    if (folder === '') return layout.directory;
  }
}

function buildStackDocument(
  { manifest, target, overrides, live }: SyntheticStackInput,
  integrate: Readonly<Record<string, string>>,
): Doc {
  const { app, group } = manifest;
  // Drop the settings that control how git changes are rolled out. They do not apply to a restore.
  const { suspend: _suspend, windows: _windows, adopt: _adopt, onFailure: _onFailure, ...spec } = manifest.spec as Doc;
  // The synthetic commit does not hold the stacks that `dependsOn` names.
  delete spec['dependsOn'];
  delete spec[FOLDER_KEY];
  delete spec[ISOLATION_KEY];
  // Even if the stack runs on several nodes, a restore brings it back on only one.
  delete spec['nodes'];
  const vars: Doc = Object.fromEntries(
    Object.entries(manifest.vars).flatMap(([name, variable]) => {
      if (variable.kind !== 'secret' || overrides.secrets !== 'mint')
        return [[name, toRestoredVar(variable, manifest, target)]];
      const mint = findMintExpression(manifest, name);
      // If the Stack document has no expression for this secret, the app's default still applies.
      return mint !== null ? [[name, mint]] : app ? [] : [[name, '@secret!']];
    }),
  );
  return {
    ...spec,
    apiVersion: 'windlass/v1',
    kind: 'Stack',
    name: getProjectName(target),
    ...(app ? { app: app.name } : {}),
    ...(group ? { group } : {}),
    node: getNodeName(target),
    runtime: manifest.runtime,
    vars: { ...vars, ...overrides.vars },
    integrate,
    ports: Object.fromEntries(
      Object.entries(manifest.ports).filter(
        // Keep the declared mapping for a bare host port, which takes its container port from it.
        ([service]) => !Object.hasOwn(overrides.ports ?? {}, service) || isHostPort(overrides.ports?.[service] ?? []),
      ),
    ),
    replicas: manifest.replicas,
    // Without this, a target that git does not declare would be pruned.
    ...(live?.fleet.stacks.has(target) || live?.fleet.broken.has(target) ? {} : { prune: false }),
  };
}

/** Returns the `@secret` expression from the Stack document, or null if only the app declares it. */
function findMintExpression(manifest: Manifest, name: string): string | null {
  const value = (manifest.spec as { vars?: Record<string, unknown> }).vars?.[name];
  return typeof value === 'string' && value.startsWith('@secret') ? value : null;
}

/** Preserves the `@secret` expressions, so that a backup of the restored stack contains them too. */
function collectMintExpressions(
  manifest: Manifest,
  { vars = {}, secrets }: RestoreOverrides,
): Pick<SyntheticCommit, 'minted'> {
  if (secrets === 'mint') return {};
  const expressions = Object.entries(manifest.vars).flatMap(([name, { kind }]) => {
    const mint = kind === 'secret' && !Object.hasOwn(vars, name) ? findMintExpression(manifest, name) : null;
    return mint === null ? [] : [[name, mint] as const];
  });
  return expressions.length === 0 ? {} : { minted: Object.fromEntries(expressions) };
}

/** Returns the variable's value for the target's Stack document. Secrets refer to the target's vault scope. */
export function toRestoredVar(variable: ManifestVar, manifest: Manifest, target: string): unknown {
  if (variable.kind === 'plain') return variable.value;
  if (variable.kind === 'secret')
    return `ref+vault://${toTargetScope(variable.scope, manifest.stack, target)}/${variable.key}`;
  return variable.ref.replace(`ref+vault://stack/${manifest.stack}/`, `ref+vault://stack/${target}/`);
}

/** Maps the archived stack's vault scope to the target's. Group and fleet scopes are unchanged. */
export const toTargetScope = (scope: string, stack: string, target: string): string =>
  scope === `stack/${stack}` ? `stack/${target}` : scope;

async function buildFleetDocument({ live, ctx }: SyntheticStackInput, folders: ReadonlySet<string>): Promise<Doc> {
  const defaults = (await readDocument(ctx, live, FLEET_FILES))['defaults'];
  return {
    apiVersion: 'windlass/v1',
    kind: 'Fleet',
    discover: [...folders].sort().map((folder) => (folder === '' ? '.' : `${folder}/`)),
    ...(defaults ? { defaults } : {}),
  };
}

/**
 * Collects the files of all direct and indirect providers, from git or else from their deployed revision. Throws
 * NOT_FOUND.
 */
async function collectProviderFiles(
  { ctx, live, plannedProviders, target, manifest }: SyntheticStackInput,
  integrate: Readonly<Record<string, string>>,
  folders: Set<string>,
): Promise<readonly SyntheticFile[]> {
  const files: SyntheticFile[] = [];
  const seen = new Set<string>([target]);
  const pending = Object.entries(integrate);
  for (let edge = pending.pop(); edge !== undefined; edge = pending.pop()) {
    const [plug, name] = edge;
    if (seen.has(name)) continue;
    seen.add(name);
    const snapshot = await findProviderSnapshot(ctx, live, plannedProviders, name);
    const stack = snapshot?.fleet.stacks.get(name);
    if (!snapshot || !stack) {
      const app = manifest.integrate[plug]?.app;
      throw new Fault(
        'NOT_FOUND',
        `plug \`${plug}\` needs stack ${name}${app ? ` (an instance of ${app})` : ''}, which is neither declared nor deployed; choose another provider with \`integrate\`, or skip the plug with \`skipIntegration\``,
        { data: { plug, provider: name } },
      );
    }
    const { layout } = stack;
    const ownPaths = new Set(stack.files.map(({ path }) => path));
    const belongsToProvider = (path: string): boolean =>
      path === stack.place.file ||
      ownPaths.has(path) ||
      (layout.kind === 'app' && isStrictlyWithin(path, layout.app.directory));
    for (const { path, mode, oid, isSealed } of snapshot.listing.entries)
      if (mode !== '160000' && belongsToProvider(path))
        files.push({ path, mode, oid, ...(isSealed ? { sealed: {} } : {}) });
    files.push(...(await detachProvider(ctx, snapshot, stack)));
    if (layout.kind === 'compose') folders.add(layout.directory);
    if (stack.place.file.endsWith('/stack.yaml')) folders.add(dirname(stack.place.file));
    pending.push(...Object.entries(stack.integrate));
  }
  return files;
}

/**
 * Rewrites a provider's document if it may rely on the `vars` or nodes of the fleet, or on `dependsOn`. The synthetic
 * commit has none of these.
 */
async function detachProvider(
  ctx: OperationContext,
  snapshot: FleetSnapshot,
  stack: LoadedStack,
): Promise<readonly SyntheticFile[]> {
  const hasNodes = ctx.nodeNames.length > 1;
  if (!hasNodes && stack.dependsOn.length === 0 && !(await readDocument(ctx, snapshot, FLEET_FILES))['vars']) return [];
  const { dependsOn: _dependsOn, nodes: _nodes, ...document } = await readDocument(ctx, snapshot, [stack.place.file]);
  if (document['kind'] !== 'Stack') return [];
  const placement = hasNodes ? { node: stack.node, integrate: stack.integrate } : {};
  return [createSyntheticFile(stack.place.file, stringifyDocument({ ...document, ...placement, vars: stack.vars }))];
}

async function readDocument(
  { deps }: OperationContext,
  snapshot: FleetSnapshot | null,
  paths: readonly string[],
): Promise<Doc> {
  const entry = snapshot?.listing.entries.find(({ path }) => paths.includes(path));
  if (!entry) return {};
  const text = Buffer.from(await deps.source.blob(entry.oid, MAX_PROJECT_FILE_BYTES)).toString('utf8');
  return (parseDocument(entry.path, text).parsed?.value as Doc | null | undefined) ?? {};
}

async function findProviderSnapshot(
  ctx: OperationContext,
  live: FleetSnapshot | null,
  plannedProviders: ReadonlyMap<string, string>,
  name: string,
): Promise<FleetSnapshot | null> {
  const synthetic = plannedProviders.get(name);
  if (synthetic !== undefined) return ctx.reader.read(synthetic);
  if (live?.fleet.stacks.has(name)) return live;
  const applied = ctx.deps.store.applied(name);
  return applied ? ctx.reader.read(applied.revision) : null;
}
