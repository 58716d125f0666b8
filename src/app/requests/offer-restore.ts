// Works out the command with which a person requests the restore of an archive in their own clone.
import { ignoreFault } from '../../core/fault.ts';
import type { RestoreCommand } from '../../core/request/commands.ts';
import { choosePublishFlag } from '../../core/request/publish-flag.ts';
import { formatStackAddress } from '../../core/state/stack-address.ts';
import { countsOwnApproval } from '../../core/trust/policy/policy-rule.ts';
import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import type { OperationContext } from '../../operations/context.ts';
import { loadAcceptedTrust } from '../../operations/trust/accepted-trust.ts';

export async function offerRestore(ctx: OperationContext, { id }: { readonly id: string }): Promise<RestoreCommand> {
  const { deps } = ctx;
  const catalog = new ArchiveCatalog(deps);
  const { read } = await catalog.show(await catalog.find(id));
  const isGroup = read.kind === 'group';
  const stacks = isGroup ? read.manifest.members.map(({ stack }) => stack) : [read.manifest.stack];
  // In a fleet with several nodes, a bare name may match several stacks.
  const addresses = ctx.nodeNames.length > 1 ? stacks.map(formatStackAddress) : stacks;
  const trust = await loadAcceptedTrust(deps, () => deps.source.fetch()).catch(ignoreFault);
  const policy = trust?.chain.effective?.policy;
  const approves = policy !== undefined && countsOwnApproval(policy, isGroup ? 'recover' : 'restore', stacks);
  const target = isGroup ? { stacks: addresses } : { stack: addresses[0]! };
  return { archive: read.id, target, approves, publish: choosePublishFlag(deps) };
}
