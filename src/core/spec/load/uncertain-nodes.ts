// A declaration whose node is unreadable or misspelled may be a stack that runs on any node. Each deployed stack that it could
// be is reported as broken, so that it is never pruned.
import { LOCAL_NODE } from '../../state/placement.ts';
import { getNodeName, getProjectName } from '../../state/stack-id.ts';
import type { DeployedStack } from '../loaded.ts';
import type { LoadContext } from './context.ts';
import type { Declaration } from './declaration.ts';

export function claimDeployedStacks(ctx: LoadContext, declarations: readonly Declaration[]): readonly Declaration[] {
  if (declarations.every(({ nodeStatus }) => nodeStatus === 'certain')) return declarations;
  const certain = new Set(declarations.flatMap(({ name, nodeStatus }) => (nodeStatus === 'certain' ? [name] : [])));
  const taken = new Set(declarations.map(({ name }) => name));
  return declarations.flatMap((declaration) => {
    const { name, nodeStatus } = declaration;
    if (nodeStatus === 'certain') return [declaration];
    const claimed = (ctx.input.deployed ?? [])
      .filter((stack) => !taken.has(stack.name) && couldBe(declaration, stack))
      .map((stack) => ({
        ...declaration,
        name: stack.name,
        node: getNodeName(stack.name),
        nodeStatus: 'guessed' as const,
      }));
    for (const stack of claimed) taken.add(stack.name);
    const isWrongGuess = nodeStatus === 'guessed' && claimed.length > 0 && (certain.has(name) || !ctx.isDeployed(name));
    return isWrongGuess ? claimed : [declaration, ...claimed];
  });
}

function couldBe({ projectName, project, node }: Declaration, stack: DeployedStack): boolean {
  if (getProjectName(stack.name) === projectName) return true;
  // A stack in the same directory may match under another name, because another node's variables may have named the
  // project differently. A stack from an archive, such as a clone, only shares the directory.
  const isElsewhere = node !== LOCAL_NODE || getNodeName(stack.name) !== LOCAL_NODE;
  return isElsewhere && !stack.isFromArchive && stack.directory === project?.layout.directory;
}
