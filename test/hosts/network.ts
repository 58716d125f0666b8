// The network of a set of test hosts: a bridge in a namespace of its own, and relays from the machine's loopback.
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { get } from 'node:http';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { killRecordedProcess, readIfExists, readPidFile, run, startProcess } from './processes.ts';
import type { RelayTarget } from './relay.ts';

const SUBNET = '198.51.100';
export const SSH_PORT = 22;
export const TLS_PORT = 2376;

export interface Link {
  /** The host's address for the other hosts. */
  readonly address: string;
  /** The ports on the machine's 127.0.0.1 that lead to the host. */
  readonly sshPort: number;
  readonly tlsPort: number;
}

const getLastOctet = (address: string): string => address.slice(SUBNET.length + 1);
const getBridgePort = (address: string): string => `port${getLastOctet(address)}`;
const getMacAddress = (address: string): string => `02:00:00:00:00:${getLastOctet(address)}`;

/** Runs `ip` only in the namespace of the given process, never in the machine's. */
async function runIp(pid: number, ...commands: readonly string[]): Promise<void> {
  for (const command of commands) await run('nsenter', `--net=/proc/${pid}/ns/net`, 'ip', ...command.split(' '));
}

export class Network {
  readonly #prefix: string;

  constructor(folder: string) {
    this.#prefix = join(folder, 'relay');
  }

  get #pid(): number {
    const pid = readPidFile(`${this.#prefix}.pid`);
    if (pid === null) throw new Error(`the relay is not running:\n${readIfExists(`${this.#prefix}.log`)}`);
    return pid;
  }

  async start(hostCount: number, detached: boolean): Promise<Link[]> {
    const command = ['unshare', '--net', process.execPath, join(import.meta.dirname, 'relay.ts')];
    const relay = startProcess(this.#prefix, [...command, `${this.#prefix}.sock`], { detached, ipc: true });
    await this.#waitForMessage(relay);
    await runIp(
      this.#pid,
      'link add switch address 02:00:00:00:00:01 type bridge',
      `address add ${SUBNET}.1/24 dev switch`,
      'link set switch up',
    );
    const links: Link[] = [];
    for (let index = 0; index < hostCount; index++) {
      const address = `${SUBNET}.${11 + index}`;
      const sshPort = await this.#listen(relay, { address, port: SSH_PORT });
      links.push({ address, sshPort, tlsPort: await this.#listen(relay, { address, port: TLS_PORT }) });
    }
    relay.disconnect();
    return links;
  }

  stop(): Promise<void> {
    return killRecordedProcess(`${this.#prefix}.pid`);
  }

  async addInterface(address: string, hostPid: number): Promise<void> {
    const port = getBridgePort(address);
    // The kernel removes the interface of a killed host only after a delay.
    await runIp(this.#pid, `link delete ${port}`).catch(() => {});
    await runIp(
      this.#pid,
      `link add ${port} up type veth peer name eth0 address ${getMacAddress(address)} netns ${hostPid}`,
    );
    await runIp(hostPid, 'link set eth0 up', `address add ${address}/24 dev eth0`);
  }

  async connect(address: string): Promise<void> {
    await runIp(
      this.#pid,
      `link set ${getBridgePort(address)} master switch`,
      // Without a fixed entry, ARP would turn dropped packets into a quick "no route to host".
      `neighbour replace ${address} lladdr ${getMacAddress(address)} dev switch nud permanent`,
    );
    await this.#callRelay(`/open/${address}`);
  }

  dropPackets(address: string): Promise<void> {
    return runIp(this.#pid, `link set ${getBridgePort(address)} nomaster`);
  }

  closeConnections(address: string): Promise<void> {
    return this.#callRelay(`/cut/${address}`);
  }

  async #listen(relay: ChildProcess, target: RelayTarget): Promise<number> {
    const listener = createServer().listen(0, '127.0.0.1');
    await once(listener, 'listening');
    const { port } = listener.address() as AddressInfo;
    relay.send(target, listener);
    await this.#waitForMessage(relay);
    listener.close();
    return port;
  }

  #waitForMessage(relay: ChildProcess): Promise<void> {
    return new Promise((resolve, reject) => {
      const fail = (): void => reject(new Error(`the relay ended:\n${readIfExists(`${this.#prefix}.log`)}`));
      relay.once('disconnect', fail).once('message', () => {
        relay.off('disconnect', fail);
        resolve();
      });
    });
  }

  async #callRelay(path: string): Promise<void> {
    const [response] = await once(get({ socketPath: `${this.#prefix}.sock`, path, agent: false }), 'response');
    response.resume();
  }
}
