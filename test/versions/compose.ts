// Selects a version of Compose as the Docker CLI's plugin: the distribution's Compose 2, or Compose 5.5 from conda-forge.
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, vi } from 'vitest';
import { findServerProgram } from '../servers.ts';

export const PACKAGED_COMPOSE = '/usr/libexec/docker/cli-plugins/docker-compose';

/**
 * Makes that version the plugin of `dockerConfig` and returns that folder, for use as DOCKER_CONFIG. Calling it on a
 * folder that is already in use upgrades Compose under the running process.
 */
export function installCompose(major: 2 | 5, dockerConfig: string): string {
  const plugins = join(dockerConfig, 'cli-plugins');
  const plugin = join(plugins, 'docker-compose');
  const path = major === 2 ? PACKAGED_COMPOSE : findServerProgram('docker-compose').path;
  mkdirSync(plugins, { recursive: true });
  rmSync(plugin, { force: true });
  symlinkSync(path, plugin);
  return dockerConfig;
}

/** Selects that version for every test of the calling file. */
export function useCompose(major: 2 | 5): void {
  let folder = '';
  beforeAll(() => {
    folder = mkdtempSync(join(tmpdir(), 'wlt-docker-config-'));
    vi.stubEnv('DOCKER_CONFIG', installCompose(major, folder));
  }, 300_000);
  afterAll(() => rmSync(folder, { recursive: true, force: true }));
}
