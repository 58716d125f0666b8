// The services of a plain Compose stack are known at load time, so the loader checks the names in hooks and jobs.
import { describe, expect, it } from 'vitest';
import type { Diagnostic } from '../../../../src/core/spec/diagnostic.ts';
import { loadFiles } from '../load-files.ts';

const compose = 'services:\n  web:\n    image: web\n  worker:\n    image: worker\n';
const job = (more: string): string => `apiVersion: windlass/v1\nkind: Job\n${more}`;

function diagnose(hooks: string, more: Record<string, string> = {}): readonly Diagnostic[] {
  const { fleet } = loadFiles({
    'shop/compose.yaml': compose,
    'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nhooks:\n${hooks}\n`,
    ...more,
  });
  return [...(fleet.broken.get('shop') ?? fleet.stacks.get('shop')?.warnings ?? [])];
}
const summarize = (list: readonly Diagnostic[]): string[] =>
  list.map(
    ({ severity, code, place, help }) =>
      `${severity} ${code} ${place?.file}:${place?.line}:${place?.column} ${help ?? ''}`,
  );

describe('an unknown service is reported with its position', () => {
  it.each([
    ['in scale', '  test: [{ scale: { web: 0, wrker: 0 } }]', '4:29'],
    ['in exec', '  test: [{ exec: { service: wrker, command: a } }]', '4:29'],
    ['in wait-healthy', '  test: [{ wait-healthy: wrker }]', '4:26'],
    ['in a wait-healthy list', '  test: [{ wait-healthy: [web, wrker] }]', '4:32'],
    ['in a branch', '  test: [{ if: { value: a, equals: a }, then: [{ scale: { wrker: 0 } }] }]', '4:59'],
  ])('%s', (_what, hooks, position) => {
    expect(summarize(diagnose(hooks))).toEqual([
      `error SERVICE_UNKNOWN shop/stack.yaml:${position} did you mean \`worker\`?`,
    ]);
  });

  it('in a job file', () => {
    const list = diagnose('  test: [{ job: say }]', { 'shop/say.job.yaml': job('service: wrker\n') });
    expect(summarize(list)).toEqual(['error SERVICE_UNKNOWN shop/say.job.yaml:3:10 did you mean `worker`?']);
  });

  it('as a warning in a pre hook, because the deployed version may have it', () => {
    expect(summarize(diagnose('  pre_update: [{ scale: { legacy: 0 } }]'))).toEqual([
      'warning SERVICE_UNKNOWN shop/stack.yaml:4:27 ',
    ]);
  });

  it('unless a remote include may declare it', () => {
    const more = { 'shop/compose.yaml': `include: ["oci://example.org/more"]\n${compose}` };
    const list = diagnose('  test: [{ scale: { other: 0 } }]', more);
    expect(list.map((diagnostic) => diagnostic.code)).toEqual(['REFERENCE_REMOTE']);
  });
});

it('a job whose name differs from its file name is rejected', () => {
  const list = diagnose('  test: [{ job: say }]', { 'shop/say.job.yaml': job('name: other\nservice: web\n') });
  expect(summarize(list)).toEqual(['error NAME_MISMATCH shop/say.job.yaml:3:7 ']);
});
