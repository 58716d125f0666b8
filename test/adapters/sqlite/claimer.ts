// A child process that claims a request, prints the result and waits to be killed.
import { openLedger } from '../../../src/adapters/sqlite/ledger.ts';
import { advanceRequest, createRequestSnapshot } from '../../../src/core/request/transitions.ts';

const [directory, id, nonce] = process.argv.slice(2);
const ledger = openLedger({ directory: directory!, fleet: 'fleet-4b1d2c' });
const snapshot = advanceRequest(createRequestSnapshot(id!, 'a'.repeat(64), 1), ['VERIFY', 'SCHEDULE', 'CLAIM'], {
  atMs: 2,
  reason: 'authorised',
});
const claim = {
  id: id!,
  subject: 'a'.repeat(64),
  nonces: [nonce!],
  tip: 'b'.repeat(40),
  policy: 'c'.repeat(64),
  plan: null,
};
const receipt = {
  id: id!,
  subject: claim.subject,
  requestBase64: '',
  statements: [],
  policyBase64: '',
  tip: claim.tip,
  plan: null,
  claimedAtMs: 2,
  outcome: null,
  detail: '',
  endedAtMs: null,
};
const result = ledger.claim({ ...claim, claimedAtMs: 2 }, snapshot, receipt);
process.stdout.write(`${result.kind === 'claimed' ? 'claimed' : result.reason}\n`);
setInterval(() => {}, 1000);
