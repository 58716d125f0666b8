// Compares the secrets of an archive with today's, so that no restore brings a revoked value back unnoticed.
import { basename, join } from 'node:path';
import type { FileRecord, Manifest } from '../../core/archive/manifest.ts';
import { findHostPathOf, findRefOf, SEALED_PREFIX, WAITING_PREFIX } from '../../core/archive/sealed-path.ts';
import { ignoreCodes, ignoreFault } from '../../core/fault.ts';
import { readEnvFile } from '../../core/render/interpolation.ts';
import { quoteWord } from '../../core/request/commands.ts';
import { detectSopsFormat } from '../../core/spec/encrypted-file.ts';
import { parseRef } from '../../core/spec/ref.ts';
import { type Listing, listEntriesAt } from '../../core/state/listing.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Scope } from '../../ports/vault.ts';
import type { CurrentSecrets, RestorePlan, RestoreRequest } from '../../state/records/restore-plan.ts';
import { readAbsoluteBytes } from '../archive/read-absolute-files.ts';
import { readArchiveBlob, requireArchiveTools } from '../archive/read-archive.ts';
import { openContent } from '../archive/sealed-content.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { recallRunningInputs } from '../resolve/running-inputs.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import { MAX_PROJECT_FILE_BYTES } from '../stack-paths.ts';
import { toTargetScope } from './plan/synthetic-stack.ts';
import type { VaultValue } from './vault-values.ts';
import { openVaultValues } from './vault-values.ts';

const NO_FILES: Listing = { commit: '', entries: [], trees: new Map() };
const MAX_SOPS_BYTES = 1024 * 1024;

/** Whether a lost stack's secret comes from a backup of the controller that is older than the stack's archive. */
async function isVaultBehind(
  { state, store, vault }: Dependencies,
  { madeAtMs }: Manifest,
  key: string,
  owner: string,
): Promise<boolean> {
  const backupAtMs = state.controller.bootstrap.get()?.backupAtMs ?? madeAtMs;
  if (backupAtMs >= madeAtMs || store.applied(owner) !== null) return false;
  const others = (scope: Scope): boolean => scope.startsWith('stack/') && scope !== `stack/${owner}`;
  const stored = (await vault?.list()) ?? [];
  return stored.every((entry) => entry.key !== key || others(entry.scope) || entry.updatedAtMs < madeAtMs);
}

/** Returns what `owner` reads today in place of an archived secret. */
async function findCurrentValue(
  deps: Dependencies,
  manifest: Manifest,
  { scope, key, waiting }: VaultValue,
  owner: string,
): Promise<string | null> {
  const { stack, group, vars } = manifest;
  if (waiting && owner === stack && (await isVaultBehind(deps, manifest, key, owner))) return waiting;
  // Only a reference without a scope finds a secret that has moved to another scope.
  const isUnscoped = Object.values(vars).some((value) => value.kind === 'ref' && value.ref === `ref+vault://${key}`);
  const nearest: readonly Scope[] = [`stack/${owner}`, ...(group ? [`group/${group}` as const] : []), 'fleet'];
  const own = toTargetScope(scope, stack, owner) as Scope;
  return (await deps.vault?.find(key, isUnscoped && nearest.includes(own) ? nearest : [own])) ?? null;
}

export interface SecretComparison {
  /** The secrets that have another value today: vault keys, and the references to other sources. */
  readonly rotated: readonly string[];
  /** The secrets that have no value today. */
  readonly removed: readonly string[];
  /** The rotated keys whose archived value is the newer one. */
  readonly outdated: readonly string[];
}

export async function compareSecrets(
  deps: Dependencies,
  manifest: Manifest,
  owner: string,
  signal: AbortSignal,
): Promise<SecretComparison> {
  const [rotated, removed, outdated] = [new Set<string>(), new Set<string>(), new Set<string>()];
  for (const archived of await openVaultValues(deps, manifest, signal)) {
    const { key, waiting } = archived;
    const value = await findCurrentValue(deps, manifest, archived, owner);
    if (value === archived.value) continue;
    (value === null ? removed : rotated).add(key);
    if (value !== null && !waiting && (await isVaultBehind(deps, manifest, key, owner))) outdated.add(key);
  }
  for (const { ref, archived, current } of await readReferences(deps, manifest, owner, signal))
    if (current !== archived) (current === undefined ? removed : rotated).add(ref);
  return { rotated: [...rotated], removed: [...removed], outdated: [...outdated] };
}

/** Lists the sealed files under their paths in a restored stack. */
export const listSealedFiles = ({ files }: Manifest): readonly FileRecord[] =>
  files.flatMap((file) =>
    file.path.startsWith(SEALED_PREFIX) ? { ...file, path: file.path.slice(SEALED_PREFIX.length) } : [],
  );

/** Lists the vault keys, and the references to other sources. */
export const listSecretNames = (manifest: Manifest): readonly string[] => [
  ...new Set(manifest.vault.keys.map(({ key }) => key)),
  ...listSealedFiles(manifest).flatMap(({ path }) => findRefOf(path) ?? []),
];

/** Lists the secrets and host files for which a newer value waited to be deployed when the archive was made. */
export async function listWaitingNames(
  deps: Dependencies,
  manifest: Manifest,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const keys = (await openVaultValues(deps, manifest, signal)).flatMap(({ key, waiting }) => (waiting ? key : []));
  const paths = listSealedFiles(manifest).flatMap(({ path }) =>
    path.startsWith(WAITING_PREFIX) ? path.slice(WAITING_PREFIX.length) : [],
  );
  return [...keys, ...paths.map((path) => findRefOf(path) ?? nameHostFile(path))];
}

async function openSealedFile(
  deps: Dependencies,
  { path, blob }: FileRecord,
  signal: AbortSignal,
): ReturnType<typeof openContent> {
  const { store } = requireArchiveTools(deps).archives;
  return openContent(deps, path, await readArchiveBlob(store, blob.digest, blob.sizeBytes, signal));
}

/** Reads both values of each reference. A controller without the archive's key can still use today's values. */
async function readReferences(deps: Dependencies, manifest: Manifest, owner: string, signal: AbortSignal) {
  const references: { ref: string; archived: string; current: string | undefined; isReadable: boolean }[] = [];
  for (const file of listSealedFiles(manifest)) {
    const ref = findRefOf(file.path) ?? '';
    const { scheme, path = '' } = parseRef(ref) ?? {};
    if (scheme !== 'env' && scheme !== 'file' && scheme !== 'store') continue;
    const archived = (await openSealedFile(deps, file, signal).catch(ignoreCodes('VAULT_KEY_WRONG')))?.bytes ?? null;
    const read = (await deps.providers?.[scheme]?.read(path, NO_FILES).catch(ignoreFault)) ?? null;
    // A store may be away, and a shell lacks the controller's variables. The deployed value then counts as today's.
    const current =
      read ?? (await recallRunningInputs(deps, owner))?.secrets.find((secret) => secret.ref === ref)?.value;
    if (archived) references.push({ ref, archived: archived.toString(), current, isReadable: read !== null });
  }
  return references;
}

/** Returns the archived files of the restored stack, which reads from its source whatever is left out here. */
export async function selectArchivedFiles(
  deps: Dependencies,
  manifest: Manifest,
  { stack, secrets, currentSecrets, keepSecrets = [] }: RestoreRequest,
  signal: AbortSignal,
): Promise<FileRecord[]> {
  const references =
    secrets === 'mint' ? [] : await readReferences(deps, manifest, currentSecrets?.owner ?? stack, signal);
  const restored = references.filter(({ ref, archived, current = archived, isReadable }) =>
    current === archived ? !isReadable : (currentSecrets?.except.includes(ref) ?? true),
  );
  const isRestored = (path: string): boolean =>
    findRefOf(path) === null
      ? !path.startsWith(WAITING_PREFIX) && !keepSecrets.includes(nameHostFile(path))
      : restored.some(({ ref }) => ref === findRefOf(path));
  return manifest.files.filter(
    ({ path }) => !path.startsWith(SEALED_PREFIX) || isRestored(path.slice(SEALED_PREFIX.length)),
  );
}

/** Returns the values that a restore gives its target. Without `currentSecrets`, they are the archived ones. */
export async function selectVaultValues(
  deps: Dependencies,
  manifest: Manifest,
  { currentSecrets: current }: Pick<RestorePlan, 'currentSecrets'>,
  signal: AbortSignal,
): Promise<readonly VaultValue[]> {
  const values = await openVaultValues(deps, manifest, signal);
  if (!current) return values;
  const selected: VaultValue[] = [];
  for (const archived of values) {
    const { key } = archived;
    const value = current.except.includes(key) ? null : await findCurrentValue(deps, manifest, archived, current.owner);
    if (value === null) selected.push(archived);
    // A secret in a shared scope is already where the target finds it. One in the stack's own scope must be copied,
    // because the stack may be recovered on another node.
    else if (value === (await deps.vault?.find(key, [`stack/${current.owner}`])))
      selected.push({ scope: `stack/${manifest.stack}`, key, value });
    else if (value === archived.waiting) selected.push({ scope: archived.scope, key, value });
  }
  return selected;
}

/** Names each secret and host file that differs from the archive. The lines contain no value. */
export async function describeRotations(
  ctx: OperationContext,
  manifest: Manifest,
  target: string,
  current: CurrentSecrets | undefined,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const owner = current?.owner ?? target;
  const { rotated, removed } = await compareSecrets(ctx.deps, manifest, owner, signal);
  const files = await listChangedFiles(ctx, manifest, target, signal);
  return [
    ...rotated.map((key) =>
      current && !current.except.includes(key)
        ? `secret ${key} of ${owner} was rotated after the backup, and keeps its new value; if the data needs the old one, as with an encryption key, request the recovery with --archived-secret ${quoteWord(`${owner}=${key}`)}`
        : `secret ${key} of ${owner} differs from the archive, and gets its archived value back`,
    ),
    ...(current ? removed : []).map(
      (key) => `secret ${key} of ${owner} has no value today, and gets its archived value back`,
    ),
    ...files.map(
      ({ label }) =>
        `${label} changed after the backup of ${owner}: the stack has the archived version until it follows git; if the data needs that, as with a database's password, hold the stack with --hold and repeat the change`,
    ),
  ];
}

export interface ChangedFile {
  /** What a request calls the file. */
  readonly name: string;
  /** Also names the changed variables of an env file. */
  readonly label: string;
}

export const nameHostFile = (path: string): string => findHostPathOf(path) ?? path;

export const listHostFiles = (manifest: Manifest): readonly FileRecord[] =>
  listSealedFiles(manifest).filter(({ path }) => findRefOf(path) === null && !path.startsWith(WAITING_PREFIX));

/** Lists the host files and the SOPS files whose content differs from the archive's. */
export async function listChangedFiles(
  ctx: OperationContext,
  manifest: Manifest,
  target: string,
  signal: AbortSignal,
  includesMissing = false,
): Promise<readonly ChangedFile[]> {
  if (!ctx.nodeNames.includes(getNodeName(target))) return [];
  const { deps } = ctx.forStack(target);
  const { hostFiles } = deps;
  const changed = await listChangedSopsFiles(ctx, manifest, target);
  for (const file of listHostFiles(manifest)) {
    const { path } = file;
    const location = findHostPathOf(path) ?? (hostFiles.overlay && join(hostFiles.overlay, path));
    const current = location && (await readCurrentFile(deps, file, location, signal).catch(ignoreFault));
    if (!current) {
      if (location && includesMissing)
        changed.push({ name: nameHostFile(path), label: `${location}, which is missing or unreadable today` });
      continue;
    }
    const { bytes } = await openSealedFile(deps, file, signal);
    if (bytes.equals(current)) continue;
    // Name variables only in env files. In any other file, what looks like a name may be a part of the secret.
    const names = /\.env\b/.test(basename(path)) ? listChangedVariables(bytes, Buffer.from(current)) : [];
    changed.push({
      name: nameHostFile(path),
      label: names.length > 0 ? `${names.join(', ')} in ${location}` : location,
    });
  }
  return changed;
}

/** An absolute path is on the node for a mounted secret or config, and on the controller for an env file. */
async function readCurrentFile(
  deps: Dependencies,
  file: FileRecord,
  location: string,
  signal: AbortSignal,
): Promise<Uint8Array | null> {
  const isOnNode = findHostPathOf(file.path) !== null && (await openSealedFile(deps, file, signal)).isMounted;
  return isOnNode ? readAbsoluteBytes(deps, location) : deps.hostFiles.read(location, MAX_PROJECT_FILE_BYTES);
}

async function listChangedSopsFiles(
  ctx: OperationContext,
  { revision }: Manifest,
  target: string,
): Promise<ChangedFile[]> {
  const archived = revision && (await ctx.reader.read(revision.commit).catch(ignoreFault));
  if (!archived) return [];
  const live = await readCurrentFleet(ctx).catch(ignoreFault);
  const changed: ChangedFile[] = [];
  for (const { path, oid } of live?.fleet.stacks.get(target)?.files ?? []) {
    if (listEntriesAt(archived.listing, path).every((entry) => entry.oid === oid)) continue;
    const bytes = await ctx.deps.source.blob(oid, MAX_SOPS_BYTES).catch(ignoreFault);
    if (bytes && detectSopsFormat(path, bytes)) changed.push({ name: path, label: path });
  }
  return changed;
}

function listChangedVariables(archived: Buffer, current: Buffer): readonly string[] {
  const [before, after] = [readEnvFile(archived.toString()), readEnvFile(current.toString())];
  return Object.keys(before).filter((name) => name in after && before[name] !== after[name]);
}
