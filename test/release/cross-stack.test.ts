// Changes that cross stacks, where the real engine or vault decides the result.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { PlanResult } from '../../src/app/deployments/plan-result.ts';
import { containersOf, docker, Fleet } from '../e2e/fleet.ts';

const BASE = 'image: windlass-test/busybox:1, command: sleep 2147483647, init: true, stop_grace_period: 0s';
const [OLD, NEW] = ['wlt-cross-old', 'wlt-cross-new'];

describe('a change that crosses stacks', () => {
  let fleet: Fleet;
  beforeEach(() => {
    fleet = new Fleet();
  });
  afterEach(() => fleet.dispose());

  async function converge(files: Record<string, string | null>): Promise<void> {
    if (Object.keys(files).length > 0) fleet.push(files);
    const { code, out, err } = await fleet.windlass('apply', '--yes');
    expect(code, out + err).toBe(0);
    const plan = await fleet.windlass('plan', '--detailed-exitcode');
    expect(plan.code, plan.out).toBe(0);
  }
  const planStack = async (name: string) =>
    (JSON.parse((await fleet.windlass('plan', '-o', 'json')).out) as PlanResult).stacks.find(
      ({ stack }) => stack === name,
    );

  it('recreates a `volumes_from` dependent only when the other container gets other volumes', async () => {
    const [owner, user] = ['wlt-cross-owner', 'wlt-cross-a-user'];
    const withVolume = (volume: string, version: number) => ({
      [`stacks/${owner}/compose.yaml`]: `services:\n  w: { ${BASE}, network_mode: none, hostname: v${version}, volumes: ["${volume}:/shared"] }\nvolumes: { ${volume}: {} }\n`,
    });
    await converge({
      ...withVolume('one', 1),
      [`stacks/${user}/compose.yaml`]: `services:\n  w: { ${BASE}, network_mode: none, volumes_from: ["container:${owner}-w-1"] }\n`,
    });
    fleet.push(withVolume('one', 2));
    expect(await planStack(user)).toMatchObject({ changes: [] });
    fleet.push(withVolume('two', 2));
    expect(await planStack(user)).toMatchObject({ changes: [{ repair: 'recreate', cause: 'shared-mounts-changed' }] });
    await converge({});
    docker('exec', `${owner}-w-1`, 'touch', '/shared/seen');
    expect(docker('exec', `${user}-w-1`, 'ls', '/shared').trim()).toBe('seen');
  });

  it('refuses a rename that would leave an anonymous volume behind', async () => {
    const compose = `services:\n  db: { ${BASE}, network_mode: none, volumes: ["/data"] }\n`;
    await converge({ [`stacks/${OLD}/compose.yaml`]: compose });
    const before = containersOf(OLD);
    fleet.push({ [`stacks/${OLD}`]: null, [`stacks/${NEW}/compose.yaml`]: compose });
    expect(await planStack(NEW)).toMatchObject({ code: 'STACK_RENAMED' });
    expect((await fleet.windlass('apply', '--yes')).code).toBe(1);
    expect([containersOf(OLD), containersOf(NEW)]).toEqual([before, {}]);
  });

  it('follows a rename once the generated secret is copied', async () => {
    const declare = (name: string) => ({
      [`stacks/${name}/compose.yaml`]: `services:\n  db: { ${BASE}, environment: { PASSWORD: "\${PASSWORD}" } }\n`,
      [`stacks/${name}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nvars: { PASSWORD: "@secret!" }\n',
    });
    await converge(declare(OLD));
    const password = docker('exec', `${OLD}-db-1`, 'sh', '-c', 'env | grep ^PASSWORD=.');
    fleet.push({ [`stacks/${OLD}`]: null, ...declare(NEW) });
    expect(await planStack(NEW)).toMatchObject({ code: 'STACK_RENAMED' });
    const file = join(fleet.dir, 'password');
    const stored = await fleet.windlass('vault', 'get', 'PASSWORD', '--scope', `stack/${OLD}`, '--reveal');
    writeFileSync(file, stored.out, { mode: 0o600 });
    await fleet.windlass('vault', 'set', 'PASSWORD', '--scope', `stack/${NEW}`, '--from-file', file);
    await converge({});
    expect(docker('exec', `${NEW}-db-1`, 'sh', '-c', 'env | grep ^PASSWORD=.')).toBe(password);
    expect(containersOf(OLD)).toEqual({});
  });
});
