// Checks that the changed env files of a pull request change nothing but image versions, in every stack that has them.
import {
  differInTagsAlone,
  isEnvFile,
  isYaml,
  listChangedVariables,
  setsOnlyVersions,
} from '../../core/preview/env-bump.ts';
import type { ChangedFile } from '../../core/preview/image-bump.ts';
import { MAX_TEXT_BYTES } from '../../core/spec/yaml.ts';
import type { Source } from '../../ports/source.ts';
import { OperationContext } from '../context.ts';
import { loadStackAtRevision } from '../hooks/load-revision.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { SectionInput } from './section.ts';

const MAX_READ_FILES = 500;

/**
 * `commit` is the merge of the pull request, and `source` can read it. The caller has checked that its other files
 * change only image versions.
 */
export async function confirmEnvBump(
  { ctx: { deps }, snapshot, signal }: SectionInput,
  envFiles: readonly ChangedFile[],
  { commit, source }: { readonly commit: string; readonly source: Source },
): Promise<boolean> {
  const names = new Set<string>();
  for (const file of envFiles) {
    const variables = listChangedVariables(file);
    const stacks = [...snapshot.fleet.stacks.values()].filter(({ files }) =>
      files.some(({ path }) => path === file.path),
    );
    const entries = new Map(stacks.flatMap(({ files }) => files).map((entry) => [entry.path, entry]));
    const inputs = [...entries.values()].filter(
      ({ path, mode }) => mode !== '160000' && (isYaml(path) || isEnvFile(path)),
    );
    if (!variables || inputs.length > MAX_READ_FILES) return false;
    const texts = new Map<string, string>();
    for (const { path, oid } of inputs)
      texts.set(path, Buffer.from(await deps.source.blob(oid, MAX_TEXT_BYTES)).toString('latin1'));
    if (!variables.every((variable) => setsOnlyVersions(variable, texts))) return false;
    for (const { name } of stacks) names.add(name);
  }

  const scratch = new OperationContext({ ...deps, ...deps.state.openScratchCopy(), source });
  const resolve = async (name: string, revision: string) => {
    const { stack, snapshot } = await loadStackAtRevision(scratch, revision, name);
    const resolved = await scratch.forStack(stack).resolver.resolve(stack, snapshot, signal);
    return {
      project: await resolved.project(signal),
      mounts: JSON.stringify(resolved.desired.services.map(({ mounts }) => mounts)),
    };
  };
  try {
    for (const name of names) {
      const [before, after] = [await resolve(name, snapshot.revision.commit), await resolve(name, commit)];
      if (before.mounts !== after.mounts || !differInTagsAlone(before.project, after.project)) return false;
    }
  } catch (error) {
    if (error instanceof InvalidStack) return false;
    throw error;
  }
  return true;
}
