// Wires a hook run to its stack's engine, secrets, journal and runtime refs.
import { Fault } from '../../core/fault.ts';
import type { HookState } from '../../core/hook/run-state.ts';
import type { SecretRef } from '../../core/render/context.ts';
import { findTokens, replaceTokens } from '../../core/render/token.ts';
import type { Model } from '../../core/state/desired.ts';
import { storeJournal } from '../../hooks/journal.ts';
import { hookPortsOn } from '../../hooks/on-runtime.ts';
import type { HookDeps } from '../../hooks/run.ts';
import { cluster } from '../../refs/cluster.ts';
import { dns } from '../../refs/dns.ts';
import { hook } from '../../refs/hook.ts';
import { node } from '../../refs/node.ts';
import { createRefs } from '../../refs/registry.ts';
import { stack as stackRefs } from '../../refs/stack.ts';
import { isOneShot } from '../hook-check.ts';
import { type HookSubject, modelAt } from '../hook-subject.ts';
import { everDeployed } from '../inventory.ts';
import { homeOf, treeDirOf } from '../resolve/paths.ts';
import type { Resolved } from '../resolve.ts';
import { openSecrets } from '../secrets.ts';
import type { Workbench } from '../workbench.ts';

/**
 * Builds the dependencies for a run whose commit can no longer be read or resolved. They can count, stop and start
 * containers, but they create nothing from that commit and start no jobs.
 */
export function createRestoreOnlyDeps(ctx: Workbench, { run, captured }: HookState, note: HookDeps['note']): HookDeps {
  const { clock, store, runtime, oneShots, redact } = ctx.house;
  const deployed = everDeployed(store).find((applied) => applied.stack === run.stack);
  const desired = deployed?.desired ?? {
    stack: run.stack,
    project: run.project,
    projectDir: treeDirOf(ctx.house.settings.stateDir, run.stack),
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
    return modelAt(ctx, deployed.revision, run.stack, signal);
  };
  return {
    clock,
    redact,
    journal: storeJournal(store),
    ports: hookPortsOn(
      {
        runtime,
        oneShots,
        http: () => Promise.reject(new Error('HTTP requests are unavailable while restoring replica counts')),
      },
      {
        home: homeOf(ctx.house.settings.stateDir),
        desired,
        model,
        jobs: { desired, model },
        others: Object.keys(captured),
        open: () => Promise.reject(new Error('secrets are unavailable while restoring replica counts')),
      },
    ),
    refs: { resolve: async (text) => text },
    ...(note ? { note } : {}),
  };
}

export function createHookDeps(
  ctx: Workbench,
  subject: HookSubject,
  secrets: readonly SecretRef[],
  note: ((line: string) => void) | undefined,
): HookDeps {
  const { house: deps, look: observer } = ctx;
  const { clock, store, runtime, oneShots, net, settings, redact } = deps;
  const { stack, at: snapshot, resolved } = subject;
  const applied = store.applied(stack.name);
  // The deployed revision is resolved again only if one of its containers must be created.
  const running: Pick<Resolved, 'desired'> & { model(signal: AbortSignal): Promise<Model> } =
    subject.runs === 'deployed' && applied
      ? { desired: applied.desired, model: (signal) => modelAt(ctx, applied.revision, stack.name, signal) }
      : resolved;
  return {
    clock,
    redact,
    journal: storeJournal(store),
    ports: hookPortsOn(
      { runtime, oneShots, http: (call, signal) => net.http(call, signal) },
      {
        home: homeOf(settings.stateDir),
        desired: running.desired,
        model: (signal) => running.model(signal),
        isOneShot: (service) => isOneShot(service, running.desired, applied),
        ...(ctx.makeArchive
          ? { backup: (_reason: string, signal: AbortSignal) => ctx.makeArchive!(stack.name, signal) }
          : {}),
        jobs: { desired: resolved.desired, model: (signal) => resolved.model(signal) },
        async open(values) {
          const wanted = new Set(Object.values(values).flatMap((value) => findTokens(value)));
          if (wanted.size === 0) return values;
          const needed = secrets.filter(({ ref }) => wanted.has(ref));
          const secretValues = (await openSecrets(deps, snapshot.listing, needed, { mint: true })).values;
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
    ),
    refs: createRefs({
      hook,
      node: node(() => settings.nodes[stack.node] ?? {}),
      cluster: cluster(() => ({
        'node-count': Math.max(1, Object.keys(settings.nodes).length),
        'leader-ip': settings.nodes['local']?.ip ?? '',
      })),
      dns: dns((name, kind) => net.lookup(name, kind)),
      stack: stackRefs({
        knows: (name) => snapshot.fleet.stacks.has(name) || store.applied(name) !== null,
        revision: (name) => store.applied(name)?.revision ?? null,
        async containerId(name, service) {
          const project = store.applied(name)?.project ?? name;
          const { containers } = (await observer.fresh('known')).observed;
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
