// A real ntfy server and a real SMTP sink (aiosmtpd) on loopback, for test/integration.
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { findServerProgram, probeHttp, type RunningServer, start } from './servers.ts';

export interface NtfyMessage {
  readonly title: string;
  readonly message: string;
  readonly priority?: number;
  readonly tags: readonly string[];
  readonly click?: string;
}

export interface Ntfy extends RunningServer {
  readonly url: string;
  readonly username: string;
  readonly password: string;
  readonly token: string;
  /** Oldest first. */
  list(topic: string): Promise<NtfyMessage[]>;
}

/** Starts ntfy with one user, and without anonymous access. */
export async function startNtfy(): Promise<Ntfy> {
  const { path } = findServerProgram('ntfy');
  const server = await start({
    path,
    args: (_port, folder) => ['serve', '--config', join(folder, 'server.yml')],
    prepare: (folder, port) => {
      const config = {
        'listen-http': `127.0.0.1:${port}`,
        'auth-file': join(folder, 'users.db'),
        // The default is SQLite's shared cache in memory, where a read fails during a write.
        'cache-file': join(folder, 'cache.db'),
        'cache-startup-queries': 'pragma journal_mode = WAL;',
        'auth-default-access': 'deny-all',
        'visitor-request-limit-burst': 100_000,
      };
      writeFileSync(join(folder, 'server.yml'), JSON.stringify(config));
    },
    probe: probeHttp('/v1/health'),
  });
  const [username, password] = ['ops', 'pässword of the tests'];
  const run = (command: string, ...args: string[]): string =>
    execFileSync(path, [command, '--config', join(server.folder, 'server.yml'), ...args], {
      env: { NTFY_PASSWORD: password },
      encoding: 'utf8',
      stdio: 'pipe',
    });
  run('user', 'add', '--role=admin', username);
  const url = `http://127.0.0.1:${server.port}`;
  const issued = await fetch(`${url}/v1/account/token`, {
    method: 'POST',
    headers: { Authorization: `Basic ${Buffer.from(`${username}:${password}`).toString('base64')}` },
  });
  const { token } = (await issued.json()) as { token: string };
  async function list(topic: string): Promise<NtfyMessage[]> {
    const response = await fetch(`${url}/${topic}/json?poll=1`, { headers: { Authorization: `Bearer ${token}` } });
    if (!response.ok) throw new Error(`ntfy responded with ${response.status}: ${await response.text()}`);
    const lines = (await response.text()).split('\n').filter(Boolean);
    return lines.map((line) => JSON.parse(line));
  }
  return { ...server, url, username, password, token, list };
}

export interface Mail {
  /** Decoded, by lower-case name. The sink adds the envelope's recipients as `x-rcptto`. */
  readonly headers: Readonly<Record<string, string>>;
  readonly text: string;
}

export interface SmtpSink extends RunningServer {
  /** Oldest first. */
  list(): Mail[];
}

/** `options` are those of aiosmtpd, such as `--tlscert`. */
export async function startSmtpSink(...options: string[]): Promise<SmtpSink> {
  const server = await start({
    path: findServerProgram('aiosmtpd').path,
    args: (port, folder) => [
      ...['--nosetuid', '--listen', `127.0.0.1:${port}`, ...options],
      ...['--class', 'aiosmtpd.handlers.Mailbox', join(folder, 'mail')],
    ],
    async probe(port) {
      const socket = connect(port, '127.0.0.1');
      await once(socket, 'connect').finally(() => socket.destroy());
    },
  });
  const inbox = join(server.folder, 'mail/new');
  // Python numbers the files of a maildir after a Q.
  const getNumber = (name: string): number => Number(/Q(\d+)/.exec(name)?.[1]);
  const list = (): Mail[] =>
    readdirSync(inbox)
      .sort((left, right) => getNumber(left) - getNumber(right))
      .map((name) => parseMail(readFileSync(join(inbox, name), 'utf8')));
  return { ...server, list };
}

function parseMail(raw: string): Mail {
  const [head = '', ...rest] = raw.replaceAll('\r\n', '\n').split('\n\n');
  const lines = head.replace(/\n(?=[ \t])/g, '').split('\n');
  const headers = Object.fromEntries(
    lines.map((line) => {
      const value = line
        .slice(line.indexOf(':') + 1)
        .trim()
        .replace(/=\?UTF-8\?([QB])\?(.*?)\?=(?:\s+(?==\?))?/gi, (_, encoding: string, word: string) =>
          /b/i.test(encoding) ? Buffer.from(word, 'base64').toString() : decodeQuoted(word.replaceAll('_', ' ')),
        );
      return [line.slice(0, line.indexOf(':')).toLowerCase(), value];
    }),
  );
  const body = rest.join('\n\n');
  const encoding = headers['content-transfer-encoding'];
  if (encoding === 'base64') return { headers, text: Buffer.from(body, 'base64').toString() };
  return { headers, text: encoding === 'quoted-printable' ? decodeQuoted(body) : body };
}

const decodeQuoted = (text: string): string =>
  decodeURIComponent(text.replaceAll('=\n', '').replaceAll('%', '%25').replaceAll('=', '%'));
