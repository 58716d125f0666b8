// Builds a helper image that can replace data: this machine's GNU tar, with the `find` and `sync` of BusyBox.
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { docker } from '../e2e/fleet.ts';

export function buildHelperImage(tag: string): void {
  const context = mkdtempSync(join(tmpdir(), 'wlt-helper-'));
  const tar = execFileSync('which', ['tar'], { encoding: 'utf8' }).trim();
  const libraries = execFileSync('ldd', [tar], { encoding: 'utf8' }).match(/\/\S+/g) ?? [];
  for (const path of [tar, ...libraries]) {
    const destination = join(context, 'root', path === tar ? '/gnu/tar' : path);
    mkdirSync(dirname(destination), { recursive: true });
    copyFileSync(path, destination);
  }
  writeFileSync(join(context, 'Dockerfile'), 'FROM windlass-test/busybox:1\nCOPY root /\nENV PATH=/gnu:/bin\n');
  docker('build', '--quiet', '--tag', tag, context);
  rmSync(context, { recursive: true });
}
