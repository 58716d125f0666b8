// A simulated fleet with pull requests against it.
import { expect, onTestFinished } from 'vitest';
import { OperationContext } from '../../../src/operations/context.ts';
import type { SectionInput } from '../../../src/operations/pull-requests/section.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

export type Files = Readonly<Record<string, string | null>>;

export const IMAGE = 'windlass-test/busybox:1';
export const SECRET = 'canary-0f3a9c';

export const compose = (service = '', rest = ''): string =>
  `services:\n  web:\n    image: ${IMAGE}\n${service && `    ${service}\n`}${rest}`;
export const stackFile = (fields: string): string => `apiVersion: windlass/v1\nkind: Stack\n${fields}\n`;

/** Has the form of a SOPS dotenv file. Only the fixture can decrypt it. */
export const encrypt = (values: Readonly<Record<string, string>>): string =>
  Object.entries({ ...values, sops_mac: Object.values(values).join() })
    .map(
      ([name, value]) =>
        `${name}=ENC[AES256_GCM,data:${Buffer.from(value).toString('hex')},iv:AA==,tag:AA==,type:str]\n`,
    )
    .join('');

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
  const sops = { ...provider, mark: (path: string) => provider.read(path).then(() => 'unchanged') };
  const sopsFiles = {
    async decrypt(path: string, bytes: Uint8Array) {
      secretReads.push(path);
      const text = Buffer.from(bytes)
        .toString()
        .replace(/^sops_.*\n/gm, '');
      return Buffer.from(text.replace(/ENC\[AES256_GCM,data:(\w*).*/g, (_, hex) => Buffer.from(hex, 'hex').toString()));
    },
  };
  sim.deps = { ...sim.deps, providers: { env: provider, file: provider, sops, sopsFiles } };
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
  const outcome = await sim.apply();
  expect([...(outcome?.failures ?? [])]).toEqual([]);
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
