// The logs of several containers as one, locally and through the API.
import { expect, it } from 'vitest';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { READ_ONLY_TOKEN } from '../test-server.ts';
import { serveFleet } from './served-fleet.ts';

const SERVICES = 'services: { a: { image: "windlass-test/busybox:1" }, b: { image: "windlass-test/busybox:1" } }\n';

/** The containers have taken turns, with one line a minute. */
async function serveLogs() {
  const fleet = await serveFleet((sim) => sim.source.push({ 'stacks/shop/compose.yaml': SERVICES }));
  const { sim } = fleet;
  const containers = sim.world.containersOf('shop').toSorted((x, y) => x.name.localeCompare(y.name));
  const write = (index: number, text: string) =>
    sim.world.engine.appendLog(containers[index]!, { stream: 'stdout', text });
  const times: string[] = [];
  for (const [text, index] of Object.entries({ one: 1, two: 0, three: 0, four: 1 })) {
    write(index, text);
    times.push(new Date(sim.clock.nowMs()).toISOString());
    await sim.clock.advance(60_000);
  }
  return { ...fleet, write, times };
}

it('are in time order, and take a start as a time or a duration', async () => {
  const { sim, server, get, times } = await serveLogs();
  const list = async (query: string) => (await get(`/stacks/shop/logs?${query}`)).body.map(({ line }: never) => line);
  expect(await list('')).toEqual(['one', 'two', 'three', 'four']);
  expect(await list('tail=1')).toEqual(['three', 'four']);
  expect(await list(`since=${times[1]}`)).toEqual(['two', 'three', 'four']);
  expect((await get('/stacks/shop/logs?since=yesterday')).status).toBe(400);
  const args = ['logs', 'shop', '-t', '--since', '2m30s'];
  const env = { WINDLASS_SERVER: server.url, WINDLASS_API_TOKEN: READ_ONLY_TOKEN };
  for (const { out } of [await windlass(sim, args), await windlass(null, args, { env })])
    expect(out).toBe(`${times[2]} shop-a-1 | three\n${times[3]} shop-b-1 | four\n`);
});

it.each([
  { tail: 1, expected: ['three', 'four', 'five', 'six', 'seven'] },
  { tail: 50, expected: ['one', 'two', 'three', 'four', 'five', 'six', 'seven'] },
])('are followed without a gap or a repeat after $tail past lines', async ({ tail, expected }) => {
  const { sim, server, write } = await serveLogs();
  const stop = new AbortController();
  const lines: string[] = [];
  const onItem = ({ line }: { line: string }): void => {
    lines.push(line);
    if (line === 'four') for (const text of ['five', 'six']) write(0, text);
    if (line === 'six') write(1, 'seven');
    if (line === 'seven') stop.abort();
  };
  await sim.run(
    server.app.stacks.logs({ stack: 'shop', tail, follow: true }, { ...QUIET_CALL, stop: stop.signal, onItem }),
  );
  expect(lines).toEqual(expected);
});

it.each([0, 50])('are followed through a short restart and into a new container, after %i past lines', async (tail) => {
  const { sim, server, write } = await serveLogs();
  const stop = new AbortController();
  const lines: string[] = [];
  const onItem = ({ line }: { line: string }): void => void lines.push(line);
  const call = { ...QUIET_CALL, stop: stop.signal, onItem };
  const following = server.app.stacks.logs({ stack: 'shop', tail, follow: true }, call);
  const pass = (ms: number) => sim.run(sim.clock.sleep(ms));
  await pass(1_000);
  for (const text of ['five', 'six']) {
    sim.world.stop('shop-a-1');
    await pass(100);
    sim.world.start('shop-a-1');
    write(0, text);
    sim.world.stop('shop-a-1');
    await pass(5_000);
  }
  sim.source.push({ 'stacks/shop/compose.yaml': SERVICES.replace('" }', '", environment: { A: b } }') });
  await sim.apply();
  const replaced = sim.world.containersOf('shop').find(({ name }) => name === 'shop-a-1')!;
  sim.world.engine.appendLog(replaced, { stream: 'stdout', text: 'seven' });
  await pass(5_000);
  stop.abort();
  await sim.run(following);
  expect(lines).toEqual([...(tail > 0 ? ['one', 'two', 'three', 'four'] : []), 'five', 'six', 'seven']);
});
