// The files from git that a stack writes into its restored folders.
import { expect, it } from 'vitest';
import { addGenerationCopies } from '../../src/state/data-generations.ts';

const FILES = [{ path: 'shop/conf/main.conf' }, { path: 'shop/compose.yaml' }];

const listPaths = (to: string) =>
  addGenerationCopies(FILES, { volumes: {}, folders: { 'shop/conf': to } }).map(({ path }) => path);

it('copies a file into the generation of its folder', () => {
  expect(listPaths('.generation-1/shop/conf')).toEqual([
    'shop/conf/main.conf',
    '.generation-1/shop/conf/main.conf',
    'shop/compose.yaml',
  ]);
});

it("writes nothing into the folder that a first boot mounts from its target's tree", () => {
  expect(listPaths('/state/stacks/shop/tree/.generation-1/shop/conf')).toEqual(FILES.map(({ path }) => path));
});
