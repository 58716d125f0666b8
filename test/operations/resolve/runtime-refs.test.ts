// A runtime reference that nothing resolves does not reach a container silently.
import { expect, it } from 'vitest';
import { deployFleet, IMAGE } from '../reconcile/cross-stack-fleet.ts';

const REF = 'ref+node://hostname';
const service = (fields: string) => ({ 'shop/compose.yaml': `services:\n  web: { ${IMAGE}, ${fields} }\n` });
const stack = (fields: string) => ({ 'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${fields}\n` });
const job = (fields: string) => ({
  ...stack('hooks: { test: [{ job: check }] }'),
  'shop/check.job.yaml': `apiVersion: windlass/v1\nkind: Job\nservice: web\n${fields}\n`,
});
const action = (text: string) => stack(`hooks: { test: [${text}] }`);
const USES_VARIABLE = service('environment: { HOST: $HOST }');

it.each([
  ['vars', { ...USES_VARIABLE, ...stack(`vars: { HOST: "${REF}" }`) }, true],
  ['.env', { ...USES_VARIABLE, 'shop/.env': `HOST=${REF}\n` }, true],
  ["a service's command", service(`command: [serve, "--host=${REF}"]`), true],
  ["a job's script", job(`script: echo ${REF}`), true],
  ["a part of a job's variable", job(`environment: { URL: "http://${REF}" }`), true],
  ['the command of an exec', action(`{ exec: { service: web, command: [echo, "${REF}"] } }`), true],
  ["a job's whole variable", job(`environment: { HOST: "${REF}" }`), false],
  ["an exec's whole variable", action(`{ exec: { service: web, command: env, environment: { A: "${REF}" } } }`), false],
  ['a scale target', action('{ scale: { web: "ref+hook://previous" } }'), false],
  ['an extension', service(`x-note: "${REF}"`), false],
])('a reference in %s', async (_place, files, isReported) => {
  const { run } = await deployFleet({ ...service('init: true'), ...files });
  const { code, out, err } = await run('validate');
  expect(code, out + err).toBe(0);
  expect((out + err).includes('REF_NOT_RESOLVED'), out + err).toBe(isReported);
});

it('the plan names the field', async () => {
  const { sim, run } = await deployFleet(service('init: true'));
  sim.source.push({ ...USES_VARIABLE, ...stack(`vars: { HOST: "${REF}" }`) });
  expect((await run('plan')).out).toContain('services.web.environment.HOST');
});
