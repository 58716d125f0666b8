// Resolves stacks for a preview: secrets stay closed, and the result can still be compared with the live containers.
import { notPreviewed } from '../../core/preview/not-previewed.ts';
import { rebaseDesired } from '../../core/preview/rebase-desired.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Dependencies } from '../dependencies.ts';
import type { Resolved } from '../resolve/resolved.ts';
import { type ResolveOptions, Resolver } from '../resolve/resolver.ts';
import type { FleetReader, FleetSnapshot } from '../source/fleet-reader.ts';

/** The diff has one entry per container, and the conflict check one per port. */
const MAX_CONTAINERS = 1_000;
const MAX_PORTS = 2_000;

export class PreviewResolver extends Resolver {
  /** By stack, the deployed revision as git alone describes it. */
  readonly baselines = new Map<string, Desired>();
  readonly #deps: Dependencies;
  readonly #reader: FleetReader;

  constructor(restricted: Dependencies, reader: FleetReader) {
    super(restricted);
    this.#deps = restricted;
    this.#reader = reader;
  }

  override async resolve(
    stack: LoadedStack,
    snapshot: FleetSnapshot,
    signal?: AbortSignal,
    { generation }: ResolveOptions = {},
  ): Promise<Resolved> {
    const options = { closed: true, ...(generation ? { generation } : {}) };
    // Closed secrets all count as not generated yet, which would look like a lost vault.
    const proposed = { ...(await super.resolve(stack, snapshot, signal, options)), unminted: [] };
    const { services } = proposed.desired;
    if (services.reduce((sum, { replicas }) => sum + Math.abs(replicas), 0) > MAX_CONTAINERS)
      throw notPreviewed('it has more than 1,000 containers');
    if (services.flatMap(({ ports }) => ports).length > MAX_PORTS) throw notPreviewed('it has more than 2,000 ports');

    const { store } = this.#deps;
    const applied = store.applied(stack.name);
    if (!applied) return proposed;
    const baseline = await this.#resolveApplied(applied, options);
    this.baselines.set(stack.name, baseline.desired);
    if (baseline.secrets.length + proposed.secrets.length > 0 && store.attempt(stack.name)?.touched)
      throw notPreviewed('it has secrets, and its last deploy is unfinished');
    if (baseline.secrets.length === 0) return proposed;
    const versions = { applied: applied.desired, baseline: baseline.desired, proposed: proposed.desired };
    return { ...proposed, desired: rebaseDesired(versions) };
  }

  /** If this fails, the stored state holds values that are not in git, and a comparison would reveal them. */
  async #resolveApplied({ stack: name, revision, desired }: Applied, options: ResolveOptions): Promise<Resolved> {
    if (desired.hasPrivateEnv) throw notPreviewed('it was deployed with variables from the host or from SOPS');
    try {
      const snapshot = await this.#reader.read(revision);
      const stack = snapshot.fleet.stacks.get(name);
      if (stack) return await super.resolve(stack, snapshot, undefined, options);
    } catch (error) {
      if (!(error instanceof Error) || ('retry' in error && error.retry === 'retry')) throw error;
    }
    throw notPreviewed('its deployed version cannot be reproduced from git alone');
  }
}
