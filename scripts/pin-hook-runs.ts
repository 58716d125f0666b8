// Records each unfinished state that a release stores while it runs a hook in its own simulation.
// Usage: node scripts/pin-hook-runs.ts CLONE/test/sim/hook-world.ts fixtures/unfinished-hooks/RELEASE.json.gz
import { writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { gzipSync } from 'node:zlib';

const [simulation, output] = process.argv.slice(2);
if (!simulation || !output) throw new Error("name the release's hook-world.ts and the file to write");
const { FakeWorld }: typeof import('../test/sim/hook-world.ts') = await import(resolve(simulation));

const moments = new Set<string>();
for (const outcome of ['succeeded', 'failed']) {
  const world = new FakeWorld({ app: 2 });
  world.scripts.set('migrate', { exitCode: outcome === 'failed' ? 1 : 0 });
  world.onCall = () => {
    for (const [key, stored] of world.runs)
      moments.add(JSON.stringify({ key, stored, replicas: world.counts.get('app'), outcome }));
  };
  const actions = world.plan(
    'pre_update',
    [
      { scale: { app: 0 } },
      // biome-ignore lint/suspicious/noThenProperty: `then` is a hook keyword
      { if: { value: 'x', equals: 'x' }, then: [{ job: 'migrate', retries: 1 }], else: [{ halt: true }] },
      { sleep: '1s' },
    ],
    { migrate: {} },
  );
  const { result } = world.start(actions);
  for (let second = 0; second < 120; second++) await world.clock.advance(1_000);
  if ((await result).outcome !== outcome) throw new Error(`the hook has not ${outcome}`);
}
writeFileSync(output, gzipSync(`[${[...moments].join(',')}]`));
