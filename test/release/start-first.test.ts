// Start-first updates on the real engine, with the process killed at each step that lasts.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { docker, Fleet } from '../e2e/fleet.ts';

const PROJECT = 'wlt-start-first';

/** A container becomes healthy, and its drain command ends, only when the test has created a file in it. */
const compose = (version: number, command = 'sleep 2147483647'): string => `services:
  web:
    image: windlass-test/busybox:1
    command: ${command}
    network_mode: none
    init: true
    labels: { version: "${version}" }
    healthcheck: { test: "test ${version} = 1 -o -e /ready", interval: 300ms, retries: 1000, timeout: 60s }
    deploy: { update_config: { order: start-first } }
    x-windlass:
      drain: { command: "touch /draining; until test -e /drained; do sleep 1; done", timeout: 5m }
`;

const list = (format: string, ...filters: string[]): string[] =>
  docker('ps', '-a', '--filter', `label=com.docker.compose.project=${PROJECT}`, ...filters, '--format', format)
    .split('\n')
    .filter(Boolean)
    .sort();
const listStates = (): string[] => list('v{{.Label "version"}} {{.State}}');
const findId = (version: number): string => list('{{.ID}}', '--filter', `label=version=${version}`)[0] ?? '';

describe('a start-first update', () => {
  let fleet: Fleet;
  beforeAll(() => {
    fleet = new Fleet();
    fleet.owns(PROJECT);
    fleet.removeLeftovers();
  });
  afterAll(() => fleet.dispose());
  const push = (text: string) => fleet.push({ [`stacks/${PROJECT}/compose.yaml`]: text });

  it('keeps the old container through a broken update and two kills, and then completes', async () => {
    push(compose(1));
    expect(await fleet.windlass('apply', '--yes')).toMatchObject({ code: 0 });
    const old = findId(1);
    const readStartTime = () => docker('inspect', '-f', '{{.State.StartedAt}}', old);
    const startedAt = readStartTime();

    push(compose(2, '"false"'));
    expect(await fleet.windlass('apply', '--yes')).toMatchObject({ code: 1 });
    expect(listStates()).toEqual(['v1 running']);

    push(compose(3));
    await fleet.killed(['apply', '--yes'], () => listStates().includes('v3 running'));
    const successor = findId(3);
    docker('exec', successor, 'touch', '/ready');
    await fleet.killed(['apply', '--yes'], () => docker('exec', old, 'ls', '/').includes('draining'));
    expect(listStates()).toEqual(['v1 running', 'v3 running']);
    expect(readStartTime()).toBe(startedAt);

    docker('exec', old, 'touch', '/drained');
    expect(await fleet.windlass('apply', '--yes')).toMatchObject({ code: 0 });
    expect(list('{{.ID}}')).toEqual([successor]);
    const plan = await fleet.windlass('plan', '-o', 'json');
    expect(JSON.parse(plan.out).stacks).toMatchObject([{ changes: [] }]);
  });
});
