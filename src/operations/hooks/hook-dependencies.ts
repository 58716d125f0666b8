// Wires a hook run to its stack's engine, secrets, journal and runtime refs.

import { Fault } from '../../core/fault.ts';
import type { HookRun, HookState } from '../../core/hook/run-state.ts';
import { isConfined } from '../../core/host-access/policy.ts';
import type { SecretRef } from '../../core/render/app/template-context.ts';
import { findTokens, replaceTokens } from '../../core/render/secrets/token.ts';
import type { Desired, Model } from '../../core/state/desired.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { formatStackId, getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import { findService, listLiveTasks } from '../../core/swarm/stack-objects.ts';
import type { HookDeps } from '../../hooks/run.ts';
import { type ClusterKey, createClusterResolver } from '../../refs/cluster.ts';
import { createDnsResolver } from '../../refs/dns.ts';
import type { Facts } from '../../refs/facts.ts';
import { createNodeResolver } from '../../refs/node.ts';
import { createRefs } from '../../refs/registry.ts';
import { createStackResolver as stackRefs } from '../../refs/stack.ts';
import { findInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { loadPinnedModel } from '../images/pin-model.ts';
import { getNodeFacts } from '../nodes/node-facts.ts';
import { listNodesInUse } from '../nodes/nodes-in-use.ts';
import { recordPastSecrets } from '../resolve/past-secrets.ts';
import type { Resolved } from '../resolve/resolved.ts';
import { openSecrets, wasInVault } from '../resolve/secrets.ts';
import { readDrain } from '../runtime/compose/stop-service.ts';
import { getStacksDir, getTreeDir } from '../stack-paths.ts';
import { prepareJobProject } from './job-project.ts';
import { createHookResolver } from './kept-outputs.ts';
import { type HookSubject, loadModelAtRevision } from './load-revision.ts';
import { createRuntimePorts } from './runtime-ports.ts';
import { isOneShot } from './validate-references.ts';

/**
 * Builds the dependencies for a hook run whose commit can no longer be read or resolved, so that its replica counts can
 * still be restored. They can count, stop and start containers, but they create nothing from that commit and start no
 * jobs.
 */
export function createRestoreOnlyDeps(
  parent: OperationContext,
  { run, captured }: Pick<HookState, 'captured'> & { readonly run: Pick<HookRun, 'stack' | 'project'> },
  note: HookDeps['note'],
): HookDeps {
  const ctx = parent.forStack(run.stack);
  const { clock, state, redact } = ctx.deps;
  const deployed = findInInventory(ctx.deps, run.stack);
  const desired = deployed?.desired ?? {
    stack: run.stack,
    project: run.project,
    projectDir: getTreeDir(ctx.deps.settings.stateDir, run.stack),
    revision: '',
    inputDigest: '',
    digest: '',
    digestUnscaled: '',
    composeVersion: '',
    recipe: 0,
    services: [],
    networks: [],
    volumes: [],
    owners: [],
  };
  const model = async (signal: AbortSignal): Promise<Model> => {
    if (!deployed)
      throw new Fault(
        'HOOK_FAILED',
        `cannot create a container for stack ${run.stack}: its deployed definition is unknown`,
      );
    return loadModelAtRevision(ctx, deployed.revision, run.stack, signal);
  };
  return {
    clock,
    redact,
    journal: state.hookJournal,
    ports: createRuntimePorts(
      ctx,
      deployed?.runtime,
      () => Promise.reject(new Error('HTTP requests are unavailable while restoring replica counts')),
      {
        home: getStacksDir(ctx.deps.settings.stateDir),
        desired,
        model,
        jobs: { desired, model },
        extraServices: Object.keys(captured),
        resolveSecrets: () => Promise.reject(new Error('secrets are unavailable while restoring replica counts')),
      },
      { note },
    ),
    refs: { resolve: async (text) => text },
    ...(note ? { note } : {}),
  };
}

/** A bare name means the stack on the same node, or else the only stack of that name. */
function findReferencedStack(name: string, node: string, stacks: readonly string[]): string | null {
  const id = formatStackId(getProjectName(name), name.includes('@') ? getNodeName(name) : node);
  if (stacks.includes(id)) return id;
  const [only, ...others] = new Set(stacks.filter((stack) => getProjectName(stack) === name));
  return only !== undefined && others.length === 0 ? only : null;
}

/** Returns the archive's ID. With `allowsMissing`, data that no longer exists does not fail the backup. */
export type TakeBackup = (allowsMissing?: boolean) => Promise<string | undefined>;

/** Takes an update's backup with `take`, and does all else that its `backup` action must. That times out at `untilMs`. */
export type AroundBackup = (take: TakeBackup, signal: AbortSignal, untilMs: number) => Promise<void>;

export function createHookDeps(
  parent: OperationContext,
  subject: HookSubject,
  secrets: readonly SecretRef[],
  note: ((line: string) => void) | undefined,
  aroundBackup?: AroundBackup,
): HookDeps {
  const ctx = parent.forStack(subject.stack);
  const { deps } = ctx;
  const { clock, store, state, engine: runtime, net, settings, redact } = deps;
  const { stack, snapshot, resolved } = subject;
  const applied = store.applied(stack.name);
  // The deployed revision is resolved again only if one of its containers must be created.
  const running: Pick<Resolved, 'desired'> & { model(signal: AbortSignal): Promise<Model> } =
    subject.runningRevision === 'deployed' && applied
      ? { desired: applied.desired, model: (signal) => loadModelAtRevision(ctx, applied.revision, stack.name, signal) }
      : resolved;
  const findStack = (name: string): string | null =>
    findReferencedStack(name, stack.node, [
      ...snapshot.fleet.stacks.keys(),
      ...store.allApplied().map((record) => record.stack),
    ]);
  return {
    clock,
    redact,
    journal: state.hookJournal,
    ports: createRuntimePorts(
      ctx,
      stack.runtime,
      async (call, signal) => {
        if (leavesIsolation(deps, resolved.desired, URL.parse(call.url)))
          throw new Fault('HOOK_FAILED', `${stack.name} is an isolated copy, and may call only its own ports`);
        await assertReachesNode(deps, resolved.desired, call.url);
        return net.http(call, signal);
      },
      {
        home: getStacksDir(settings.stateDir),
        desired: running.desired,
        model: (signal) => loadPinnedModel(ctx, running, signal),
        readDrain: (service) => readDrain(subject, service),
        isOneShot: (service) => isOneShot(service, running.desired, applied),
        ...(ctx.createArchive
          ? {
              async backup(_: string, signal: AbortSignal, untilMs: number) {
                const reason = aroundBackup ? 'update' : 'hook';
                const take: TakeBackup = (allowsMissing = false) =>
                  ctx.createArchive!(stack.name, signal, untilMs, undefined, { reason, allowsMissing });
                await (aroundBackup ? aroundBackup(take, signal, untilMs) : take());
              },
            }
          : {}),
        jobs: { desired: resolved.desired, model: (signal) => loadPinnedModel(ctx, resolved, signal) },
        prepareJob: (service, signal) => prepareJobProject(ctx, subject, service, signal),
        async resolveSecrets(values) {
          const wanted = new Set(Object.values(values).flatMap((value) => findTokens(value)));
          if (wanted.size === 0) return values;
          const needed = secrets.filter(({ ref }) => wanted.has(ref));
          // A secret that the vault has lost must not be generated again.
          const mintable = needed.map((secret) =>
            wasInVault(deps, stack.name, secret) ? { ...secret, policy: null } : secret,
          );
          const secretValues = (await openSecrets(deps, snapshot.listing, mintable, { mint: true })).values;
          const bySource = new Map(secretValues.entries().map(([ref, value]) => [`secret ${ref}`, new Set([value])]));
          await recordPastSecrets(deps, stack.name, bySource);
          const getSecret = (ref: string): string => {
            const value = secretValues.get(ref);
            if (value === undefined) throw new Fault('VAULT_SECRET_MISSING', `cannot read secret ${ref}`);
            return value;
          };
          return Object.fromEntries(
            Object.entries(values).map(([name, value]) => [name, replaceTokens(value, getSecret)]),
          );
        },
      },
      { note, timeoutMs: stack.timeoutMs },
    ),
    refs: createRefs({
      hook: createHookResolver(deps, snapshot.revision.commit),
      node: createNodeResolver(async () => {
        const facts = getNodeFacts(ctx.deps, stack.node);
        return facts.hostname ? facts : { ...facts, hostname: (await runtime.info()).name };
      }),
      cluster: createClusterResolver(async () =>
        stack.runtime === 'swarm'
          ? readClusterFacts(await deps.swarm.observe())
          : {
              'node-count': new Set([...listNodesInUse(ctx), stack.node]).size,
              'leader-ip': settings.nodes['local']?.ip ?? '',
            },
      ),
      dns: createDnsResolver((name, kind) => net.lookup(name, kind)),
      stack: stackRefs({
        exists: (name) => findStack(name) !== null,
        revision: (name) => store.applied(findStack(name) ?? name)?.revision ?? null,
        async containerId(name, service) {
          const id = findStack(name) ?? name;
          const project = store.applied(id)?.project ?? getProjectName(id);
          if ((snapshot.fleet.stacks.get(id) ?? store.applied(id))?.runtime === 'swarm')
            return findTaskContainer(await ctx.forStack(id).deps.swarm.observe(), project, service);
          const { containers } = (await ctx.forStack(id).observer.observe('known')).observed;
          const running = containers.find(
            (container) =>
              container.project === project &&
              container.service === service &&
              container.state === 'running' &&
              !container.oneOff,
          );
          return running?.id ?? null;
        },
      }),
    }),
    ...(note ? { note } : {}),
  };
}

const LOOPBACK = /^(?:localhost\.?|127(?:\.\d+){3}|0\.0\.0\.0|\[::1?\])$/;

/**
 * Whether the stack is an isolated copy that must not call this address. A copy has the hooks of its original, so only a
 * port that the copy alone publishes is sure to lead to the copy.
 */
export function leavesIsolation({ source, store }: Dependencies, desired: Desired, url: URL | null): boolean {
  const isolation = source.variant(desired.revision)?.isolation;
  if (!isolation) return false;
  const publishes = ({ services }: Desired): boolean =>
    services.some(({ ports }) => ports.some(({ published }) => String(published) === url?.port));
  const original = store.applied(isolation.original)?.desired;
  return !publishes(desired) || (original !== undefined && publishes(original));
}

/**
 * Refuses a hook's HTTP request to a loopback address that would miss the stack's node, or that a confined stack may
 * not reach. The controller sends the request, so it arrives at whatever has that port on the controller's host.
 */
export async function assertReachesNode(
  deps: Dependencies,
  { stack, services }: Desired,
  address: string,
): Promise<void> {
  const node = getNodeName(stack);
  const url = URL.parse(address);
  if (!url || !LOOPBACK.test(url.hostname)) return;
  const port = Number(url.port || (url.protocol === 'https:' ? 443 : 80));
  const isOwnPort = services.some(({ ports }) => ports.some(({ published }) => published === port));
  if (!isOwnPort && isConfined(deps.settings.hostAccess, stack))
    throw new Fault('HOST_ACCESS_REFUSED', `${url.host} is on the controller's host, and is no port of ${stack}`);
  if (isOwnPort && node !== LOCAL_NODE && !(await deps.sharesFileSystem()))
    throw new Fault(
      'HOOK_FAILED',
      `${url.host} is on the controller's host, but the stack publishes port ${port} on node ${node}; use the node's address, or an \`exec\` action`,
    );
}

/** Reads the values of `ref+cluster://` and `ref+stack://` from a live Swarm. */
function readClusterFacts({ nodes }: ObservedSwarm): Facts<ClusterKey> {
  const leader = nodes.find(({ ManagerStatus }) => ManagerStatus?.Leader);
  // A leader may report 0.0.0.0 as its node address, but its manager address is the advertised one.
  const advertised = leader?.ManagerStatus?.Addr?.replace(/:\d+$/, '').replace(/^\[|\]$/g, '');
  return {
    'node-count': nodes.filter(({ Status }) => Status.State === 'ready').length,
    'leader-ip': advertised ?? leader?.Status.Addr ?? null,
  };
}

/** Returns the container of the service's first running task, or null if none is running. */
function findTaskContainer(swarm: ObservedSwarm, project: string, key: string): string | null {
  const service = findService(swarm, project, key);
  const [first] = (service ? listLiveTasks(swarm, service) : [])
    .filter(({ Status }) => Status.State === 'running')
    .sort((left, right) => (left.Slot ?? 0) - (right.Slot ?? 0));
  return first?.Status.ContainerStatus?.ContainerID ?? null;
}
