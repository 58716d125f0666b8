// A stack with a database and a migration on the simulator, and the order in which its containers start and end.
import { expect } from 'vitest';
import type { SimEnvironment } from '../../sim/sim-environment.ts';

export const server = (version: number, more: object = {}) => ({
  image: 'windlass-test/web:1',
  labels: { version: String(version) },
  healthcheck: { test: ['CMD', 'true'] },
  ...more,
});
export const oneShot = (version: number, script: string, more: object = {}) => ({
  image: 'windlass-test/busybox:1',
  labels: { version: String(version) },
  command: ['sh', '-c', script],
  ...more,
});
export const waitsFor = (service: string) => ({
  depends_on: { [service]: { condition: 'service_completed_successfully' } },
});
export const DATA = { volumes: ['data:/data'] };
export const CRASHES = { command: ['sh', '-c', 'exit 3'] };

export interface Release {
  readonly services: object;
  readonly hooks?: object;
  /** The fields of each job besides its defaults. The job `migrate` always exists. */
  readonly jobs?: Record<string, object>;
  readonly settings?: object;
}

export function render({ services, hooks, jobs, settings }: Release): Record<string, string> {
  const document = (kind: string, fields: object) => JSON.stringify({ apiVersion: 'windlass/v1', kind, ...fields });
  const jobFiles = Object.entries(hooks ? { migrate: {}, ...jobs } : {}).map(([name, job]) => [
    `shop/${name}.job.yaml`,
    document('Job', { service: 'app', script: 'sleep 1', ...job }),
  ]);
  return {
    'shop/compose.yaml': JSON.stringify({ services, volumes: { data: {}, other: {} } }),
    'shop/stack.yaml': document('Stack', { hooks, ...settings }),
    ...Object.fromEntries(jobFiles),
  };
}

function mapRunning(sim: SimEnvironment): Map<string, string> {
  const running = sim.world.containersOf('shop').filter(({ state }) => state === 'running');
  return new Map(
    running.map(({ id, spec: { labels } }) => [
      id,
      labels['dev.windlass.job']?.split('/').at(-1) ?? `${labels['com.docker.compose.service']}${labels['version']}`,
    ]),
  );
}

export const listRunning = (sim: SimEnvironment): string[] => [...mapRunning(sim).values()].sort();

/** Returns a function that tells what has happened since, such as `-db1 +migrate -migrate +db2`. */
export function trace(sim: SimEnvironment): () => string {
  const events: string[] = [];
  let before = mapRunning(sim);
  sim.world.engine.listeners.add(() => {
    const now = mapRunning(sim);
    for (const [id, name] of before) if (!now.has(id)) events.push(`-${name}`);
    for (const [id, name] of now) if (!before.has(id)) events.push(`+${name}`);
    before = now;
  });
  return () => events.join(' ');
}

/** Applies the release, expects this error code or success, and returns the trace. */
export async function apply(sim: SimEnvironment, release: Release, code?: string): Promise<string> {
  const read = trace(sim);
  sim.source.push(render(release));
  expect((await sim.evaluate())[0]).toMatchObject({ kind: 'evaluated' });
  const fault = (await sim.apply())?.failures.get('shop');
  expect(fault?.code, fault?.message).toBe(code);
  return read();
}
