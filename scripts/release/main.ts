// `npm run release` builds what a release publishes into release/, with checksums. CONTRIBUTING.md describes its options.
import { hash } from 'node:crypto';
import { appendFileSync, chmodSync, cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import manifest from '../../package.json' with { type: 'json' };
import { findArchitecture, getBundledPrograms } from './bundled-programs.ts';
import { buildImage, pushImage, saveImage } from './container-image.ts';
import { buildDebianPackage } from './debian-package.ts';
import { ROOT, runProgram } from './run-program.ts';

const PARTS: readonly string[] = ['npm', 'deb', 'image'];
const USAGE = 'usage: npm run release -- [npm] [deb] [image] [--upstream] [--push IMAGE:TAG]';
const OUTPUT = join(ROOT, 'release');
const { version } = manifest;

interface ReleaseOptions {
  readonly parts: readonly string[];
  readonly isUpstream: boolean;
  readonly pushTo: string | undefined;
}

function readOptions(): ReleaseOptions {
  try {
    const options = { upstream: { type: 'boolean', default: false }, push: { type: 'string' } } as const;
    const { positionals, values } = parseArgs({ options, allowPositionals: true });
    const parts = positionals.length > 0 ? positionals : PARTS;
    const unknown = parts.find((part) => !PARTS.includes(part));
    if (unknown !== undefined) throw new Error(`a release has no part "${unknown}"`);
    if (values.upstream && !parts.includes('deb')) throw new Error('--upstream needs the part "deb"');
    if (values.push !== undefined && !parts.includes('image')) throw new Error('--push needs the part "image"');
    return { parts, isUpstream: values.upstream, pushTo: values.push };
  } catch (error) {
    console.error(`release: ${(error as Error).message}\n${USAGE}`);
    process.exit(2);
  }
}

/** Copies a finished file to release/, so that this folder has only whole files if a later part fails. */
function publishFile(path: string): void {
  const name = basename(path);
  cpSync(path, join(OUTPUT, name));
  chmodSync(join(OUTPUT, name), 0o644);
  appendFileSync(join(OUTPUT, 'SHA256SUMS'), `${hash('sha256', readFileSync(path))}  ${name}\n`);
  console.log(`release/${name}`);
}

/** Unpacks the tarball, and adds the very versions of its dependencies that the tests ran with. */
function installTarball(tarball: string, work: string): string {
  const installation = join(work, 'package');
  // npm gives all files one fixed time. Docker would then take a changed file of the same size from an earlier build.
  runProgram('tar', ['--extract', '--touch', '--file', tarball], work);
  cpSync(join(ROOT, 'package-lock.json'), join(installation, 'package-lock.json'));
  const omitted = ['--omit=dev', '--omit=optional', '--ignore-scripts', '--no-audit', '--no-fund'];
  runProgram('npm', ['ci', '--prefix', installation, '--prefer-offline', ...omitted], installation);
  // npm records the building machine's registry there.
  rmSync(join(installation, 'node_modules/.package-lock.json'), { force: true });
  return installation;
}

async function buildRelease({ parts, isUpstream, pushTo }: ReleaseOptions, work: string): Promise<void> {
  rmSync(OUTPUT, { recursive: true, force: true });
  mkdirSync(OUTPUT);
  runProgram('npm', ['pack', '--pack-destination', work]);
  const tarball = join(work, `windlass-${version}.tgz`);
  if (parts.includes('npm')) publishFile(tarball);
  if (parts.every((part) => part === 'npm')) return;
  const architecture = findArchitecture();
  const installation = installTarball(tarball, work);
  if (parts.includes('deb')) {
    const output = join(work, `windlass_${version}_${architecture}.deb`);
    const programs = await getBundledPrograms(isUpstream, work);
    buildDebianPackage({ installation, programs, tree: join(work, 'debian'), output });
    publishFile(output);
  }
  if (parts.includes('image')) {
    const tag = `windlass:${version}`;
    const output = join(work, `windlass-image_${version}_${architecture}.tar.gz`);
    buildImage(installation, tag);
    saveImage(tag, output);
    publishFile(output);
    if (pushTo !== undefined) pushImage(tag, pushTo);
  }
}

const options = readOptions();
const work = mkdtempSync(join(tmpdir(), 'windlass-release-'));
try {
  await buildRelease(options, work);
} catch (error) {
  const { code, syscall, path, message } = error as NodeJS.ErrnoException;
  const lacksProgram = code === 'ENOENT' && syscall?.startsWith('spawn');
  console.error(`release: ${lacksProgram ? `install ${path}, and run this command again` : message}`);
  process.exitCode = 1;
} finally {
  rmSync(work, { recursive: true, force: true });
}
