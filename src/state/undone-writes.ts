// Tracks the data that a stack has written during a restore which then failed. The rollback sets that data aside. It
// exists nowhere else, so it is named and kept until someone acknowledges it.
import { getNodeName } from '../core/state/stack-id.ts';
import { formatAcknowledge, type LeftBehind } from '../core/storage/record.ts';
import { putRetainedData } from './data-generations.ts';
import type { RetainedData } from './records/volume.ts';
import type { State } from './state.ts';

export const awaitsAcknowledgement = ({ isUndone, isReleased }: RetainedData): boolean => !!isUndone && !isReleased;

export const listUndoneWrites = (state: State, stack?: string): readonly RetainedData[] =>
  state.volume.retained.list().filter((data) => awaitsAcknowledgement(data) && (stack ?? data.stack) === data.stack);

/** Lets the data expire like the data that a restore has replaced. */
export const releaseUndoneWrites = (state: State, data: RetainedData): void =>
  putRetainedData(state, { ...data, isReleased: true });

export const getHolderNode = ({ node, stack }: RetainedData): string => node ?? getNodeName(stack);

export const describeUndoneWrites = ({ kind, name, node, stack, restore }: RetainedData): string =>
  `${kind} ${name}${node ? ` on node ${node}` : ''} has what ${stack} wrote during the failed restore ${restore}`;

export const formatUndoneCure = (stack: string): string =>
  `copy what you need, and then delete that data, or let it expire with \`${formatAcknowledge(stack)}\``;

export function toUndoneNotice(data: RetainedData): LeftBehind {
  const { kind, name, sinceMs } = data;
  const node = getHolderNode(data);
  return {
    kind: 'undone',
    service: '',
    target: '',
    location: kind === 'volume' ? { kind, node, name } : { kind: 'path', node, path: name },
    replacement: null,
    except: [],
    message: `${describeUndoneWrites(data)}; once acknowledged, it is deleted when it is seven days old`,
    isUnplanned: false,
    revision: '',
    sinceMs,
  };
}

/** Returns the remarks for a refusal for lack of space on the node, or none if it has no such data. */
export function describeUndoneSpace(state: State, node: string): readonly string[] {
  const onNode = listUndoneWrites(state).filter((data) => getHolderNode(data) === node);
  return onNode.length > 0
    ? [...onNode.map(describeUndoneWrites), 'copy what you need, and delete that data to make room']
    : [];
}
