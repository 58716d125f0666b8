// A hold sends one alert, ends with its cause, and can be accepted for exactly one change.
import { describe, expect, it, onTestFinished } from 'vitest';
import { windlass } from '../../cli/fake-terminal.ts';
import { declare, READY } from '../../controller/node-fleet.ts';
import { NotifyFleet } from '../../controller/notifications/notify-fleet.ts';

const HELD = 'False VolumeChanged';

const declareShop = (volumes: readonly string[], more = '', settings = '') =>
  declare(
    'shop',
    settings,
    `services:
  db: { image: "windlass-test/busybox:1", volumes: [${volumes.map((name, at) => `"${name}:/data${at}"`)}], ${more} }
volumes: { ${volumes.map((name) => `${name}: {}`)} }
`,
  );

async function deployShop({ withController = true, volumes = ['one', 'two'] } = {}) {
  const fleet = new NotifyFleet();
  onTestFinished(() => fleet.dispose());
  const { sim } = fleet;
  const receiver = fleet.addReceiver('ops', { levels: ['warning', 'error'] });
  const run = (line: string) => windlass(sim, line.split(' '));
  fleet.push(declareShop(volumes));
  expect((await run('apply --yes')).code).toBe(0);
  if (withController) await fleet.start();
  return {
    fleet,
    sim,
    run,
    listAlerts: () => receiver.delivered.filter(({ status, topic }) => status !== 'resolved' && topic !== 'protection'),
    listEnds: () => receiver.delivered.filter(({ status }) => status === 'resolved'),
    listAccepted: () => sim.deps.store.events({ limit: 500 }).filter(({ reason }) => reason === 'LossAccepted'),
    getHold: async () => JSON.parse((await run('get shop -o json')).out).startHold,
    readAcceptance: () => sim.deps.state.stack.acceptances.get('shop'),
    isRunning: () => fleet.listProjects('local').includes('shop'),
    down(...names: string[]) {
      sim.world.remove('shop-db-1');
      for (const name of names) sim.world.engine.removeVolume(`shop_${name}`);
    },
  };
}

describe('the alert', () => {
  it('is sent once, and ends when a commit removes the cause', async () => {
    const { fleet, run, listAlerts, listEnds, getHold } = await deployShop();
    fleet.push(declareShop(['uno', 'dos']));
    await fleet.until({ shop: HELD });
    await fleet.wait(5_000);
    fleet.push(declare('blog', ''));
    await fleet.until({ shop: HELD, blog: READY });
    await run('reconcile shop');
    await fleet.restart();
    await fleet.wait(60_000);
    const { stakes, cure } = await getHold();
    expect(stakes).toHaveLength(2);
    expect(listAlerts()).toMatchObject([{ stack: 'shop', level: 'error', reason: 'VolumeChanged' }]);
    for (const part of [...stakes, cure]) expect(listAlerts()[0]?.message).toContain(part);

    fleet.push(declareShop(['one', 'two']));
    await fleet.until({ shop: READY });
    await fleet.wait(5_000);
    expect(listEnds()).toHaveLength(1);
    expect(await getHold()).toBeUndefined();
  });

  it('stands for the vanished data and for the service that is down', async () => {
    const { fleet, down, listAlerts } = await deployShop();
    await fleet.wait(5_000);
    down('one', 'two');
    await fleet.until({ shop: HELD });
    await fleet.wait(120_000);
    expect(listAlerts()).toHaveLength(1);
    expect(listAlerts()[0]?.message).toMatch(/shop_one.*shop_two/s);
  });

  it('names more stakes than a condition has room for, as `get` does', async () => {
    const volumes = Array.from({ length: 30 }, (_, at) => `volume-${at}`);
    const { fleet, run, listAlerts, getHold } = await deployShop({ volumes });
    fleet.push(declareShop(volumes.map((name) => `new-${name}`)));
    await fleet.until({ shop: HELD });
    await fleet.wait(5_000);
    const { stakes, cure } = await getHold();
    expect(stakes).toHaveLength(30);
    for (const text of [listAlerts()[0]?.message, (await run('get shop')).out])
      for (const part of [...stakes, cure]) expect(text).toContain(part);
  });
});

describe.each([true, false])('with a controller: %s', (withController) => {
  it.each(['a renamed volume', 'vanished data'])('the printed command accepts %s, once', async (cause) => {
    const { fleet, run, down, getHold, listAccepted, listAlerts, readAcceptance, isRunning } = await deployShop({
      withController,
    });
    const reachHold = async () => {
      if (!withController) await run('reconcile shop');
      await fleet.until({ shop: HELD });
      await fleet.wait(5_000);
    };
    if (cause === 'vanished data') down('one');
    else fleet.push(declareShop(['uno', 'two']));
    await reachHold();
    const [, command = ''] = /`windlass (reconcile [^`]+)`/.exec((await getHold()).cure) ?? [];
    expect((await run(`${command} --wait`)).code).toBe(0);
    await fleet.wait(30_000);
    expect(fleet.readState('shop')).toBe(READY);
    expect(listAccepted()).toHaveLength(1);
    expect(readAcceptance()).toBeNull();
    expect(listAlerts().filter(({ level }) => level === 'error')).toHaveLength(withController ? 1 : 0);

    down(cause === 'vanished data' ? 'one' : 'uno');
    await reachHold();
    expect(isRunning()).toBe(false);
  });

  it('`reconcile` needs both flags if data and a value are at stake', async () => {
    const { fleet, run, listAccepted } = await deployShop({ withController });
    fleet.push(declareShop(['uno', 'two'], 'environment: { DB_PASSWORD: "$UNSET" }'));
    expect((await run('reconcile shop --without-data')).code).toBe(1);
    expect((await run('reconcile shop --accept-loss')).code).toBe(1);
    expect(listAccepted()).toEqual([]);
    expect((await run('reconcile shop --without-data --accept-loss --wait')).code).toBe(0);
    expect(fleet.readState('shop')).toBe(READY);
    expect(listAccepted()).toHaveLength(1);
  });
});

describe('an acceptance', () => {
  it.each(['reconcile shop --without-data', 'apply shop --without-data --yes'])(
    'by `%s` outlasts a failed deploy and a restart',
    async (line) => {
      const { fleet, sim, run } = await deployShop({ withController: false });
      fleet.push(declareShop(['uno', 'two']));
      sim.world.failNext('up');
      expect((await run(line)).code).toBe(1);
      expect(sim.deps.state.stack.acceptances.get('shop')).not.toBeNull();
      await fleet.restart();
      await fleet.until({ shop: READY });
    },
  );

  it.each<[string, string, (shop: Awaited<ReturnType<typeof deployShop>>) => unknown]>([
    ['an unrelated commit', READY, ({ fleet }) => fleet.push(declare('blog', ''))],
    ['another change of the stack', HELD, ({ fleet }) => fleet.push(declareShop(['uno', 'two'], 'user: nobody'))],
    ['a further loss', HELD, ({ down }) => down('two')],
  ])('that waits through %s leaves the stack %s', async (_name, state, change) => {
    const shop = await deployShop();
    const { fleet, run } = shop;
    await run('suspend shop');
    fleet.push(declareShop(['uno', 'two']));
    expect((await run('reconcile shop --without-data')).code).toBe(0);
    change(shop);
    await fleet.wait(5_000);
    await run('resume shop');
    await fleet.wait(30_000);
    expect(fleet.readState('shop')).toBe(state);
  });

  it('does not come back with a change that had been replaced', async () => {
    const { fleet, run, readAcceptance } = await deployShop();
    await run('suspend shop');
    fleet.push(declareShop(['uno', 'two']));
    await run('reconcile shop --without-data');
    fleet.push(declareShop(['one', 'two']));
    await fleet.wait(5_000);
    expect(readAcceptance()).toBeNull();
  });

  it('lets a heal through while the newest commit is invalid', async () => {
    const { fleet, run, down, getHold, isRunning } = await deployShop();
    fleet.push({ 'stacks/shop/compose.yaml': 'services: [' });
    await fleet.until({ shop: 'False InvalidSpec' });
    down('one');
    await fleet.wait(30_000);
    expect(await getHold()).toMatchObject({ code: 'DATA_LEFT_BEHIND' });
    expect((await run('reconcile shop --without-data')).code).toBe(0);
    await fleet.wait(30_000);
    expect(isRunning()).toBe(true);
    expect(await getHold()).toBeUndefined();
  });

  it.each(['reconcile shop --without-data --accept-loss', 'apply shop --without-data --accept-loss --yes'])(
    'is not stored by `%s` while nothing is held',
    async (line) => {
      const { fleet, run, down, listAccepted, readAcceptance } = await deployShop();
      expect(await run(line)).toMatchObject({ code: 0, err: expect.stringContaining('nothing is held') });
      expect(readAcceptance()).toBeNull();
      expect(listAccepted()).toEqual([]);
      down('one');
      await fleet.until({ shop: HELD });
    },
  );

  it('needs the flag that the hold names, and a named stack', async () => {
    const { fleet, run, readAcceptance } = await deployShop({ withController: false });
    fleet.push(declareShop(['uno', 'two']));
    expect((await run('reconcile shop --accept-loss')).code).toBe(1);
    expect((await run('apply shop --accept-loss --yes')).code).toBe(1);
    expect((await run('reconcile --all --without-data')).code).toBe(3);
    expect((await run('apply shop --without-data')).code).not.toBe(0);
    expect(readAcceptance()).toBeNull();
  });
});

it('is a warning of `validate` until a commit ends it', async () => {
  const { fleet, run } = await deployShop({ withController: false });
  fleet.push(declareShop(['uno', 'two']));
  await run('reconcile shop');
  const { code, out } = await run('validate -o json');
  expect(code).toBe(0);
  expect(out).toContain('DATA_LEFT_BEHIND');
  fleet.push(declareShop(['one', 'two']));
  expect((await run('validate -o json')).out).not.toContain('DATA_LEFT_BEHIND');
});

it('does not fail `validate`', async () => {
  const { fleet, run } = await deployShop({ withController: false });
  fleet.push(declareShop(['uno', 'two']));
  expect((await run('plan')).code).toBe(1);
  expect((await run('validate')).code).toBe(0);
});
