// Tests on a real engine that a drill does not affect the running stacks and leaves nothing behind, even after SIGKILL.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { containersOf, docker, Fleet, inspect, sleep, watchEvents } from '../e2e/fleet.ts';
import { VARIANTS } from '../protect.ts';

const DB = 'wlt-dr-db';
const SSO = 'wlt-dr-sso';
const SCRATCH = [DB, SSO].flatMap((name) => [`${name}-drill`, `${name}-drill-boot1`]);
const label = (project: string): string => `label=com.docker.compose.project=${project}`;
const listLeftovers = (): string =>
  SCRATCH.map((project) =>
    [
      ['ps', '-aq'],
      ['network', 'ls', '-q'],
      ['volume', 'ls', '-q'],
    ]
      .map((list) => docker(...list, '--filter', label(project)))
      .join(''),
  ).join('');

interface Facts {
  readonly HostConfig: { readonly PortBindings: object | null };
  readonly NetworkSettings: { readonly Networks: Record<string, object> };
}

describe.each(VARIANTS)('a drill with $name settings', (settings) => {
  let fleet: Fleet;

  beforeAll(async () => {
    fleet = new Fleet({ settings });
    fleet.owns(DB, SSO, ...SCRATCH);
    fleet.removeLeftovers();
    const head = 'apiVersion: windlass/v1\nkind: Stack\ngroup: dr\n';
    fleet.push({
      [`stacks/${DB}.yaml`]: `${head}app: postgres\nvars: { image: "windlass-test/postgres:15" }\nports: { postgres: ["127.0.0.1:18496:5432"] }\n`,
      [`stacks/${SSO}.yaml`]: `${head}app: keycloak\nvars: { image: "windlass-test/keycloak:1" }\nintegrate: { database: ${DB} }\n`,
    });
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code, applied.err).toBe(0);
    const backedUp = await fleet.windlass('backup', '--group', 'dr');
    expect(backedUp.code, backedUp.err).toBe(0);
  });
  afterAll(() => fleet?.dispose());

  it('restores a stack and its provider in isolation, runs the test hooks and cleans up', async () => {
    const live = [`${DB}-postgres-1`, `${SSO}-keycloak-1`];
    const before = live.map((name) => inspect(name).State);
    const secrets = (await fleet.query('vault', 'list', '-o', 'json')).out;
    const watch = await watchEvents();
    const seen = new Map<string, Facts>();
    const networks = new Map<string, boolean>();
    let isOver = false;
    const drilling = fleet.windlass('backups', 'drill', SSO, '-o', 'json').finally(() => (isOver = true));
    while (!isOver) {
      for (const project of SCRATCH) {
        for (const [name, id] of Object.entries(containersOf(project)))
          try {
            seen.set(name, inspect(id) as unknown as Facts);
          } catch (error) {
            // The drill may remove a container between the list and the inspect.
            if (!/No such (?:object|container)/i.test(String(error))) throw error;
          }
        for (const line of docker('network', 'ls', '--filter', label(project), '--format', '{{.Name}} {{.Internal}}')
          .split('\n')
          .filter(Boolean))
          networks.set(line.split(' ')[0]!, line.endsWith(' true'));
      }
      await sleep(200);
    }
    const done = await drilling;
    expect(done.code, done.err).toBe(0);
    const events = (await watch.end()).filter(({ Actor }) => live.includes(Actor.Attributes['name'] ?? ''));
    expect(JSON.parse(done.out)).toMatchObject({ outcome: 'verified', message: expect.stringMatching(/`test` hooks/) });

    const names = [...seen.keys()];
    expect(names).toEqual(expect.arrayContaining([`${DB}-drill-postgres-1`, `${SSO}-drill-keycloak-1`]));
    for (const [name, { HostConfig, NetworkSettings }] of seen) {
      expect([name, Object.keys(HostConfig.PortBindings ?? {})]).toEqual([name, []]);
      // The tool that looks at a database's write-ahead log has no network at all.
      const allowed = name.endsWith('-tool') ? /^none$/ : /-drill(?:-boot1)?_default$/;
      for (const network of Object.keys(NetworkSettings.Networks)) expect(network).toMatch(allowed);
    }
    expect([...networks.values()].every(Boolean), JSON.stringify([...networks])).toBe(true);
    expect(networks.size).toBeGreaterThanOrEqual(2);

    expect(listLeftovers()).toBe('');
    expect(live.map((name) => inspect(name).State)).toEqual(
      before.map((state) => expect.objectContaining({ Status: 'running', StartedAt: state.StartedAt })),
    );
    expect(events).toEqual([]);
    expect((await fleet.query('vault', 'list', '-o', 'json')).out).toBe(secrets);

    const listed = JSON.parse((await fleet.query('backups', 'list', SSO, '-o', 'json')).out) as {
      verifiedAtMs: number | null;
    }[];
    expect(listed).toEqual([expect.objectContaining({ verifiedAtMs: expect.any(Number) })]);
    const shown = (await fleet.query('get', SSO)).out;
    expect(shown).toMatch(/^drill +[0-9a-f]{12}, verified \S+ ago, took /m);
    expect((await fleet.query('history', SSO)).out).toMatch(/drill +\S* *succeeded/);
  });

  it('that was killed is cleaned up by the next controller', async () => {
    await fleet.killed(['backups', 'drill', DB], () => Object.keys(containersOf(`${DB}-drill-boot1`)).length > 0);
    expect(listLeftovers()).not.toBe('');
    const controller = fleet.start();
    try {
      await controller.line(/interrupted drill/, 480_000);
      expect(listLeftovers()).toBe('');
    } finally {
      await controller.kill('SIGTERM');
    }
    expect(inspect(`${DB}-postgres-1`).State.Status).toBe('running');
    expect((await fleet.windlass('plan', '--detailed-exitcode')).code).toBe(0);
  });
});
