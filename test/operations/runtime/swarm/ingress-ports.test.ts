// Changes of ingress ports on a simulated Swarm. test/release/swarm-mesh.test.ts judges them by the pages of a real mesh.
import { expect, it, onTestFinished, vi } from 'vitest';
import { stringify } from 'yaml';
import { windlass } from '../../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../../sim/sim-environment.ts';

const START_FIRST = { update_config: { order: 'start-first' } };
const web = (ports, deploy = {}, more = {}) => ({ image: 'windlass-test/busybox:1', ports, deploy, ...more });
const declare = (services, name = 'shop', runtime = 'swarm') => ({
  [`${name}/stack.yaml`]: `apiVersion: windlass/v1\nkind: Stack\nruntime: ${runtime}\n`,
  [`${name}/compose.yaml`]: stringify({ services }),
});

async function deploy(services) {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const { swarm } = sim.world;
  const run = (...args) => windlass(sim, args);
  sim.source.push(declare(services));
  expect(await run('apply', '--yes')).toMatchObject({ code: 0 });
  const listPorts = (spec = swarm.services[0].Spec) => spec.EndpointSpec.Ports.map((port) => port.PublishedPort);
  /** How many tasks ran whenever the list of ports changed. */
  const tasksAtChanges = [];
  const update = swarm.updateService.bind(swarm);
  vi.spyOn(swarm, 'updateService').mockImplementation((id, change) => {
    const [ports, tasks] = [String(listPorts()), swarm.liveTasks('shop_web').length];
    update(id, change);
    if (String(listPorts()) !== ports) tasksAtChanges.push(tasks);
  });
  const findRefusal = async (name) => (await sim.evaluate()).find((stack) => stack.name === name).fault;
  return { sim, swarm, run, listPorts, tasksAtChanges, findRefusal };
}

it.each([
  ['start-first', START_FIRST],
  ['two replicas', { replicas: 2 }],
  ['a task on each node', { mode: 'global' }],
])('adds a port to a service with %s while none of its tasks runs', async (_, settings) => {
  const t = await deploy({ web: web(['8084:80'], settings) });
  const count = t.swarm.liveTasks('shop_web').length;
  t.sim.source.push(declare({ web: web(['8084:80', '8085:80'], settings, { environment: { RELEASE: 'two' } }) }));
  expect((await t.run('plan')).out).toContain('all of its tasks stop first');

  expect(await t.run('apply', '--yes')).toMatchObject({ code: 0 });
  expect(t.tasksAtChanges).toEqual([0]);
  expect(t.swarm.liveTasks('shop_web')).toHaveLength(count);
  // A rollback by Swarm therefore changes no port.
  expect(t.listPorts(t.swarm.services[0].PreviousSpec)).toEqual([8084, 8085]);
  expect(await t.run('plan', '--detailed-exitcode')).toMatchObject({ code: 0 });
});

it('needs no extra stop for one replica that stops first', async () => {
  const t = await deploy({ web: web(['8084:80']) });
  t.sim.source.push(declare({ web: web(['8085:80']) }));
  expect((await t.run('plan')).out).not.toContain('stop first');
  expect(await t.run('apply', '--yes')).toMatchObject({ code: 0 });
  expect(t.tasksAtChanges).toEqual([1]);
});

it('keeps the order of ports that git has only reordered', async () => {
  const t = await deploy({ web: web(['8084:80', '8085:80'], START_FIRST) });
  t.sim.source.push(declare({ web: web(['8085:80', '8084:80'], START_FIRST, { environment: { RELEASE: 'two' } }) }));
  expect(await t.run('apply', '--yes')).toMatchObject({ code: 0 });
  expect(t.tasksAtChanges).toEqual([]);
});

it('refuses a port that Swarm has assigned, until its service gives it up', async () => {
  const t = await deploy({ web: web(['80']) });
  t.swarm.services[0].Endpoint = { Ports: [{ PublishedPort: 30_000, TargetPort: 80, PublishMode: 'ingress' }] };
  t.sim.source.push({
    ...declare({ web: web(['30000:80']) }, 'blog'),
    ...declare({ web: web(['30000:80']) }, 'wiki', 'compose'),
  });
  expect(await t.findRefusal('shop')).toBeUndefined();
  for (const name of ['blog', 'wiki']) expect((await t.findRefusal(name)).code).toBe('PORT_TAKEN');

  t.sim.source.push(declare({ web: web(['80']), admin: web(['30000:81']) }));
  expect(await t.findRefusal('shop')).toMatchObject({ code: 'PORT_TAKEN', data: { service: 'admin' } });

  t.sim.source.push(declare({ web: web(['30000:80']) }));
  expect(await t.findRefusal('shop')).toBeUndefined();
});
