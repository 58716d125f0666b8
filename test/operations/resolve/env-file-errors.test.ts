// Where a syntax error in an env file is reported. The messages are those of Compose.
import { expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { describeComposeError } from '../../../src/operations/resolve/compose-errors.ts';
import { loadFiles } from '../../core/spec/load-files.ts';

const scratch = { root: '/scratch', tree: '/scratch', project: '/scratch/shop' };
const untracked = { path: '/srv/overlay/shop/.env', repositoryPath: 'shop/.env', kind: 'env' };
const resolution = {
  deps: { redact: (text: string) => text },
  desiredFields: { hasPrivateEnv: true },
  maskedValues: [],
  unset: new Set(),
  stack: { layout: { kind: 'compose', directory: 'shop' } },
  interpolatedFiles: new Map([['shop/.env', {}]]),
  hostFiles: new Map([[untracked.path, untracked]]),
};
const describeError = (message: string) =>
  describeComposeError(resolution as never, new Fault('COMPOSE_INVALID', message), scratch as never);

it.each([
  ['line 2: key cannot contain a space', 2],
  ['line 3: unterminated quoted value "hunter2', 3],
  ['Invalid template: "hunter2${"', 0],
])('points to an untracked file on the host for %s', async (cause, line) => {
  const finding = await describeError(`failed to read .env: ${cause}`);
  expect(finding.place).toMatchObject({ file: 'shop/.env', line });
  expect(finding.summary).toContain(untracked.path);
  expect(finding.summary).not.toContain('hunter2');
  expect(finding.help).toContain(untracked.path);
});

it('points to a tracked file in the repository', async () => {
  const finding = await describeError('failed to read /scratch/shared.env: line 2: key cannot contain a space');
  expect(finding.place).toMatchObject({ file: 'shared.env', line: 2 });
  expect(finding.help).toBe('correct shared.env');
});

it('points to the env file if the name of the stack depends on it', () => {
  const { fleet } = loadFiles({
    'shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\n',
    'shop/compose.yaml': 'name: $NAME\nservices: { web: { image: web } }\n',
    'shop/.env': 'NAME=shop\nB C=2\n',
  });
  expect(fleet.broken.get('shop')).toMatchObject([{ code: 'COMPOSE_INVALID', place: { file: 'shop/.env', line: 2 } }]);
  expect(fleet.diagnostics).toMatchObject([{ code: 'NAME_UNKNOWN', place: { file: 'shop/.env' } }]);
});
