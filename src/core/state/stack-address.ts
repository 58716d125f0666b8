// How an operator addresses a stack: `NAME@NODE`, `NAME@local`, or a bare `NAME`, which can match a stack on any node.
import { matchGlobs } from '../spec/glob.ts';
import { formatStackId, getNodeName, getProjectName } from './stack-id.ts';

export const STACK_ADDRESS = /^[\w-]+(?:@[\w-]+)?$/;

export interface StackAddress {
  readonly name: string;
  /** Null for a bare name. */
  readonly node: string | null;
}

export const parseStackAddress = (text: string): StackAddress => ({
  name: getProjectName(text),
  node: text.includes('@') ? getNodeName(text) : null,
});

/** Unlike the ID, this also names the node `local`, so it is never ambiguous. */
export const formatStackAddress = (id: string): string => `${getProjectName(id)}@${getNodeName(id)}`;

/** The IDs among `known` that the address matches, sorted. */
export function matchStackAddress(text: string, known: Iterable<string>): string[] {
  const { name, node } = parseStackAddress(text);
  const matches = (id: string): boolean =>
    node === null ? getProjectName(id) === name : id === formatStackId(name, node);
  return [...new Set(known)].filter(matches).sort();
}

/** A pattern without a node, such as `shop`, matches the stack on every node. */
export function matchesStack(patterns: readonly string[], id: string): boolean {
  const withNodes = patterns.map((pattern) => (pattern.includes('@') ? pattern : `${pattern}@*`));
  return matchGlobs(withNodes, formatStackAddress(id));
}
