// Which images a deploy must pull or build before it touches a container.
import { expect, it } from 'vitest';
import { diffStack } from '../../../src/core/diff/diff.ts';
import { listRequiredImages } from '../../../src/core/images/required-images.ts';
import type { DesiredService } from '../../../src/core/state/desired.ts';
import { desired, observed, service } from '../diff/builders.ts';

/** The engine has only `site:1`, and no containers. */
function listRequired(...services: DesiredService[]) {
  const stack = { desired: desired(services), pins: {} };
  const index = observed([]);
  const diff = diffStack({ ...stack, index, applied: null, adopt: false, attempted: false, edited: [] });
  const { pull, build } = listRequiredImages({ ...stack, diff }, index, new Set());
  return { pull: [...pull.keys()], build: build.map(({ name }) => name) };
}

const fields = {
  'pre_start.0.image': 'tool:1',
  'pre_start.1.image': 'site:1',
  'volumes.0.type': 'image',
  'volumes.0.source': 'assets:1',
  'volumes.0.target': '/assets',
  'volumes.1.target': '/data',
  'volumes.1.type': 'volume',
  'volumes.1.source': 'data',
};

it('pulls the missing images of pre_start hooks and image mounts', () => {
  expect(listRequired(service({ fields }))).toEqual({ pull: ['tool:1', 'assets:1'], build: [] });
});

it('builds a mounted image that another service builds, even one without replicas', () => {
  const assets = service({ name: 'assets', image: 'assets:1', replicas: 0, build: { context: '/a', digest: 'd' } });
  expect(listRequired(service({ fields }), assets)).toEqual({ pull: ['tool:1'], build: ['assets'] });
});

it('does not pull them with pull_policy: never', () => {
  expect(() => listRequired(service({ fields, pullPolicy: 'never' }))).toThrow(
    expect.objectContaining({ code: 'IMAGE_MISSING', data: { image: 'tool:1', service: 'web' } }),
  );
});
