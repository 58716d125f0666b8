// Chooses the route to a node's engine from the flags, windlass.yaml and the environment.
import { type Route, resolveRoute } from '../adapters/docker/api/route.ts';
import { run } from '../adapters/process/run.ts';
import { LOCAL_NODE } from '../core/state/placement.ts';
import type { DependencyOptions, NodeOptions } from './options.ts';

/** DOCKER_HOST and its TLS variables describe `local` only. */
export function resolveRemoteRoute(node: string, settings: NodeOptions): Route {
  const { HOME, DOCKER_CONFIG } = process.env;
  return resolveRoute(node, settings, { HOME, DOCKER_CONFIG }, run);
}

/** --host replaces the configured address of `local`, and with it the settings that do not fit the new one. */
export function resolveNodeRoute(
  node: string,
  { host, tlsDirectory, engines }: Pick<DependencyOptions, 'host' | 'tlsDirectory' | 'engines'>,
): Route {
  const configured = engines?.[node] ?? {};
  if (node !== LOCAL_NODE) return resolveRemoteRoute(node, configured);
  if (host === undefined) return resolveRoute(node, configured, process.env, run);
  const settings = host.startsWith('ssh://')
    ? { ...configured, host }
    : { host, ...(tlsDirectory ? { tlsDirectory } : {}) };
  return resolveRoute(node, settings, process.env, run);
}
