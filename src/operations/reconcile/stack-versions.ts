// Decides whether a commit changes a stack. Both commits are resolved now, so that an edited host file or a rotated
// secret is not taken for the work of a commit. Nothing is stored.
import { FAULTS, Fault, type FaultCode, ignoreFault } from '../../core/fault.ts';
import { identifyDeclaration, isDeclared, listWithProviders } from '../../core/preview/changed-stacks.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { type StackVersion, toStackVersion } from '../../core/state/stack-version.ts';
import { FAULT_REASONS, isOutageCode } from '../../core/status/fault-reason.ts';
import type { Dependencies } from '../dependencies.ts';
import { computeHooksDigest, computeJobsDigest, computeStackVersion } from '../hooks/hooks-digest.ts';
import { renderDeclaration } from '../resolve/declaration.ts';
import { stageInputs } from '../resolve/inputs/stage-inputs.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { Resolution } from '../resolve/resolution.ts';
import { Resolver } from '../resolve/resolver.ts';
import { FleetReader, type FleetSnapshot } from '../source/fleet-reader.ts';

const MAX_REMEMBERED = 5_000;

/**
 * - `broken`: a change after which the stack is invalid or not declared.
 * - `unknown`: a commit, the node or a secret cannot be read now.
 */
export type Comparison = 'same' | 'changed' | 'broken' | 'unknown';

export interface CompareOptions {
  readonly areTrusted?: boolean;
  /** Compares the jobs that run outside a deploy, instead of the stack's version. */
  readonly onlyJobs?: boolean;
}

/** Lists the blobs that the variables' `ref+sops` references read. They need not be among the stack's files. */
export function listSecretBlobs({ fleet, listing }: FleetSnapshot, name: string): readonly string[] {
  const references = JSON.stringify(fleet.stacks.get(name)?.vars ?? {}).matchAll(/ref\+sops:\/\/([^#"]+)/g);
  return [...references].map(([, file]) => listing.entries.find(({ path }) => path === file)?.oid ?? '');
}

/**
 * Hashes a stack's inputs in git. If the digest is equal at two commits, so is the stack's version. The reverse does
 * not hold.
 */
export function digestInputs(snapshot: FleetSnapshot, name: string): string {
  const stack = snapshot.fleet.stacks.get(name);
  const hooks = stack ? computeHooksDigest(stack) : '';
  return digestParts(identifyDeclaration(snapshot.fleet, name), hooks, ...listSecretBlobs(snapshot, name));
}

type Compute<Result> = (...input: Parameters<typeof computeStackVersion>) => Promise<Result>;

const computeJobs: Compute<{ readonly digest: string }> = async (...input) => ({
  digest: await computeJobsDigest(...input),
});

export class StackVersions {
  readonly #deps: Dependencies;
  readonly #getNodeDependencies: (node: string) => Dependencies;
  readonly #comparisons = new Map<string, Comparison>();
  readonly #mainReader: FleetReader;
  #reader: FleetReader | undefined;

  constructor(deps: Dependencies, mainReader: FleetReader, getNodeDependencies: (node: string) => Dependencies) {
    this.#deps = deps;
    this.#mainReader = mainReader;
    this.#getNodeDependencies = getNodeDependencies;
  }

  /**
   * Reads an earlier commit with a separate reader, so that the main one keeps the snapshot that it is working with.
   */
  readFleet(commit: string): Promise<FleetSnapshot> {
    this.#reader ??= new FleetReader(isolate(this.#deps));
    this.#reader.submoduleWaitMs = this.#mainReader.submoduleWaitMs;
    return this.#reader.read(commit);
  }

  /**
   * Returns null if the stack cannot be resolved at that commit. Pass only a commit that may be deployed, because the
   * remote files that it names are fetched.
   */
  read(stack: string, commit: string): Promise<StackVersion | null> {
    return this.#read(stack, commit, computeStackVersion);
  }

  /** Like `read`, but returns the stack itself. Its model is loaded, which registers its secrets for redaction. */
  readResolved(stack: string, commit: string): Promise<Parameters<typeof computeStackVersion>[0] | null> {
    return this.#read(stack, commit, (input) => input.resolved.modelText().then(() => input));
  }

  async #read<Result>(stack: string, commit: string, compute: Compute<Result>): Promise<Result | null> {
    const snapshot = await this.readFleet(commit).catch(ignoreFault);
    const result = snapshot && (await this.#resolve(stack, snapshot, true, compute).catch(ignoreFault));
    return typeof result === 'string' ? null : result;
  }

  /**
   * Compares a stack at two commits. The history also has commits that nobody signed or meant to run, and the address
   * of a remote file could send a secret away. Unless both commits are trusted, a stack with such a file is therefore
   * not resolved, and counts as changed whenever its inputs have.
   */
  async compare(stack: string, before: string, after: string, options: CompareOptions = {}): Promise<Comparison> {
    if (before === after) return 'same';
    return (await this.#compare(stack, before, after, options).catch(ignoreFault)) ?? 'unknown';
  }

  async #compare(stack: string, before: string, after: string, options: CompareOptions): Promise<Comparison> {
    const { areTrusted = false, onlyJobs = false } = options;
    const byCommits = `${stack} ${onlyJobs} ${before} ${after}`;
    const known = this.#comparisons.get(byCommits);
    if (known) return known;
    const [older, newer] = [await this.readFleet(before), await this.readFleet(after)];
    if (isUnread(older, stack) || isUnread(newer, stack)) return 'unknown';
    const inputs = [digestInputs(older, stack), digestInputs(newer, stack)];
    const byInputs = [stack, onlyJobs, ...inputs].join(' ');
    let result = inputs[0] === inputs[1] ? 'same' : this.#comparisons.get(byInputs);
    if (!result) {
      if (!newer.fleet.stacks.has(stack)) return 'broken';
      if (!older.fleet.stacks.has(stack)) return 'changed';
      const compute: Compute<{ readonly digest: string }> = onlyJobs ? computeJobs : computeStackVersion;
      const current = await this.#resolve(stack, newer, areTrusted, compute);
      const old = await this.#resolve(stack, older, areTrusted, compute);
      if (current === null || old === null) return 'changed';
      // An error can go away without a commit, as when a missing secret is set, so this result is not cached.
      if (typeof current === 'string') return current === old ? 'same' : 'broken';
      if (typeof old === 'string') return 'changed';
      result = old.digest === current.digest ? 'same' : 'changed';
    }
    if (newer.fleet.broken.has(stack)) return result;
    if (this.#comparisons.size > MAX_REMEMBERED) this.#comparisons.clear();
    this.#comparisons.set(byCommits, result).set(byInputs, result);
    return result;
  }

  /**
   * Returns the result of `compute`, or a string that says why there is none, or null if an untrusted commit may fetch a
   * remote file. Throws the faults that say nothing about the commit, such as an outage.
   */
  async #resolve<Result>(
    name: string,
    snapshot: FleetSnapshot,
    isTrusted: boolean,
    compute: Compute<Result>,
  ): Promise<Result | string | null> {
    const stack = snapshot.fleet.stacks.get(name);
    if (!stack) return 'not declared';
    const deps = isolate(this.#getNodeDependencies(getNodeName(name)));
    const resolver = new Resolver(deps);
    let services = '';
    try {
      if (!isTrusted) {
        const resolution = new Resolution(deps, {
          stack,
          snapshot,
          variant: {},
          secretUse: 'closed',
          signal: undefined,
        });
        if ((await stageInputs(resolution, renderDeclaration(stack, snapshot))).mayFetch) return null;
      }
      const resolved = await resolver.resolve(stack, snapshot);
      services = toStackVersion(resolved.desired, '').digest;
      return await compute({ stack, snapshot, resolved }, (service) =>
        resolver.resolveForJob(stack, snapshot, service, undefined, 'open'),
      );
    } catch (error) {
      const unread = error instanceof InvalidStack && error.diagnostics.find(isReadFailure);
      if (unread) throw new Fault(unread.code as FaultCode, unread.summary);
      // Two commits whose job has the same error still differ if their services do.
      if (error instanceof InvalidStack || (error instanceof Fault && concernsCommit(error.code)))
        return `${error.message} ${services}`;
      throw error;
    }
  }
}

export const concernsCommit = (code: FaultCode): boolean =>
  !isOutageCode(code) &&
  FAULT_REASONS[code] !== 'SourceUnreachable' &&
  !['COMPOSE_MISSING', 'SECRET_STORE_FAILED', 'OVERLAY_UNAVAILABLE', 'HOST_FILE_UNREADABLE'].includes(code) &&
  (FAULTS[code].retry === 'manual' || FAULT_REASONS[code] === 'RenderFailed');

const isReadFailure = ({ code }: Diagnostic): boolean => code in FAULTS && !concernsCommit(code as FaultCode);

/** Whether the loader could not read something that the stack or one of its providers needs. */
function isUnread({ fleet }: FleetSnapshot, name: string): boolean {
  if (!isDeclared(fleet, name)) return fleet.diagnostics.some(isReadFailure);
  return listWithProviders(fleet, name).some((stack) => fleet.broken.get(stack)?.some(isReadFailure));
}

/**
 * Returns dependencies that write to a scratch copy of the state and never refresh a secret. Asking a secret store
 * again could change a cached value, and so cause a deploy.
 */
function isolate(deps: Dependencies): Dependencies {
  const scratch = { ...deps, ...deps.state.openScratchCopy() };
  const stores = deps.providers?.store;
  if (!stores) return scratch;
  const store = { read: stores.read.bind(stores), refresh: async () => false };
  return { ...scratch, providers: { ...deps.providers, store } };
}
