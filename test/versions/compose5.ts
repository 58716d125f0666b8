// Provides Compose 5.5 from conda-forge as a Docker CLI plugin, beside the machine's own Compose.
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, vi } from 'vitest';
import { findServerProgram } from '../servers.ts';

/**
 * Makes Compose 5.5 the plugin of `dockerConfig` and returns that folder, for use as DOCKER_CONFIG. Calling it on a
 * folder that is already in use upgrades Compose under the running process.
 */
export function installCompose5(dockerConfig: string): string {
  const plugins = join(dockerConfig, 'cli-plugins');
  const plugin = join(plugins, 'docker-compose');
  const { path } = findServerProgram('docker-compose');
  mkdirSync(plugins, { recursive: true });
  rmSync(plugin, { force: true });
  symlinkSync(path, plugin);
  return dockerConfig;
}

/** Selects Compose 5.5 for every test of the calling file. */
export function useCompose5(): void {
  let folder = '';
  beforeAll(() => {
    folder = mkdtempSync(join(tmpdir(), 'wlt-docker-config-'));
    vi.stubEnv('DOCKER_CONFIG', installCompose5(folder));
  }, 300_000);
  afterAll(() => rmSync(folder, { recursive: true, force: true }));
}
