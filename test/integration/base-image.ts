// Builds a base image for deploy/Dockerfile from this machine's Node.js, git, GNU programs and Docker client, without a registry.
import { execFileSync, spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { HELPER_PROGRAMS } from '../../src/adapters/docker/helper/image-archive.ts';

const capture = (program: string, ...args: string[]): string =>
  execFileSync(program, args, { encoding: 'utf8' }).trim();

export function buildBaseImage(tag: string, context: string): void {
  const copy = (source: string, target: string): void => {
    const destination = join(context, 'root', target);
    mkdirSync(dirname(destination), { recursive: true });
    copyFileSync(source, destination);
  };
  const composePath = '{{range .ClientInfo.Plugins}}{{if eq .Name "compose"}}{{.Path}}{{end}}{{end}}';
  const git = join(capture('git', '--exec-path'), 'git');
  const programs = {
    '/usr/local/bin/node': process.execPath,
    '/usr/local/bin/docker': capture('which', 'docker'),
    '/usr/local/libexec/docker/cli-plugins/docker-compose': capture('docker', 'info', '--format', composePath),
    '/usr/bin/git': git,
    '/usr/bin/git-upload-pack': git,
    '/bin/bash': capture('which', 'bash'),
    ...Object.fromEntries(['ldd', ...HELPER_PROGRAMS].map((name) => [`/usr/bin/${name}`, capture('which', name)])),
  };
  for (const [target, source] of Object.entries(programs)) {
    copy(source, target);
    // ldd fails on a static program, which needs no libraries.
    const libraries = spawnSync('ldd', [source], { encoding: 'utf8' }).stdout.match(/\/\S+/g) ?? [];
    for (const library of libraries) copy(library, library);
  }
  writeFileSync(join(context, 'Dockerfile'), 'FROM windlass-test/busybox:1\nCOPY root /\n');
  capture('docker', 'build', '--quiet', '--tag', tag, context);
}
