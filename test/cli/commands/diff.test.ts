// Tests the changed lines of mounted files in `windlass diff`.
import { expect, it, onTestFinished } from 'vitest';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { windlass } from '../fake-terminal.ts';

const COMPOSE = 'services:\n  web:\n    image: windlass-test/busybox:1\n    volumes: ["./conf:/etc/web:ro"]\n';

const inStack = <T>(files: Record<string, T>) =>
  Object.fromEntries(Object.entries(files).map(([path, text]) => [`stacks/shop/${path}`, text]));

/** Deploys `before`, pushes `after` and returns the part of the diff that follows the container changes. */
async function diffFiles(before: Record<string, string>, after: Record<string, string | null>): Promise<string> {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  sim.source.push(inStack({ 'compose.yaml': COMPOSE, 'conf/same': 'same\n', ...before }));
  expect((await windlass(sim, ['apply', '--yes'])).code).toBe(0);
  sim.source.push(inStack(after));
  const { code, out } = await windlass(sim, ['diff', 'shop']);
  expect(code).toBe(2);
  return out.slice(out.indexOf('\n\n') + 2);
}

it('shows the changed lines of mounted files only, with secrets masked', async () => {
  const out = await diffFiles(
    { 'conf/app.ini': '[web]\nport = 80\npassword = old\n', 'conf/old': 'x\n', 'notes.txt': 'one\n' },
    {
      'conf/app.ini': '[web]\nport = 81\npassword = new\n',
      'conf/old': null,
      'conf/new': '\u001b[2J\n',
      'notes.txt': 'two\n',
    },
  );
  expect(out).toBe(`stacks/shop/conf/app.ini: modified
  @@ -1,3 +1,3 @@
   [web]
  -port = 80
  -password = (secret)
  +port = 81
  +password = (secret)

stacks/shop/conf/new: added
  @@ -0,0 +1,1 @@
  +\\u{1b}[2J

stacks/shop/conf/old: removed
  @@ -1,1 +0,0 @@
  -x
`);
});

it('only names secret, binary and large files', async () => {
  const out = await diffFiles(
    { 'compose.yaml': `${COMPOSE}    secrets: [db]\nsecrets:\n  db: { file: ./conf/db }\n`, 'conf/db': 'old' },
    { 'conf/db': 'new', 'conf/image': 'a\0b', 'conf/large': 'x'.repeat(300_000), 'conf/tls.key': 'new' },
  );
  expect(out.trim().split('\n\n')).toEqual([
    'stacks/shop/conf/db: modified; content not shown because it may be secret',
    'stacks/shop/conf/image: added; content not shown because it is binary',
    'stacks/shop/conf/large: added; content not shown because it is too large',
    'stacks/shop/conf/tls.key: added; content not shown because it may be secret',
  ]);
});

it('limits the number of files and of lines per file', async () => {
  const many = Object.fromEntries(Array.from({ length: 52 }, (_, index) => [`conf/b${index}`, 'x\n']));
  const out = await diffFiles({}, { 'conf/a': 'x\n'.repeat(300), ...many });
  expect(out).toContain('… and 101 more lines\n');
  expect(out).toContain('… and 3 more files\n');
});
