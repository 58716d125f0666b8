// Tests pulling from a real private registry on loopback, and using an image that another service builds.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { docker, Fleet } from '../e2e/fleet.ts';
import { findServerProgram, REGISTRY_PASSWORD, type RunningServer, startRegistry } from '../servers.ts';
import { sweep } from '../sweep.ts';

const STACK = 'wlt-images';
/** Three consecutive name lengths cover every kind of base64 padding. */
const USERS = ['ci', 'bot', 'team'];
const SERVICE = 'command: sleep 1d, network_mode: none, stop_grace_period: 0s';

let fleet: Fleet;
beforeAll(() => {
  fleet = new Fleet();
});
afterAll(async () => {
  await fleet.dispose();
  const images = docker('images', '-q', '--filter', `label=${STACK}`).split('\n').filter(Boolean);
  if (images.length > 0) docker('rmi', '-f', ...new Set(images));
});

function apply(services: Readonly<Record<string, string>>) {
  const lines = Object.entries(services).map(([name, config]) => `  ${name}: { ${config}, ${SERVICE} }\n`);
  fleet.push({ [`stacks/${STACK}/compose.yaml`]: `services:\n${lines.join('')}` });
  return fleet.windlass('apply', '--yes');
}

/** Deploys the services and returns the label of the image that `web` runs. */
async function deploy(services: Readonly<Record<string, string>>): Promise<string> {
  const { code, out, err } = await apply(services);
  expect(code, out + err).toBe(0);
  return docker('inspect', '-f', `{{index .Config.Labels "${STACK}"}}`, `${STACK}-web-1`);
}

it('an image that one service builds is not pulled for another that runs it too', async () => {
  for (const label of ['built', 'rebuilt']) {
    fleet.push({ [`stacks/${STACK}/Dockerfile`]: `FROM windlass-test/busybox:1\nLABEL ${STACK}=${label}\n` });
    const image = 'image: "127.0.0.1:1/wlt-built"';
    expect(await deploy({ app: `${image}, build: .`, web: image })).toBe(label);
  }
});

describe('an image of a private registry', () => {
  const program = findServerProgram('docker-registry');
  let registry: RunningServer | undefined;
  let address = '';
  beforeAll(async () => {
    registry = await startRegistry(program.path, USERS);
    address = `127.0.0.1:${registry?.port}`;
    vi.stubEnv('DOCKER_CONFIG', fleet.dir);
  });
  beforeEach(() => {
    logIn('ci');
  });
  afterAll(() => registry?.stop());

  function logIn(user: string): void {
    const auth = Buffer.from(`${user}:${REGISTRY_PASSWORD}`).toString('base64');
    writeFileSync(join(fleet.dir, 'config.json'), JSON.stringify({ auths: { [address]: { auth } } }));
  }

  /** Pushes an image to the registry and removes it from the engine. */
  function publish(label: string): { readonly image: string; readonly digest: string } {
    const image = `${address}/app:${label}`;
    const container = docker('create', '--label', `${STACK}=${label}`, 'windlass-test/busybox:1', 'true');
    docker('commit', container, image);
    docker('rm', container);
    const [digest = ''] = /sha256:\w+/.exec(docker('push', image)) ?? [];
    docker('rmi', image);
    return { image, digest };
  }

  it.each(sweep(USERS, ['bot']))('is pulled with the `docker login` credentials of user %s', async (user) => {
    logIn(user);
    expect(await deploy({ web: `image: "${publish(user).image}"` })).toBe(user);
  });

  it("is pulled and built upon with a credential helper that needs the caller's environment", {
    tags: 'release-only',
  }, async () => {
    const [pulled, base] = [publish('helper').image, publish('base').image];
    const script = `[ "$1" = get ] || { echo {}; exit; }\nprintf '{"Username":"ci","Secret":"%s"}' "\${WLT_PASSWORD:?}"`;
    writeFileSync(join(fleet.dir, 'docker-credential-wlt'), `#!/bin/sh\n${script}\n`, { mode: 0o700 });
    writeFileSync(join(fleet.dir, 'config.json'), JSON.stringify({ credHelpers: { [address]: 'wlt' } }));
    vi.stubEnv('PATH', `${fleet.dir}:${process.env['PATH']}`);
    vi.stubEnv('WLT_PASSWORD', REGISTRY_PASSWORD);
    expect(await deploy({ web: `image: "${pulled}"` })).toBe('helper');
    // The build argument shows that the Compose file cannot read the variable.
    fleet.push({
      [`stacks/${STACK}/Dockerfile`]: `FROM ${base}\nARG WLT_PASSWORD=hidden\nLABEL ${STACK}=$WLT_PASSWORD\n`,
    });
    expect(await deploy({ web: 'build: { context: ., args: [WLT_PASSWORD] }' })).toBe('hidden');
  });

  it('that is pinned by tag and digest is deployed once', async () => {
    const { image, digest } = publish('pinned');
    expect(await deploy({ web: `image: "${image}@${digest}"` })).toBe('pinned');
    expect((await fleet.windlass('plan', '--detailed-exitcode')).code).toBe(0);
  });

  it('is pulled for the platform of its service, and the old container keeps running if that fails', async () => {
    const { code, out, err } = await apply({ web: `image: "${publish('native').image}", platform: linux/s390x` });
    expect([code, out + err]).toEqual([1, expect.stringMatching(/cannot pull.*s390x/)]);
    expect(docker('inspect', '-f', '{{.State.Status}}', `${STACK}-web-1`)).toBe('running');
  });
});
