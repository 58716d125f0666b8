// The help of an error can be pasted into a shell if the error is about one stack.
import { expect, it } from 'vitest';
import { formatFault } from '../../../src/cli/views/fault.ts';
import { Fault } from '../../../src/core/fault.ts';
import { createHoldFault } from '../../../src/core/start-check/stake.ts';

const painter = { paint: (_colour: string, text: string) => text };

it('names the stack in the commands of the help, if it is known', () => {
  const fault = (data = {}) => new Fault('REHEARSAL_INCONCLUSIVE', 'the update cannot be rehearsed', { data });
  expect(formatFault(painter, fault(), { stack: 'shop' })).toContain('`windlass reconcile shop`');
  expect(formatFault(painter, fault({ stack: 'attic/shop' }))).toContain('`windlass reconcile attic/shop`');
  expect(formatFault(painter, fault())).toContain('`windlass reconcile STACK`');
});

it('names each stake of a hold once', () => {
  const stake = { code: 'VALUE_LOST', services: ['web'], acceptedBy: 'accept-loss', endsByEdit: true } as const;
  const text = formatFault(painter, createHoldFault('shop', [{ ...stake, message: 'web loses A', cure: 'set A' }])!);
  expect(text.match(/web loses A/g)).toHaveLength(1);
  expect(text).toContain('set A; to go ahead, run `windlass reconcile shop --accept-loss`');
});

it('gives only the cure of an update that is held for its backup', () => {
  const stake = { code: 'BACKUP_INCOMPLETE', services: [], acceptedBy: 'accept-loss', message: 'no backup' } as const;
  const text = formatFault(painter, createHoldFault('shop', [{ ...stake, cure: 'commit the repair first' }])!);
  expect(text).toContain('commit the repair first');
  expect(text).not.toContain('windlass protect');
});
