// An HTTPS server with a private certificate that answers every request with `content`.
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';

export async function startTlsServer(): Promise<{ endpoint: string; cert: string }> {
  const directory = mkdtempSync(join(tmpdir(), 'wl-s3-tls-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const args = 'req -x509 -newkey ed25519 -nodes -subj /CN=s3 -addext subjectAltName=IP:127.0.0.1 -keyout key';
  const cert = execFileSync('openssl', args.split(' '), { cwd: directory, encoding: 'utf8', stdio: 'pipe' });
  const key = readFileSync(join(directory, 'key'));
  const server = createServer({ key, cert }, (_, response) => response.end('content')).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return { endpoint: `https://127.0.0.1:${(server.address() as AddressInfo).port}`, cert };
}
