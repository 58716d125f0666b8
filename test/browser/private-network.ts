// A network namespace for the browser, from which only chosen ports of the machine's loopback can be reached.
// Chromium aborts its requests whenever an address of its host changes, as when another test creates a Docker network.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer, type Server } from 'node:net';
import { pipeline } from 'node:stream';

export interface PrivateNetwork {
  /** The argument for `nsenter --net`. */
  readonly path: string;
  /** Makes a port reachable under the same address inside the namespace. */
  relay(port: number): Promise<void>;
  close(): void;
}

export async function startPrivateNetwork(firstPort: number): Promise<PrivateNetwork> {
  const holder = spawn('unshare', ['--net', process.execPath, import.meta.filename], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
  const exited = once(holder, 'exit').then(() => Promise.reject(new Error('the network namespace has failed')));
  const listeners: Server[] = [];
  const relay = async (port: number): Promise<void> => {
    holder.send(port);
    const [, listener] = (await Promise.race([once(holder, 'message'), exited])) as [unknown, Server];
    listeners.push(listener);
    listener.on('connection', (client) => {
      const upstream = connect({ host: '127.0.0.1', port, noDelay: true });
      pipeline(client.setNoDelay(true), upstream, client, () => {});
    });
  };
  await relay(firstPort);
  return {
    path: `/proc/${holder.pid}/ns/net`,
    relay,
    close() {
      for (const listener of listeners) listener.close();
      holder.kill();
    },
  };
}

// This part runs inside the namespace. It hands its listening sockets to the parent, and ends with it.
if (import.meta.main) {
  // The browser only counts as online with a link. Without generated IPv6 addresses, that link never changes.
  const commands = [
    'link set lo up',
    'link add near type veth peer name far',
    ...['near', 'far'].flatMap((name) => [`link set ${name} addrgenmode none`, `link set ${name} up`]),
    'address add 192.0.2.1/24 dev near',
  ];
  execFileSync('ip', ['-batch', '-'], { input: commands.join('\n') });
  process.on('message', (port: number) => {
    const server = createServer().listen(port, '127.0.0.1', () => {
      process.send?.('listening', server, () => server.close());
    });
  });
  process.on('disconnect', () => process.exit());
}
