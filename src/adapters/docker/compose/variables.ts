// How a stack's variables reach Compose: all of them can be interpolated, but none may configure the process.

import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { COMPOSE_WORDINGS } from '../../../core/compose/compose-wordings.ts';
import { matchWording } from '../../../core/wording.ts';
import type { ResolveInput } from '../../../ports/container-engine.ts';

/**
 * Variable names that a stack may not set in Compose's process environment, where they would select the engine, the
 * programs that run, or how Compose behaves.
 */
export const RESERVED_NAMES =
  /^(?:COMPOSE_.*|DOCKER_(?:HOST|CONFIG|CONTEXT|TLS|TLS_VERIFY|CERT_PATH|API_VERSION|BUILDKIT|DEFAULT_PLATFORM|CONTENT_TRUST.*|CLI_.*)|BUILDX_.*|BUILDKIT_.*|PATH|HOME|LD_.*|GCONV_PATH|GLIBC_TUNABLES|BASH_ENV|BASH_FUNC_.*|SHELLOPTS)$/;

/**
 * Returns GOGC, which postpones Go's garbage collection. Compose spends about a quarter of a short run on that. A
 * project could interpolate the variable, so it is set only if none of the `texts` that Compose reads names it.
 */
export const getRuntimeSettings = (texts: readonly string[]): Readonly<Record<string, string>> =>
  texts.some((text) => text.includes('GOGC')) ? {} : { GOGC: '400' };

/** The files for `--env-file`. Variables with reserved names are written to a temporary one. */
export async function listEnvFiles(
  input: ResolveInput,
  writeTemporary: (name: string, text: string) => Promise<string>,
): Promise<readonly string[]> {
  const lines = Object.entries(input.environment)
    .filter(([name]) => RESERVED_NAMES.test(name) && /^\w+$/.test(name))
    .map(([name, value]) => `${name}="${value.replace(/[\\"$]/g, '\\$&')}"\n`);
  // An empty `envFiles` means that Compose must not read .env. That takes at least one `--env-file`, so the temporary
  // file is then passed even if it is empty.
  if (lines.length === 0 && input.envFiles?.length !== 0) return input.envFiles ?? [];
  const reserved = await writeTemporary('vars.env', lines.join(''));
  const dotenv = join(input.directory, '.env');
  const hasDotenv = (await stat(dotenv).catch(() => null))?.isFile();
  // The file with the reserved variables comes first so that the other files can refer to them, and again last so that
  // those files cannot override them.
  return [reserved, ...(input.envFiles ?? (hasDotenv ? [dotenv] : [])), reserved];
}

/**
 * Returns the values for `--profile`, which the caller has already chosen. If there are none, an empty name stops
 * Compose from falling back to COMPOSE_PROFILES.
 */
export const listProfiles = ({ profiles, environment }: ResolveInput): readonly string[] =>
  profiles.length === 0 && environment['COMPOSE_PROFILES'] ? [''] : profiles;

export const findUnsetVariables = (stderr: string): string[] =>
  stderr.split('\n').flatMap((line) => matchWording(COMPOSE_WORDINGS.unsetVariable, line)?.[1] ?? []);
