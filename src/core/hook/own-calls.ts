// Finds the HTTP actions that call their own stack, from the addresses under which the stack is reached.
import { listProxyAddresses } from '../ask/settings.ts';
import type { ComposeProject } from '../compose/project.ts';
import type { Desired, PublishedPort } from '../state/desired.ts';
import { LOCAL_NODE } from '../state/placement.ts';
import { getNodeName } from '../state/stack-id.ts';
import { findProgram, type HookAction } from './action.ts';

const LOOPBACK = /^(?:127(?:\.\d+){3}|0\.0\.0\.0|::1|(?:.+\.)?localhost)$/;
const EVERY_ADDRESS = ['', '0.0.0.0', '::'];

export function readUrl(action: HookAction): URL | null {
  const program = findProgram(action);
  return program?.context === 'http' ? URL.parse(program.call.url) : null;
}

/**
 * `nodeHosts` are the names and addresses of the stack's node. Returns null for another kind of action, and for an
 * address that may belong to something else.
 */
export function findCalledService(
  action: HookAction,
  desired: Desired,
  model: ComposeProject,
  nodeHosts: readonly string[],
): string | null {
  const url = readUrl(action);
  if (url === null) return null;
  const host = url.hostname.replace(/^\[|\]$/g, '');
  const port = Number(url.port || (url.protocol === 'https:' ? 443 : 80));
  // The controller sends the request, so a loopback address never leads to another node.
  const isHere = LOOPBACK.test(host) && getNodeName(desired.stack) === LOCAL_NODE;
  const isCalled = ({ hostIp, published, protocol }: PublishedPort): boolean => {
    if (protocol !== 'tcp' || published !== port) return false;
    if (!LOOPBACK.test(host)) return hostIp === host || (nodeHosts.includes(host) && EVERY_ADDRESS.includes(hostIp));
    const isByName = host.endsWith('localhost') && LOOPBACK.test(hostIp);
    return isHere && (isByName || hostIp === host || EVERY_ADDRESS.includes(hostIp));
  };
  const called = desired.services.find(({ name, ports }) => {
    const service = model.services[name];
    const isProxied = url.port === '' && service !== undefined && listProxyAddresses(service).includes(host);
    return isProxied || host === name || host === service?.container_name || ports.some(isCalled);
  });
  return called?.name ?? null;
}
