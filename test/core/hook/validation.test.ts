import { describe, expect, it } from 'vitest';
import { checkText } from '../../../src/core/spec/validate/check-document.ts';
import { checkHookActions } from '../../../src/core/spec/validate/check-hooks.ts';
import { readCpuMs } from '../../cpu-time.ts';

const head = 'apiVersion: windlass/v1\nkind: Stack\nname: sso\nhooks:\n';

describe('an invalid hook is rejected at load with its position', () => {
  it.each<[string, string, RegExp, number, string?]>([
    ['an unknown phase', '  pre_instal: []', /pre_instal/, 5],
    ['an unknown action', '  post_install:\n    - jbo: check', /jbo/, 6],
    ['an unknown key', '  post_install:\n    - job: check\n      timout: 5s', /timout/, 7],
    ['an unknown policy', '  post_install:\n    - job: check\n      on_failure: ignore', /ignore|on_failure/, 7],
    ['a non-integer weight', '  post_install:\n    - job: check\n      weight: 1.5', /1\.5|weight/, 7],
    ['a list of plain strings', '  post_install:\n    - check', /check/, 6],
    ['two actions in one', '  post_install:\n    - job: check\n      scale: { web: 0 }', /scale|job/, 7],
    [
      'an unknown scheme',
      '  post_install:\n    - scale: { web: "ref+hooks://previous" }',
      /scheme `hooks`.*vault/,
      6,
      'REF_SCHEME_UNKNOWN',
    ],
    [
      'an unknown ref key',
      '  test:\n    - scale: { web: "ref+hook://prevous" }',
      /prevous.*outputs\/NAME/,
      6,
      'REF_INVALID',
    ],
    [
      'a key of another scheme',
      '  test:\n    - if: { value: "ref+node://host", equals: a }\n      then: [{ halt: true }]',
      /"host".*mesh-ip/,
      6,
      'REF_INVALID',
    ],
    ['a zero timeout', '  test:\n    - halt: true\n      timeout: 0s', /timeout.*above zero/, 7],
    [
      'a header of two lines',
      '  test:\n    - http: { url: "http://a/", headers: { A: "b\\r\\nC: d" } }',
      /headers\.A.*control/,
      6,
    ],
    [
      'a quote that is not closed',
      '  test:\n    - exec: { service: web, command: "echo \'a" }',
      /exec\.command.*' is not closed/,
      6,
    ],
    ['an invalid URL', '  test:\n    - http: { url: "http://[::::1" }', /http\.url.*valid URL/, 6],
    ['a service named __proto__', '  test:\n    - scale: { __proto__: 0 }', /__proto__/, 6],
    ['an empty scale', '  test:\n    - scale: {}', /entries.*scale/, 6],
    ['a NUL in a name', '  test:\n    - halt: true\n      name: "a\\0b"', /name.*control/, 7],
    ['a NUL in a command', '  test:\n    - exec: { service: web, command: ["a\\0b"] }', /command.*NUL/, 6],
    [
      'a NUL in a variable',
      '  test:\n    - exec: { service: web, command: a, environment: { A: "\\0" } }',
      /environment\.A.*NUL/,
      6,
    ],
    ['a NaN weight', '  test:\n    - halt: true\n      weight: .nan', /weight.*not finite/, 7],
    ['infinite retries', '  test:\n    - halt: true\n      retries: 1e400', /retries.*not finite/, 7],
    [
      'two conditions',
      '  test:\n    - if: { value: a, equals: b, empty: true }\n      then: [{ halt: true }]',
      /if.*one of `equals`/,
      6,
    ],
    ['a condition without a branch', '  test:\n    - if: { value: a, equals: b }', /`then` is missing.*`if`/, 6],
    ['an empty branch', '  test:\n    - if: { value: a, equals: b }\n      then: []', /then/, 7],
  ])('%s', (_what, text, pattern, line, code = 'SPEC_INVALID') => {
    const checked = checkText('Stack', 'stacks/sso.yaml', `${head}${text}\n`);
    const errors = checked.diagnostics.filter((diagnostic) => diagnostic.severity === 'error');
    const [first, ...more] =
      errors.length > 0 || !checked.value
        ? errors
        : checkHookActions(checked.value.hooks, new Set(), new Map(), checked);
    expect(more).toEqual([]);
    expect(first?.code).toBe(code);
    expect(`${first?.summary} ${first?.detail}`).toMatch(pattern);
    expect(first?.place?.file).toBe('stacks/sso.yaml');
    expect(first?.place?.line).toBe(line);
    expect(first?.place?.column).toBeGreaterThan(0);
  });
});

describe('an invalid job is rejected at load with its position', () => {
  const job = 'apiVersion: windlass/v1\nkind: Job\nservice: web\n';
  it.each([
    ['a mount of four parts', `${job}volumes: ["a:/a", "b:/b:ro:z"]`, /"b:\/b:ro:z".*valid mount/, 4],
    ['a mount with a relative target', `${job}volumes: ["a:b"]`, /"a:b".*valid mount/, 4],
    ['a quote that is not closed', `${job}command: "echo 'a"`, /command.*valid command/, 4],
    ['a blank entrypoint', `${job}entrypoint: " "`, /entrypoint.*valid command/, 4],
    ['a NUL in a script', `${job}script: "echo \\0"`, /script.*NUL/, 4],
    ['a zero timeout', `${job}timeout: 0h0m`, /timeout.*above zero/, 4],
    [
      'an invalid URL',
      'apiVersion: windlass/v1\nkind: Job\ncontext: http\nhttp: { url: "http://[::::1" }',
      /http\.url.*valid URL/,
      4,
    ],
  ])('%s', (_what, text, pattern, line) => {
    const [first, ...more] = checkText('Job', 'say.job.yaml', `${text}\n`).diagnostics;
    expect(`${first?.summary} ${first?.detail}`).toMatch(pattern);
    expect([first?.code, first?.place?.line, more]).toEqual(['SPEC_INVALID', line, []]);
  });

  it('a templated URL is validated only after rendering, even if it contains spaces', () => {
    const text =
      'apiVersion: windlass/v1\nkind: Job\ncontext: http\nhttp: { url: "https://{{ vars.host }}/{{vars.path}}?a={b}" }\n';
    expect(checkText('Job', 'say.job.yaml', text).diagnostics).toEqual([]);
    const braces = `http://${'{{'.repeat(900)}`;
    const started = readCpuMs();
    expect(checkText('Job', 'say.job.yaml', text.replace(/https:[^"]*/, braces)).diagnostics).toHaveLength(1);
    expect(readCpuMs() - started).toBeLessThan(1_000);
  });
});

it.each([
  ['post_backup', []],
  ['post_move', []],
  ['pre_backup', ['HOOK_MISPLACED']],
  ['post_update', ['HOOK_MISPLACED']],
])('accepts `always` only where it has an effect: %s', (phase, codes) => {
  const place = () => ({ file: 'stack.yaml', line: 1, column: 1 });
  const diagnostics = checkHookActions({ [phase]: [{ sleep: '1s', always: true }] }, new Set(), new Map(), { place });
  expect(diagnostics.map(({ code }) => code)).toEqual(codes);
});
