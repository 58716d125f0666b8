// Resolves a loaded stack to its desired state: from the cache, or through the pipeline in resolve/. Never touches the live project folder.

import { isDeepStrictEqual } from 'node:util';
import { Semaphore, sharePending } from '../../core/async/concurrency.ts';
import { withoutPreStartHooks } from '../../core/compose/edit-model.ts';
import { type ComposeProject, parseProject } from '../../core/compose/project.ts';
import { hasPreStartHooks } from '../../core/diff/compose-hooks.ts';
import { Fault } from '../../core/fault.ts';
import { withDeclaredDigests } from '../../core/render/carry-digests.ts';
import { countKeptServices } from '../../core/render/desired-digest.ts';
import type { Generation, Variant } from '../../core/render/variant.ts';
import { listFormerStacks } from '../../core/spec/former-apps.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired, Model } from '../../core/state/desired.ts';
import type { Placement } from '../../core/state/placement.ts';
import { recordCreated } from '../../state/created-records.ts';
import type { Dependencies } from '../dependencies.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { ResolveCache, type ResolveResult } from './cache.ts';
import { type DeployedFiles, keepDeployedValues } from './deployed-values.ts';
import { HostWatch } from './host-watch.ts';
import { InvalidStack } from './invalid-stack.ts';
import { keepSecrets } from './kept-secrets.ts';
import { runPipeline } from './pipeline.ts';
import { keepProxyTrust } from './proxy-trust.ts';
import { isOnOwnNode, Resolution, type ResolveRequest } from './resolution.ts';
import type { Resolved } from './resolved.ts';

/**
 * How many stacks are resolved at once. A resolve also waits for files, so it takes more than two to keep two cores
 * busy. Each run of Compose takes about 60 MiB.
 */
const MAX_PARALLEL_RESOLVES = 4;

export interface ResolveOptions {
  /** Creates missing secrets. Only for a confirmed deploy. */
  readonly mint?: boolean;
  /** Opens no secret reference and does not contact the vault. */
  readonly closed?: boolean;
  /** Returns a model that must not be deployed, instead of throwing its errors. */
  readonly allowBlocked?: boolean;
  /** Overrides the stack's data locations. */
  readonly generation?: Generation;
  /**
   * Uses the host env files of the last deploy if today's would take a value away, or with `all` if they would change
   * anything. For all work but a deploy.
   */
  readonly keepsValues?: boolean | 'all' | undefined;
}

/** Compose cannot confine the `pre_start` hooks of a sandboxed stack, so Windlass runs them as jobs instead. */
const confineModel = ({ sandbox, services }: Desired, model: Model): Model =>
  sandbox && services.some(hasPreStartHooks) ? withoutPreStartHooks(model) : model;

type Outcome = { readonly result: ResolveResult; readonly model: Model };

export class Resolver {
  readonly hostWatch: HostWatch;
  readonly #deps: Dependencies;
  readonly #cache: ResolveCache;
  readonly #slots = new Semaphore(MAX_PARALLEL_RESOLVES);
  readonly #projects = new WeakMap<Model, ComposeProject>();
  #composeVersion = '';
  // All stacks of a plan start to resolve at once, so they share one query of the engine and one of Compose's version.
  readonly #checkEngine = sharePending(() => this.#deps.engine.info());
  readonly #readComposeVersion = sharePending(() => this.#deps.engine.composeVersion());

  constructor(deps: Dependencies) {
    this.#deps = deps;
    this.hostWatch = new HostWatch(deps.hostFiles);
    this.#cache = new ResolveCache(deps);
  }

  /** Throws if Compose or the stack's engine is unusable. `resolve` calls this, and only the first success takes time. */
  async checkRequirements(stack: string, runtime: Placement['runtime']): Promise<void> {
    if (this.#composeVersion !== '') return;
    // The stack of another node needs only Compose, so it can be validated on a host without an engine. A Swarm stack
    // may use another manager.
    const needsEngine = runtime !== 'swarm' && isOnOwnNode(this.#deps, stack) && !this.#deps.settings.lacksHost;
    if (needsEngine) await this.#checkEngine();
    this.#composeVersion = await this.#readComposeVersion();
  }

  /** Throws InvalidStack for an error in the declaration, and Fault when something else fails. */
  resolve(
    stack: LoadedStack,
    snapshot: FleetSnapshot,
    signal?: AbortSignal,
    options: ResolveOptions = {},
  ): Promise<Resolved> {
    const resolve = (files?: DeployedFiles) => this.#resolve(stack, snapshot, signal, options, files);
    return options.keepsValues
      ? keepDeployedValues(this.#deps, stack.name, resolve, options.keepsValues === 'all')
      : resolve();
  }

  async #resolve(
    stack: LoadedStack,
    snapshot: FleetSnapshot,
    signal: AbortSignal | undefined,
    { mint = false, closed = false, allowBlocked = false, generation }: ResolveOptions,
    deployedFiles: DeployedFiles | undefined,
  ): Promise<Resolved> {
    await this.checkRequirements(stack.name, stack.runtime);
    const secretUse = closed ? 'closed' : mint ? 'mint' : 'open';
    const request: ResolveRequest = {
      stack: await this.#keepProxyTrust(stack, secretUse),
      snapshot,
      variant: { ...this.#findVariant(stack, snapshot), ...(generation ? { generation } : {}) },
      secretUse,
      signal,
      deployedFiles,
    };
    const run = async (changes: Partial<ResolveRequest> = {}): Promise<Outcome> => {
      const outcome = await this.#slots.run(() => this.#run({ ...request, ...changes }));
      const errors = outcome.result.diagnostics.filter(({ severity }) => severity === 'error');
      if (errors.length > 0 && !allowBlocked) throw new InvalidStack(errors);
      return outcome;
    };
    const recalled = deployedFiles && (await run());
    const cached =
      recalled?.result ?? (await this.#cache.get(request, this.#cache.digestInput(request, this.#composeVersion)));
    const result = cached && !(mint && cached.unminted.length > 0) ? cached : (await run()).result;
    this.hostWatch.add(stack.name, Object.entries(result.fingerprints));
    // The cache finds a model only by the result that came with it, so `latest` follows each new resolve.
    let latest = result;
    const loadModel = async (signal?: AbortSignal): Promise<Model> => {
      const model = recalled?.model ?? this.#cache.getModel(latest);
      if (model) return model;
      const fresh = await run({ secretUse: closed ? 'closed' : 'open', signal });
      const wasEdited = JSON.stringify(fresh.result.fingerprints) !== JSON.stringify(result.fingerprints);
      if (wasEdited && !closed && fresh.result.planDigest !== result.planDigest)
        throw new Fault('PLAN_STALE', `a host file of stack ${stack.name} changed after the stack was planned`);
      latest = fresh.result;
      return fresh.model;
    };
    const keep = (model: Model): Promise<boolean> => keepSecrets(this.#deps, stack.name, model, result.absoluteFiles);
    const { state } = this.#deps;
    const { desired, unminted, planDigest, secrets, hostFiles, diagnostics } = result;
    return {
      desired: { ...desired, revision: snapshot.revision.commit },
      unminted,
      planDigest,
      secrets,
      hostFiles,
      absoluteFiles: result.absoluteFiles,
      marks: result.marks,
      fingerprints: result.fingerprints,
      diagnostics,
      ...(recalled && { hasDeployedValues: true }),
      keepSecrets: async (signal) => keep(await loadModel(signal)),
      async model(signal) {
        if (unminted.length > 0)
          throw new Fault(
            'VAULT_SECRET_MISSING',
            `stack ${stack.name} has secrets that are not generated until it is deployed: ${unminted.map(({ key }) => key).join(', ')}`,
          );
        const model = await loadModel(signal);
        await keep(model);
        return {
          ...confineModel(desired, model),
          formerNetworkHashes: Object.fromEntries(
            desired.networks.flatMap(({ name, formerHash }) => (formerHash ? [[name, formerHash]] : [])),
          ),
          recordCreated: (containers) => recordCreated(state, desired, containers),
        };
      },
      modelText: async (signal) => (await loadModel(signal)).text,
      project: async (signal) => this.#parse(await loadModel(signal)),
    };
  }

  /**
   * Resolves the stack with the profiles of a job's service enabled, and by default creates missing secrets. The result
   * is never deployed, so it stays out of the cache.
   */
  async resolveForJob(
    stack: LoadedStack,
    snapshot: FleetSnapshot,
    jobService: string | undefined,
    signal: AbortSignal | undefined,
    secretUse: ResolveRequest['secretUse'] = 'mint',
  ): Promise<{ readonly desired: Desired; readonly model: Model }> {
    const variant = this.#findVariant(stack, snapshot);
    const kept = await this.#keepProxyTrust(stack, secretUse);
    const resolve = async (deployedFiles?: DeployedFiles) => {
      const request = { stack: kept, snapshot, variant, secretUse, signal, jobService, deployedFiles };
      const { result, model } = await this.#slots.run(() => this.#runPipeline(new Resolution(this.#deps, request)));
      const errors = result.diagnostics.filter(({ severity }) => severity === 'error');
      if (errors.length > 0) throw new InvalidStack(errors);
      return { desired: result.desired, model, absoluteFiles: result.absoluteFiles };
    };
    // A preview opens no secrets, and must not read the deployed values either.
    const { desired, model, absoluteFiles } = await (secretUse === 'closed'
      ? resolve()
      : keepDeployedValues(this.#deps, stack.name, resolve));
    if (secretUse === 'mint') await keepSecrets(this.#deps, stack.name, model, absoluteFiles);
    return { desired, model: confineModel(desired, model) };
  }

  #keepProxyTrust(stack: LoadedStack, secretUse: ResolveRequest['secretUse']): Promise<LoadedStack> {
    return keepProxyTrust(this.#deps, stack, secretUse !== 'closed' && isOnOwnNode(this.#deps, stack.name));
  }

  #parse(model: Model): ComposeProject {
    const project = this.#projects.get(model) ?? parseProject(model.text);
    this.#projects.set(model, project);
    return project;
  }

  #findVariant(stack: LoadedStack, snapshot: FleetSnapshot): Variant {
    const { source, state } = this.#deps;
    const variant = source.variant(snapshot.revision.commit);
    const generation = variant?.generation ?? state.stack.generations.get(stack.name);
    return { ...variant, ...(generation === null ? {} : { generation }) };
  }

  async #run(request: ResolveRequest): Promise<Outcome> {
    const resolution = new Resolution(this.#deps, request);
    try {
      const current = await this.#addDeclaredDigests(request, await this.#runPipeline(resolution));
      const outcome = await this.#keepFormerTemplate(request, current);
      if (!request.deployedFiles) this.#cache.put(outcome.result, outcome.model);
      return outcome;
    } finally {
      // Also after a failure, so that the controller retries as soon as the file is fixed.
      this.hostWatch.add(request.stack.name, resolution.fingerprints);
    }
  }

  /**
   * Adds the digests that the services have as git declares them. A restore has to give names to the anonymous volumes
   * that it creates, and git's unchanged definition must not count as a change because of that.
   */
  async #addDeclaredDigests(request: ResolveRequest, { result, model }: Outcome): Promise<Outcome> {
    const { private: data, enclosed, isolated } = request.variant;
    if (!data?.anonymous?.length || enclosed || isolated) return { result, model };
    const variant = { ...request.variant, private: { ...data, anonymous: [] } };
    const { result: declared } = await this.#runPipeline(new Resolution(this.#deps, { ...request, variant }));
    const wasEdited = !isDeepStrictEqual([declared.fingerprints, declared.marks], [result.fingerprints, result.marks]);
    const desired = wasEdited ? result.desired : withDeclaredDigests(result.desired, declared.desired);
    return { result: { ...result, desired }, model };
  }

  /**
   * Keeps a bundled app's former template for a stack that runs it. An upgrade of Windlass must recreate no container,
   * so a corrected template waits until its service is recreated anyway.
   */
  async #keepFormerTemplate(request: ResolveRequest, corrected: Outcome): Promise<Outcome> {
    for (const stack of listFormerStacks(request.stack)) {
      const deployed = this.#deps.store.applied(stack.name)?.desired;
      const kept = countKeptServices(deployed, corrected.result.desired);
      if (!deployed || kept === deployed.services.length) break;
      const resolution = new Resolution(this.#deps, { ...request, stack });
      resolution.desiredFields = { hasFormerTemplate: true };
      const former = await this.#runPipeline(resolution, request);
      if (countKeptServices(deployed, former.result.desired) > kept) return former;
    }
    return corrected;
  }

  async #runPipeline(resolution: Resolution, request: ResolveRequest = resolution): Promise<Outcome> {
    // Compose may have been upgraded under this process. Cached results stay valid, but a new one names its version.
    const composeVersion = await this.#deps.engine.composeVersion(resolution.signal);
    this.#composeVersion = composeVersion;
    const inputDigest = this.#cache.digestInput(request, composeVersion);
    const identity = { inputDigest, composeVersion, salt: this.#cache.salt() };
    return runPipeline(resolution, identity, this.#cache.digestInput(resolution, ''));
  }
}
