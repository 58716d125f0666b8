// Names the secret files that Windlass cannot read, and so cannot redact from logs.
import { ignoreFault } from '../../../core/fault.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import type { OperationContext } from '../../../operations/context.ts';
import { readAbsoluteFile } from '../../../operations/resolve/read-absolute-file.ts';
import { listSecretFiles } from '../../../operations/resolve/secret-files.ts';
import { listInventory } from '../../../state/inventory.ts';
import { type CheckResult, toWarning } from './check-result.ts';

const HELP =
  'let Windlass read the file: put it into a folder that `envFileDirectories` in windlass.yaml lists, and check its permissions';

export async function checkSecretFiles(ctx: OperationContext): Promise<readonly CheckResult[]> {
  const results: CheckResult[] = [];
  for (const { stack } of listInventory(ctx.deps)) {
    if (!ctx.nodeNames.includes(getNodeName(stack))) continue;
    for (const path of listSecretFiles(ctx.deps, stack)) {
      // Another check reports a node that does not answer.
      const read = await readAbsoluteFile(ctx.forStack(stack).deps, path).catch(ignoreFault);
      if (!read || 'bytes' in read) continue;
      const says = `${stack}: the secret file ${path} is not redacted from logs: ${read.message}`;
      results.push(toWarning('secrets', says, HELP));
    }
  }
  return results;
}
