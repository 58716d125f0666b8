import { expect, it } from 'vitest';
import { maskModel } from '../../../src/operations/resolve/mask-model.ts';

it('masks a secret, but shows that one is empty', () => {
  const model = { services: { db: { environment: { PASSWORD: 'hunter2', TOKEN: '' } } } };
  const desired = { services: [{ name: 'db', fields: { 'environment.PASSWORD': '~1', 'environment.TOKEN': '~2' } }] };
  expect(maskModel(JSON.stringify(model), desired as never, (text) => text)).toEqual({
    services: { db: { environment: { PASSWORD: '(secret)', TOKEN: '' } } },
  });
});
