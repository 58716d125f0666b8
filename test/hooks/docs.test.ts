// Checks docs/reference/hooks.md against the code: its phases, actions, fields and limits, and that its example runs.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { MAX_OUTPUT_LENGTH, MAX_OUTPUTS } from '../../src/core/hook/signal.ts';
import { ACTIONS, OPERATIONS, PHASES } from '../../src/core/spec/kinds/hooks.ts';
import { getJsonSchema } from '../../src/core/spec/kinds/registry.ts';
import { checkText } from '../../src/core/spec/validate/check-document.ts';
import { ActionLog } from '../../src/hooks/log.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const readPage = (name: string) => readFileSync(join(import.meta.dirname, '../../docs/reference', name), 'utf8');
const HOOKS = readPage('hooks.md');
const prose = HOOKS.replaceAll(/```[\s\S]*?```/g, '');
const terms = new Set([...prose.matchAll(/`([^`]+)`/g)].flatMap((match) => match[1]!.split(/[:\s]/)));
const examples = [...HOOKS.matchAll(/```yaml\n([\s\S]*?)```/g)].map((match) => match[1]!);

const sims: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of sims.splice(0)) sim.dispose();
});

describe('the hooks documentation', () => {
  it('names every phase', () => {
    const documented = new Set([
      ...terms,
      ...OPERATIONS.flatMap((operation) => (terms.has(operation) ? [`pre_${operation}`, `post_${operation}`] : [])),
    ]);
    expect(PHASES.filter((phase) => !documented.has(phase))).toEqual([]);
  });

  it('names every action and the common keys', () => {
    expect(ACTIONS.filter((verb) => !terms.has(verb))).toEqual([]);
    const keys = ['name', 'timeout', 'retries', 'on_failure', 'weight', 'once'];
    expect(keys.filter((key) => !terms.has(key))).toEqual([]);
  });

  it('links to a table of every field of a job', () => {
    expect(HOOKS).toContain('](settings.md#job)');
    const table = /^## Job\n([\s\S]*?)^## /m.exec(readPage('settings.md'))?.[1] ?? '';
    const { properties } = getJsonSchema('Job') as { readonly properties: Readonly<Record<string, unknown>> };
    const fields = Object.keys(properties).filter((key) => key !== 'apiVersion' && key !== 'kind');
    expect(fields.filter((key) => !table.includes(`\n| \`${key}\` |`))).toEqual([]);
  });

  it('states the actual limits', () => {
    const { $defs, properties } = getJsonSchema('Stack') as {
      readonly $defs: unknown;
      readonly properties: Readonly<
        Record<string, { readonly properties?: Readonly<Record<string, { maxItems?: number }>> }>
      >;
    };
    expect($defs).toBeDefined();
    const actions = properties['hooks']?.properties?.['test']?.maxItems;
    const logLines = (count: number, name: (index: number) => string) => {
      const log = new ActionLog((text) => text);
      for (let index = 0; index < count; index++) log.appendOutput({ stream: 'stdout', text: name(index) });
      return log.text();
    };
    const lines = logLines(10_000, (index) => `${index}`)
      .split('\n')
      .filter((line) => /^\d+$/.test(line)).length;
    const bytes = Buffer.byteLength(logLines(1_000, () => 'x'.repeat(1_000)));
    const { retries } = (
      $defs as {
        readonly action: {
          readonly anyOf: readonly { readonly properties: { readonly retries: { readonly maximum: number } } }[];
        };
      }
    ).action.anyOf[0]!.properties;
    expect(HOOKS).toContain(
      `${actions} actions per phase and ${MAX_OUTPUTS} outputs of ${MAX_OUTPUT_LENGTH.toLocaleString('en')} characters`,
    );
    expect(HOOKS).toContain(`at most ${retries.maximum} retries`);
    expect(lines).toBeLessThanOrEqual(2_000);
    expect(lines).toBeGreaterThan(1_900);
    expect(bytes).toBeLessThanOrEqual(257 * 1024);
    expect(bytes).toBeGreaterThan(200 * 1024);
    expect(HOOKS).toContain('2,000 lines and 256 KiB');
  });

  it('shows an example that runs', async () => {
    const [stack = '', job = ''] = examples;
    expect(checkText('Job', 'migrate.job.yaml', job).diagnostics).toEqual([]);
    const sim = new SimEnvironment();
    sims.push(sim);
    const image = (version: number) => ({
      'stacks/shop/compose.yaml': `services:\n  web:\n    image: windlass-test/web:${version}\n  worker:\n    image: windlass-test/busybox:1\n`,
    });
    // The simulated engine supports only a few shell commands.
    const script = job.replace(/script: .*/, 'script: "echo ::windlass:set schema=7::"');
    expect(script).not.toBe(job);
    sim.source.push({ ...image(1), 'stacks/shop/stack.yaml': stack, 'stacks/shop/migrate.job.yaml': script });
    await sim.apply();
    sim.source.push(image(2));
    await sim.apply();
    const [run] = sim.deps.store.runs({ stack: 'shop', limit: 1 });
    expect(run?.outcome).toBe('succeeded');
    expect(run?.hooks?.map((record) => `${record.phase} ${record.outcome}`)).toEqual([
      'pre_update succeeded',
      'post_deployed succeeded',
    ]);
    expect(run?.hooks?.[0]?.actions.map((record) => `${record.name} ${record.result}`)).toEqual([
      'scale worker to 0 done',
      'job migrate done',
    ]);
    expect(sim.world.container('shop-worker-1').state).toBe('running');
  });
});
