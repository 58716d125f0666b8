// Tells an update that fails only because a rehearsal's copy is cut off from one that names a host which does not exist.
import { Fault, getErrorMessage } from '../../core/fault.ts';
import { findComplaint } from '../../core/status/missed-hosts.ts';
import type { OperationContext } from '../context.ts';
import { listHostNames, loadSettingNames, type Version } from '../links/host-names.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

const MAX_LOOKUPS = 20;
const ADDRESS = /^\d{1,3}(?:\.\d{1,3}){3}$/;
const DOMAIN = /^(?:[a-z\d-]{1,63}\.){1,8}[a-z]{2,63}$/i;
const NO_OTHER_HOST = /^(?:localhost$|(?:127|0)\.[\d.]+$|\d+$)/;
const OF_RUNNING_SERVICE: readonly Fault['code'][] = ['ANSWER_FAILED', 'SERVICE_UNHEALTHY', 'SETTLE_TIMEOUT'];

export interface TriedUpdate {
  readonly planned: EvaluatedStack;
  readonly deployed: Version;
  /** The names of the temporary stacks. */
  readonly copies: readonly string[];
}

/**
 * Lists the hosts that the failure is about, if the live stack would find all of them and the copy cannot. Only names
 * from the settings are looked up, because a name from the log could carry the copy's data to a DNS server. Throws
 * DNS_FAILED if no server responds.
 */
export async function findMissedHosts(
  ctx: OperationContext,
  { planned, deployed, copies }: TriedUpdate,
  fault: Fault,
): Promise<readonly string[]> {
  const [before, after] = [await loadSettingNames(ctx, deployed), await loadSettingNames(ctx, planned)];
  const inCopy = [
    planned.resolved.desired,
    ...copies.flatMap((copy) => ctx.deps.store.applied(copy)?.desired ?? []),
  ].flatMap((desired) => desired.services.flatMap((service) => listHostNames(desired, service)));
  const isOutside = (name: string): boolean => !inCopy.includes(name) && !NO_OTHER_HOST.test(name);
  const isNew = (name: string): boolean => after.words.has(name) && !before.words.has(name) && isOutside(name);
  const newUrlHosts = [...after.urlHosts].filter(isNew);

  const { output = [], log = output, healthCheck, service } = fault.data;
  const isRunning = OF_RUNNING_SERVICE.includes(fault.code);
  const complaint =
    findComplaint([log].flat().map(String), isRunning) ?? findComplaint(String(healthCheck ?? '').split('\n'), false);
  if (!complaint) return [];

  const nearby = await listNearbyHosts(ctx, planned, service);
  // A service that still runs may complain about its other hosts in every version.
  const words = complaint.words.filter(isRunning ? isNew : isOutside);
  let named = words.filter((word) => after.hosts.has(word) || (isNew(word) && (nearby.has(word) || isRemote(word))));
  const namesSetting = complaint.words.some(
    (word) => isNew(word) || (after.hosts.has(word) && !NO_OTHER_HOST.test(word)),
  );
  if (complaint.isFromSystem && !namesSetting) {
    // Many libraries leave the name out of their error.
    named = [...after.hosts].filter(isNew);
    // A name that comes with a published image is no typing error of the fleet.
    if (named.length === 0 && !isRunning && hasNewImage(planned, service))
      return complaint.domains.filter((domain) => !after.words.has(domain)).slice(-1);
  }
  // A program stops at the first host that it misses, so the update's other new hosts must exist too.
  const required = [...new Set([...named, ...newUrlHosts])];
  if (named.length === 0 || required.length > MAX_LOOKUPS) return [];
  const remote = required.filter((name) => !nearby.has(name));
  if (!remote.every((name) => isRemote(name) && after.publicWords.has(name))) return [];
  const found = await Promise.all(remote.map((name) => existsOutside(ctx, name)));
  return found.every(Boolean) ? [...new Set(named)] : [];
}

const isRemote = (name: string): boolean => ADDRESS.test(name) || DOMAIN.test(name);

function hasNewImage({ applied, resolved, images }: EvaluatedStack, service: unknown): boolean {
  const [before, after] = [applied?.desired, resolved.desired].map((desired) =>
    desired?.services.find(({ name }) => name === service),
  );
  return after?.build === null && (after.image !== before?.image || Object.hasOwn(images.updates, after.name));
}

/** An address cannot be checked without connecting to it, so it is taken as written. */
async function existsOutside({ deps: { net } }: OperationContext, name: string): Promise<boolean> {
  if (ADDRESS.test(name)) return true;
  try {
    return (await net.lookup(name, 'a')).length > 0 || (await net.lookup(name, 'aaaa')).length > 0;
  } catch (error) {
    throw new Fault('DNS_FAILED', getErrorMessage(error), { cause: error });
  }
}

/**
 * Lists the names that the live service, or else the whole stack, finds without a DNS server: its `extra_hosts`, and
 * other projects' containers on its networks.
 */
async function listNearbyHosts(
  ctx: OperationContext,
  { resolved }: EvaluatedStack,
  service: unknown,
): Promise<ReadonlySet<string>> {
  const { desired } = resolved;
  const failed = desired.services.filter(({ name, networks }) => name === service && networks.length > 0);
  const clients = failed.length > 0 ? failed : desired.services;
  const networks = clients.flatMap((one) => one.networks.map(({ name }) => name));
  const { services } = await resolved.project();
  const extraHosts = clients.flatMap(({ name }) => services[name]?.extra_hosts ?? []);
  const isNear = (other: { readonly networks: readonly { readonly name: string }[] }): boolean =>
    other.networks.some(({ name }) => networks.includes(name));
  const { containers } = (await ctx.observer.observe('all')).observed;
  const ofContainers = containers
    .filter((container) => container.project !== desired.project && container.state === 'running' && isNear(container))
    .flatMap(({ name, service, detail }) => [name, service, ...networks.flatMap((one) => detail?.aliases[one] ?? [])]);
  // The tasks of a Swarm service may all run on other nodes.
  const ofServices = ctx.deps.store
    .allApplied()
    .filter((other) => other.desired.swarm && other.project !== desired.project)
    .flatMap((other) => other.desired.services.filter(isNear).flatMap((one) => listHostNames(other.desired, one)));
  return new Set([...ofContainers, ...ofServices, ...extraHosts.map((entry) => entry.replace(/[=:].*/, ''))]);
}
