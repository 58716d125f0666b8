// Checks that every row of the Helm comparison in src/hooks/README.md cites an existing test.
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { PHASES } from '../../src/core/hook/phase.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const ROOT = resolve(import.meta.dirname, '../..');
const TABLE = readFileSync(join(ROOT, 'src/hooks/README.md'), 'utf8');
const NAMED = /`(test\/[\w/.-]+\.test\.ts)`: "([^"]+)" \|$/;
const rows = TABLE.slice(TABLE.indexOf('## Comparison with Helm'))
  .split('\n')
  .filter((line) => line.startsWith('| ') && !/^\| (?:Helm|Windlass) \|/.test(line));

/** Reads a test file and unescapes its quotes, so that titles can be searched for. */
const readTestSource = (file: string): string => readFileSync(join(ROOT, file), 'utf8').replaceAll("\\'", "'");

describe('the Helm comparison table', () => {
  it('has a row for every Helm hook', () => {
    const helmColumn = rows.map((row) => row.split(' | ')[0]).join('\n');
    for (const hook of ['install', 'delete', 'upgrade', 'rollback'])
      for (const when of ['pre', 'post']) expect(helmColumn).toContain(`\`${when}-${hook}\``);
    for (const word of ['test', 'hook-weight', 'before-hook-creation', 'hook-succeeded', 'hook-failed'])
      expect(helmColumn).toContain(word);
  });

  it('names only existing phases', () => {
    const named = [...TABLE.matchAll(/`((?:pre|post)_\w+)`/g)].map((match) => match[1] ?? '');
    expect(named.length).toBeGreaterThan(5);
    expect(named.filter((phase) => !(PHASES as readonly string[]).includes(phase))).toEqual([]);
  });

  it.each(rows)('cites an existing test: %s', (row) => {
    const [, file = '', name = ''] = NAMED.exec(row) ?? [];
    expect(file, row).not.toBe('');
    expect(
      ["'", '`', '"'].some((quote) => readTestSource(file).includes(`${quote}${name}${quote}`)),
      `${file} has no test called "${name}"`,
    ).toBe(true);
  });
});

describe('hook resources', () => {
  it('a retained job container does not count as drift', async () => {
    const sim = new SimEnvironment();
    try {
      sim.source.push({
        'stacks/shop/compose.yaml': 'services:\n  web:\n    image: windlass-test/busybox:1\n',
        'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nhooks: {post_install: [{job: seed}]}\n',
        'stacks/shop/seed.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: web\ncommand: [echo, seeded]\n',
      });
      expect((await sim.apply())?.failures.size).toBe(0);
      const kept = sim.world.containersOf('shop').filter((container) => container.name !== 'shop-web-1');
      expect(kept.map((container) => container.state)).toEqual(['exited']);
      expect(await sim.apply()).toBeNull();
      expect(sim.world.container(kept[0]?.id ?? '').state).toBe('exited');
    } finally {
      sim.dispose();
    }
  });
});
