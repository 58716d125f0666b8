// Compares the secrets of an archive with today's, so that a recovery brings no revoked value back unnoticed.
import { basename, join } from 'node:path';
import type { Manifest } from '../../core/archive/manifest.ts';
import { findHostPathOf, SEALED_PREFIX } from '../../core/archive/sealed-path.ts';
import { ignoreFault } from '../../core/fault.ts';
import { parseDotenv } from '../../core/spec/dotenv.ts';
import { formatNameList } from '../../core/spec/suggest.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Scope } from '../../ports/vault.ts';
import type { CurrentSecrets, RestorePlan } from '../../state/records/restore-plan.ts';
import { readArchiveBlob, requireArchiveTools } from '../archive/read-archive.ts';
import { openContent } from '../archive/sealed-content.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { MAX_PROJECT_FILE_BYTES } from '../stack-paths.ts';
import { toTargetScope } from './plan/synthetic-stack.ts';
import type { VaultValue } from './vault-values.ts';
import { openVaultValues } from './vault-values.ts';

/** Returns what `owner` reads today in place of an archived secret. */
async function findCurrentValue(
  { vault }: Dependencies,
  { stack, group, vars }: Manifest,
  { scope, key }: VaultValue,
  owner: string,
): Promise<string | null> {
  // Only a reference without a scope finds a secret that has moved to another scope.
  const isUnscoped = Object.values(vars).some((value) => value.kind === 'ref' && value.ref === `ref+vault://${key}`);
  const nearest: readonly Scope[] = [`stack/${owner}`, ...(group ? [`group/${group}` as const] : []), 'fleet'];
  const own = toTargetScope(scope, stack, owner) as Scope;
  return (await vault?.find(key, isUnscoped && nearest.includes(own) ? nearest : [own])) ?? null;
}

/** Lists the keys that have another value today, and those that have none. */
export async function compareSecrets(deps: Dependencies, manifest: Manifest, owner: string, signal: AbortSignal) {
  const [rotated, removed] = [new Set<string>(), new Set<string>()];
  for (const archived of await openVaultValues(deps, manifest, signal)) {
    const value = await findCurrentValue(deps, manifest, archived, owner);
    if (value !== archived.value) (value === null ? removed : rotated).add(archived.key);
  }
  return { rotated: [...rotated], removed: [...removed] };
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
  const files = ctx.nodeNames.includes(getNodeName(target))
    ? await listChangedHostFiles(ctx.forStack(target).deps, manifest, signal)
    : [];
  return [
    ...rotated.map((key) =>
      current && !current.except.includes(key)
        ? `secret ${key} of ${owner} was rotated after the backup, and keeps its new value; if the data needs the old one, as with an encryption key, request the recovery with --archived-secret ${owner}=${key}`
        : `secret ${key} of ${owner} differs from the archive, and gets its archived value back`,
    ),
    ...(current ? removed : []).map(
      (key) => `secret ${key} of ${owner} is not in the vault, and gets its archived value back`,
    ),
    ...files.map(
      (what) =>
        `${what} changed after the backup of ${owner}: the stack has the archived version until it follows git; if the data needs that, as with a database's password, hold the stack with --hold and repeat the change`,
    ),
  ];
}

async function listChangedHostFiles(deps: Dependencies, { files }: Manifest, signal: AbortSignal): Promise<string[]> {
  const { hostFiles } = deps;
  const changed: string[] = [];
  for (const { path: sealed, blob } of files.filter(({ path }) => path.startsWith(SEALED_PREFIX))) {
    const path = sealed.slice(SEALED_PREFIX.length);
    const location = findHostPathOf(path) ?? (hostFiles.overlay && join(hostFiles.overlay, path));
    // The deploy from git reports a file that is missing or unreadable.
    const current = location && (await hostFiles.read(location, MAX_PROJECT_FILE_BYTES).catch(ignoreFault));
    if (!current) continue;
    const ciphertext = await readArchiveBlob(
      requireArchiveTools(deps).archives.store,
      blob.digest,
      blob.sizeBytes,
      signal,
    );
    const { bytes } = await openContent(deps, path, ciphertext);
    if (bytes.equals(current)) continue;
    // Name variables only in env files. In any other file, what looks like a name may be a part of the secret.
    const names = /\.env\b/.test(basename(path)) ? listChangedVariables(bytes, Buffer.from(current)) : [];
    changed.push(names.length > 0 ? `${formatNameList(names)} in ${location}` : location);
  }
  return changed;
}

function listChangedVariables(archived: Buffer, current: Buffer): readonly string[] {
  const [before, after] = [parseDotenv(archived.toString()), parseDotenv(current.toString())];
  return Object.keys(before).filter((name) => name in after && before[name] !== after[name]);
}
