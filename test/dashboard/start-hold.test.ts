// The dashboard accepts the hold that it has shown, and nothing else.
import { expect, it } from 'vitest';
import { toAcceptRequest } from '../../dashboard/src/status/start-hold.ts';

it.each([
  [['without-data'], { withoutData: true, acceptLoss: false }],
  [['accept-loss'], { withoutData: false, acceptLoss: true }],
  [['accept-loss', 'without-data'], { withoutData: true, acceptLoss: true }],
] as const)('sends the digest of a hold with %j, and only its flags', (flags, fields) => {
  const hold = { code: 'DATA_LEFT_BEHIND', stakes: ['data'], cure: '', digest: 'shown', flags } as const;
  expect(toAcceptRequest(hold)).toEqual({ ...fields, digest: 'shown' });
});
