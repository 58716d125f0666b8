// The e-mail sender against a scripted SMTP server, for logins and for replies that a healthy sink does not give.
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { hostname } from 'node:os';
import { createInterface } from 'node:readline';
import { createServer as createTlsServer } from 'node:tls';
import { expect, it, onTestFinished } from 'vitest';
import { chooseGreeting } from '../../../src/adapters/notify/email.ts';
import { createCertificate, send, writeTemporary } from './fixture.ts';

const MAIL = { kind: 'email', from: 'windlass@example.org', to: ['a@example.org', 'b@example.org'] } as const;
const REPLIES = {
  EHLO: '250-sink\r\n250 AUTH PLAIN',
  STARTTLS: '502 no',
  AUTH: '235 ok',
  DATA: '354 go',
  '': '250 ok',
};

/** `replies` maps the start of a command to its reply. An empty reply is never sent. */
async function listen(replies: Record<string, string> = {}, tls?: { key: Buffer; cert: Buffer }) {
  const commands: string[] = [];
  const script = [...Object.entries(replies), ...Object.entries(REPLIES)];
  const converse = (socket: Socket): void => {
    socket.write('220 sink\r\n');
    createInterface(socket)
      .on('error', () => socket.destroy())
      .on('line', (line) => {
        if (commands.at(-1) === 'DATA' && line !== '.') return;
        commands.push(line);
        const reply = script.find(([start]) => line.startsWith(start))?.[1];
        if (reply) socket.write(`${reply}\r\n`);
      });
  };
  const server = (tls ? createTlsServer(tls, converse) : createServer(converse)).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return { url: `smtp${tls ? 's' : ''}://127.0.0.1:${(server.address() as AddressInfo).port}`, commands };
}

const createLogin = () => ({ username: 'ops', passwordFile: writeTemporary('the-mail-password\n') });

it('logs in over TLS, but only to a server that it trusts', async () => {
  const { certFile, ...tls } = createCertificate();
  const { url, commands } = await listen({}, tls);
  expect(await send({ ...MAIL, url, ...createLogin() })).toMatchObject({ outcome: 'retry' });
  expect(commands).toEqual([]);
  expect(await send({ ...MAIL, url, ...createLogin(), caFile: certFile })).toEqual({ outcome: 'delivered' });
  expect(commands).toContain(`AUTH PLAIN ${btoa('\0ops\0the-mail-password')}`);
});

it('sends neither password nor message if a required STARTTLS is missing', async () => {
  const { url, commands } = await listen();
  for (const settings of [createLogin(), { starttls: true }, { caFile: createCertificate().certFile }])
    expect(await send({ ...MAIL, url, ...settings })).toMatchObject({ outcome: 'retry' });
  expect(commands.filter((command) => !/^(EHLO|STARTTLS)/.test(command))).toEqual([]);
});

it.each([
  [{ MAIL: '421 busy' }, { outcome: 'retry' }],
  [{ MAIL: '530 authentication required' }, { outcome: 'retry', afterMs: 180_000 }],
  [{ RCPT: '450 greylisted' }, { outcome: 'retry' }],
  [{ RCPT: '550 unknown' }, { outcome: 'refused' }],
  [{ '.': '554 spam' }, { outcome: 'refused' }],
  [{ 'RCPT TO:<b': '550 unknown' }, { outcome: 'delivered', warning: expect.stringContaining('b@example.org') }],
])('classifies %o', async (replies, result) => {
  expect(await send({ ...MAIL, url: (await listen(replies)).url })).toMatchObject(result);
});

/** Starts a server that never greets, and returns its URL with smtp://. */
async function listenSilently(server: Server): Promise<string> {
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `smtp://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

it.each([true, false])(
  'names smtps:// for a port with implicit TLS, with a certificate: %s',
  async (hasCertificate) => {
    const server = createTlsServer(hasCertificate ? createCertificate() : {});
    // The server ends only the first connection, as it would after a while without a handshake.
    server.once('connection', (socket: Socket) => socket.destroy());
    const result = await send({ ...MAIL, url: await listenSilently(server) });
    expect(result).toEqual({ outcome: 'retry', detail: expect.stringContaining('write smtps://') });
  },
);

it('names smtp:// for a port without TLS', async () => {
  const result = await send({ ...MAIL, url: (await listen()).url.replace('smtp', 'smtps') });
  expect(result).toEqual({ outcome: 'retry', detail: expect.stringContaining('write smtp://') });
});

it('guesses no cure for a port that hangs up, or for a certificate of another host', async () => {
  const url = await listenSilently(
    createServer((socket) =>
      socket
        .resume()
        .on('error', () => {})
        .end(),
    ),
  );
  expect(await send({ ...MAIL, url })).toEqual({ outcome: 'retry', detail: expect.not.stringContaining('smtps') });
  const { certFile, ...tls } = createCertificate();
  const trusted = await listen({}, tls);
  expect(await send({ ...MAIL, url: trusted.url })).toMatchObject({ detail: expect.stringContaining('caFile') });
  const result = await send({ ...MAIL, url: trusted.url.replace('127.0.0.1', 'localhost'), caFile: certFile });
  expect(result).toEqual({ outcome: 'retry', detail: expect.not.stringContaining('caFile') });
});

it('gives up on a silent server at the time limit', async () => {
  const { url } = await listen({ MAIL: '' });
  expect(await send({ ...MAIL, url }, {}, { timeoutMs: 100 })).toMatchObject({ outcome: 'retry' });
});

it("greets with the host's domain name, or else the sender's", async () => {
  const { url, commands } = await listen();
  await send({ ...MAIL, url });
  expect(commands[0]).toBe(`EHLO ${chooseGreeting(hostname(), MAIL.from)}`);
  const from = 'Windlass <windlass@example.org>';
  expect(chooseGreeting('web.example.net', from)).toBe('web.example.net');
  for (const host of ['web', 'localhost', 'localhost.localdomain', 'pi.local', '127.0.0.1'])
    expect(chooseGreeting(host, from)).toBe('example.org');
  expect(chooseGreeting('web', 'root@localhost')).toBe('windlass.invalid');
});
