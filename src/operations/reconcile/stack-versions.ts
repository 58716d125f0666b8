// Decides whether a commit changes a stack. Both commits are resolved now, so that an edited host file or a rotated
// secret is not taken for the work of a commit. Nothing is stored.
import { Fault, ignoreFault } from '../../core/fault.ts';
import { identifyDeclaration } from '../../core/preview/changed-stacks.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { StackVersion } from '../../core/state/stack-version.ts';
import { FAULT_REASONS, isOutageCode } from '../../core/status/fault-reason.ts';
import type { Dependencies } from '../dependencies.ts';
import { computeHooksDigest, computeStackVersion } from '../hooks/hooks-digest.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { Resolver } from '../resolve/resolver.ts';
import { FleetReader, type FleetSnapshot } from '../source/fleet-reader.ts';

const MAX_REMEMBERED = 5_000;

/**
 * - `broken`: a change after which the stack is invalid or not declared.
 * - `unknown`: a commit, the node or a secret cannot be read now.
 */
export type Comparison = 'same' | 'changed' | 'broken' | 'unknown';

/** Lists the blobs that the variables' `ref+sops` references read. They need not be among the stack's files. */
export function listSecretBlobs({ fleet, listing }: FleetSnapshot, name: string): readonly string[] {
  const references = JSON.stringify(fleet.stacks.get(name)?.vars ?? {}).matchAll(/ref\+sops:\/\/([^#"]+)/g);
  return [...references].map(([, file]) => listing.entries.find(({ path }) => path === file)?.oid ?? '');
}

/** If this is equal at two commits, so is the stack's version. The reverse does not hold. */
export function digestInputs(snapshot: FleetSnapshot, name: string): string {
  const stack = snapshot.fleet.stacks.get(name);
  const hooks = stack ? computeHooksDigest(stack) : '';
  return digestParts(identifyDeclaration(snapshot.fleet, name), hooks, ...listSecretBlobs(snapshot, name));
}

export class StackVersions {
  readonly #deps: Dependencies;
  readonly #getNodeDependencies: (node: string) => Dependencies;
  readonly #comparisons = new Map<string, Comparison>();
  #reader: FleetReader | undefined;

  constructor(deps: Dependencies, getNodeDependencies: (node: string) => Dependencies) {
    this.#deps = deps;
    this.#getNodeDependencies = getNodeDependencies;
  }

  /** Reads an earlier commit, for which the context's own reader would drop the snapshot that it is working with. */
  readFleet(commit: string): Promise<FleetSnapshot> {
    this.#reader ??= new FleetReader(isolate(this.#deps));
    return this.#reader.read(commit);
  }

  /** Returns null if the stack cannot be resolved at that commit. */
  async read(stack: string, commit: string): Promise<StackVersion | null> {
    const snapshot = await this.readFleet(commit).catch(ignoreFault);
    const version = snapshot && (await this.#resolve(stack, snapshot).catch(ignoreFault));
    return typeof version === 'string' ? null : version;
  }

  /** The commits get the stack's secrets and host files, so neither may come from an unreviewed branch. */
  async compare(stack: string, before: string, after: string): Promise<Comparison> {
    if (before === after) return 'same';
    return (await this.#compare(stack, before, after).catch(ignoreFault)) ?? 'unknown';
  }

  async #compare(stack: string, before: string, after: string): Promise<Comparison> {
    const byCommits = `${stack} ${before} ${after}`;
    const known = this.#comparisons.get(byCommits);
    if (known) return known;
    const [older, newer] = [await this.readFleet(before), await this.readFleet(after)];
    const inputs = [digestInputs(older, stack), digestInputs(newer, stack)];
    const byInputs = [stack, ...inputs].join(' ');
    let result = inputs[0] === inputs[1] ? 'same' : this.#comparisons.get(byInputs);
    if (!result) {
      if (!newer.fleet.stacks.has(stack)) return 'broken';
      if (!older.fleet.stacks.has(stack)) return 'changed';
      const current = await this.#resolve(stack, newer);
      const old = await this.#resolve(stack, older);
      // An error may end without a commit, as that of a missing secret does, so it is not remembered.
      if (typeof current === 'string') return current === old ? 'same' : 'broken';
      if (typeof old === 'string') return 'changed';
      result = old.digest === current.digest ? 'same' : 'changed';
    }
    if (this.#comparisons.size > MAX_REMEMBERED) this.#comparisons.clear();
    this.#comparisons.set(byCommits, result).set(byInputs, result);
    return result;
  }

  /** Returns the version, or why the commit has none. Throws the faults that say nothing about the commit. */
  async #resolve(name: string, snapshot: FleetSnapshot): Promise<StackVersion | string> {
    const stack = snapshot.fleet.stacks.get(name);
    if (!stack) return 'not declared';
    const resolver = new Resolver(isolate(this.#getNodeDependencies(getNodeName(name))));
    try {
      const resolved = await resolver.resolve(stack, snapshot);
      return await computeStackVersion({ stack, snapshot, resolved }, (service) =>
        resolver.resolveForJob(stack, snapshot, service, undefined, 'open'),
      );
    } catch (error) {
      if (error instanceof InvalidStack || (error instanceof Fault && concernsCommit(error))) return error.message;
      throw error;
    }
  }
}

const concernsCommit = ({ code, retry }: Fault): boolean =>
  !isOutageCode(code) &&
  !['COMPOSE_MISSING', 'SECRET_STORE_FAILED', 'OVERLAY_UNAVAILABLE'].includes(code) &&
  (retry === 'manual' || FAULT_REASONS[code] === 'RenderFailed');

/** Asking a secret store again could change a cached value, and so cause a deploy. */
function isolate(deps: Dependencies): Dependencies {
  const scratch = { ...deps, ...deps.state.openScratchCopy() };
  const stores = deps.providers?.store;
  if (!stores) return scratch;
  const store = { read: stores.read.bind(stores), refresh: async () => false };
  return { ...scratch, providers: { ...deps.providers, store } };
}
