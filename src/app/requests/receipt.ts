// Reads a request's receipt: the audit record that the controller writes when it claims the request in order to run it.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Receipt } from '../../ports/ledger.ts';

/** Returns the receipt of a claimed request. Throws NOT_FOUND. */
export function getReceipt(ctx: OperationContext, { id }: { readonly id: string }): Receipt {
  const receipt = ctx.deps.trust?.ledger?.receipt(id);
  if (!receipt) throw new Fault('NOT_FOUND', `no receipt exists for request ${id}`);
  return receipt;
}
