import { expect, it } from 'vitest';
import { buildFileName } from '../../../src/core/swarm/file-names.ts';

const getName = (plainName: string): string =>
  buildFileName({ plainName, definition: null, bytes: Buffer.from('x'), salt: null });

it('gives distinct names that Swarm accepts', () => {
  const long = 'a'.repeat(80);
  const names = [`${long}1`, `${long}2`, 'shop_a b', 'shop_a+b', '.hidden', '日本'].map(getName);
  for (const name of names) expect(name).toMatch(/^[a-zA-Z0-9][\w.-]{0,62}[a-zA-Z0-9]$/);
  expect(new Set(names).size).toBe(names.length);
});
