// A hold of the start check fails a pull request only if the preview is sure, and an edit can end it.
import { expect, it } from 'vitest';
import { createSpecSection } from '../../../src/operations/pull-requests/spec-section.ts';
import { compose, deployFleet, stackFile } from './preview-fixture.ts';

const declare = (volume: string, settings: string, more = '') => ({
  'stacks/shop/compose.yaml': compose(`volumes: ["${volume}:/data"]\n    ${more}`, `volumes: { ${volume}: {} }\n`),
  'stacks/shop/stack.yaml': stackFile(settings),
});

it.each([
  ['', 'success', '**Warning**'],
  ['onDataLeft: refuse', 'failure', '**Error**'],
])('judges a renamed volume, whose content it can only guess, with "%s"', async (settings, state, severity) => {
  const { open } = await deployFleet(declare('old', settings));
  const section = await createSpecSection()(await open(declare('new', settings))());
  expect(section?.state).toBe(state);
  expect(section?.markdown).toContain(`${severity} \`DATA_LEFT_BEHIND\``);
});

it('only warns of a hold that the tracked branch has already', async () => {
  const { open, push } = await deployFleet(declare('old', 'onDataLeft: refuse'));
  push(declare('new', 'onDataLeft: refuse'));
  const section = await createSpecSection()(await open(declare('new', 'onDataLeft: refuse', 'user: nobody'))());
  expect(section?.state).toBe('success');
  expect(section?.markdown).toContain('**Warning** `DATA_LEFT_BEHIND`');
});

it('only warns of data that has vanished', async () => {
  const { sim, open } = await deployFleet(declare('old', 'onDataLeft: refuse'));
  sim.world.remove('shop-web-1');
  sim.world.engine.removeVolume('shop_old');
  const section = await createSpecSection()(await open(declare('old', 'onDataLeft: refuse', 'user: nobody'))());
  expect(section?.state).toBe('success');
  expect(section?.markdown).toContain('**Warning** `DATA_LEFT_BEHIND`');
});

it('fails if the pull request writes a secret reference where it is only text', async () => {
  const { open } = await deployFleet(declare('old', ''));
  const section = await createSpecSection()(await open(declare('old', '', 'environment: { PASSWORD: "@secret!" }'))());
  expect(section?.state).toBe('failure');
  expect(section?.markdown).toContain('**Error** `SECRET_NOT_OPENED`');
});
