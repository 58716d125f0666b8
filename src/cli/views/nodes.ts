// Formats the list of nodes, and the consequences of accepting an engine.
import type { EngineAcceptance } from '../../app/nodes/accept.ts';
import type { NodeStatus } from '../../app/nodes/list.ts';
import { oneLine } from '../../core/escape-text.ts';
import { formatTable } from './table.ts';

const SHORT_ID_LENGTH = 13;

export function formatNodes(nodes: readonly NodeStatus[], width: number): string {
  const rows = nodes.map(({ name, state, engine, recordedEngineId, stacks, address }) => [
    name,
    state,
    String(stacks.length),
    engine?.version || '-',
    (engine?.id ?? recordedEngineId)?.slice(0, SHORT_ID_LENGTH) || '-',
    address,
  ]);
  return formatTable(['NODE', 'STATE', 'STACKS', 'VERSION', 'ENGINE ID', 'ADDRESS'], rows, width);
}

export function formatAcceptance(acceptance: EngineAcceptance): string {
  const { node, address, engine, previousEngineId, missingStacks, presentStacks, distinctFrom } = acceptance;
  const isReplacement = previousEngineId !== engine.id && missingStacks.length + presentStacks.length > 0;
  const listIfAny = (names: readonly string[], text: string): string[] =>
    names.length === 0 ? [] : [`${text}: ${names.join(', ')}`];
  return [
    `Node ${node} at ${address} is now the engine ${engine.id} on ${engine.hostname}.`,
    ...(acceptance.previousClusterId === undefined
      ? []
      : [
          `It manages the Swarm ${engine.clusterId} instead of ${acceptance.previousClusterId}, whose services are no longer managed.`,
        ]),
    ...listIfAny(
      missingStacks,
      'These stacks will be deployed there, but one whose data is missing is held, unless its `onDataLeft` is `warn` or `allow`',
    ),
    ...listIfAny(presentStacks, 'These stacks will take over the containers and volumes that are already there'),
    ...(isReplacement
      ? ['No data is copied. Containers on the previous engine keep running, and are no longer managed.']
      : []),
    ...listIfAny(
      distinctFrom,
      "Two names for one engine overwrite each other's stacks. Accept only if this is a different machine from",
    ),
  ]
    .map(oneLine)
    .join('\n');
}
