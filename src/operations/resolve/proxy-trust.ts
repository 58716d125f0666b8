// The bundled Keycloak trusts a proxy's headers only with a `hostname`. One that already runs without `hostname` and
// trusts them would lose its public address, so it keeps the last template that did, also when it is recreated.
import { listProjectContainers } from '../../core/diff/containers.ts';
import { indexObserved } from '../../core/diff/observed-index.ts';
import { ignoreFault } from '../../core/fault.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { listServices } from '../../core/swarm/service-report.ts';
import { findInInventory, isInInventory, listInventory, type StoredState } from '../../state/inventory.ts';
import type { Dependencies } from '../dependencies.ts';

/** The name of the app and of its service. */
const KEYCLOAK = 'keycloak';
const DATABASE_PLUG = 'database';
const TEMPLATE = `${KEYCLOAK}/compose.yaml`;
const TRUSTING_TEMPLATE = `${KEYCLOAK}/former/2/compose.yaml`;
const [HOSTNAME, PROXY_HEADERS] = ['KC_HOSTNAME', 'KC_PROXY_HEADERS'];

const isBundledKeycloak = ({ layout }: LoadedStack): boolean =>
  layout.kind === 'app' && layout.app.origin === 'bundled' && layout.app.name === KEYCLOAK;

/** Returns null for a server with a host name, whose variables are the same under both templates. */
const judgeVariables = (names: readonly string[]): boolean | null =>
  names.includes(HOSTNAME) ? null : names.includes(PROXY_HEADERS);

/** A stack that is new on its node is judged by its copy on another node. */
function hasProxyTrust(deps: StoredState, stack: string): boolean {
  const deployed =
    findInInventory(deps, stack) ??
    listInventory(deps).find((other) => getProjectName(other.stack) === getProjectName(stack));
  const fields = deployed?.desired.services.find(({ name }) => name === KEYCLOAK)?.fields;
  const shown = fields && judgeVariables(Object.keys(fields).map((path) => path.replace(/^environment\./, '')));
  return shown ?? deps.state.stack.proxyTrust.get(stack) !== null;
}

/** Call this before the record of a deploy is dropped or replaced, because only that record shows the trust. */
export function rememberProxyTrust(deps: StoredState, stack: string): void {
  const { proxyTrust } = deps.state.stack;
  const isTrusting = hasProxyTrust(deps, stack);
  if (isTrusting === (proxyTrust.get(stack) !== null)) return;
  if (isTrusting) proxyTrust.put(stack, true);
  else proxyTrust.delete(stack);
}

/** All of Keycloak's data is in its provider, so a stack that was renamed or declared again is still the same server. */
function continuesTrustingServer(deps: StoredState, { name, integrate }: LoadedStack): boolean {
  const provider = integrate[DATABASE_PLUG];
  if (provider === undefined || isInInventory(deps, name)) return false;
  if (deps.state.stack.proxyTrustOfData.get(provider)) return true;
  // The first commit that this release reads may be the rename.
  const network = `${getProjectName(provider)}_default`;
  return listInventory(deps).some(
    ({ stack, desired }) => desired.networks.some((used) => used.name === network) && hasProxyTrust(deps, stack),
  );
}

export const trustsAnyHost = (deps: StoredState, stack: LoadedStack): boolean =>
  isBundledKeycloak(stack) &&
  !stack.vars['hostname'] &&
  (hasProxyTrust(deps, stack.name) || continuesTrustingServer(deps, stack));

/**
 * Returns the stack with the template that it keeps. With `mayObserve`, the result is remembered, and a controller that
 * has lost its state asks the engine.
 */
export async function keepProxyTrust(
  deps: Dependencies,
  stack: LoadedStack,
  mayObserve: boolean,
): Promise<LoadedStack> {
  const text = deps.settings.bundled[TRUSTING_TEMPLATE];
  if (stack.layout.kind !== 'app' || !isBundledKeycloak(stack) || text === undefined) return stack;
  if (mayObserve) {
    // An engine that does not answer cannot be deployed to either, and is asked again by the next resolve.
    if (!isInInventory(deps, stack.name) && (await runsWithProxyTrust(deps, stack).catch(ignoreFault)))
      deps.state.stack.proxyTrust.put(stack.name, true);
    rememberProxyTrust(deps, stack.name);
    const provider = stack.integrate[DATABASE_PLUG];
    const { proxyTrustOfData } = deps.state.stack;
    if (provider !== undefined && !proxyTrustOfData.get(provider) && hasProxyTrust(deps, stack.name))
      proxyTrustOfData.put(provider, true);
  }
  if (!trustsAnyHost(deps, stack)) return stack;
  const { app } = stack.layout;
  return { ...stack, layout: { kind: 'app', app: { ...app, template: { ...app.template, text } } } };
}

async function runsWithProxyTrust({ engine, swarm }: Dependencies, stack: LoadedStack): Promise<boolean> {
  const project = getProjectName(stack.name);
  if (stack.runtime === 'swarm')
    return listServices(await swarm.observe(), project).some(({ Spec }) =>
      judgeVariables((Spec.TaskTemplate.ContainerSpec.Env ?? []).map((line) => line.replace(/=.*/s, ''))),
    );
  const index = indexObserved(await engine.observe({ inspect: 'known', onlyProjects: [project] }));
  const running = listProjectContainers(index, project).find(({ service }) => service === KEYCLOAK);
  if (!running) return false;
  const { container } = await engine.readSettings(running.id);
  return judgeVariables(Object.keys(container.environment ?? {})) === true;
}

/** Lists the files of the stack's bundled app by their path below `apps/`, with the template that the stack keeps. */
export function listBundledFiles(deps: Dependencies, stack: LoadedStack, app: string): readonly [string, string][] {
  const { bundled } = deps.settings;
  const kept = trustsAnyHost(deps, stack) ? bundled[TRUSTING_TEMPLATE] : undefined;
  const files = kept === undefined ? bundled : { ...bundled, [TEMPLATE]: kept };
  return Object.entries(files).filter(([path]) => isStrictlyWithin(path, app));
}
