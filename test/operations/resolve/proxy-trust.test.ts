// A new Keycloak without `hostname` ignores a proxy's headers, and a deployed one keeps trusting them.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { checkApps } from '../../../src/app/system/doctor/app-check.ts';
import { readBundledApps } from '../../../src/bootstrap/package-files.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { listBundledFiles, rememberProxyTrust } from '../../../src/operations/resolve/proxy-trust.ts';
import type { SimEnvironment } from '../../sim/sim-environment.ts';
import { SwarmDataWorld } from '../../sim/swarm-data-world.ts';

const APPS = readBundledApps();
const HOSTNAME = 'https://login.example.org';
let world: SwarmDataWorld;
let sim: SimEnvironment;

/** The real template, without the database's login and the health check, which the simulated engine cannot run. */
const simplify = (path: string): string =>
  APPS[`keycloak/${path}`]!.replace(/ {4}healthcheck:.*?(?= {4}networks:)/s, '').replace(
    /\{\{ plugs\.database\.(?!network)[^}]*\}\}/g,
    'db',
  );
const declare = (kind: string, fields: object): string =>
  JSON.stringify({ apiVersion: 'windlass/v1', kind, ...fields });

function startRelease(release: 'earlier' | 'current'): void {
  const vars = { image: '', hostname: '', adminUser: 'admin', adminPassword: 'x', realm: 'main' };
  const declared = Object.fromEntries(Object.entries(vars).map(([name, value]) => [name, { default: value }]));
  const bundled = {
    'keycloak/app.yaml': declare('App', { version: '26.3', vars: declared, plugs: { database: { interface: 'sql' } } }),
    'sql/app.yaml': declare('App', { version: '1', provides: { sql: { host: 'db' } } }),
    'sql/compose.yaml': 'services: { db: { image: "keycloak:1" } }',
    'keycloak/compose.yaml': simplify(release === 'current' ? 'compose.yaml' : 'former/2/compose.yaml'),
    ...(release === 'current' && {
      'keycloak/former/1/compose.yaml': simplify('former/1/compose.yaml'),
      'keycloak/former/2/compose.yaml': simplify('former/2/compose.yaml'),
    }),
  };
  sim.deps = { ...sim.deps, settings: { ...sim.deps.settings, bundled } };
  sim.ctx = new OperationContext(sim.deps);
}

beforeEach(() => {
  world = new SwarmDataWorld();
  sim = world.sim;
  for (const image of ['keycloak:1', 'keycloak:2']) sim.world.addImage(image);
});
afterEach(() => world.dispose());

describe.each(['compose', 'swarm'])('on %s', (runtime) => {
  /** Returns whether anything was deployed. */
  async function deploy(vars: Record<string, string> = {}, name = 'sso', database = 'pg'): Promise<boolean> {
    const stack = { app: 'keycloak', runtime, integrate: { database }, vars: { image: 'keycloak:1', ...vars } };
    sim.source.push({
      'stacks/sso.yaml': null,
      [`stacks/${database}.yaml`]: declare('Stack', { app: 'sql', runtime }),
      [`stacks/${name}.yaml`]: declare('Stack', stack),
    });
    const outcome = await sim.apply();
    expect(outcome?.failures ?? new Map()).toEqual(new Map());
    return outcome !== null;
  }
  const trustsProxy = (name = 'sso'): boolean =>
    'environment.KC_PROXY_HEADERS' in sim.deps.store.applied(name)!.desired.services[0]!.fields;
  const listWarnings = async () =>
    (await sim.run(checkApps(sim.ctx, sim.source.head!, new AbortController().signal))).map(({ check }) => check);
  async function readArchivedTemplate(): Promise<string | undefined> {
    const stack = (await sim.ctx.reader.read(sim.source.head!)).fleet.stacks.get('sso')!;
    return new Map(listBundledFiles(sim.deps, stack, 'keycloak')).get('keycloak/compose.yaml');
  }
  async function upgradeDeployed(vars = {}): Promise<void> {
    startRelease('earlier');
    await deploy(vars);
    startRelease('current');
  }

  it('a new server trusts a proxy only while it has a host name', async () => {
    startRelease('current');
    await deploy();
    expect(trustsProxy()).toBe(false);
    expect(await listWarnings()).not.toContain('hostname of sso');
    expect(await readArchivedTemplate()).toBe(simplify('compose.yaml'));
    await deploy({ hostname: HOSTNAME });
    expect(trustsProxy()).toBe(true);
    await deploy();
    expect(trustsProxy()).toBe(false);
  });

  it('an upgrade leaves a server with a host name alone', async () => {
    await upgradeDeployed({ hostname: HOSTNAME });
    expect(await deploy({ hostname: HOSTNAME })).toBe(false);
  });

  it('a deployed server keeps its trust through an upgrade, an update, its archives and a revert', async () => {
    await upgradeDeployed();
    expect(await deploy()).toBe(false);
    await deploy({ image: 'keycloak:2' });
    expect(trustsProxy()).toBe(true);
    expect(await readArchivedTemplate()).toBe(simplify('former/2/compose.yaml'));
    expect(await listWarnings()).toContain('hostname of sso');
    await deploy({ hostname: HOSTNAME });
    expect(await listWarnings()).not.toContain('hostname of sso');
    await deploy();
    expect(trustsProxy()).toBe(true);
  });

  it('a deployed server keeps its trust through a rename', async () => {
    await upgradeDeployed();
    await deploy({}, 'login');
    expect(trustsProxy('login')).toBe(true);
  });

  it.each([
    ['pg', true],
    ['empty', false],
  ])('a server that is declared again on the database %s has the trust: %s', async (database, isTrusting) => {
    await upgradeDeployed();
    await deploy();
    sim.source.push({ 'stacks/sso.yaml': null });
    await sim.run(uninstall(sim.ctx, sim.deps.store.applied('sso')!, 'test', new AbortController().signal));
    await deploy({}, 'sso', database);
    expect(trustsProxy()).toBe(isTrusting);
  });

  it('a deployed server keeps its trust when a bootstrap forgets the deploy', async () => {
    await upgradeDeployed();
    rememberProxyTrust(sim.deps, 'sso');
    sim.deps.state.forgetDeployment('sso');
    expect(await readArchivedTemplate()).toBe(simplify('former/2/compose.yaml'));
  });

  it('a deployed server keeps its trust under a controller that has no record of it', async () => {
    await upgradeDeployed();
    sim.deps.state.forgetDeployment('sso');
    await deploy();
    expect(trustsProxy()).toBe(true);
  });
});
