// Resolves stacks for the preview of a pull request. Secrets and host files are not read, but the result can still be
// compared with the live containers.
//
// A restored stack runs a commit that was built from its archive, and that commit contains the stack's host files. The
// comparison for such a stack therefore starts from its last result from git.

import { COMPOSE_WORDINGS } from '../../core/compose/compose-wordings.ts';
import { parseProject } from '../../core/compose/project.ts';
import { Fault } from '../../core/fault.ts';
import { listChangedFiles } from '../../core/plan/changed-files.ts';
import { notPreviewed } from '../../core/preview/not-previewed.ts';
import type { FieldSources } from '../../core/preview/publish-fields.ts';
import { rebaseDesired, withUnknownHash } from '../../core/preview/rebase-desired.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { StackVersion } from '../../core/state/stack-version.ts';
import { hasWording } from '../../core/wording.ts';
import { findInInventory } from '../../state/inventory.ts';
import type { Dependencies } from '../dependencies.ts';
import { listSecretBlobs } from '../reconcile/stack-versions.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { Resolved } from '../resolve/resolved.ts';
import { type ResolveOptions, Resolver } from '../resolve/resolver.ts';
import type { FleetReader, FleetSnapshot } from '../source/fleet-reader.ts';
import { changesOnlyImages } from './hidden-extends.ts';
import { listUnknowns, type Unknowns } from './list-unknowns.ts';
import type { PlaceholderScope } from './placeholder-ports.ts';
import { PlaceholderResolve, type PlaceholderRevision } from './placeholder-resolve.ts';
import { containsChange } from './tracked-inputs.ts';

/**
 * These limits bound the work of a preview: the diff has one entry per container, and the conflict check one per port.
 */
const MAX_CONTAINERS = 1_000;
const MAX_PORTS = 2_000;

/** How the desired state of a stack was predicted. */
export interface Prediction extends FieldSources, Unknowns {
  readonly proposed: PlaceholderRevision;
  readonly baseline: PlaceholderRevision | undefined;
}

/** A state that the controller resolved with the real values, and the same revision with placeholders. */
interface Reference {
  readonly real: Desired;
  readonly baseline: PlaceholderRevision;
  readonly resolve: PlaceholderResolve;
}

/**
 * Whether the error is one of syntax or schema, and so holds whatever the files that the preview did not read contain.
 */
export const isSyntaxError = ({ code, summary }: Diagnostic): boolean =>
  /^(?:YAML_|SPEC_INVALID)/.test(code) ||
  (code === 'COMPOSE_INVALID' && hasWording(COMPOSE_WORDINGS.unknownKey, summary));

export class PreviewResolver extends Resolver {
  /** How each desired state that `resolve` returned was predicted. The key is that desired state. */
  readonly predictions = new Map<Desired, Prediction>();
  readonly #deps: { readonly real: Dependencies; readonly restricted: Dependencies };
  readonly #reader: FleetReader;
  readonly #scope: PlaceholderScope;

  /** The unrestricted dependencies in `real` are only used to read the stored state, and to ask whether paths exist. */
  constructor(real: Dependencies, restricted: Dependencies, reader: FleetReader, scope: PlaceholderScope) {
    super(restricted);
    this.#deps = { real, restricted };
    this.#reader = reader;
    this.#scope = scope;
  }

  override async resolve(
    stack: LoadedStack,
    snapshot: FleetSnapshot,
    signal?: AbortSignal,
    { generation }: ResolveOptions = {},
  ): Promise<Resolved> {
    if (generation) throw notPreviewed('its restored volumes are not recorded yet');
    const deployed = findInInventory(this.#deps.real, stack.name)?.desired;
    const references = await this.#findReferences(stack.name, deployed);
    const isUnreproducible = deployed !== undefined && references.length === 0;
    const resolve = new PlaceholderResolve(this.#deps, this.#scope, stack, snapshot);
    const proposed = await resolve.run(signal).catch((error: unknown) => {
      throw error instanceof InvalidStack ? this.#judgeErrors(error, resolve, isUnreproducible) : error;
    });
    assertWithinLimits(proposed.desired);
    if (isUnreproducible) throw notPreviewed('its deployed version cannot be resolved with placeholders');

    const countSame = ({ baseline }: Reference): number =>
      proposed.desired.services.filter(({ hash }) => baseline.desired.services.some((old) => old.hash === hash)).length;
    const [reference] = references.toSorted((a, b) => countSame(b) - countSame(a));
    const hidesExtends = [resolve, reference?.resolve].some((side) => side?.hiddenExtends.length);
    if (hidesExtends && !(reference && (await changesOnlyImages(this.#scope, reference.baseline, proposed))))
      throw notPreviewed(
        'a variable or a file on the host decides what it `extends`, and more than image versions change',
      );
    const isRebased =
      reference !== undefined && (hidesExtends || !this.#isFromGitAlone(references, resolve, proposed, deployed));
    const changed = listChangedFiles(reference?.baseline.snapshot.listing.entries ?? [], snapshot.listing.entries);
    const hasChanged = (path: string): boolean =>
      reference !== undefined && containsChange(this.#deps.real.settings, reference.real, path, changed);
    const versions = isRebased && { ...reference, baseline: reference.baseline.desired, proposed: proposed.desired };
    const desired = this.#withoutUnknownPorts(
      versions ? rebaseDesired(versions, { deployed, hasChanged }) : hideNewServices(proposed.desired, deployed),
    );
    this.predictions.set(desired, {
      proposed,
      baseline: reference?.baseline,
      real: reference?.real,
      deployedFromGit: deployed?.hasPrivateEnv || deployed?.hostInputs ? undefined : deployed,
      isRebased,
      hostVariables: listHostVariables(reference ? [resolve, reference.resolve] : [resolve]),
      ...listUnknowns(
        { resolve, revision: proposed },
        reference && { ...reference, revision: reference.baseline, hasChanged },
      ),
    });
    return {
      ...proposed.resolved,
      desired,
      ...(isRebased ? { baseline: parseProject(reference.baseline.modelText) } : {}),
    };
  }

  /** Returns the stack's version with placeholders, or null if the commit is not in git or does not resolve with them. */
  async readVersion(name: string, commit: string): Promise<StackVersion | null> {
    try {
      const snapshot = await this.#reader.read(commit);
      const stack = snapshot.fleet.stacks.get(name);
      if (!stack) return null;
      const revision = await new PlaceholderResolve(this.#deps, this.#scope, stack, snapshot).run();
      const version = await revision.computeVersion();
      const hidden = JSON.stringify([
        [...revision.conversions].filter(([, uses]) => uses),
        listSecretBlobs(snapshot, name),
      ]);
      return { ...version, digest: digestParts(version.digest, hidden) };
    } catch (error) {
      return ignoreUnresolvable(error);
    }
  }

  /**
   * Finds the stored results against which the proposed version is compared: first the tracked branch's, then the
   * deployed one. The two differ while a stack is held, restored or failing.
   */
  async #findReferences(name: string, deployed: Desired | undefined): Promise<readonly Reference[]> {
    const { store, state } = this.#deps.real;
    const references: Reference[] = [];
    const candidates = [store.resolved(name), state.stack.resolvedFromGit.get(name)].flatMap((real) => real ?? []);
    for (const real of deployed ? candidates : []) {
      const reference = await this.#resolveStored(real);
      // Planning a restore also stores a result, but for other data locations. Such a result cannot be used here.
      const isUsable = real.digest === deployed?.digest || real.inputDigest === reference?.baseline.desired.inputDigest;
      if (!reference || !isUsable) continue;
      references.push(reference);
      break;
    }
    const isCovered = references[0]?.real.digest === deployed?.digest;
    const applied = deployed && !isCovered ? await this.#resolveStored(deployed) : null;
    return applied ? [...references, applied] : references;
  }

  /**
   * Resolves the revision of a stored result again with placeholders. Returns null if that fails, or if the revision is
   * not in git, like that of a restore.
   */
  async #resolveStored(real: Desired): Promise<Reference | null> {
    try {
      const snapshot = await this.#reader.read(real.revision);
      const stack = snapshot.fleet.stacks.get(real.stack);
      if (!stack) return null;
      const resolve = new PlaceholderResolve(this.#deps, this.#scope, stack, snapshot);
      return { real, resolve, baseline: await resolve.run() };
    } catch (error) {
      return ignoreUnresolvable(error);
    }
  }

  /**
   * Keeps only the errors that are certain. An error that a placeholder may have caused does not show that the pull
   * request is wrong, so if all are of that kind, the stack is reported as not previewed.
   */
  #judgeErrors(
    error: InvalidStack,
    { guessed, hiddenExtends, ports }: PlaceholderResolve,
    isUnreproducible: boolean,
  ): Error {
    const isDoubtful =
      guessed.length + hiddenExtends.length > 0 ||
      (isUnreproducible && ports.hostVariables.size + ports.encrypted.size > 0);
    const certain = error.diagnostics.filter(
      (diagnostic) =>
        isSyntaxError(diagnostic) ||
        diagnostic.code === 'HOST_ACCESS_REFUSED' ||
        !(isDoubtful || this.#scope.placeholders.occursIn(diagnostic.summary)),
    );
    if (certain.length > 0) return new InvalidStack(certain);
    return notPreviewed(`the values that were not read decide whether this is an error: ${error.message}`);
  }

  /**
   * Whether the stack's containers cannot hold any private value. Only then may the preview compare with them directly.
   * Otherwise the author of a pull request could guess a value, and see in the diff whether it matches.
   */
  #isFromGitAlone(
    references: readonly Reference[],
    { ports }: PlaceholderResolve,
    { resolved, stack }: PlaceholderRevision,
    deployed: Desired | undefined,
  ): boolean {
    const attempt = this.#deps.real.store.attempt(stack.name);
    const running = [deployed?.digest, ...(attempt?.touched ? [attempt.digest] : [])];
    return (
      resolved.secrets.length + resolved.hostFiles.length + ports.encrypted.size === 0 &&
      !attempt?.followsPartialDeploy &&
      references.every(({ real, baseline }) => !real.hasPrivateEnv && real.digest === baseline.desired.digest) &&
      running.every((digest) => references.some(({ real }) => real.digest === digest))
    );
  }

  /**
   * Drops the published ports that are placeholders, because a conflict over such a port says nothing about the real
   * one.
   */
  #withoutUnknownPorts(desired: Desired): Desired {
    const services = desired.services.map((service) => ({
      ...service,
      ports: service.ports.filter(({ published }) => !this.#scope.placeholders.occursIn(String(published))),
    }));
    return { ...desired, services };
  }
}

function ignoreUnresolvable(error: unknown): null {
  if (error instanceof InvalidStack) return null;
  if (error instanceof Fault && (error.retry !== 'retry' || error.code === 'GIT_OBJECT_MISSING')) return null;
  throw error;
}

const listHostVariables = (resolves: readonly PlaceholderResolve[]): ReadonlySet<string> =>
  new Set(
    resolves
      .flatMap(({ ports }) => [...ports.hostVariables])
      .filter((name) => !resolves.some(({ words }) => words.has(name))),
  );

/**
 * Makes the hash of each service that is not deployed yet unknown. Someone may have started such a service by hand, and
 * whether its container matches would tell the author of the pull request if a guessed private value is right.
 */
function hideNewServices(desired: Desired, deployed: Desired | undefined): Desired {
  const isNew = (name: string): boolean => deployed?.services.every((old) => old.name !== name) === true;
  return { ...desired, services: desired.services.map((one) => (isNew(one.name) ? withUnknownHash(one) : one)) };
}

function assertWithinLimits({ services }: Desired): void {
  if (services.reduce((sum, { replicas }) => sum + Math.abs(replicas), 0) > MAX_CONTAINERS)
    throw notPreviewed('it has more than 1,000 containers');
  if (services.flatMap(({ ports }) => ports).length > MAX_PORTS) throw notPreviewed('it has more than 2,000 ports');
}
