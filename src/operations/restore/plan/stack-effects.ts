// Reads from a plan what it does to one stack, for the account that signers read.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { type ComposeProject, listMounts } from '../../../core/compose/project.ts';
import { ignoreFault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import type { Isolation } from '../../../core/render/isolation.ts';
import type { StackEffects } from '../../../core/request/account.ts';
import type { ReplacedData } from '../../../core/request/discard.ts';
import type { Applied } from '../../../core/state/applied.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { formatLocation, getHostPath, isHostResource } from '../../../core/storage/location.ts';
import { type DataLocation, getLocationName } from '../../../ports/data-mover.ts';
import type { RestoreOverrides, RestorePlan, RestoreRequest } from '../../../state/records/restore-plan.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import { loadDeployedSubject, loadStackAtRevision } from '../../hooks/load-revision.ts';
import { findDatabasesOfCopy } from '../../links/database-uses.ts';
import type { Version } from '../../links/host-names.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { ignoreUnresolved } from '../../resolve/invalid-stack.ts';
import { findChangeId } from '../../source/last-change.ts';
import { getStacksDir } from '../../stack-paths.ts';
import { formatPort } from '../restore-report.ts';
import { listHostFiles, listSecretNames } from '../rotated-secrets.ts';
import { listDistinctData } from './discards.ts';
import { describeIsolation, findSharedProvider, planIsolation } from './isolate-copy.ts';
import { isKeptWhole } from './other-owners.ts';
import { mergePortOverrides } from './overrides.ts';

export interface PlannedStack {
  readonly plan: RestorePlan;
  readonly request: RestoreOverrides;
  readonly manifest: Manifest;
  readonly evaluated: EvaluatedStack;
  readonly model: ComposeProject;
  /** The volumes and folders that get the restored data. They may not exist yet. */
  readonly locations: readonly DataLocation[];
  readonly notes: readonly string[];
}

export async function readRestoreEffects(ctx: OperationContext, planned: PlannedStack): Promise<StackEffects> {
  const { plan, request, manifest, evaluated, model, locations, notes } = planned;
  const { desired } = evaluated.resolved;
  const { volumes } = evaluated.index.observed;
  const exists = (name: string): boolean => volumes.some((volume) => volume.name === name);
  const isNew = plan.live === null;
  const isCopy = plan.target !== plan.stack;
  // A stack that was removed leaves its volumes and folders behind.
  const leftover = locations
    .map((data): ReplacedData => ({ kind: data.kind === 'volume' ? 'volume' : 'folder', name: getLocationName(data) }))
    .filter(({ kind, name }) => (kind === 'volume' ? exists(name) : !isCopy));
  // `plan.replaced` lacks a volume whose key has changed since the backup.
  const renamed = leftover.filter(
    ({ name }) =>
      evaluated.applied?.desired.volumes.some((volume) => volume.name === name) &&
      plan.replaced.every((data) => data.name !== name),
  );
  const ownFolders = [getStacksDir(ctx.deps.settings.stateDir), ...locations.map(getLocationName)];
  const isHostData = (path: string): boolean =>
    path.startsWith('/') && !isHostResource(path) && !ownFolders.some((folder) => isWithin(path, folder));
  const writable = listMounts(model)
    .filter(({ source, read_only }) => !read_only && !plan.volumes.some(({ key }) => key === source))
    .filter(({ named, source }) => (named ? exists(named.name) : isHostData(source)))
    .map(({ named, source }) => named?.name ?? source);
  return {
    stack: plan.target,
    isNew,
    replaced: listDistinctData(isNew ? leftover : [...plan.replaced, ...renamed]).filter(
      (data) => !isKeptWhole(plan.kept, data),
    ),
    writable: [...new Set(writable)],
    version: { source: 'archive', ...(await findGitCommit(ctx, manifest.stack, manifest.revision?.commit)) },
    ports: listPorts(desired),
    secrets: findSecretsOrigin(manifest, request),
    providers: listProviders(evaluated.stack.integrate),
    notes: [
      ...notes,
      ...describeCopy(plan.target, request, plan.made.isolation),
      ...(isCopy ? describeNetworks(plan.target, desired) : []),
    ],
  };
}

/** Serves the plans that keep the deployed version: a partial restore, and a clone or move that names no archive. */
export async function readDeployedEffects(
  ctx: OperationContext,
  { stack, revision, desired }: Applied,
  target: string,
  signal: AbortSignal,
  overrides: RestoreOverrides = {},
): Promise<StackEffects> {
  const { integrate } = (await loadStackAtRevision(ctx, revision, stack)).stack;
  const { ports, vars, secrets } = overrides;
  const isolation = target === stack ? undefined : await planIsolation(ctx, { ...overrides, stack, target }, null);
  const notes = [...describeCopy(target, overrides, isolation)];
  if (!isolation && target !== stack && !isRewired(overrides)) notes.push(...describeNetworks(target, desired));
  if (!isolation) notes.push(...(await foreseeUsedDatabases(ctx, stack, target, signal)));
  if (vars) notes.push("The request's variables can change the ports and networks, which shows only after the backup.");
  return {
    stack: target,
    isNew: target !== stack,
    replaced: [],
    writable: [],
    version: { source: 'deployed', ...(await findGitCommit(ctx, stack, revision)) },
    ports: listPorts(desired, ports),
    secrets: secrets === 'mint' ? 'new' : 'current',
    providers: listProviders(integrate, overrides),
    notes,
  };
}

/**
 * Foresees the effects from the manifest, all but the replaced data. Unlike planning, it renders nothing of the
 * request or the archive, so it is safe for a request that anyone may have pushed.
 */
export async function foreseeRestoreEffects(
  ctx: OperationContext,
  request: RestoreRequest,
  signal: AbortSignal,
): Promise<StackEffects> {
  const { store } = ctx.deps;
  const { manifest } = await readArchive(requireArchiveTools(ctx.deps).archives, request.archive);
  const stack = request.target ?? request.stack;
  const original = store.applied(manifest.stack);
  const isSameVersion =
    original?.revision === manifest.revision?.commit && Object.keys(request.vars ?? {}).length === 0;
  const desired = isSameVersion ? original?.desired : undefined;
  const archived = Object.entries(manifest.integrate).map(([plug, { provider }]) => [plug, provider] as const);
  const secrets = findSecretsOrigin(manifest, request);
  const isolation = await planIsolation(ctx, request, manifest);
  const notes = [...describeLeftData(ctx, stack), ...describeCopy(stack, request, isolation)];
  if (isolation) {
    const obstacle = request.isolated && findSharedProvider(request, Object.fromEntries(archived));
    if (obstacle) notes.push(`The request cannot run, because ${obstacle}.`);
  } else {
    if (desired && stack !== manifest.stack && !isRewired(request)) notes.push(...describeNetworks(stack, desired));
    notes.push(...(await foreseeUsedDatabases(ctx, manifest.stack, stack, signal)));
  }
  return {
    stack,
    isNew: store.applied(stack) === null,
    replaced: [],
    writable: [],
    version: { source: 'archive', ...(await findGitCommit(ctx, manifest.stack, manifest.revision?.commit)) },
    ports: listPorts(desired, mergePortOverrides(manifest.requestedPorts, request.ports)),
    ...(desired === undefined && { hasUnknownPorts: true }),
    secrets: request.currentSecrets && secrets === 'archived' ? 'current' : secrets,
    providers: listProviders(Object.fromEntries(archived), request),
    notes,
  };
}

function describeCopy(target: string, { isolated }: RestoreOverrides, isolation: Isolation | undefined): string[] {
  if (isolation) return [describeIsolation(target, isolation)];
  return isolated ? [`${target} is not isolated, because git declares it or its original is gone.`] : [];
}

/** Another provider has another network, whose name is known only once the stack is rendered. */
const isRewired = ({ integrate, skipIntegration }: RestoreOverrides): boolean =>
  integrate !== undefined || skipIntegration !== undefined;

function describeLeftData({ deps }: OperationContext, stack: string): readonly string[] {
  const uses = deps.store.applied(stack) ? [] : (deps.state.stack.storage.get(stack)?.uses ?? []);
  const places = uses
    .filter((use) => use.isWritable && !use.isEphemeral && !isHostResource(getHostPath(use.location) ?? ''))
    .map(({ location }) => formatLocation(location));
  if (places.length === 0) return [];
  return [`What an earlier ${stack} has left can be replaced, without a backup: ${[...new Set(places)].join(', ')}.`];
}

function findSecretsOrigin(manifest: Manifest, { secrets }: RestoreOverrides): StackEffects['secrets'] {
  if (secrets === 'mint') return 'new';
  return listSecretNames(manifest).length + listHostFiles(manifest).length > 0 ? 'archived' : 'none';
}

const listProviders = (
  declared: Readonly<Record<string, string>>,
  { integrate, skipIntegration }: RestoreOverrides = {},
): StackEffects['providers'] =>
  Object.entries({ ...declared, ...integrate })
    .filter(([plug]) => !skipIntegration?.includes(plug))
    .map(([plug, provider]) => ({ plug, provider }));

function listPorts(desired: Desired | undefined, requested: RestoreOverrides['ports'] = {}): StackEffects['ports'] {
  const declared = Object.fromEntries(desired?.services.map(({ name, ports }) => [name, ports.map(formatPort)]) ?? []);
  return Object.entries({ ...declared, ...requested }).flatMap(([service, mappings]) =>
    mappings.map((mapping) => ({ service, mapping })),
  );
}

/** A stack without plugs can still reach another stack's database by its host name. */
function describeNetworks(target: string, { networks }: Desired): readonly string[] {
  const names = networks.flatMap(({ name, external }) => (external ? name : []));
  return names.length === 0 ? [] : [`${target} can reach the services on these networks: ${names.join(', ')}.`];
}

/** Names the databases that a copy would use without a plug. The account names those with a plug in any case. */
export async function describeUsedDatabases(
  ctx: OperationContext,
  target: string,
  version: Version,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const uses = await findDatabasesOfCopy(ctx, target, version, signal);
  return uses
    .filter(({ link }) => link === 'host')
    .map(
      ({ provider, server }) =>
        `${target} can change the live data of ${provider}, because the settings of ${version.stack.name} name its database ${server}.`,
    );
}

/** Until a copy is planned, only the deployed version of its original shows which databases it may use. */
async function foreseeUsedDatabases(
  ctx: OperationContext,
  stack: string,
  target: string,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const applied = stack === target ? null : ctx.deps.store.applied(stack);
  if (!applied?.desired.networks.some(({ external }) => external)) return [];
  const version = await loadDeployedSubject(ctx, applied, signal).catch(ignoreUnresolved);
  return version ? describeUsedDatabases(ctx, target, version, signal) : [];
}

/** A restored stack runs a commit that Windlass has built from the archive, and that the repository does not have. */
async function findGitCommit(
  ctx: OperationContext,
  stack: string,
  commit: string | undefined,
): Promise<Omit<StackEffects['version'], 'source'>> {
  const { source } = ctx.deps;
  if (commit === undefined || source.variant(commit) || !(await source.commit(commit).catch(ignoreFault)))
    return { commit: null };
  const commitId = await findChangeId(ctx, stack, commit);
  return { commit, ...(commitId !== commit && { commitId }) };
}
