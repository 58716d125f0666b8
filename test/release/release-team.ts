// What the guides on releasing assume: the shop in a repository on Gitea, a registry, a controller, and a CI job's terminal.
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { parse } from 'yaml';
import { until } from '../e2e/fleet.ts';
import { startGitea } from '../gitea.ts';
import { Terminal } from '../integration/guides/terminal.ts';
import { freePort } from '../servers.ts';
import { ShopClient } from '../shop/client.ts';
import { ensureShopImage } from '../shop/image.ts';
import { renderShop, type ShopCompose } from '../shop/shop.ts';
import { startFlakyRegistry } from './flaky-registry.ts';

type Files = Readonly<Record<string, string>>;

const docker = async (...args: string[]): Promise<string> => (await promisify(execFile)('docker', args)).stdout.trim();

function writeFiles(folder: string, files: Files): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text, { mode: 0o600 });
  }
}

/** Takes the app from a registry, and removes what two copies of the shop could not share. */
function prepareForCopies(compose: ShopCompose, image: string, postgres: string): void {
  const { proxy, db } = compose.services;
  for (const service of Object.values(compose.services).filter(({ build }) => build))
    Object.assign(service, {
      build: undefined,
      image: `${image}:\${VERSION}`,
      environment: { ...service.environment, PGHOST: 'db' },
    });
  Object.assign(proxy, { ports: [`\${LISTEN}:80`], pull_policy: 'never' });
  Object.assign(db, {
    image: postgres,
    pull_policy: 'never',
    container_name: undefined,
    volumes: ['db:/var/lib/postgresql/data'],
  });
  compose.volumes['db'] = null;
  compose.networks['edge'] = {};
}

export async function startReleaseTeam(resources: AsyncDisposableStack) {
  await ensureShopImage();
  const folder = mkdtempSync(join(tmpdir(), 'wlt-release-'));
  resources.defer(() => rmSync(folder, { recursive: true, force: true }));
  const registry = await startFlakyRegistry(resources);
  const gitea = await startGitea();
  resources.defer(gitea.stop);
  const user = await gitea.createUser('acme');
  const repository = await gitea.createRepository(user, 'fleet');
  const postgres = `${registry.address}/postgres`;
  const label = `wlt-release=${registry.address}`;
  for (const tag of ['15.1', '15.2']) await docker('tag', 'windlass-test/postgres:15', `${postgres}:${tag}`);
  resources.defer(async () => {
    const built = (await docker('images', '-q', '--filter', `label=${label}`)).split('\n').filter(Boolean);
    await docker('rmi', '-f', `${postgres}:15.1`, `${postgres}:15.2`, ...new Set(built));
  });

  const terminal = new Terminal();
  resources.defer(() => terminal.close());
  const run = async (command: string): Promise<string> => {
    const { exitCode, output } = await terminal.run(command);
    if (exitCode !== 0) throw new Error(`${command} exited with ${exitCode}:\n${output}`);
    return output.trim();
  };
  const assignAddress = async (printed: string): Promise<string> => {
    const address = `127.0.0.1:${await freePort()}`;
    terminal.substitute(printed, address);
    return address;
  };
  terminal.substitute('registry.example.org', registry.address);
  terminal.substitute('https://git.example.org/fleet.git', repository.urlFor(user));
  const listen = await assignAddress('127.0.0.1:8470');
  const name = `${terminal.prefix}shop`;
  const image = `${registry.address}/${name}`;
  const shop = renderShop(name, { edit: (compose) => prepareForCopies(compose, image, `${postgres}:15.1`) });
  const guide = readFileSync(join(import.meta.dirname, '../../docs/guides/release-from-ci.md'), 'utf8');
  const { api } = parse(/^api:\n[^`]+/m.exec(guide)?.[0].replace('/etc/windlass/', '') ?? '');
  const forge = { kind: 'gitea', tokenFile: 'forge.token' };
  writeFiles(folder, {
    [`fleet/${name}/compose.yaml`]: shop['compose.yaml']!,
    [`fleet/${name}/nginx.conf`]: shop['nginx.conf']!,
    'forge.token': user.token,
    'ci.token': 'the-token-of-the-pipeline',
    'operator.token': 'the-token-of-the-operator',
    'windlass.yaml': JSON.stringify({
      apiVersion: 'windlass/v1',
      kind: 'Controller',
      state: 'state',
      reconcile: { settle: '2s' },
      // No poll comes to help, so a status must follow from the deploy itself.
      sources: [{ url: repository.url, passwordFile: 'forge.token', poll: '1h', forge }],
      api: { ...api, listen, tokenFile: 'operator.token' },
    }),
  });
  await run(`cd ${folder}/fleet
git init -qb main
git remote add origin https://git.example.org/fleet.git
git commit -qm Start --allow-empty
git push -qu origin main
(cd .. && exec windlass run > controller.log 2>&1) &
export WINDLASS_SERVER=http://127.0.0.1:8470 WINDLASS_API_TOKEN=$(cat ../ci.token)`);
  await until(async () => (await fetch(`http://${listen}/readyz`).catch(() => null))?.ok, Boolean);

  return {
    terminal,
    registry,
    repository,
    run,
    staging: new ShopClient(`http://${await assignAddress('127.0.0.1:8081')}`),
    production: new ShopClient(`http://${await assignAddress('127.0.0.1:8080')}`),
    readLog: (): string => readFileSync(join(folder, 'controller.log'), 'utf8'),
    /** Pushes a version as another machine would: the engine's images and tags stay as they were. */
    async publish(version: number, { tag = String(version), files = {} as Files } = {}): Promise<void> {
      const reference = `${image}:${tag}`;
      const before = await docker('images', '-q', reference);
      // The containerd store drops an image whose only tag a build takes.
      if (before) await docker('tag', before, `${reference}-before`);
      writeFiles(join(folder, 'source'), { ...renderShop(name, { version }), ...files });
      await docker('build', '-q', '--label', label, '-t', reference, join(folder, 'source/app'));
      await docker('push', '-q', reference);
      await docker('rmi', reference);
      if (!before) return;
      await docker('tag', before, reference);
      await docker('rmi', `${reference}-before`);
    },
    /** Opens a pull request that changes only the database's patch version, as Renovate does. */
    async proposeBump(branch: string) {
      const head = await run(`git checkout -qb ${branch}
sed -i '/postgres/s/15[.]1$/15.2/' shop/compose.yaml
git commit -qam "Update postgres to 15.2"
git push -q origin ${branch} 2>/dev/null
git rev-parse HEAD
git checkout -q main`);
      const number = await repository.openPullRequest(branch);
      await run('windlass reconcile shop-staging');
      return { head, number };
    },
  };
}
