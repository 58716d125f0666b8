// Resolves ref+cluster://KEY to a fact about the whole cluster.
import { CLUSTER_KEYS } from '../core/spec/ref.ts';
import { type FactsOf, factsResolver } from './facts.ts';
import type { Resolver } from './registry.ts';

export type ClusterKey = (typeof CLUSTER_KEYS)[number];

export const cluster = (loadFacts: FactsOf<ClusterKey>): Resolver => factsResolver('cluster', CLUSTER_KEYS, loadFacts);
