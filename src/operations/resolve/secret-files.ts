// Registers for redaction the secret files that a Compose stack mounts by an absolute path on its node.
import { ignoreFault } from '../../core/fault.ts';
import { MIN_FILE_SECRET_LENGTH } from '../../core/render/secrets/secret-values.ts';
import type { HostFiles } from '../../ports/host-files.ts';
import type { HostFile } from '../../state/records/resolve.ts';
import type { Dependencies } from '../dependencies.ts';
import { recordPastSecrets } from './past-secrets.ts';
import { readAbsoluteFile } from './read-absolute-file.ts';

/** Lists the secret files of the stack's version that was last resolved, unless `files` are given. */
export const listSecretFiles = (
  { state }: Pick<Dependencies, 'state'>,
  stack: string,
  files = state.stack.resolveMetadata.get(stack)?.absoluteFiles ?? [],
): readonly string[] => files.flatMap(({ kind, path }) => (kind === 'secret' ? path : []));

/** Each reconcile looks at the files, and reading one on another node takes several calls. */
const lastReads = new WeakMap<HostFiles, Map<string, { readonly fingerprint: string; readonly value: string }>>();

async function readSecretFile(deps: Dependencies, path: string): Promise<string | null> {
  const { hostFiles, settings } = deps;
  if (hostFiles.allowedDirectories.length === 0 && !settings.hostRoots?.length) return null;
  const stat = await ((await hostFiles.getSides())?.node ?? hostFiles).stat(path);
  if (stat === null) return null;
  const reads = lastReads.get(hostFiles) ?? new Map();
  lastReads.set(hostFiles, reads);
  if (reads.get(path)?.fingerprint === stat.fingerprint) return reads.get(path).value;
  const read = await readAbsoluteFile(deps, path);
  if (!('bytes' in read)) return null;
  const value = Buffer.from(read.bytes).toString().trim();
  reads.set(path, { fingerprint: stat.fingerprint, value });
  return value;
}

/** Skips a file that may not or cannot be read, because logs are needed most when something is broken. */
export async function hideSecretFiles(deps: Dependencies, stack: string, files?: readonly HostFile[]): Promise<void> {
  const values = new Map<string, Set<string>>();
  for (const path of listSecretFiles(deps, stack, files)) {
    const value = (await readSecretFile(deps, path).catch(ignoreFault)) ?? '';
    if (value.length < MIN_FILE_SECRET_LENGTH) continue;
    deps.hide(value);
    values.set(`secret ${path}`, new Set([value]));
  }
  if (values.size > 0) await recordPastSecrets(deps, stack, values);
}
