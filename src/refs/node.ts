// Resolves ref+node://KEY to a fact about the node that the stack is deployed on.
import { NODE_KEYS } from '../core/spec/ref.ts';
import { type FactsOf, factsResolver } from './facts.ts';
import type { Resolver } from './registry.ts';

export type NodeKey = (typeof NODE_KEYS)[number];

export const node = (loadFacts: FactsOf<NodeKey>): Resolver => factsResolver('node', NODE_KEYS, loadFacts);
