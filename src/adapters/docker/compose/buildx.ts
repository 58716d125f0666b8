// Reads the version of the buildx plugin, with which Compose builds images.
import { Fault } from '../../../core/fault.ts';
import { ProcessError, type Run } from '../../process/run.ts';
import type { Environment } from '../api/endpoint.ts';
import { findPlugin } from './find-compose.ts';

const DEADLINE_MS = 30_000;

/** Returns null if the plugin is not installed. Throws BUILD_FAILED if it does not work. */
export async function readBuildxVersion(
  run: Run,
  environment: Environment,
  signal?: AbortSignal,
): Promise<string | null> {
  const program = await findPlugin('docker-buildx', environment);
  if (program === null) return null;
  const output = await run({
    program,
    args: ['docker-cli-plugin-metadata'],
    cwd: '/',
    env: { PATH: environment['PATH'] ?? '', HOME: environment['HOME'] ?? '/' },
    deadlineMs: DEADLINE_MS,
    maxOutputBytes: 64 * 1024,
    signal,
  }).catch((error: unknown) => {
    if (error instanceof ProcessError && !signal?.aborted) return null;
    throw error;
  });
  const version = /"Version":\s*"v?(\d[\w.+~-]*)"/.exec(output?.stdout ?? '')?.[1];
  if (version === undefined)
    throw new Fault('BUILD_FAILED', `the buildx plugin ${program} does not report its version`);
  return version;
}
