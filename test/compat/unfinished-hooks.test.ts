// Resumes hooks from each state that the releases stored, as scripts/pin-hook-runs.ts recorded them.
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { expect, it } from 'vitest';
import { FakeWorld } from '../sim/hook-world.ts';
import { RELEASES, type Release, SIXTH_RELEASE } from './release.ts';

interface Moment {
  readonly key: string;
  readonly stored: string;
  readonly replicas: number;
  /** How the run ended when nothing interrupted it. */
  readonly outcome: string;
}

const readMoments = (release: Release): Moment[] =>
  JSON.parse(String(gunzipSync(readFileSync(release.pathOf(`../unfinished-hooks/${release.name}.json.gz`)))));

async function resume({ key, stored, replicas, outcome }: Moment) {
  const world = new FakeWorld({ app: 2 });
  world.counts.set('app', replicas);
  world.runs.set(key, stored);
  world.scripts.set('migrate', { exitCode: outcome === 'failed' ? 1 : 0 });
  const [result] = await world.run(world.resume());
  return { world, state: result!.state };
}

it.each(RELEASES)('finishes a hook that $name left at any point', async (release) => {
  const moments = readMoments(release);
  expect(moments.length).toBeGreaterThan(15);
  for (const moment of moments) {
    const { world, state } = await resume(moment);
    const { records } = JSON.parse(moment.stored);
    const kinds = moment.outcome === 'failed' ? ['scale', 'if', 'job'] : ['scale', 'if', 'job', 'sleep'];
    expect(state.ended?.outcome).toBe(moment.outcome);
    expect(state.records.map(({ kind }) => kind)).toEqual(kinds);
    expect(state.records.slice(0, records.length)).toEqual(records);
    expect(world.counts.get('app')).toBe(2);
  }
});

it.each([
  ['an unknown action', 'setEnding', 'shout', 'shout'],
  ['an unknown current state', '"value":"a', '"value":"lost', 'lost'],
  ['no states', '"states"', '"lost"', 'damaged'],
])('fails a hook whose stored chart has %s, and scales its service back', async (_, from, to, word) => {
  const moment = readMoments(SIXTH_RELEASE).find(({ replicas }) => replicas === 0)!;
  const { world, state } = await resume({ ...moment, stored: moment.stored.replaceAll(from, to) });
  expect(state.ended?.outcome).toBe('failed');
  expect(state.ended?.message).toContain(word);
  expect(world.counts.get('app')).toBe(2);
});
