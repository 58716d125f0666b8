// Checks the package that the suites have packed and installed. test/release covers the other ways to install it.
import { execFileSync, spawnSync } from 'node:child_process';
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type InstalledPackage, installPackage, PACKAGED_FILES } from '../installed-package.ts';
import { findServerProgram } from '../servers.ts';
import { named, sweep } from '../sweep.ts';

const RESOLUTIONS = [
  ['nodenext', 'nodenext'],
  ['bundler', 'esnext'],
];

let installed: InstalledPackage;
beforeAll(async () => {
  installed = await installPackage();
});
afterAll(() => installed?.remove());

it('has a working command with its apps', () => {
  const options = { cwd: '/', env: installed.env, encoding: 'utf8' } as const;
  expect(execFileSync(installed.command, ['catalog', 'list'], options)).toContain('postgres');
});

it.each(PACKAGED_FILES)('has %s', (file) => {
  expect(existsSync(join(installed.directory, file))).toBe(true);
});

describe('a project that depends on the package', () => {
  const tools = join(import.meta.dirname, '../../node_modules');
  let project: string;
  beforeAll(() => {
    project = mkdtempSync(join(tmpdir(), 'wlt-library-'));
    mkdirSync(join(project, 'node_modules/@types'), { recursive: true });
    symlinkSync(installed.directory, join(project, 'node_modules/windlass'));
    symlinkSync(join(tools, '@types/node'), join(project, 'node_modules/@types/node'));
    writeFileSync(join(project, 'package.json'), '{ "type": "module" }');
    return () => rmSync(project, { recursive: true });
  });

  function runNode(...args: string[]): string {
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: project, encoding: 'utf8' });
    expect(status, stdout + stderr).toBe(0);
    return stdout;
  }

  it.each(sweep(RESOLUTIONS, named('nodenext')))(
    "compiles and runs the engine's example with %s resolution",
    (moduleResolution, module) => {
      const readme = readFileSync(join(installed.directory, 'src/engine/README.md'), 'utf8');
      const [, example, output] = /```ts\n(.*?)```.*?\$ node example.ts\n(.*?)```/s.exec(readme)!;
      writeFileSync(join(project, 'example.ts'), example!);
      writeFileSync(
        join(project, 'types.ts'),
        `import { Plan } from 'windlass/engine';
       import type { ExecutablePlan } from 'windlass/dist/engine/plan.js';
       export const built: ExecutablePlan<string> = new Plan<string>().build();
       // @ts-expect-error: a number is no string, unless the packed types have become any.
       new Plan<string>().addPhase('a').addTargets({ id: 'b', payload: 1 });`,
      );
      const compilerOptions = {
        strict: true,
        skipLibCheck: false,
        module,
        moduleResolution,
        target: 'es2022',
        lib: ['es2022'],
        types: ['node'],
      };
      writeFileSync(join(project, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
      rmSync(join(project, 'motd.txt'), { force: true });

      runNode(join(tools, '.bin/tsc'));
      expect(runNode('example.js')).toBe(output);
      expect(readFileSync(join(project, 'motd.txt'), 'utf8')).toBe('hello');
      expect(runNode('example.ts')).toContain('0 will execute, 1 satisfied');
    },
  );

  it("gets the same objects from the engine's entry and from its files, and every class from the entry", () => {
    const files = globSync('dist/engine/**/*.js', { cwd: installed.directory, exclude: ['**/library.js'] });
    const script = `
      const entry = require('windlass/engine');
      Promise.all(process.argv.slice(1).map((file) => import('windlass/' + file))).then((modules) => {
        const all = Object.assign({}, ...modules);
        const classes = Object.keys(all).filter((name) => String(all[name]).startsWith('class '));
        console.log([...Object.keys(entry), ...classes].filter((name) => entry[name] !== all[name]));
      });`;
    expect(runNode('--input-type=commonjs', '-e', script, ...files)).toBe('[]\n');
  });

  it('resolves the schemas, and ships no module beside the engine and the bundle', () => {
    const { resolve } = createRequire(join(project, 'package.json'));
    const root = realpathSync(installed.directory);
    expect(resolve('windlass/schemas/stack.json')).toBe(join(root, 'schemas/stack.json'));
    const modules = globSync('dist/**/*.js', { cwd: root, exclude: ['dist/{engine,bundle,dashboard}'] });
    expect(modules).toEqual(['dist/main.js']);
  });
});

it.each(['windlass.service', 'windlass-once.service', 'windlass-once.timer'])('systemd accepts %s', (unit) => {
  const args = ['verify', '--recursive-errors=no', join(installed.directory, 'deploy', unit)];
  const { status, stderr } = spawnSync(findServerProgram('systemd-analyze').path, args, { encoding: 'utf8' });
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
});
