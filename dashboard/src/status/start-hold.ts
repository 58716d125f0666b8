// Turns the hold that the page shows into the request that accepts exactly that hold.

import type { StartHold } from '../../../src/operations/start-check/read-hold.ts';

/** The digest makes the controller refuse the request if the hold has changed since it was shown. */
export const toAcceptRequest = ({ flags, digest }: StartHold) => ({
  withoutData: flags.includes('without-data'),
  acceptLoss: flags.includes('accept-loss'),
  digest,
});

export const nameAcceptance = ({ flags }: StartHold): string =>
  flags.includes('accept-loss') ? 'Accept the loss' : 'Go on without the data';
