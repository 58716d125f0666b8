// Resolves ref+node://KEY to a fact about the node that the stack is deployed on.
import { NODE_KEYS } from '../core/spec/ref.ts';
import { createFactsResolver, type FactsLoader } from './facts.ts';
import type { RefResolver } from './registry.ts';

export type NodeKey = (typeof NODE_KEYS)[number];

export const createNodeResolver = (loadFacts: FactsLoader<NodeKey>): RefResolver =>
  createFactsResolver('node', NODE_KEYS, loadFacts);
