// Recognises an `onFailure: rollback` that an earlier `windlass protect` may have written, which nobody has chosen for a
// stack with data.
import { listRollbackHazards } from '../../core/protect/rollback-hazards.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { OperationContext } from '../context.ts';
import { resolveRevision } from '../deploy/resolve-revision.ts';
import { loadSettingTexts } from '../links/host-names.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { getTreeDir } from '../stack-paths.ts';

const MAX_FILE_BYTES = 2 ** 20;
const MAX_VERSIONS = 1_000;

/** `protect` writes neither quotes nor a comment. */
export const hasPlainRollback = (text: string): boolean =>
  /^ *onFailure: rollback\r?$|[{,] *onFailure: rollback *[,}]/m.test(text);

/**
 * Whether the line is in the stack's own file at `commit`, and the stack had no hazard in the commit that added it. Returns
 * false if that cannot be told.
 */
export async function isRollbackOfProtect(ctx: OperationContext, stack: LoadedStack, commit: string): Promise<boolean> {
  const judge = async (): Promise<boolean> => {
    const added = await findAddingCommit(ctx, stack.place.file, commit);
    const version = await resolveRevision(ctx, stack.name, added);
    if (!version) return false;
    const treeDir = getTreeDir(ctx.deps.settings.stateDir, stack.name);
    const texts = await loadSettingTexts(ctx, version);
    return listRollbackHazards({ ...version, desired: version.resolved.desired }, treeDir, texts).length === 0;
  };
  return stack.onFailure === 'rollback' && (await judge().catch(ignoreUnresolved)) === true;
}

async function findAddingCommit({ deps }: OperationContext, file: string, tip: string): Promise<string | undefined> {
  let added: string | undefined;
  for (const { commit, oid } of (await deps.source.history(tip, file)).slice(0, MAX_VERSIONS)) {
    if (oid === null || !hasPlainRollback(new TextDecoder().decode(await deps.source.blob(oid, MAX_FILE_BYTES)))) break;
    added = commit;
  }
  return added;
}
