// Resolves ref+cluster://KEY to a fact about the whole cluster.
import { CLUSTER_KEYS } from '../core/spec/ref.ts';
import { createFactsResolver, type FactsLoader } from './facts.ts';
import type { RefResolver } from './registry.ts';

export type ClusterKey = (typeof CLUSTER_KEYS)[number];

export const createClusterResolver = (loadFacts: FactsLoader<ClusterKey>): RefResolver =>
  createFactsResolver('cluster', CLUSTER_KEYS, loadFacts);
