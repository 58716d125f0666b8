// Builds a backup's manifest and stores the encrypted secrets that it references.

import { isTmpfsVolume, withoutSecrets } from '../../core/archive/archived-volumes.ts';
import type { Hostnames } from '../../core/archive/caveats.ts';
import { limitCaveats, type RestoreCaveat } from '../../core/archive/caveats.ts';
import { toDataKey } from '../../core/archive/lost-data.ts';
import {
  type DatabaseRecord,
  type FileRecord,
  MANIFEST_VERSION,
  type Manifest,
  type ManifestVar,
} from '../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { type ArchiveReason, isUpdateReason } from '../../core/archive/reason.ts';
import { archivedRefPath, SEALED_PREFIX, WAITING_PREFIX } from '../../core/archive/sealed-path.ts';
import { isOptionalOneShot } from '../../core/compose/optional-dependencies.ts';
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { Fault } from '../../core/fault.ts';
import { observeImages, readAppliedImages } from '../../core/images/pins.ts';
import type { AppSpec } from '../../core/spec/kinds/app.ts';
import type { Backup, Quiesce } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { isSecretScheme, parseMint, parseRef } from '../../core/spec/ref.ts';
import { chooseBootMode } from '../../core/spec/restore-boot.ts';
import { resolveVarValue } from '../../core/spec/validate/app-vars.ts';
import { parseDocument } from '../../core/spec/yaml.ts';
import { takeNextOrder } from '../../state/archive-order.ts';
import { findLastRestore } from '../../state/last-restore.ts';
import { ISOLATION_KEY } from '../archive/archived-isolation.ts';
import { pinLayout } from '../archive/pinned-layout.ts';
import { sealContent } from '../archive/sealed-content.ts';
import type { SealedFile } from '../archive/sealed-files.ts';
import { findUnfinishedDeploy } from '../archive/unfinished-deploy.ts';
import type { OperationContext } from '../context.ts';
import { findUnrecordedUpgrade } from '../databases/version-change.ts';
import type { Dependencies } from '../dependencies.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import type { RunningSecret } from '../resolve/running-inputs.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import type { RunningInputs } from './archived-inputs.ts';
import type { BlobWriter } from './blob-writer.ts';
import { getNodePaths } from './capture/host-roots.ts';
import type { CapturePlan } from './capture/plan-capture.ts';
import type { StoredProject } from './store-project.ts';

const MAX_FILE_BYTES = 50 * 1024 * 1024;

/**
 * Reads all that the manifest says about the live stack, which may be deployed again while its data is being stored.
 * The returned function adds what was stored.
 */
export async function prepareManifest(
  ctx: OperationContext,
  subject: HookSubject,
  appBackup: Backup | null,
  contents: {
    readonly purpose: 'backup' | 'safety';
    readonly reason: ArchiveReason | undefined;
    readonly capture: CapturePlan;
    readonly databases: readonly DatabaseRecord[];
    readonly caveats: readonly RestoreCaveat[];
    readonly hostnames: Hostnames;
    readonly restoreJobs: readonly string[];
    readonly quiesceModes: ReadonlyMap<string, Quiesce>;
    readonly sealed: ReadonlyMap<string, SealedFile>;
    readonly running: RunningInputs;
    /** The engine whose version is recorded, if not that of the stack's node. */
    readonly engine?: Dependencies['engine'] | undefined;
    readonly writer: BlobWriter;
  },
): Promise<(records: readonly PayloadRecord[], project: StoredProject) => Manifest> {
  const { deps } = ctx;
  const { settings } = deps;
  const { stack, snapshot, resolved } = subject;
  const { desired } = resolved;
  const { writer, capture, databases, caveats, hostnames, reason } = contents;
  const hasHostnames = Object.keys(hostnames).length > 0;
  const info = await (contents.engine ?? deps.engine).info();
  const index = await ctx.observer.observeFor(stack);
  const applied = deps.store.applied(stack.name);
  const unfinishedDeploy = findUnfinishedDeploy(deps, stack.name);
  const { upgrade } = findUnrecordedUpgrade(deps, stack.name) ?? {};
  const deployedImages =
    applied && !upgrade
      ? readAppliedImages(applied, index)
      : observeImages(desired, upgrade ? { [upgrade.service]: upgrade.image } : {}, index);
  const listVolumes = (records: readonly PayloadRecord[]) =>
    capture.volumes.flatMap(({ key, name, external, facts, isUndeclared }) => {
      const payload = records.some((record) => record.kind === 'volume' && record.name === key) ? key : null;
      if (isUndeclared && payload === null) return [];
      const { driver = 'local', driverOpts = {}, labels = {} } = facts ?? {};
      const shown = withoutSecrets({ driver, driverOpts, labels }, !external && !isUndeclared, deps.redact);
      return { key, name, external, ...shown, payload };
    });
  const requested = deps.state.archive.syntheticCommits.get(snapshot.revision.commit)?.ports;
  const privateData = deps.state.archive.syntheticCommits.get(snapshot.revision.commit)?.private;
  // If the app brings its own restore jobs, the restore starts all services for them, so none are singled out.
  const ofJobs = appBackup?.restore ? [] : (capture.jobs?.bootServices ?? []);
  const bootServices = [...new Set([...databases.map(({ service }) => service), ...ofJobs])];
  const hasReplay = bootServices.length > 0;
  const boot = chooseBootMode({
    backup: appBackup,
    hasReplay,
    hasRestoreHook: (stack.hooks['pre_restore'] ?? []).length > 0,
  });
  const declaration = await describeDeclaration(deps, subject, contents.sealed.size > 0);
  const origin = await describeDataOrigin(deps, stack.name, capture, boot.kind === 'double' && !hasReplay);
  const vault = await sealVaultValues(deps, contents.running, writer.put);
  const otherValues = await sealOtherValues(deps, contents.running, contents.sealed, writer);
  // An optional one-shot may fail in any deploy, so its failure is no sign of a failed release.
  const failedOneShots: string[] = [];
  for (const name of applied?.failedOneShots ?? [])
    if (desired.swarm || !isOptionalOneShot(await resolved.project(), name)) failedOneShots.push(name);
  const date = takeNextOrder(deps);
  return (records, project) => ({
    format: 'windlass-archive',
    version: MANIFEST_VERSION,
    ...date,
    stack: stack.name,
    payloads: [...records],
    purpose: contents.purpose,
    ...(isUpdateReason(reason) && { reason }),
    project: desired.project,
    node: stack.node,
    runtime: stack.runtime,
    revision: { source: snapshot.revision.source, ref: snapshot.revision.ref, commit: snapshot.revision.commit },
    ...declaration,
    ...project,
    files: [...project.files, ...otherValues],
    ...(requested ? { requestedPorts: copyPorts(requested) } : {}),
    images: desired.services.map((service) => {
      const pin = deployedImages[service.name];
      // A manager's own images say nothing about what the other nodes run.
      const image = desired.swarm ? undefined : findObservedImage(index, pin?.id ?? service.image);
      return {
        service: service.name,
        reference: service.image,
        digest: pin?.digest ?? image?.digests[0] ?? null,
        imageId: image?.id ?? (pin?.digest ? pin.id : null),
      };
    }),
    volumes: listVolumes(records),
    ...(failedOneShots.length > 0 && { failedOneShots }),
    ...(unfinishedDeploy && { unfinishedDeploy }),
    ...(capture.only && { only: capture.only.map(({ name }) => name) }),
    mounts: [...capture.mounts],
    ...(privateData?.volumes?.length ? { privateVolumes: [...privateData.volumes] } : {}),
    ...(privateData?.paths?.length ? { privatePaths: [...privateData.paths] } : {}),
    ...origin,
    owners: desired.owners.map(({ volume, mode, uid, gid }) => ({ volume, mode, uid, gid })),
    vault,
    boot,
    restoreJobs: [...contents.restoreJobs],
    ...(hasReplay && { bootServices }),
    ...(databases.length > 0 && { databases: [...databases] }),
    ...(caveats.length > 0 && { caveats: limitCaveats(caveats) }),
    ...(hasHostnames && { hostnames }),
    quiesced: [...contents.quiesceModes].map(([service, how]) => ({ service, how })),
    notCaptured: [...capture.notCaptured, ...records.flatMap((record) => record.notCaptured)],
    engine: { version: info.version, apiVersion: info.apiVersion, composeVersion: info.composeVersion },
    windlass: settings.version,
  });
}

/** The fields from which a restore writes the Stack document. */
export async function describeDeclaration(
  deps: Dependencies,
  { stack, snapshot }: Pick<HookSubject, 'stack' | 'snapshot'>,
  hasHostFiles: boolean,
): Promise<Pick<Manifest, 'group' | 'spec' | 'layout' | 'vars' | 'ports' | 'replicas' | 'integrate'>> {
  const usesHost = deps.hostFiles.overlay !== null || hasHostFiles;
  const minted = findMintExpressions(deps, snapshot, stack);
  const document = withMintExpressions(await readStackDocument(deps, snapshot, stack), minted);
  const isolation = deps.source.variant(snapshot.revision.commit)?.isolation;
  return {
    group: stack.group,
    spec: { ...pinLayout(document, stack, usesHost), ...(isolation && { [ISOLATION_KEY]: isolation }) },
    layout:
      stack.layout.kind === 'app'
        ? { kind: 'app' }
        : {
            kind: 'compose',
            directory: stack.layout.directory,
            files: [...stack.layout.files],
            profiles: [...stack.layout.profiles],
          },
    vars: Object.fromEntries(
      Object.entries(stack.vars).map(([name, value]) => [name, toManifestVar(stack, name, minted.get(name) ?? value)]),
    ),
    ports: copyPorts(stack.ports),
    replicas: { ...stack.replicas },
    integrate: Object.fromEntries(
      Object.entries(stack.integrate).map(([plug, provider]) => {
        const layout = snapshot.fleet.stacks.get(provider)?.layout;
        return [plug, { provider, app: layout?.kind === 'app' ? layout.app.name : null }];
      }),
    ),
  };
}

const copyPorts = (ports: LoadedStack['ports']): Manifest['ports'] =>
  Object.fromEntries(Object.entries(ports).map(([service, list]) => [service, [...list]]));

/** Returns the Stack document from the commit, or an empty object if the stack has none. */
async function readStackDocument(
  deps: Dependencies,
  snapshot: FleetSnapshot,
  stack: LoadedStack,
): Promise<Record<string, unknown>> {
  const { file } = stack.place;
  const entry = snapshot.listing.entries.find((candidate) => candidate.path === file);
  if (!entry || !/(^|\/)(stack\.ya?ml|stacks\/[^/]+\.ya?ml)$/.test(file)) return {};
  const text = Buffer.from(await deps.source.blob(entry.oid, MAX_FILE_BYTES)).toString('utf8');
  const value = parseDocument(file, text).parsed?.value;
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
}

/**
 * A restored stack refers to the vault values that its original generated. Returns the original `@secret` expression of
 * each such variable, so that a clone can generate new values.
 */
function findMintExpressions(
  { state }: Dependencies,
  snapshot: FleetSnapshot,
  stack: LoadedStack,
): ReadonlyMap<string, string> {
  const expressions = new Map<string, string>();
  const synthetic = state.archive.syntheticCommits.get(snapshot.revision.commit);
  if (synthetic === null) return expressions;
  const declared = stack.layout.kind === 'app' ? ((stack.layout.app.spec as Partial<AppSpec>).vars ?? {}) : {};
  for (const [name, value] of Object.entries(stack.vars)) {
    if (value !== `ref+vault://stack/${stack.name}/${name}`) continue;
    const variable = declared[name];
    const expression = synthetic.minted?.[name] ?? (variable && resolveVarValue(variable, null));
    if (typeof expression === 'string' && parseMint(expression) !== null) expressions.set(name, expression);
  }
  return expressions;
}

function withMintExpressions(
  document: Record<string, unknown>,
  minted: ReadonlyMap<string, string>,
): Record<string, unknown> {
  if (minted.size === 0) return document;
  return { ...document, vars: { ...(document['vars'] as Record<string, unknown>), ...Object.fromEntries(minted) } };
}

/** The manifest records only a secret's vault location, never its value or a hash of it. */
function toManifestVar(stack: LoadedStack, name: string, value: unknown): ManifestVar {
  if (typeof value !== 'string') return { kind: 'plain', value };
  const mint = parseMint(value);
  if (mint && !('error' in mint)) return { kind: 'secret', scope: `stack/${stack.name}`, key: name };
  const ref = parseRef(value);
  if (!ref || !isSecretScheme(ref.scheme)) return { kind: 'plain', value };
  return { kind: 'ref', ref: value };
}

/** Stores as sealed files the secrets from outside the vault, and what waits to replace such a secret or a host file. */
async function sealOtherValues(
  deps: Dependencies,
  { secrets, waiting }: RunningInputs,
  sealed: ReadonlyMap<string, SealedFile>,
  writer: BlobWriter,
): Promise<readonly FileRecord[]> {
  const toFile = ({ ref, scope, value }: RunningSecret) =>
    scope === null ? [{ path: archivedRefPath(ref), bytes: Buffer.from(value), isSecret: true }] : [];
  const newer = [...waiting.secrets.flatMap(toFile), ...waiting.files];
  const files = [...secrets.flatMap(toFile), ...newer.map((file) => ({ ...file, path: WAITING_PREFIX + file.path }))];
  const records: FileRecord[] = [];
  for (const { path, bytes, isSecret } of files.filter(({ path }) => !sealed.has(path))) {
    const blob = await writer.put(await sealContent(deps, bytes, isSecret));
    records.push({ path: SEALED_PREFIX + path, mode: '100644', blob });
  }
  return records;
}

/** Encrypts the vault values that the stack reads, for the controller and the configured recipients. */
async function sealVaultValues(
  deps: Dependencies,
  { secrets, waiting }: RunningInputs,
  put: (bytes: Uint8Array) => Promise<{ digest: string; sizeBytes: number }>,
): Promise<Manifest['vault']> {
  const { envelope, archives } = deps;
  const entries = secrets.flatMap(({ ref, scope, key, value }) =>
    scope === null ? [] : { scope, key, value, waiting: waiting.secrets.find((newer) => newer.ref === ref)?.value },
  );
  // Two references may lead to the same secret.
  const values = [...new Map(entries.map((entry) => [`${entry.scope} ${entry.key}`, entry])).values()];
  if (values.length === 0) return { keys: [], sealed: null, recipients: [] };
  if (!envelope)
    throw new Fault('USAGE', "cannot encrypt the stack's secrets for the archive: no age identity is available");
  const recipients = [...new Set([await envelope.recipient(), ...(archives?.recipients ?? [])])].sort();
  const sealed = await put(Buffer.from(await envelope.seal(recipients, JSON.stringify(values))));
  return { keys: values.map(({ scope, key }) => ({ scope, key })), sealed, recipients };
}

/**
 * Records when each volume and folder was created, and from which archive it was restored, so that retention can tell
 * recreated storage from that of earlier backups. `hasDumps` is set if the databases that were dumped live in a volume
 * that the backup does not read.
 */
async function describeDataOrigin(
  { hostFiles, state }: Dependencies,
  stack: string,
  { captured, volumes }: CapturePlan,
  hasDumps: boolean,
): Promise<Pick<Manifest, 'dataCreatedAt' | 'restoredFrom'>> {
  const createdAt = new Map<string, string>();
  for (const { key, external, facts } of volumes) {
    const isCaptured = captured.some(({ identity }) => identity.kind === 'volume' && identity.name === key);
    if (facts?.createdAt && (isCaptured || (hasDumps && !external && !isTmpfsVolume(facts))))
      createdAt.set(toDataKey({ kind: 'volume', name: key }), facts.createdAt);
  }
  // Of the rest, only folders get a creation time. Services replace single files in normal operation, and anonymous
  // volumes go with their containers.
  for (const { identity, source } of captured) {
    if (source.kind !== 'folder' || identity.file !== undefined) continue;
    const holder = hostFiles.forMount(source.mount ?? source.path) ?? hostFiles;
    if (holder instanceof Fault) continue;
    // A folder that only a helper container can read gets no creation time, but retention still compares its size.
    const info = await (await getNodePaths({ hostFiles: holder })).inspect(source.path).catch(() => null);
    if (info?.createdAtMs !== undefined) createdAt.set(toDataKey(identity), new Date(info.createdAtMs).toISOString());
  }
  const restore = findLastRestore(state, stack);
  // Storage that was created after the restore does not hold the restored data.
  const isRestored = restore && [...createdAt.values()].every((time) => Date.parse(time) <= restore.endedAtMs);
  return {
    dataCreatedAt: Object.fromEntries(createdAt),
    ...(isRestored ? { restoredFrom: restore.plan.archive } : {}),
  };
}
