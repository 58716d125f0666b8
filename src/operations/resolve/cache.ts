// Caches the last result of resolving each stack, in memory and in the state store, so that unchanged input costs no
// call of Compose.

import { createHash } from 'node:crypto';
import { sharePending } from '../../core/async/concurrency.ts';
import { isConfined, listGrants } from '../../core/host-access/policy.ts';
import type { SecretRef } from '../../core/render/app/render-app.ts';
import { HASH_RECIPE } from '../../core/render/config-hash.ts';
import { countKeptServices } from '../../core/render/desired-digest.ts';
import { listNewGaps } from '../../core/start-check/value-gaps.ts';
import type { Desired, Model } from '../../core/state/desired.ts';
import { RESULT_VERSION, type ResolveMetadata } from '../../state/records/resolve.ts';
import type { Dependencies } from '../dependencies.ts';
import { isPlacementCurrent } from '../overlay/relocate-mounts.ts';
import { requireOverlay } from '../overlay/setting.ts';
import { getProjectDir } from '../stack-paths.ts';
import { findBootTarget } from './boot-target.ts';
import { renderDeclaration } from './declaration.ts';
import { readHostFingerprint } from './host-watch.ts';
import { stageInputs } from './inputs/stage-inputs.ts';
import { isOnOwnNode, Resolution, type ResolveRequest } from './resolution.ts';
import { fingerprintSecrets, hideSecrets } from './secrets.ts';

/** Part of every input digest. To discard only the cached results, increase `RESULT_VERSION` instead. */
const RESOLVE_VERSION = 10;
/** About this many bytes of models stay in memory, so that a deploy need not resolve again what its plan has resolved. */
const MAX_MODEL_BYTES = 4 * 1024 * 1024;

/** A held or restored stack is resolved at two revisions in turn, so the latest replaced results stay in memory too. */
const MAX_REPLACED_RESULTS = 32;

export interface ResolveResult extends ResolveMetadata {
  readonly desired: Desired;
  readonly unminted: readonly SecretRef[];
}

/** Whether the stack used a secret from the vault when it was last resolved. */
export const usesVaultSecrets = ({ state }: Pick<Dependencies, 'state'>, stack: string): boolean =>
  state.stack.resolveMetadata.get(stack)?.secrets.some(({ scheme }) => scheme === 'vault') ?? false;

export class ResolveCache {
  readonly #deps: Dependencies;
  readonly #results = new Map<string, ResolveResult>();
  readonly #replaced = new Map<string, ResolveResult>();
  readonly #withheld = new WeakSet<Desired>();
  readonly #models = new Map<string, { result: ResolveResult; model: Model; size: number }>();
  // All stacks of a plan check the overlay at the same time, so they share one check.
  readonly #requireOverlay = sharePending(() => requireOverlay(this.#deps));
  #modelBytes = 0;
  #salt: string | null = null;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Random per state directory, so that digests of masked values mean nothing elsewhere. */
  salt(): string {
    if (this.#salt !== null) return this.#salt;
    const { state, clock } = this.#deps;
    const stored = state.controller.salt.get();
    const salt = stored ?? clock.id();
    if (salt !== stored) state.controller.salt.put(salt);
    this.#salt = salt;
    return salt;
  }

  /** Pass an empty version for a digest that survives an upgrade of Compose. */
  digestInput(request: ResolveRequest, composeVersion: string): string {
    const { stack, snapshot, variant } = request;
    const { settings, hostFiles, state } = this.#deps;
    const target = findBootTarget(this.#deps, stack.name, variant);
    const input = [
      RESOLVE_VERSION,
      HASH_RECIPE,
      composeVersion,
      stack.name,
      getProjectDir(settings.stateDir, stack),
      stack.sourceDigest,
      listProviders(request).map((name) => [name, snapshot.fleet.stacks.get(name)?.sourceDigest ?? '']),
      variant,
      hostFiles.overlay,
      hostFiles.allowedDirectories,
      ...(settings.secretSchemes ?? []),
      ...(isConfined(settings.hostAccess, target)
        ? [settings.hostAccess.controllerPaths, ...listGrants(settings.hostAccess, target)]
        : []),
      state.stack.digestAliases.get(stack.name),
      // `sourceDigest` leaves out the corrections of a bundled app.
      ...(stack.layout.kind === 'app' && stack.layout.app.former ? [stack.layout.app.template.text] : []),
    ];
    return createHash('sha256').update(JSON.stringify(input)).digest('hex');
  }

  /**
   * Returns the cached result, or null if there is none or if the input, a host file or the value of a secret has
   * changed.
   */
  async get(request: ResolveRequest, inputDigest: string): Promise<ResolveResult | null> {
    const { name } = request.stack;
    const remembered = this.#results.get(name);
    if (remembered?.inputDigest === inputDigest && (await this.#isCurrent(remembered, request))) {
      if (this.#withheld.has(remembered.desired)) this.#putDesired(remembered.desired);
      return remembered;
    }
    // A `closed` request reads no secrets and cannot tell whether they have changed, so it must not store an earlier
    // result again.
    const replaced = request.secretUse === 'closed' ? undefined : this.#replaced.get(name);
    if (replaced?.inputDigest === inputDigest && (await this.#isCurrent(replaced, request))) {
      this.#putResult(replaced);
      return replaced;
    }
    const { store, state } = this.#deps;
    const desired = store.resolved(name);
    const metadata = state.stack.resolveMetadata.get(name);
    if (desired?.inputDigest !== inputDigest || metadata?.inputDigest !== inputDigest) return null;
    if (metadata.resultVersion !== RESULT_VERSION) return null;
    const stored = { ...metadata, desired, unminted: [] };
    if (!(await this.#isCurrent(stored, request))) return null;
    if (desired.hasPrivateEnv) {
      // Another process stored this result. Reading the env files registers their values for redaction in this one.
      const resolution = new Resolution(this.#deps, request);
      await stageInputs(resolution, renderDeclaration(request.stack, request.snapshot));
      if (resolution.diagnostics.length > 0) return null;
    }
    // Register the values of the secret references for redaction too. Checking their fingerprints has not read them,
    // and the containers may print them at any time.
    if (request.secretUse !== 'closed') await hideSecrets(this.#deps, request.snapshot.listing, stored.secrets);
    this.#remember(stored);
    return stored;
  }

  getModel(result: ResolveResult): Model | null {
    const entry = this.#models.get(result.desired.stack);
    return entry?.result === result ? entry.model : null;
  }

  put(result: ResolveResult, model: Model): void {
    this.#putModel(result, model);
    if (!result.diagnostics.some(({ severity }) => severity === 'error')) this.#putResult(result);
  }

  #putResult(result: ResolveResult): void {
    const { desired, unminted, ...metadata } = result;
    this.#remember(result);
    if (unminted.length > 0 || !isOnOwnNode(this.#deps, desired.stack)) return;
    // A crash between these writes leaves outdated metadata, which only causes another resolve.
    this.#putDesired(desired);
    // The metadata of a withheld result must not vouch for the older one in the store.
    const resultVersion = this.#withheld.has(desired) ? 0 : RESULT_VERSION;
    this.#deps.state.stack.resolveMetadata.put(desired.stack, { ...metadata, resultVersion }, 'soon');
  }

  /** Names are stored in clear, so a result with a secret in one stays in memory until it has been deployed. */
  #putDesired(desired: Desired): void {
    const { store } = this.#deps;
    if (listNewGaps(desired, store.applied(desired.stack)?.desired, this.salt()).some(({ kind }) => kind === 'named')) {
      this.#withheld.add(desired);
      return;
    }
    this.#withheld.delete(desired);
    this.#keepResultFromGit(desired);
    store.putResolved(desired);
  }

  #keepResultFromGit({ stack, revision }: Desired): void {
    const { store, state, source } = this.#deps;
    const replaced = source.variant(revision) ? store.resolved(stack) : null;
    if (!replaced || source.variant(replaced.revision)) return;
    const { resolvedFromGit } = state.stack;
    if (JSON.stringify(resolvedFromGit.get(stack)) !== JSON.stringify(replaced)) resolvedFromGit.put(stack, replaced);
  }

  #remember(result: ResolveResult): void {
    const { stack } = result.desired;
    const previous = this.#results.get(stack);
    this.#results.set(stack, result);
    if (!previous || previous.inputDigest === result.inputDigest) return;
    this.#replaced.delete(stack);
    // A result whose secrets are missing or were not opened does not describe the deployed stack.
    if (previous.unminted.length === 0) this.#replaced.set(stack, previous);
    for (const oldest of this.#replaced.keys()) {
      if (this.#replaced.size <= MAX_REPLACED_RESULTS) break;
      this.#replaced.delete(oldest);
    }
  }

  /** Evicts the oldest models, but never the new one. */
  #putModel(result: ResolveResult, model: Model): void {
    this.#deleteModel(result.desired.stack);
    const size = measureModel(model);
    for (const stack of this.#models.keys()) {
      if (this.#modelBytes + size <= MAX_MODEL_BYTES) break;
      this.#deleteModel(stack);
    }
    this.#models.set(result.desired.stack, { result, model, size });
    this.#modelBytes += size;
  }

  #deleteModel(stack: string): void {
    this.#modelBytes -= this.#models.get(stack)?.size ?? 0;
    this.#models.delete(stack);
  }

  async #isCurrent(result: ResolveResult, request: ResolveRequest): Promise<boolean> {
    const { snapshot, secretUse } = request;
    const { desired } = result;
    if (desired.hasFormerTemplate && countKeptServices(this.#deps.store.applied(desired.stack)?.desired, desired) === 0)
      return false;
    await this.#requireOverlay();
    if (!(await isPlacementCurrent(this.#deps, request, result.desired))) return false;
    for (const [path, fingerprint] of Object.entries(result.fingerprints))
      if ((await readHostFingerprint(this.#deps.hostFiles, path)) !== fingerprint) return false;
    if (result.secrets.length === 0 || secretUse === 'closed') return true;
    const marks = await fingerprintSecrets(this.#deps, snapshot.listing, result.secrets, this.salt());
    return result.secrets.every(({ ref }) => marks[ref] === result.marks[ref]);
  }
}

const measureModel = ({ text, swarm }: Model): number =>
  [text, ...(swarm?.contents.values() ?? [])].reduce((sum, { length }) => sum + length, 0);

/** Direct and indirect providers: their declarations are part of what a stack renders to. */
function listProviders({ stack, snapshot }: ResolveRequest): readonly string[] {
  const providers = new Set(Object.values(stack.integrate));
  for (const name of providers)
    for (const next of Object.values(snapshot.fleet.stacks.get(name)?.integrate ?? {})) providers.add(next);
  return [...providers].sort();
}
