// Serves the built dashboard from memory. Requests select from a list of its files, and never become a path.
import { hash, randomBytes } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { accepts } from 'hono/accepts';
import { getMimeType } from 'hono/utils/mime';
import type { Router } from './context.ts';
import { formatPagePolicy } from './security-headers.ts';

/** Stands in index.html wherever the nonce of the content security policy belongs. */
const NONCE_PLACEHOLDER = '__CSP_NONCE__';

const NOT_BUILT_PAGE = `<!doctype html>
<html lang="en"><meta charset="utf-8"><title>Windlass</title>
<h1>The dashboard is not built</h1>
<p>Run <code>npm run build</code> in the Windlass checkout, and reload this page. The API works without it.</p></html>
`;

interface StaticFile {
  readonly plain: Buffer<ArrayBuffer>;
  readonly gzipped: Buffer<ArrayBuffer>;
  readonly etag: string;
}

type StaticFiles = ReadonlyMap<string, StaticFile>;

export function mountDashboard(router: Router, directory: string): void {
  let loading: Promise<StaticFiles> | null = null;
  const load = async (): Promise<StaticFiles> => {
    loading ??= readFiles(directory);
    const files = await loading.catch((error) => {
      loading = null;
      throw error;
    });
    if (!files.has('/index.html')) loading = null;
    return files;
  };
  router.get('*', async (request) => {
    const { path } = request.req;
    const files = await load();
    if (path === '/' || path === '/index.html') {
      const page = files.get('/index.html');
      if (!page) return request.html(NOT_BUILT_PAGE, 503);
      const nonce = randomBytes(16).toString('base64');
      return request.html(page.plain.toString().replaceAll(NONCE_PLACEHOLDER, nonce), 200, {
        'Content-Security-Policy': formatPagePolicy(nonce),
      });
    }
    const file = files.get(path);
    if (!file) return request.notFound();
    const headers = {
      // Vite puts a hash of the content into the names of assets.
      'Cache-Control': path.startsWith('/assets/') ? 'public, max-age=31536000, immutable' : 'no-cache',
      ETag: file.etag,
      Vary: 'Accept-Encoding',
    };
    if (request.req.header('If-None-Match')?.includes(file.etag)) return request.body(null, 304, headers);
    const encoding = accepts(request, { header: 'Accept-Encoding', supports: ['gzip'], default: 'identity' });
    const body = encoding === 'gzip' && file.gzipped.length < file.plain.length ? file.gzipped : file.plain;
    // Send the file as a stream. A Response would copy a buffer, and each slow client would hold its own copy.
    const stream = new ReadableStream({
      start(controller) {
        controller.enqueue(body);
        controller.close();
      },
    });
    return request.body(stream, 200, {
      ...headers,
      'Content-Type': getMimeType(path) ?? 'application/octet-stream',
      'Content-Length': String(body.length),
      ...(body === file.gzipped && { 'Content-Encoding': 'gzip' }),
    });
  });
}

async function readFiles(directory: string): Promise<StaticFiles> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true }).catch((error) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });
  const files = entries
    .filter((entry) => entry.isFile())
    .map(async (entry): Promise<[string, StaticFile]> => {
      const path = join(entry.parentPath, entry.name);
      const plain = await readFile(path);
      const etag = `W/"${hash('sha256', plain).slice(0, 32)}"`;
      return [`/${relative(directory, path)}`, { plain, gzipped: await promisify(gzip)(plain), etag }];
    });
  return new Map(await Promise.all(files));
}
