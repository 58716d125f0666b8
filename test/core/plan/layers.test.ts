import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { findCycleThrough, formatCycle, sortIntoLayers } from '../../../src/core/plan/layers.ts';

const toEdges = (edges: Record<string, string[]>) => new Map(Object.entries(edges));

describe('layers', () => {
  it('put providers before their consumers', () => {
    expect(sortIntoLayers(toEdges({ web: ['db', 'cache'], db: [], cache: ['db'], alone: [] })).layers).toEqual([
      ['alone', 'db'],
      ['cache'],
      ['web'],
    ]);
  });

  it('ignore unknown and duplicate providers', () => {
    expect(sortIntoLayers(toEdges({ a: ['gone', 'b', 'b'], b: [] })).layers).toEqual([['b'], ['a']]);
  });

  it('omit only the members of cycles', () => {
    const { layers, cycles } = sortIntoLayers(toEdges({ a: ['b'], b: ['a'], onTop: ['a'], below: [], self: ['self'] }));
    expect(layers).toEqual([['below', 'onTop']]);
    expect([...cycles]).toEqual([
      ['a', ['a', 'b']],
      ['b', ['b', 'a']],
      ['self', ['self']],
    ]);
  });

  it('contain every name once and after its providers, for any graph', async () => {
    const names = ['a', 'b', 'c', 'd', 'e', 'f'];
    await fc.assert(
      fc.property(fc.array(fc.subarray(names), { minLength: names.length, maxLength: names.length }), (providers) => {
        const edges = new Map(names.map((name, index) => [name, providers[index] ?? []]));
        const { layers, cycles } = sortIntoLayers(edges);
        expect([...layers.flat(), ...cycles.keys()].sort()).toEqual(names);
        const level = new Map(layers.flatMap((layer, index) => layer.map((name) => [name, index] as const)));
        for (const [name, depth] of level)
          for (const provider of edges.get(name) ?? []) expect(level.get(provider) ?? -1).toBeLessThan(depth);
        for (const [name, cycle] of cycles) {
          expect(cycle[0]).toBe(name);
          for (const [index, member] of cycle.entries())
            expect(edges.get(member)).toContain(cycle[(index + 1) % cycle.length]);
        }
      }),
      { numRuns: 200 },
    );
  });

  it('are found in long chains', () => {
    const chain = new Map(
      Array.from({ length: 2_000 }, (_, index) => [`s${index}`, index === 0 ? [] : [`s${index - 1}`]]),
    );
    expect(sortIntoLayers(chain).layers).toHaveLength(2_000);
  });
});

it('finds the shortest cycle and prints its start at both ends', () => {
  const cycle = findCycleThrough('a', toEdges({ a: ['b', 'c'], b: ['c'], c: ['a'] }));
  expect(formatCycle(cycle ?? [])).toBe('a → c → a');
  expect(findCycleThrough('a', toEdges({ a: ['b'], b: [] }))).toBeNull();
});
