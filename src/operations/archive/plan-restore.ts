// Plans a restore: verifies the archive, renders the stack under its target name and checks for conflicts.

import { blobsOf, type Manifest, type ReadArchive, readManifest } from '../../core/archive/manifest.ts';
import { projectContainers } from '../../core/diff/containers.ts';
import { fieldChanges } from '../../core/diff/fields.ts';
import { imageNamed } from '../../core/diff/index-observed.ts';
import { asFault, Fault } from '../../core/fault.ts';
import type { Generation } from '../../core/render/variant.ts';
import { formatSize } from '../../core/size.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Desired, DesiredService, DesiredVolume } from '../../core/state/desired.ts';
import { canonicalJson, sha256 } from '../../engine/digest.ts';
import type { ArchiveHouse } from '../../ports/archive-house.ts';
import type { Payloads } from '../../ports/payloads.ts';
import type { Judged } from '../evaluated-stack.ts';
import type { FleetAt } from '../fleet-at.ts';
import type { House } from '../house.ts';
import { acceptedKey } from '../lineage.ts';
import { NONE_LEAVING, restingClash } from '../ports-claimed.ts';
import { isOfVault } from '../resolve/cache.ts';
import { treeDirOf } from '../resolve/paths.ts';
import { Workbench } from '../workbench.ts';
import { ArchiveSource, type MadeCommit } from './archive-source.ts';
import { mountsOf } from './data-holders.ts';
import {
  formatDiscard,
  instant,
  isElsewhere,
  isInMemory,
  isInOverlay,
  measured,
  type Replaced,
  replacedBy,
  volumesMade,
} from './discards.ts';
import {
  generationFolder,
  generationOf,
  generationVolume,
  mergeGenerations,
  newestGeneration,
  originalFolder,
  recallGeneration,
} from './generations.ts';
import { describeOverlayRestore } from './host-mounts.ts';
import { madeStack, type Overrides, refuseBarePorts, scopeFor } from './made-stack.ts';
import { putWrongWithOthers } from './proof.ts';
import { stacksAtRest } from './quiesce.ts';
import { checkRoom } from './room.ts';
import { sharedData, splitVolume } from './shared-data.ts';
import { copiesTold, openVaultValues, vaultWith, vaultWrites } from './vault-values.ts';

export interface RestoreRequest extends Overrides {
  readonly stack: string;
  /** Defaults to `stack`, which restores in place. */
  readonly target?: string;
  /** The full archive ID. */
  readonly archive: string;
  /** Whether to back up the live data first. Defaults to `archive`. */
  readonly safety?: 'archive' | 'none';
  /** What happens after the restore. Defaults to `hold`. */
  readonly then?: 'hold' | 'follow-git';
}

export interface StagedVolume {
  readonly key: string;
  /** The Docker volume name. */
  readonly name: string;
  /** The payload name, or null for an empty volume that the first boot fills. */
  readonly payload: string | null;
  /** The value of the volume's Compose config-hash label. */
  readonly hash: string;
  readonly driverOpts: Readonly<Record<string, string>>;
  readonly labels: Readonly<Record<string, string>>;
}

export interface StagedFolder {
  /** The declared mount path, relative to the stack's tree. */
  readonly path: string;
  /** Where the restored copy is written, relative to the stack's tree. */
  readonly to: string;
  readonly payload: string;
}

/** The plan is stored and hashed, so its properties must not change. It contains no secrets. */
export interface RestorePlan {
  readonly archive: string;
  readonly stack: string;
  readonly target: string;
  readonly commit: string;
  /** The synthetic commit to deploy. `commit` is its ID. */
  readonly made: MadeCommit;
  /** The digest of the deployed target stack, or null if it is not deployed. */
  readonly live: string | null;
  readonly safety: boolean;
  readonly followGit: boolean;
  readonly boot: Manifest['boot'];
  readonly restoreJobs: readonly string[];
  readonly volumes: readonly StagedVolume[];
  readonly folders: readonly StagedFolder[];
  /** The volumes and folders that will hold the restored data. */
  readonly generation: Generation;
  /** The live data that the restore replaces. */
  readonly replaced: readonly Replaced[];
  /** The vault keys to restore, with the stack's scope mapped to the target. */
  readonly vaultKeys: readonly { readonly scope: string; readonly key: string }[];
  /** The plan's description for display. It is excluded from the digest. */
  readonly lines: readonly string[];
}

export type RestorePlanned =
  | { readonly kind: 'plan'; readonly plan: RestorePlan; readonly desired: Desired }
  /** The request is valid but cannot run yet. */
  | { readonly kind: 'wait'; readonly why: string };

/** Covers everything that the restore will do. The description is excluded, because its sizes and times change. */
export const restoreDigest = ({ lines: _lines, ...content }: RestorePlan): string => sha256(canonicalJson(content));

interface ArchiveTools {
  readonly archives: ArchiveHouse;
  readonly payloads: Payloads;
}

export function toolsOf({ archives, payloads }: House): ArchiveTools {
  if (!archives) throw new Fault('USAGE', 'no archive store is configured');
  if (!payloads) throw new Fault('USAGE', 'this process has no access to volume data');
  return { archives, payloads };
}

/**
 * Changes no stack, but records an archive that it finds damaged. Throws ARCHIVE_* for a damaged or untrusted archive,
 * or the Fault of another failed check.
 */
export async function planRestore(
  ctx: Workbench,
  request: RestoreRequest,
  signal: AbortSignal,
  /** Maps the providers that are restored first to their synthetic commits, which the context's source must serve. */
  plannedProviders: ReadonlyMap<string, string> = new Map(),
  /** The stacks that stay stopped while the target exists. Their ports count as free. */
  stopped: readonly Applied[] = [],
): Promise<RestorePlanned> {
  const { house: deps } = ctx;
  const { archives, payloads } = toolsOf(deps);
  const { store } = deps;
  const target = request.target ?? request.stack;
  const { id, manifest, derived } = await readArchive(archives, request.archive);
  if (manifest.stack !== request.stack)
    throw new Fault('USAGE', `archive ${id.slice(0, 12)} belongs to stack ${manifest.stack}, not ${request.stack}`);
  if (manifest.runtime !== 'compose')
    throw new Fault('USAGE', `this version cannot restore an archive of a ${manifest.runtime} stack`);
  const safety = store.applied(target) !== null && request.safety !== 'none';
  // Run the cheap checks before reading the whole archive, because a blocked request is planned repeatedly. Check the
  // vault only if it is needed: the stack being restored may be the vault server itself.
  if (manifest.vault.keys.length > 0 || (safety && isOfVault(deps, target))) await deps.vault?.check();
  const spaceWarnings = await checkRoom(ctx, [{ manifest, target, safety }], signal);
  const verified = await archives.store.verify(id, signal);
  if (verified.wrong.length > 0) {
    const primary = archives.own ?? archives.store;
    // Report the damage even if the other affected archives cannot be marked.
    const markingError = await putWrongWithOthers(store, primary, id, verified.wrong, deps.clock.nowMs()).then(
      () => '',
      (error: unknown) =>
        `; could not check which other archives are affected: ${asFault(error, 'ARCHIVE_FAILED').message}`,
    );
    throw new Fault(
      'ARCHIVE_DAMAGED',
      `${verified.wrong.length === 1 ? '1 blob' : `${verified.wrong.length} blobs`} of the archive ${id.slice(0, 12)} ${verified.wrong.length === 1 ? 'is' : 'are'} missing or damaged${markingError}`,
      {
        data: { archive: id, digests: verified.wrong.map((blob) => blob.digest) },
      },
    );
  }
  // Decrypt the secrets now to detect a wrong key early. They are not stored in the plan.
  const isMinted = request.secrets === 'mint';
  const values = isMinted ? [] : await openVaultValues(deps, manifest, signal);

  const live = await liveFleet(ctx);
  const {
    made: synthetic,
    integrate,
    lines: commitNotes,
  } = await madeStack({
    bench: ctx,
    archive: id,
    manifest,
    derived,
    target,
    overrides: request,
    live,
    beside: plannedProviders,
    archives: archives.store,
    signal,
  });
  const lines = [...commitNotes, ...spaceWarnings];
  const waiting = Object.values(integrate).find(
    (provider) => !plannedProviders.has(provider) && store.applied(provider) === null,
  );
  if (waiting !== undefined) return { kind: 'wait', why: `provider ${waiting} is not deployed yet` };

  const applied = store.applied(target);
  recallGeneration(store, target, treeDirOf(deps.settings.stateDir, target), await ctx.look.fresh('known'));
  const staged = await allocateGeneration(
    deps,
    payloads,
    manifest,
    target,
    newestGeneration(deps.store, target),
    signal,
  );
  const generation: Generation = {
    volumes: Object.fromEntries(staged.volumes.map(({ key, name }) => [key, name])),
    folders: Object.fromEntries(staged.folders.map(({ path, to }) => [path, to])),
  };
  const planSource = new ArchiveSource(deps, archives.store);
  const commit = planSource.offer(synthetic, mergeGenerations(generationOf(store, target), generation));
  const { vault } = deps;
  const content = { values, stack: manifest.stack, target, group: manifest.group };
  const { writes } = await vaultWrites(content, async (key, scope) => (await vault?.find(key, [scope])) ?? null);
  const planDeps = { ...deps, source: planSource, vault: vault && vaultWith(vault, writes, deps.clock) };
  for (const { item, state } of copiesTold(writes)) lines.push(`${item} ${state}`);
  const evaluated = await judge(new Workbench(planDeps), target, commit, stopped);
  const quiesced = stacksAtRest(ctx).flatMap((name) => store.applied(name) ?? []);
  const conflict = restingClash(
    evaluated,
    quiesced.map((state) => ({ name: state.stack, resolved: state })),
  );
  if (conflict) throw conflict;
  const layout = manifest.layout;
  if (layout.kind === 'compose' && evaluated.stack.layout.kind === 'compose') {
    const loadedFiles = evaluated.stack.layout.files;
    if (JSON.stringify(loadedFiles) !== JSON.stringify(layout.files))
      throw new Fault(
        'ARCHIVE_INVALID',
        `the restored stack would load the Compose files ${loadedFiles.join(', ')}, but the archive lists ${layout.files.join(', ')}`,
      );
  }
  // The original stack runs alongside a renamed copy, and the live target runs alongside its first boot.
  const others = [
    ...(target === manifest.stack ? [] : [manifest.stack]),
    ...(manifest.boot.kind === 'double' ? [target] : []),
  ];
  const devices = manifest.volumes
    .filter(
      (volume) =>
        !request.enclosed && !volume.external && volume.payload === null && isElsewhere(volume) && !isInMemory(volume),
    )
    .map(({ name }) => name);
  for (const other of others) {
    const why = stopped.some(({ stack }) => stack === other)
      ? null
      : await sharedData(ctx, other, evaluated.resolved, signal, devices);
    if (why !== null) return { kind: 'wait', why };
  }
  // The approvers signed for a safety archive, but only a stack with applied state can be backed up.
  if (
    !applied &&
    !evaluated.attempt &&
    request.safety !== 'none' &&
    projectContainers(evaluated.index, target).length > 0
  )
    return {
      kind: 'wait',
      why: `cannot take a safety archive of ${target}: it has containers but no stored state; withdraw this request so that it does not run later, and create a new one with --safety none (the current volumes are kept)`,
    };
  const sharedVolume = splitVolume(evaluated);
  if (sharedVolume !== null) return { kind: 'wait', why: sharedVolume };
  const { desired, unminted } = evaluated.resolved;
  if (unminted.length > 0) await vault?.check();
  refuseBarePorts(request.ports, (service, port) => {
    const { ports = [] } = desired.services.find(({ name }) => name === service) ?? {};
    return ports.length === 1 && ports[0]?.published === port;
  });
  const volumes: StagedVolume[] = [];
  for (const volume of staged.volumes) {
    const declared = desired.volumes.find(({ key }) => key === volume.key);
    if (declared && !declared.external) volumes.push({ ...volume, hash: declared.hash });
    else if (volume.payload !== null && !mayChangeMounts(request))
      throw unmountedPayloadFault('volume', volume.payload);
    else lines.push(`skipping archived volume ${volume.key}: the stack does not mount it`);
  }
  if (derived.includes('volumes')) rejectUnlistedVolumes(manifest, desired.volumes);
  const model = await evaluated.resolved.shown(signal);
  const mounted = new Set(mountsOf(deps.settings.stateDir, evaluated.stack, model).folders.map(({ path }) => path));
  const folders: StagedFolder[] = [];
  for (const folder of staged.folders) {
    if (mounted.has(folder.to)) folders.push(folder);
    else if (!mayChangeMounts(request)) throw unmountedPayloadFault('bind', folder.payload);
    else lines.push(`skipping archived folder ${folder.path}: the stack does not mount it`);
  }
  const plan: RestorePlan = {
    archive: id,
    stack: manifest.stack,
    target,
    commit,
    made: synthetic,
    live: applied?.desired.digest ?? null,
    safety,
    followGit: request.then === 'follow-git',
    boot: { ...manifest.boot },
    restoreJobs: [...manifest.restoreJobs],
    volumes,
    folders,
    generation: {
      volumes: Object.fromEntries(volumes.map(({ key, name }) => [key, name])),
      folders: Object.fromEntries(folders.map(({ path, to }) => [path, to])),
    },
    replaced: replacedBy(deps, applied, {
      volumes: Object.keys(generation.volumes),
      folders: folders.map(({ path }) => path),
    }),
    vaultKeys: isMinted
      ? []
      : manifest.vault.keys.map(({ scope, key }) => ({ scope: scopeFor(scope, manifest.stack, target), key })),
    lines: [],
  };
  const description = [
    ...(await describeRestorePlan(ctx, plan, manifest, live, signal)),
    ...(await describeGitDifferences(ctx, evaluated, live, signal)),
    ...describeOverlayRestore(
      deps,
      target,
      folders.map(({ path }) => path),
    ),
    ...describeImageChanges(evaluated, manifest),
    ...lines,
  ];
  return { kind: 'plan', plan: { ...plan, lines: description }, desired };
}

/** Reads a stack's manifest. Throws ARCHIVE_UNTRUSTED if its signing key is not trusted. */
export async function readArchive(archives: ArchiveHouse, id: string): Promise<ReadArchive> {
  const { bytes, signature } = await archives.store.manifest(id);
  archives.check(bytes, signature);
  const parsed = readManifest(bytes);
  if (parsed.kind !== 'archive')
    throw new Fault('USAGE', `${id.slice(0, 12)} is a group archive: use a recover request instead of a restore`);
  return parsed;
}

/** Reads the accepted commit, or else the last fetched one. Returns null if there is neither, as on a new host. */
export async function liveFleet(ctx: Workbench): Promise<FleetAt | null> {
  const { source, store } = ctx.house;
  const accepted = store.value(acceptedKey(source.spec.name));
  const commit = typeof accepted === 'string' ? accepted : await source.tip();
  return commit === null ? null : ctx.reader.read(commit);
}

/** Evaluates a stack at a commit. Throws a Fault if the stack cannot be deployed. */
export async function judge(
  ctx: Workbench,
  stack: string,
  commit: string,
  stopped: readonly Applied[] = [],
): Promise<Judged> {
  const snapshot = await ctx.reader.read(commit);
  const leaving = { ...NONE_LEAVING, resting: stopped };
  const [result] = await ctx.surveyor.survey([stack], snapshot, await ctx.look.fresh([stack]), leaving);
  if (result?.kind === 'judged') return result;
  if (result?.kind === 'refused') throw result.fault;
  const [diagnostic] = result?.diagnostics ?? snapshot.fleet.diagnostics;
  throw new Fault(
    'ARCHIVE_INVALID',
    `cannot restore stack ${stack}: ${diagnostic?.summary ?? 'its declaration is unreadable'}`,
    {
      data: { stack, code: diagnostic?.code ?? '', detail: diagnostic?.detail ?? '' },
    },
  );
}

/** These overrides may change the mounts, so the plan reports an unmounted payload instead of rejecting it. */
const mayChangeMounts = ({ vars = {}, integrate = {}, skipIntegration = [] }: Overrides): boolean =>
  Object.keys(vars).length + Object.keys(integrate).length + skipIntegration.length > 0;

/** Skipping such a payload silently would let the operator believe that it was restored. */
const unmountedPayloadFault = (kind: 'volume' | 'bind', name: string): Fault =>
  new Fault('ARCHIVE_INVALID', `cannot restore ${kind} payload ${JSON.stringify(name)}: no service mounts it`, {
    data: { payload: name },
  });

/**
 * A first boot rebuilds volumes that have no payload. If the manifest does not list them, it could mount the live ones.
 */
function rejectUnlistedVolumes(manifest: Manifest, declared: readonly DesiredVolume[]): void {
  if (manifest.boot.kind !== 'double') return;
  const unlisted = declared.find(
    ({ key, external }) => !external && manifest.volumes.every((volume) => volume.key !== key),
  );
  if (unlisted !== undefined)
    throw new Fault(
      'ARCHIVE_INVALID',
      `cannot tell whether the first boot must rebuild volume ${unlisted.key}: the archive has neither its data nor a \`volumes\` field`,
      { data: { volume: unlisted.key } },
    );
}

/** Picks unused volume and folder names, in a generation newer than the live one. */
async function allocateGeneration(
  { files, settings }: Workbench['house'],
  payloads: Payloads,
  manifest: Manifest,
  target: string,
  newestNumber: number,
  signal: AbortSignal,
) {
  const volumes = volumesMade(manifest);
  for (const volume of volumes)
    if (isElsewhere(volume) && target === manifest.stack)
      throw new Fault(
        'PAYLOAD_NO_WAY',
        `cannot restore volume ${volume.key} in place: it is stored outside Docker (driver ${volume.driver}${volume.driverOpts['device'] ? `, device ${volume.driverOpts['device']}` : ''}), so a new volume would point to the live data; use --target to restore it to a local volume under another name`,
        { data: { volume: volume.name, cure: 'restore it under another name, and copy the data from there' } },
      );
  const tree = treeDirOf(settings.stateDir, target);
  const binds = manifest.payloads.filter(({ kind }) => kind === 'bind').map(({ name }) => originalFolder(name));
  let number = newestNumber + 1;
  for (; ; number++) {
    // Staging empties its folder, which may hold the data of a restore that a lost database no longer lists.
    const existing = await Promise.all(binds.map((path) => files.exists(`${tree}/${generationFolder(number, path)}`)));
    if (existing.includes(true)) continue;
    const found = await Promise.all(
      volumes.map((volume) => payloads.inspectVolume(generationVolume(target, volume.key, number), signal)),
    );
    if (found.every((volume) => volume === null)) break;
  }
  return {
    volumes: volumes.map((volume) => ({
      key: volume.key,
      name: generationVolume(target, volume.key, number),
      payload: volume.payload,
      driverOpts: isElsewhere(volume) ? {} : { ...volume.driverOpts },
      labels: Object.fromEntries(
        Object.entries(volume.labels).filter(([name]) => !/^(com\.docker\.compose|dev\.windlass)\./.test(name)),
      ),
    })),
    folders: manifest.payloads
      .filter((payload) => payload.kind === 'bind')
      .map((payload) => {
        const path = originalFolder(payload.name);
        return { path, to: generationFolder(number, path), payload: payload.name };
      }),
  };
}

async function describeRestorePlan(
  ctx: Workbench,
  plan: RestorePlan,
  manifest: Manifest,
  live: FleetAt | null,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { store, clock } = ctx.house;
  const { target } = plan;
  const bytes = blobsOf({ kind: 'archive', id: plan.archive, manifest, derived: [] }).reduce(
    (sum, blob) => sum + blob.sizeBytes,
    0,
  );
  const lines = [
    `restore ${plan.stack}${target === plan.stack ? '' : ` as ${target}`} from ${plan.archive.slice(0, 12)}, created ${instant(manifest.madeAtMs)}, ${formatSize(bytes)}, all digests verified`,
    plan.boot.kind === 'double'
      ? `boots twice: ${plan.boot.why}${plan.restoreJobs.length > 0 ? ` (${plan.restoreJobs.join(', ')})` : ''}; the first boot is isolated and publishes no ports`
      : `boots once: ${plan.boot.why}`,
  ];
  const current = store.applied(target);
  if (current) {
    const last = store.value(`last-backup/${target}`) as { readonly atMs?: number } | undefined;
    lines.push(
      plan.safety ? 'the live data is archived first' : 'the live data is NOT archived first: `safety: none`',
      last?.atMs ? `the live data was last backed up at ${instant(last.atMs)}` : 'the live data has no backup yet',
    );
    const keptUntil = instant(clock.nowMs() + 7 * 24 * 60 * 60_000);
    for (const discard of await measured(ctx.house, target, plan.replaced, manifest.madeAtMs, signal))
      lines.push(
        `${formatDiscard(discard)}; the old copy is kept${isInOverlay(ctx.house, discard) ? '' : ` until ${keptUntil}`}`,
      );
    for (const volume of current.desired.volumes)
      if (!volume.external && !Object.hasOwn(plan.generation.volumes, volume.key))
        lines.push(`volume ${volume.name} is not in the archive and is left unchanged`);
  } else lines.push(`${target} is not deployed and will be created`);
  for (const volume of plan.volumes)
    if (volume.payload === null)
      lines.push(
        `volume ${volume.key} is not in the archive: it is created empty and filled by the first boot${plan.restoreJobs.length > 0 ? ` and ${plan.restoreJobs.join(', ')}` : ''}`,
      );
  for (const { key } of volumesMade(manifest).filter(isElsewhere))
    lines.push(`volume ${key} was stored outside Docker: its data is restored to a local volume`);
  for (const omission of manifest.notCaptured) lines.push(`not in the archive: ${omission}`);
  for (const { scope, key } of plan.vaultKeys) lines.push(`secret ${key} of ${scope} is restored to the vault`);
  const declared = live?.fleet.stacks.get(target);
  lines.push(
    plan.followGit
      ? declared
        ? 'afterwards the stack follows git: the declared version is deployed on the restored data'
        : `git does not declare ${target}: it stays at the restored version`
      : declared
        ? `afterwards the stack is held at the restored version until ${declared.place.file} changes or you resume it`
        : `git does not declare ${target}: add it to the fleet to keep it up to date`,
  );
  return lines;
}

/** An archive records image IDs but does not contain the images, so a tag may have moved since the backup. */
function describeImageChanges({ index }: Judged, manifest: Manifest): readonly string[] {
  return manifest.images.flatMap(({ service, reference, imageId }) => {
    const image = imageNamed(index, reference);
    if (!image) return [`image ${reference} of ${service} is not present and will be pulled or built`];
    if (imageId !== null && image.id !== imageId)
      return [`image ${reference} of ${service} has changed since the backup`];
    return [];
  });
}

const MAX_DIFFERENCES = 20;

/** Describes what the next deploy from git would change in the restored stack. */
async function describeGitDifferences(
  ctx: Workbench,
  evaluated: Judged,
  live: FleetAt | null,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const declared = live?.fleet.stacks.get(evaluated.name);
  if (!live || !declared) return [];
  let services: readonly DesiredService[];
  try {
    services = (await ctx.resolver.resolve(declared, live, signal)).desired.services;
  } catch (error) {
    signal.throwIfAborted();
    return [`cannot compare the archive with git: ${ctx.house.redact((error as Error).message)}`];
  }
  const restored = evaluated.resolved.desired.services;
  // Git does not know about generations, so compare the declared folder paths.
  const tree = `${treeDirOf(ctx.house.settings.stateDir, evaluated.name)}/`;
  const formatValue = (value: string | null): string =>
    value === null ? 'nothing' : value.startsWith(tree) ? tree + originalFolder(value.slice(tree.length)) : value;
  const lines: string[] = [];
  for (const service of services) {
    const before = restored.find((candidate) => candidate.name === service.name);
    if (!before) lines.push(`git differs: it adds service ${service.name}`);
    // Skip Windlass labels: a secret that differs now will match the archive after the restore.
    else
      for (const { path, ...values } of fieldChanges(before, service)) {
        const [old, after] = [formatValue(values.before), formatValue(values.after)];
        if (old !== after && !/\.dev\.windlass\./.test(path))
          lines.push(`git differs: ${service.name} ${path}: ${old} → ${after}`);
      }
  }
  for (const { name } of restored)
    if (!services.some((candidate) => candidate.name === name)) lines.push(`git differs: it removes service ${name}`);
  return lines.length <= MAX_DIFFERENCES
    ? lines
    : [...lines.slice(0, MAX_DIFFERENCES), `git differs in ${lines.length - MAX_DIFFERENCES} more places`];
}
