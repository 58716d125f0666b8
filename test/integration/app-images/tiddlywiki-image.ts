// TiddlyWiki's npm package, which has no dependencies, on the Node.js that runs the tests. The image creates a wiki in
// WIKI_FOLDER if it finds none, and passes its arguments to `--listen`.
import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { userEnvironment } from '../../installed-package.ts';
import type { ImageRecipe } from './debian-image.ts';

const VERSION = '5.3.8';

const ENTRYPOINT = `#!/bin/sh
set -eu
[ -e "$WIKI_FOLDER/tiddlywiki.info" ] || node /app/tiddlywiki.js "$WIKI_FOLDER" --init server
exec node /app/tiddlywiki.js "$WIKI_FOLDER" --listen host=0.0.0.0 "$@"
`;

export const TIDDLYWIKI_IMAGE: ImageRecipe = {
  tag: `windlass-test-apps/tiddlywiki:${VERSION}`,
  packages: ['libc6', 'libstdc++6', 'libatomic1'],
  user: { name: 'node', id: 1000, home: '/data', folders: ['/data'] },
  files: { '/usr/local/bin/docker-entrypoint.sh': ENTRYPOINT },
  programs: { '/usr/bin/node': () => process.execPath },
  adjust(root) {
    const cwd = join(root, 'app');
    const tarball = `tiddlywiki-${VERSION}.tgz`;
    mkdirSync(cwd);
    execFileSync('npm', ['pack', '--silent', `tiddlywiki@${VERSION}`], { cwd, env: userEnvironment, timeout: 300_000 });
    execFileSync('tar', ['-xzf', tarball, '--strip-components=1'], { cwd });
    rmSync(join(cwd, tarball));
  },
  instructions: ['ENV WIKI_FOLDER=/data/wiki', 'USER node', 'ENTRYPOINT ["docker-entrypoint.sh"]'],
};
