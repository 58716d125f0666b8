// Downloads the builds of Node.js and restic that their makers publish. Each file is pinned by version and checksum.
import { hash } from 'node:crypto';
import { chmodSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { runProgram } from './run-program.ts';

export type Architecture = 'amd64' | 'arm64';

export interface BundledProgram {
  readonly path: string;
  readonly licence: string;
}

const NODE_VERSION = '26.15.1';
const NODE_SHA256: Record<Architecture, string> = {
  amd64: '382e7f8a496c242fcfa2063d23d7904cb5b0629a6cb059e26548f047511e41ae',
  arm64: '47740c479c839dec174bfffccda8207540211c4d33031759fa168472f2fa6420',
};

const RESTIC_VERSION = '0.18.1';
const RESTIC_SHA256: Record<Architecture, string> = {
  amd64: '680838f19d67151adba227e1570cdd8af12c19cf1735783ed1ba928bc41f363d',
  arm64: '87f53fddde38764095e9c058a3b31834052c37e5826d2acf34e18923c006bd45',
};
const RESTIC_LICENCE_SHA256 = '6f08a01a9fab5b24e139a09f15cc24a73087c7bc09e3bacf099fdf2d767bf897';

const MAX_DOWNLOAD_BYTES = 256 * 1024 ** 2;
const DOWNLOAD_MS = 10 * 60_000;

/** Saves the file in `folder` and returns its path, but only if it has the pinned checksum. */
export async function downloadPinned(url: string, sha256: string, folder: string): Promise<string> {
  const response = await fetch(url, { signal: AbortSignal.timeout(DOWNLOAD_MS) }).catch((error: Error) => {
    throw new Error(`cannot download ${url}: ${error.cause ?? error.message}`);
  });
  if (!response.ok || response.body === null) throw new Error(`cannot download ${url}: status ${response.status}`);
  const chunks: Uint8Array[] = [];
  let sizeBytes = 0;
  for await (const chunk of response.body) {
    sizeBytes += chunk.length;
    if (sizeBytes > MAX_DOWNLOAD_BYTES) throw new Error(`${url} has more than ${MAX_DOWNLOAD_BYTES} bytes`);
    chunks.push(chunk);
  }
  const content = Buffer.concat(chunks);
  const found = hash('sha256', content);
  if (found !== sha256) throw new Error(`${url} has the SHA-256 ${found}, but ${sha256} is pinned`);
  const path = join(folder, basename(url));
  writeFileSync(path, content);
  return path;
}

export async function downloadNode(architecture: Architecture, folder: string): Promise<BundledProgram> {
  const name = `node-v${NODE_VERSION}-linux-${architecture === 'amd64' ? 'x64' : architecture}`;
  const url = `https://nodejs.org/dist/v${NODE_VERSION}/${name}.tar.xz`;
  const archive = await downloadPinned(url, NODE_SHA256[architecture], folder);
  runProgram('tar', ['--extract', '--file', archive, `${name}/bin/node`, `${name}/LICENSE`], folder);
  return { path: join(folder, name, 'bin/node'), licence: join(folder, name, 'LICENSE') };
}

export async function downloadRestic(architecture: Architecture, folder: string): Promise<BundledProgram> {
  const name = `restic_${RESTIC_VERSION}_linux_${architecture}`;
  const url = `https://github.com/restic/restic/releases/download/v${RESTIC_VERSION}/${name}.bz2`;
  runProgram('bzip2', ['--decompress', await downloadPinned(url, RESTIC_SHA256[architecture], folder)]);
  chmodSync(join(folder, name), 0o755);
  const licenceUrl = `https://raw.githubusercontent.com/restic/restic/v${RESTIC_VERSION}/LICENSE`;
  return { path: join(folder, name), licence: await downloadPinned(licenceUrl, RESTIC_LICENCE_SHA256, folder) };
}
