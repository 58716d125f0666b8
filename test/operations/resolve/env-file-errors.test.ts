// Where a syntax error in an env file is reported. The messages are those of Compose.
import { expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { describeComposeError } from '../../../src/operations/resolve/compose-errors.ts';

const scratch = { root: '/scratch', tree: '/scratch', project: '/scratch/shop' };
const untracked = { path: '/srv/overlay/shop/.env', repositoryPath: 'shop/.env', kind: 'env' };
const resolution = {
  deps: { redact: (text: string) => text },
  desiredFields: { hasPrivateEnv: true },
  maskedValues: [],
  unset: new Set(),
  hostFiles: new Map([[untracked.path, untracked]]),
};
const describeError = (message: string) =>
  describeComposeError(resolution as never, new Fault('COMPOSE_INVALID', message), scratch as never);

it.each([
  ['line 2: key cannot contain a space', 2],
  ['line 3: unterminated quoted value "hunter2', 3],
  ['Invalid template: "hunter2${"', 0],
])('points to an untracked file on the host for %s', async (cause, line) => {
  const finding = await describeError(`failed to read /scratch/shop/.env: ${cause}`);
  expect(finding.place).toMatchObject({ file: 'shop/.env', line });
  expect(finding.summary).toContain(untracked.path);
  expect(finding.summary).not.toContain('hunter2');
  expect(finding.help).toContain(untracked.path);
});

it('points to a tracked file in the repository', async () => {
  const finding = await describeError('failed to read /scratch/shop/app.env: line 2: key cannot contain a space');
  expect(finding.place).toMatchObject({ file: 'shop/app.env', line: 2 });
  expect(finding.help).toBe('correct shop/app.env');
});
