// Records the secrets and host files that a stack was deployed with. Their sources may change long before the next
// deploy, and an archive needs the values that its data was running with.
import { archivedHostPath } from '../../core/archive/sealed-path.ts';
import { ignoreFault } from '../../core/fault.ts';
import type { SecretRef } from '../../core/render/app/render-app.ts';
import type { Model } from '../../core/state/desired.ts';
import type { HostFile } from '../../state/records/resolve.ts';
import type { Dependencies } from '../dependencies.ts';
import { isInNodeOverlay, leavesRepository } from '../overlay/paths.ts';
import { MAX_PROJECT_FILE_BYTES, pathWithin } from '../stack-paths.ts';
import type { EvaluatedStack } from './evaluated-stack.ts';
import { ignoreUnresolved } from './invalid-stack.ts';
import { openSecrets } from './secrets.ts';

export type Subject = Pick<EvaluatedStack, 'stack' | 'snapshot' | 'resolved'>;

export interface RunningSecret {
  readonly ref: string;
  readonly key: string;
  /** The vault scope that has the value. Null for a secret from another source. */
  readonly scope: string | null;
  readonly value: string;
}

export interface HostFileContent {
  /** The file's repository path in a restored stack. */
  readonly path: string;
  /** Null if the file came from an earlier archive. */
  readonly hostPath: string | null;
  /** `hostPath` with its links resolved. */
  readonly realPath: string | null;
  readonly mode: string;
  readonly bytes: Uint8Array;
  readonly isSecret: boolean;
  /** Marks a secret or config that a Compose stack mounts by its absolute path. */
  readonly isMounted?: true;
}

export interface SecretInputs {
  readonly secrets: readonly RunningSecret[];
  readonly files: readonly HostFileContent[];
}

interface StoredInputs extends Pick<SecretInputs, 'secrets'> {
  readonly files: readonly (Omit<HostFileContent, 'bytes'> & { readonly base64: string })[];
}

/** A provider's secrets are in the provider's archive, and a SOPS file is archived as a part of its commit. */
const listOwnSecrets = ({ stack, resolved }: Subject): readonly SecretRef[] =>
  resolved.secrets.filter((secret) => secret.stack === stack.name && secret.scheme !== 'sops');

export const hasInputs = (subject: Subject): boolean =>
  listOwnSecrets(subject).length > 0 || subject.resolved.hostFiles.length > 0;

async function readSecret(
  deps: Dependencies,
  { snapshot }: Subject,
  secret: SecretRef,
  deployed?: string,
): Promise<RunningSecret[]> {
  const { ref, key, scheme, scopes } = secret;
  for (const scope of scopes) {
    const value = await deps.vault?.find(key, [scope]);
    if (value) return [{ ref, key, scope, value: deployed ?? value }];
  }
  if (deployed !== undefined) return [{ ref, key, scope: scopes[0] ?? null, value: deployed }];
  if (scheme === 'vault') return [];
  // A stack whose reference no longer resolves is still backed up.
  const opened = await openSecrets(deps, snapshot.listing, [secret], { mint: false }).catch(ignoreFault);
  return [...(opened?.values.values() ?? [])].map((value) => ({ ref, key, scope: null, value }));
}

export async function readFilesOnHost(
  { hostFiles }: Dependencies,
  used: readonly HostFile[],
): Promise<readonly HostFileContent[]> {
  const files = new Map<string, HostFileContent>();
  const { overlay } = hostFiles;
  for (const { path: hostPath, repositoryPath, kind } of used) {
    const path =
      repositoryPath === null ? archivedHostPath(hostPath) : findRestoredPath(hostPath, repositoryPath, kind);
    if (leavesRepository(path)) continue;
    const bytes = await hostFiles.read(hostPath, MAX_PROJECT_FILE_BYTES);
    const host =
      (await hostFiles.getSides())?.[isInNodeOverlay(hostFiles, hostPath) ? 'node' : 'controller'] ?? hostFiles;
    const realPath = (await host.inspect(hostPath))?.realPath ?? hostPath;
    let mode = '100644';
    for await (const entry of host.walk(realPath)) if (entry.mode & 0o100) mode = '100755';
    files.set(path, { path, hostPath, realPath, mode, bytes, isSecret: kind === 'secret' });
  }
  return [...files.values()];

  /**
   * A mount may be declared through a committed link, which the archive keeps. The file belongs at the link's target.
   */
  function findRestoredPath(hostPath: string, repositoryPath: string, kind: string): string {
    return (
      (overlay !== null && (kind === 'secret' || kind === 'config') && pathWithin(overlay, hostPath)) || repositoryPath
    );
  }
}

/** The values of a deploy's `model` take precedence, because a source may have changed or gone during the deploy. */
export async function readSources(deps: Dependencies, subject: Subject, model?: Model): Promise<SecretInputs> {
  const secrets: RunningSecret[] = [];
  for (const secret of listOwnSecrets(subject))
    secrets.push(...(await readSecret(deps, subject, secret, model?.openedRefs?.get(secret.ref))));
  const files = await readFilesOnHost(deps, subject.resolved.hostFiles);
  return {
    secrets,
    files: files.map((file) => ({ ...file, bytes: model?.hostContents?.get(file.hostPath ?? '') ?? file.bytes })),
  };
}

export const listUnreadRefs = (subject: Subject, { secrets }: SecretInputs): readonly string[] =>
  listOwnSecrets(subject).flatMap(({ ref }) => (secrets.some((read) => read.ref === ref) ? [] : ref));

/** Records all values of the version that runs, or none. A failure stops no deploy, and the next reconcile tries again. */
export async function recordRunningInputs(
  deps: Dependencies,
  subject: Subject,
  loadModel?: () => Promise<Model>,
): Promise<void> {
  const { envelope, state, store, source } = deps;
  const { stack, digest } = subject.resolved.desired;
  const isDeployed = (): boolean => loadModel !== undefined || store.applied(stack)?.desired.digest === digest;
  if (!envelope || !hasInputs(subject) || state.stack.runningInputs.get(stack)?.digest === digest) return;
  const { enclosed, isolated } = source.variant(subject.snapshot.revision.commit) ?? {};
  if (enclosed || isolated || !isDeployed()) return;
  try {
    const inputs = await readSources(deps, subject, await loadModel?.());
    if (listUnreadRefs(subject, inputs).length > 0) return;
    const stored: StoredInputs = {
      secrets: inputs.secrets,
      files: inputs.files.map(({ bytes, ...file }) => ({ ...file, base64: Buffer.from(bytes).toString('base64') })),
    };
    const sealed = await envelope.seal([await envelope.recipient()], JSON.stringify(stored));
    if (isDeployed()) state.stack.runningInputs.put(stack, { digest, sealed });
  } catch (error) {
    ignoreUnresolved(error);
  }
}

/** Returns null if the values of the deployed version were not recorded, or with another age key. */
export async function recallRunningInputs(
  { state, store, envelope, hide }: Dependencies,
  stack: string,
): Promise<SecretInputs | null> {
  const record = state.stack.runningInputs.get(stack);
  if (!record || record.digest !== store.applied(stack)?.desired.digest) return null;
  const text = await envelope?.open(record.sealed).catch(ignoreFault);
  if (!text) return null;
  const { secrets, files } = JSON.parse(text) as StoredInputs;
  for (const { value } of secrets) hide(value);
  return { secrets, files: files.map(({ base64, ...file }) => ({ ...file, bytes: Buffer.from(base64, 'base64') })) };
}
