// The life of configs and secrets on the simulated Swarm: rotation, clean-up and adoption.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { withFileIds } from '../../../src/core/swarm/files.ts';
import { NAMESPACE_LABEL } from '../../../src/core/swarm/objects.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { compose, encrypt, FilesFixture } from './files-fixture.ts';

const STACK = compose(
  'configs: [app]\n    secrets: [key]\n  other: { image: "windlass-test/busybox:1" }',
  'configs: { app: { file: app.conf } }\nsecrets: { key: { file: key.enc } }',
);
const SEALED = await encrypt('sealed-value');

let fixture: FilesFixture;
beforeEach(() => {
  fixture = new FilesFixture();
  fixture.declare('adopt: true');
  fixture.push({ ...STACK, 'app.conf': 'one', 'key.enc': SEALED });
});
afterEach(() => fixture.sim.dispose());

const getSwarm = () => fixture.sim.world.swarm;
const apply = async (): Promise<void> => expect((await fixture.sim.apply())?.failures).toEqual(new Map());
const expectChanges = async (...changes: object[]): Promise<void> =>
  expect(await fixture.sim.evaluate()).toMatchObject([{ kind: 'evaluated', diff: { changes } }]);
const listContents = (kind: 'config' | 'secret'): string[] =>
  getSwarm().files[kind].map(({ ID }) => Buffer.from(getSwarm().contents.get(ID)!).toString());
const createByHand = (kind: 'config' | 'secret', Name: string, content: string): string =>
  getSwarm().createFile(kind, { Name, Labels: { [NAMESPACE_LABEL]: 'shop' } }, Buffer.from(content));

async function rotate(content: string): Promise<void> {
  fixture.push({ 'app.conf': content });
  await expectChanges({ service: 'web' });
  await apply();
  await expectChanges();
}

it('rotates a config, and keeps the version that a rollback or a job needs', async () => {
  await apply();
  expect(listContents('secret')).toEqual(['sealed-value']);
  expect(fixture.findOnDisk('sealed-value')).toEqual([]);
  const { TaskTemplate } = getSwarm().service('shop_web').Spec;
  getSwarm().createService({ Name: 'job', TaskTemplate, Mode: { ReplicatedJob: {} } });
  for (const content of ['two', 'three', 'four']) await rotate(content);
  expect(listContents('config')).toEqual(['one', 'three', 'four']);
  getSwarm().removeService('job');
  await rotate('five');
  expect(listContents('config')).toEqual(['four', 'five']);
});

it('changes nothing while an external secret is missing, and never removes it', async () => {
  fixture.push(
    compose(
      'configs: [app]\n    secrets: [key]',
      'configs: { app: { file: app.conf } }\nsecrets: { key: { external: true } }',
    ),
  );
  expect(await fixture.sim.evaluate()).toMatchObject([{ diff: { warnings: [expect.stringContaining('key')] } }]);
  expect((await fixture.sim.apply())?.failures.get('shop')).toMatchObject({ code: 'SWARM_FILE_MISSING' });
  expect([getSwarm().services, getSwarm().files.config]).toEqual([[], []]);
  createByHand('secret', 'key', 'external-value');
  await apply();
  await fixture.sim.run(
    uninstall(fixture.sim.ctx, fixture.sim.deps.store.applied('shop')!, 'test', new AbortController().signal),
  );
  expect([listContents('config'), listContents('secret')]).toEqual([[], ['external-value']]);
});

/** Leaves the cluster as `docker stack deploy` would. */
async function deployByHand(config: string): Promise<void> {
  const resolved = await fixture.resolve();
  for (const { spec } of resolved.desired.swarm!.networks) getSwarm().createNetwork(spec);
  const ids = {
    config: new Map([['shop_app', createByHand('config', 'shop_app', config)]]),
    secret: new Map([['shop_key', createByHand('secret', 'shop_key', 'sealed-value')]]),
  };
  for (const spec of (await resolved.model()).swarm!.services.values())
    getSwarm().createService(withFileIds(JSON.parse(JSON.stringify(spec).replace(/-[0-9a-f]{16}"/g, '"')), ids));
}

it('adopts an equal config without an update, and leaves it when it rotates', async () => {
  fixture.push(compose('configs: [app]', 'configs: { app: { file: app.conf } }'));
  await deployByHand('one');
  await apply();
  await expectChanges();
  expect(getSwarm().service('shop_web').PreviousSpec).toBeUndefined();
  for (const content of ['two', 'three']) await rotate(content);
  expect(listContents('config')).toEqual(['one', 'two', 'three']);
});

it('replaces an adopted secret, and a config that differs', async () => {
  await deployByHand('outdated');
  await expectChanges({ service: 'web', detail: expect.stringMatching(/shop_app.*shop_key/) });
  await apply();
  await expectChanges();
  const { Configs, Secrets } = getSwarm().service('shop_web').Spec.TaskTemplate.ContainerSpec;
  expect([Configs?.[0]?.ConfigName, Secrets?.[0]?.SecretName]).toEqual([
    expect.stringMatching(/^shop_app-/),
    expect.stringMatching(/^shop_key-/),
  ]);
  expect(getSwarm().service('shop_other').PreviousSpec).toBeUndefined();
});
