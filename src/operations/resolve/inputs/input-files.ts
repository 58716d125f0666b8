// Finds a file that Compose will read, in git or on the host, and stages it for the scratch copy, which is the
// temporary folder in which Compose resolves the stack.

import { join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import { hasPlaceholderWord } from '../../../core/preview/placeholders.ts';
import {
  evaluateEnvFile,
  findUnset,
  type Lookup,
  listAmbiguousVariables,
  readRawEnvFile,
  withoutUnset,
} from '../../../core/render/interpolation.ts';
import { classifyValue, listSecretForms } from '../../../core/render/secrets/private-values.ts';
import { MAYBE_SECRET } from '../../../core/render/secrets/secret-names.ts';
import { replaceTokens } from '../../../core/render/secrets/token.ts';
import type { Place } from '../../../core/spec/diagnostic.ts';
import { listEntriesAt } from '../../../core/state/listing.ts';
import type { HostFile } from '../../../state/records/resolve.ts';
import { isInNodeOverlay } from '../../overlay/paths.ts';
import type { Resolution } from '../resolution.ts';
import { ENV_FILE_DECODERS } from '../stages.ts';
import { tokenizeStoreRefs } from '../store-secrets.ts';
import { storeOutline } from './env-outlines.ts';
import { stageSealed } from './sealed-inputs.ts';

const MAX_HOST_FILE_BYTES = 1024 * 1024;

export interface FileReference {
  /** A repository path, or an absolute host path. */
  readonly path: string;
  readonly place: Place;
  readonly isOptional?: boolean;
  readonly isRaw?: boolean;
  /** Reads a plaintext file raw, as `docker stack deploy` does. */
  readonly prefersRaw?: boolean;
  /** For an absolute path: the repository path of the copy that Compose is given. Without one, Compose reads the original. */
  readonly copyTo?: string;
}

interface InputFile {
  readonly bytes: Uint8Array;
  readonly isOnHost: boolean;
  /** Absent for a file from git or from an archive. */
  readonly hostPath?: string;
  /** Where Compose finds it in the scratch copy; null if Compose reads it from the host. */
  readonly stagedPath: string | null;
}

interface EnvFile {
  readonly text: string;
  readonly values: ReadonlyMap<string, string>;
  readonly isOnHost: boolean;
  /** The variables that have another value because of `prefersRaw`. */
  readonly literalVariables: readonly string[];
}

/** Null if the file does not exist. Compose reports that for a file that it requires. */
export async function readInputFile(
  resolution: Resolution,
  reference: FileReference,
  kind: HostFile['kind'],
): Promise<InputFile | null> {
  const { tracked, snapshot, stack, deps } = resolution;
  if (reference.path.startsWith('/'))
    return readHostFile(resolution, { path: reference.path, repositoryPath: null, kind }, reference);
  const path = await tracked.followLinks(reference.path);
  if (path === null) return null;
  const sealed = await stageSealed(resolution, path);
  if (sealed) return { bytes: sealed, isOnHost: true, stagedPath: path };
  tracked.inputs.add(path);
  const entry = tracked.get(path);
  const bytes = entry && (await tracked.read(entry.oid));
  const problem = [...tracked.unusable].find(([unusable]) => isWithin(path, unusable))?.[1];
  if (bytes && problem) throw resolution.invalid(problem);
  if (bytes) return { bytes, isOnHost: false, stagedPath: path };

  const { overlay } = deps.hostFiles;
  let hostPath = overlay === null ? null : join(overlay, path);
  const [omitted] = listEntriesAt(snapshot.listing, path);
  if (omitted?.mode === '120000' && problem) {
    const target = await tracked.readText(omitted.oid);
    if (target.startsWith('/')) hostPath = target;
  } else if (omitted) {
    // The overlay's copy of a tracked file may be outdated, so it is never a substitute.
    if (stack.layout.kind === 'app') return null;
    throw resolution.invalid(problem ?? { ...describeUntraced(path), place: reference.place });
  }
  const file =
    hostPath === null
      ? null
      : await readHostFile(resolution, { path: hostPath, repositoryPath: path, kind }, reference);
  if (file === null && problem && !reference.isOptional) throw resolution.invalid(problem);
  return file;
}

/** Describes a tracked path that the project uses but that the loader did not add to its files. */
export const describeUntraced = (path: string): { code: string; summary: string; help: string } => ({
  code: 'REFERENCE_MISSING',
  summary: `${path || 'the repository root'} is used through a variable whose value is not known when the repository is loaded`,
  help: "write the path without the variable, or set the variable in `vars` or in the project's .env",
});

async function readHostFile(
  resolution: Resolution,
  file: HostFile,
  { place, isOptional, copyTo }: FileReference,
): Promise<InputFile | null> {
  // /dev/null counts as no file. It is a common default for an env file that is selected by a variable.
  if (file.path === '/dev/null' && file.repositoryPath === null && copyTo === undefined) return null;
  try {
    const stat = await resolution.statHost(file.path, { isControllers: true });
    const deployed = file.kind === 'env' ? resolution.deployedFiles?.get(file.path) : undefined;
    if (deployed) resolution.hostContents.set(file.path, deployed);
    // Compose ignores a folder named .env, such as a Python environment.
    else if (stat === null || (stat.kind === 'directory' && isOptional)) return null;
    const stagedPath = file.repositoryPath ?? copyTo ?? null;
    if (stagedPath === null && isInNodeOverlay(resolution.deps.hostFiles, file.path))
      throw resolution.invalid({
        code: 'HOST_FILE_REFUSED',
        summary: `${file.path} is in the node's overlay, but Compose would look for that path on the controller`,
        help: 'use a relative path',
        place,
      });
    const bytes =
      resolution.hostContents.get(file.path) ?? (await resolution.deps.hostFiles.read(file.path, MAX_HOST_FILE_BYTES));
    resolution.hostContents.set(file.path, bytes);
    resolution.hostFiles.set(file.path, file);
    if (stagedPath !== null) resolution.staged.set(stagedPath, bytes);
    return { bytes, isOnHost: true, hostPath: file.path, stagedPath };
  } catch (error) {
    if (!(error instanceof Fault) || error.code !== 'HOST_FILE_REFUSED') throw error;
    throw resolution.invalid({ code: error.code, summary: error.message, help: error.help, place });
  }
}

/** Reads an env file and decrypts it if needed. Its values are hidden from output unless they are readable in git. */
export async function readEnvFile(
  resolution: Resolution,
  reference: FileReference,
  lookup: Lookup,
): Promise<EnvFile | null> {
  const file = await readInputFile(resolution, reference, 'env');
  if (file === null) return null;
  let decoded: Uint8Array | null = null;
  for (const decode of ENV_FILE_DECODERS) decoded ??= await decode(resolution, reference.path, file.bytes);
  if (decoded !== null) {
    if (file.stagedPath === null)
      throw resolution.invalid({
        code: 'HOST_FILE_REFUSED',
        summary: `${reference.path} is encrypted, and an \`env_file\` with an absolute path cannot be decrypted`,
        help: 'move it into the repository or the overlay, and use a relative path',
        place: reference.place,
      });
    resolution.staged.set(file.stagedPath, decoded);
  }
  const written = new TextDecoder().decode(decoded ?? file.bytes);
  const literalVariables = reference.prefersRaw && decoded === null ? listAmbiguousVariables(written) : [];
  const evaluate = (text: string): ReadonlyMap<string, string> =>
    reference.isRaw || literalVariables.length > 0 ? readRawEnvFile(text) : evaluateEnvFile(text, lookup);
  let [text, values] = [written, evaluate(written)];
  const tokenized = file.stagedPath === null ? null : tokenizeStoreRefs(resolution, text, values);
  if (file.stagedPath !== null && tokenized !== null) {
    resolution.staged.set(file.stagedPath, Buffer.from(tokenized));
    [text, values] = [tokenized, evaluate(tokenized)];
  }
  const isPrivate = file.isOnHost || decoded !== null;
  resolution.interpolatedFiles.set(reference.path, { path: reference.path, text, isPrivate });
  if (isPrivate) hideValues(resolution, reference.path, text, values);
  const privatePath = file.isOnHost ? file.hostPath : decoded && reference.path;
  if (privatePath) storeOutline(resolution, privatePath, { text, values }, lookup);
  return { text, values, isOnHost: file.isOnHost, literalVariables };
}

function hideValues(resolution: Resolution, path: string, text: string, values: ReadonlyMap<string, string>): void {
  resolution.desiredFields = { ...resolution.desiredFields, hasPrivateEnv: true };
  for (const [name, traced] of values) {
    for (const unset of findUnset(traced))
      if (text.includes(`$${unset}`)) resolution.unsetPlaces.set(unset, `${name} of ${path}`);
    const value = withoutUnset(traced);
    // A value that consists only of tokens for secret references needs no hiding here. The secrets are hidden later,
    // when they replace the tokens.
    const protection = value !== '' && replaceTokens(value, () => '') === '' ? 'none' : classifyValue(name, value);
    if (protection === 'none' || hasPlaceholderWord(value)) continue;
    if (protection === 'mask' || isPublicName(resolution, name, value)) resolution.maskedValues.add(value);
    else for (const form of listSecretForms(value)) resolution.addSecret(form, `${name} of ${path}`);
  }
}

/**
 * A database is often named after its stack or service, and redacting that name would make all output unreadable.
 * Redaction covers the output about every stack, so the services of other stacks count too, unless the variable's name
 * suggests a secret.
 */
function isPublicName({ snapshot, publicNames, deps }: Resolution, variable: string, value: string): boolean {
  const { stacks } = snapshot.fleet;
  if (stacks.has(value) || publicNames.has(value)) return true;
  if (MAYBE_SECRET.test(variable)) return false;
  return (
    stacks.values().some(({ declaredServices }) => declaredServices?.includes(value)) ||
    deps.store.allApplied().some(({ desired }) => desired.services.some(({ name }) => name === value))
  );
}
