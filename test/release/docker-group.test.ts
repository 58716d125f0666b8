// Windlass as a user who has nothing but the group of the engine's socket.
import { execFile } from 'node:child_process';
import { chownSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { it, onTestFinished } from 'vitest';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { PROGRAM } from '../program.ts';
import { runLifeCycle, type Shell } from '../shop/life-cycle.ts';
import { Shop } from '../shop/shop.ts';

/** ssh-keygen needs a user with an account. */
const NOBODY = 65534;

it('deploys, updates, backs up, restores and rehearses the shop', { timeout: 1_200_000 }, async () => {
  const home = mkdtempSync(join(tmpdir(), 'wlt-group-'));
  chownSync(home, NOBODY, NOBODY);
  const shop = await Shop.create(join(home, 'unused'));
  onTestFinished(async () => {
    await shop.remove();
    rmSync(home, { recursive: true });
  });
  const { url } = resolveEngineHost(process.env);
  const user = [`--reuid=${NOBODY}`, `--regid=${NOBODY}`, `--groups=${statSync(new URL(url).pathname).gid}`];
  const env = {
    PATH: process.env['PATH'],
    HOME: home,
    DOCKER_HOST: url,
    NODE_COMPILE_CACHE: join(home, 'compiled'),
    NODE: process.execPath,
    PROGRAM,
  };
  const shell: Shell = (script) =>
    promisify(execFile)('setpriv', [...user, 'bash', '-ec', `windlass() { "$NODE" "$PROGRAM" "$@"; }\n${script}`], {
      cwd: home,
      env,
    }).then(
      ({ stdout }) => stdout.trim(),
      ({ message, stdout }) => Promise.reject(new Error(message + stdout)),
    );
  await runLifeCycle(shell, shop.name);
});
