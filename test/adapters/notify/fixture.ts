// A sample notification, temporary files and a certificate for the tests of the senders.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { type SendOptions, sendNotification } from '../../../src/adapters/notify/send.ts';
import type { Notification } from '../../../src/core/notify/notification.ts';
import type { ReceiverSettings } from '../../../src/core/notify/receiver-settings.ts';

export const NOW_MS = Date.parse('2026-03-01T12:00:00Z');

export const FAILURE: Notification = {
  id: '7f3a-1',
  time: '2026-03-01T11:59:00.000Z',
  level: 'error',
  status: 'firing',
  topic: 'deploy',
  reason: 'HealthCheckFailed',
  title: 'web: deploy failed',
  message: 'Größe 大小 🚀',
  stack: 'web',
  revision: '0123456789abcdef0123456789abcdef01234567',
};

export const send = (
  settings: Omit<ReceiverSettings, 'name'>,
  changes: Partial<Notification> = {},
  options: Partial<SendOptions> = {},
) => sendNotification({ name: 'ops', ...settings }, { ...FAILURE, ...changes }, { env: {}, nowMs: NOW_MS, ...options });

/** Returns the path of a file that is removed when the test ends. */
export function writeTemporary(content: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-notify-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'file'), content);
  return join(folder, 'file');
}

export function createCertificate() {
  const [keyFile, certFile] = [writeTemporary(''), writeTemporary('')];
  const args = 'req -x509 -newkey ed25519 -nodes -subj /CN=receiver -addext subjectAltName=IP:127.0.0.1';
  execFileSync('openssl', [...args.split(' '), '-keyout', keyFile, '-out', certFile], { stdio: 'pipe' });
  return { keyFile, certFile, key: readFileSync(keyFile), cert: readFileSync(certFile) };
}
