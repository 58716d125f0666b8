// The help of an error can be pasted into a shell if the error is about one stack.
import { expect, it } from 'vitest';
import { formatFault } from '../../../src/cli/views/fault.ts';
import { Fault } from '../../../src/core/fault.ts';

const painter = { paint: (_colour: string, text: string) => text };

it('names the stack in the commands of the help, if it is known', () => {
  const fault = (data = {}) => new Fault('REHEARSAL_INCONCLUSIVE', 'the update cannot be rehearsed', { data });
  expect(formatFault(painter, fault(), { stack: 'shop' })).toContain('`windlass reconcile shop`');
  expect(formatFault(painter, fault({ stack: 'attic/shop' }))).toContain('`windlass reconcile attic/shop`');
  expect(formatFault(painter, fault())).toContain('`windlass reconcile STACK`');
});
