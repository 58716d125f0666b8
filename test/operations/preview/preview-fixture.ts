// A simulated fleet with pull requests against it.
import { onTestFinished } from 'vitest';
import { OperationContext } from '../../../src/operations/context.ts';
import type { SectionInput } from '../../../src/operations/pull-requests/section.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

export type Files = Readonly<Record<string, string | null>>;

export const IMAGE = 'windlass-test/busybox:1';
export const SECRET = 'canary-0f3a9c';

export const compose = (service = '', rest = ''): string =>
  `services:\n  web:\n    image: ${IMAGE}\n${service && `    ${service}\n`}${rest}`;
export const stackFile = (fields: string): string => `apiVersion: windlass/v1\nkind: Stack\n${fields}\n`;

export async function deployFleet(files: Files, prepare: (sim: SimEnvironment) => void = () => {}) {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  prepare(sim);
  const secretReads: string[] = [];
  const provider = {
    async read(path: string) {
      secretReads.push(path);
      sim.deps.hide(SECRET);
      return SECRET;
    },
  };
  const sopsFiles = { decrypt: async (path: string) => Buffer.from(`A=${await provider.read(path)}`) };
  sim.deps = { ...sim.deps, providers: { env: provider, file: provider, sops: provider, sopsFiles } };
  sim.ctx = new OperationContext(sim.deps);
  const { source } = sim;
  const texts = new Map<string, Files>();
  /** Commits on top of `parent`, without moving the tracked branch. */
  const commit = (parent: string | null, changes: Files): string => {
    const tip = source.head;
    const tree = { ...texts.get(parent ?? ''), ...changes };
    const others = [...texts.values()].flatMap(Object.keys).map((path) => [path, null]);
    const id = source.push({ ...Object.fromEntries(others), ...tree }, parent ? [parent] : []);
    texts.set(id, tree);
    source.head = tip;
    return id;
  };
  const push = (changes: Files): string => {
    source.head = commit(source.head, changes);
    return source.head;
  };
  push(files);
  await sim.apply();
  secretReads.length = 0;
  return {
    sim,
    push,
    secretReads,
    /** Opens a pull request. The returned function gives the section's input at the time of its call. */
    open(changes: Files) {
      const base = source.head ?? '';
      const head = commit(base, changes);
      return async (mergeCommit: string | null = null): Promise<SectionInput> => ({
        ctx: sim.ctx,
        source,
        snapshot: await sim.ctx.reader.read(await source.fetch()),
        head,
        base,
        changedPaths: Object.keys(changes),
        mergeCommit,
        signal: new AbortController().signal,
      });
    },
  };
}
