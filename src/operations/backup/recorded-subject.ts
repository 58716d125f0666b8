// Describes a stack from the record of its last deploy, so that a stack that cannot be deployed any more is still
// backed up. A stray folder in the overlay, a deleted env file or a revoked grant stops deploys, while the services
// keep writing.
import { buffer } from 'node:stream/consumers';
import { archivedHostPath, findRefOf, SEALED_PREFIX, WAITING_PREFIX } from '../../core/archive/sealed-path.ts';
import type { ComposeMount, ComposeProject } from '../../core/compose/project.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import { listBindSources, listContainerMounts, listServiceMounts } from '../../core/state/service-mounts.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import type { HostFile } from '../../state/records/resolve.ts';
import { listLostFiles } from '../archive/read-absolute-files.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { type SealedFile, sealHostFiles } from '../archive/sealed-files.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { type HookSubject, loadDeployedSubject, loadStackAtRevision } from '../hooks/load-revision.ts';
import { readPins, wasReplacedByEmptyDirectory } from '../overlay/pins.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { hideKeptSecrets } from '../resolve/kept-secrets.ts';
import type { SecretInputs } from '../resolve/running-inputs.ts';
import { readLastManifest } from './blob-writer.ts';

export interface BackupSubject extends HookSubject {
  /**
   * Why the deployed revision cannot be resolved any more. No job can run then, because a job needs Compose's model.
   */
  readonly obstacle?: string;
}

/**
 * Loads the deployed stack for a backup, from the record of its last deploy if its revision no longer resolves. If a
 * mounted path is gone, it throws the resolver's error instead, because a service that the backup stops would not start
 * again, unless the backup `allowsMissing` data.
 */
export async function loadBackupSubject(
  ctx: OperationContext,
  applied: Applied,
  signal: AbortSignal,
  allowsMissing = false,
): Promise<BackupSubject> {
  const { deps } = ctx.forStack(applied.stack);
  const { snapshot, stack } = await loadStackAtRevision(ctx, applied.revision, applied.stack);
  try {
    // The deployed values can stand in for a host file that is gone, but the archive's reader must know of that obstacle.
    await ctx.forStack(stack).resolver.resolve(stack, snapshot, signal);
    return await loadDeployedSubject(ctx, applied, signal);
  } catch (error) {
    if (signal.aborted || !isAboutStack(error)) throw error;
    if (!allowsMissing && (await hasLostMount(deps, applied.desired))) throw error;
    const { hostFiles = [], secrets = [], absoluteFiles } = deps.state.stack.resolveMetadata.get(stack.name) ?? {};
    const readable: HostFile[] = [];
    for (const file of hostFiles) {
      if ((await deps.hostFiles.stat(file.path).catch(() => null))?.kind === 'file') readable.push(file);
      else if (file.kind === 'secret' || file.kind === 'config') throw error;
    }
    await hideKeptSecrets(deps, stack.name);
    const { desired } = applied;
    const obstacle = deps.redact(error.message);
    const refuse = (): Promise<never> => Promise.reject(new Fault('COMPOSE_INVALID', obstacle, { cause: error }));
    const resolved = {
      absoluteFiles,
      ...{ desired, planDigest: desired.digest, secrets, hostFiles: readable, unminted: [], diagnostics: [] },
      ...{ keepSecrets: refuse, model: refuse, modelText: refuse, project: async () => outlineProject(desired) },
    };
    return { stack, snapshot, resolved, runningRevision: 'deployed', obstacle };
  }
}

const isAboutStack = (error: unknown): error is Fault | InvalidStack =>
  error instanceof InvalidStack ||
  (error instanceof Fault && !isEngineUnavailable(error.code) && !isLeaseLost(error) && error.code !== 'DISK_TIMEOUT');

async function hasLostMount({ state, hostFiles }: Dependencies, { stack, services }: Desired): Promise<boolean> {
  const mounted = listBindSources(services.flatMap(listContainerMounts));
  for (const pin of readPins(state, stack).values()) {
    if (!mounted.some((source) => isWithin(source, pin.location))) continue;
    const current = await hostFiles.inspect(pin.location).catch(() => null);
    if (!current || wasReplacedByEmptyDirectory(pin, current)) return true;
  }
  return false;
}

/** Builds the part of Compose's model that a backup reads: the mounts, and the order of the services. */
function outlineProject({ project, services, volumes }: Desired): ComposeProject {
  const listMounts = (service: DesiredService): readonly ComposeMount[] =>
    listServiceMounts(service).flatMap((mount): ComposeMount[] => {
      const place = { type: mount.kind, target: mount.target, read_only: !mount.isWritable };
      if (mount.kind === 'bind') return [{ ...place, source: mount.path }];
      if (mount.kind !== 'volume') return [];
      const source = volumes.find(({ name }) => name === mount.name)?.key ?? '';
      return [{ ...place, source, ...(mount.subpath && { volume: { subpath: mount.subpath } }) }];
    });
  const outline = (service: DesiredService) => ({
    volumes: listMounts(service),
    depends_on: Object.fromEntries(service.dependsOn.map(({ service: name, condition }) => [name, { condition }])),
  });
  const secrets = services.flatMap(({ mounts }) => mounts.filter(({ kind }) => kind === 'secret'));
  return {
    name: project,
    services: Object.fromEntries(services.map((service) => [service.name, outline(service)])),
    volumes: Object.fromEntries(volumes.map(({ key, name, external }) => [key, { name, external }])),
    secrets: Object.fromEntries(secrets.map(({ source }) => [source, { file: source }])),
  };
}

/** Encrypts the stack's host files. A file that has gone is taken from the last archive, because a restore needs it. */
export async function sealOrRecallHostFiles(
  deps: Dependencies,
  subject: BackupSubject,
  running: SecretInputs,
  signal: AbortSignal,
): Promise<readonly SealedFile[]> {
  const files = [...(await sealHostFiles(deps, subject, signal, running.files))];
  const lost = (await listLostFiles(deps, subject.resolved, signal)).map(({ path }) => archivedHostPath(path));
  if (subject.obstacle === undefined && lost.length === 0) return files;
  const { store } = requireArchiveTools(deps).archives;
  for (const { path: sealedPath, mode, blob } of (await readLastManifest(deps, subject.stack.name))?.files ?? []) {
    const path = sealedPath.slice(SEALED_PREFIX.length);
    const isKnown = [...files, ...subject.stack.files].some((file) => file.path === path);
    if (!sealedPath.startsWith(SEALED_PREFIX) || isKnown) continue;
    if (subject.obstacle === undefined && !lost.includes(path)) continue;
    if (findRefOf(path) !== null || path.startsWith(WAITING_PREFIX)) continue;
    files.push({ path, mode, hostPath: null, realPath: null, ciphertext: await buffer(store.readBlob(blob.digest)) });
  }
  return files;
}
