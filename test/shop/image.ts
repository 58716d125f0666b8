// The image of the shop's proxy, which is also the base of its app: Debian's nginx and psql.
import { execFile } from 'node:child_process';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ensureImage } from '../integration/app-images/debian-image.ts';

export const SHOP_IMAGE = 'windlass-test-apps/nginx-psql:1';

let built: Promise<unknown> | undefined;

/** Runs this file under a lock, because a second build would move the tag under the test that finished first. */
export async function ensureShopImage(): Promise<void> {
  const lock = join(tmpdir(), `windlass-shop-image-${process.getuid!()}.lock`);
  built ??= promisify(execFile)('flock', [lock, process.execPath, import.meta.filename]);
  await built;
}

if (process.argv[1] === import.meta.filename)
  await ensureImage({
    tag: SHOP_IMAGE,
    packages: ['nginx', 'postgresql-client-15'],
    user: { name: 'nginx', id: 101, home: '/', folders: ['/var/lib/nginx', '/run', '/app'] },
    files: {},
    instructions: ['ENV PATH=/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin:/sbin:/bin', 'WORKDIR /app'],
  });
