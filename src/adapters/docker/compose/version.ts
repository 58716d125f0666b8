// Identifies the installed Docker Compose, again whenever its program is replaced, as by a package upgrade.
import { stat } from 'node:fs/promises';
import type { ComposeDialect } from '../../../core/render/compose-dialect.ts';
import type { ComposeProgram } from './find-compose.ts';

export interface InstalledCompose extends ComposeProgram {
  /** As Compose prints it. Some packages, such as conda-forge's, print `dev`. */
  readonly version: string;
  /**
   * Equals `version` if that is a number. Otherwise the program's size is appended, so that an upgrade changes the
   * value.
   */
  readonly build: string;
  readonly dialect: ComposeDialect;
}

export interface ComposeQueries {
  getProgram(): Promise<ComposeProgram>;
  readVersion(compose: ComposeProgram, signal?: AbortSignal): Promise<string>;
  /** Returns the JSON output of `docker compose config` for a Compose file. */
  readConfig(compose: ComposeProgram, text: string, signal?: AbortSignal): Promise<string>;
}

const DIALECT_PROBE = 'services: { probe: { image: probe, volumes: ["/probe:/probe"] } }';

export function createComposeIdentifier(queries: ComposeQueries): (signal?: AbortSignal) => Promise<InstalledCompose> {
  let cached: { readonly fingerprint: string; readonly compose: Promise<InstalledCompose> } | null = null;
  return async (signal) => {
    const found = await queries.getProgram();
    const { program, prefixArgs } = found;
    // The plugin's file is unknown if the Docker CLI starts it. Compose is then asked each time.
    const file = prefixArgs.length === 0 ? await stat(program).catch(() => null) : null;
    const fingerprint = file && JSON.stringify([program, file.dev, file.ino, file.size, file.ctimeMs]);
    if (cached && cached.fingerprint === fingerprint) return cached.compose;
    if (!file || !fingerprint) return identify(queries, found, 0, signal);
    // Concurrent callers share the result, so none of them may cancel it. The queries have their own deadline.
    const compose = identify(queries, found, file.size);
    cached = { fingerprint, compose };
    compose.catch(() => {
      cached = null;
    });
    return compose;
  };
}

async function identify(
  queries: ComposeQueries,
  found: ComposeProgram,
  sizeBytes: number,
  signal?: AbortSignal,
): Promise<InstalledCompose> {
  const version = await queries.readVersion(found, signal);
  const major = /^(\d+)\./.exec(version)?.[1];
  if (major !== undefined)
    return { ...found, version, build: version, dialect: Number(major) > 2 ? 'compose5' : 'compose2' };
  const isCompose2 = (await queries.readConfig(found, DIALECT_PROBE, signal)).includes('create_host_path');
  return { ...found, version, build: `${version}+${sizeBytes}`, dialect: isCompose2 ? 'compose2' : 'compose5' };
}
