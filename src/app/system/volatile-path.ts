// Warns about an export that will not last. It is not refused, because the next step is usually to copy it away.
import type { OperationContext } from '../../operations/context.ts';
import type { Call } from '../call.ts';

export async function warnIfVolatile({ deps }: OperationContext, path: string, { note }: Call): Promise<void> {
  const found = await deps.installation?.findVolatility(path);
  if (found) note(`warning: ${path} ${found.problem}; copy it elsewhere`);
}
