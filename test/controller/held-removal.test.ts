// A commit does not remove a stack that an operator has kept from following git.
import { expect, it, onTestFinished } from 'vitest';
import { windlass } from '../cli/fake-terminal.ts';
import { declare, NodeFleet, READY } from './node-fleet.ts';

const GUARDED = 'False PruneGuarded';
const shop = (image) => declare('shop', '', JSON.stringify({ services: { web: { image: `windlass-test/${image}` } } }));

async function deployTwice() {
  const fleet = new NodeFleet();
  onTestFinished(() => fleet.dispose());
  const run = async (...args) => {
    const { code, out, err } = await windlass(fleet.sim, args);
    expect(code, err).toBe(0);
    return out;
  };
  fleet.push(shop('web:1'));
  await fleet.start();
  await fleet.until({ shop: READY });
  fleet.push(shop('web:2'));
  await fleet.wait(60_000);
  return { fleet, run };
}

const HOLDS = [
  ['suspend', 'shop'],
  ['rollback', 'shop', '--hold', '--yes', '--no-wait'],
];

async function holdAndRemove(hold) {
  const { fleet, run } = await deployTwice();
  await run(...hold);
  await fleet.wait(60_000);
  fleet.push(Object.fromEntries(Object.keys(shop('web:1')).map((path) => [path, null])));
  await fleet.wait(60_000);
  return { fleet, run };
}

it.each(HOLDS)('keeps the stack after %s, and removes it once it is resumed', async (...hold) => {
  const { fleet, run } = await holdAndRemove(hold);
  await fleet.until({ shop: GUARDED });
  await windlass(fleet.sim, ['apply', '--yes']);
  expect(fleet.listProjects('local')).toEqual(['shop']);
  await run('resume', 'shop');
  await fleet.until({ shop: 'absent' }, 30_000);
  expect(fleet.listProjects('local')).toEqual([]);
});

it.each(HOLDS)('removes the stack after %s once the operator confirms', async (...hold) => {
  const { fleet, run } = await holdAndRemove(hold);
  const { digest } = JSON.parse(await run('prune', '-o', 'json'));
  await run('prune', '--confirm', digest);
  expect(fleet.listProjects('local')).toEqual([]);
});

it.each([
  ['a stop', ['stack', 'stop', 'shop']],
  ['a rollback without a hold', ['rollback', 'shop', '--yes', '--no-wait']],
  ['a suspension that has expired', ['suspend', 'shop', '--until', '30s']],
])('needs no confirmation after %s', async (_, args) => {
  const { fleet } = await holdAndRemove(args);
  expect(fleet.listProjects('local')).toEqual([]);
});
