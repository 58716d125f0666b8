// The few Engine API calls that the test needs, over the engine's socket.
import { request } from 'node:http';
import { type Response, send } from './http.ts';

export interface Container {
  readonly Id: string;
  readonly Names: readonly string[];
  readonly State: string;
  readonly Status: string;
  readonly Labels: Readonly<Record<string, string>>;
  readonly Mounts: readonly { Type: string; Name?: string; Source: string; Destination: string }[];
  readonly NetworkSettings: { readonly Networks: Readonly<Record<string, unknown>> };
}

const ANSWER_MS = 20_000;
const END = 'END OF ANSWER\n';

export const getService = ({ Labels }: Container): string => Labels['com.docker.compose.service']!;
export const isRunning = ({ State }: Container): boolean => State === 'running';
const toFilter = (filters: object): string => `filters=${encodeURIComponent(JSON.stringify(filters))}`;

export class Engine {
  /** The path at which this machine sees the root of the engine's host. */
  readonly disk: string;
  readonly #socket: string;
  /** Anonymous volumes have no name or label that ties them to a history. */
  readonly #seenVolumes = new Set<string>();

  constructor(address = process.env.DOCKER_HOST || 'unix:///var/run/docker.sock', disk = '') {
    if (!address.startsWith('unix://')) throw new Error(`the history test needs an engine on a socket, not ${address}`);
    this.#socket = address.slice('unix://'.length);
    this.disk = disk;
  }

  call(method: string, path: string, body?: object): Promise<Response> {
    return send({ socketPath: this.#socket, method, path }, body);
  }

  async get(path: string) {
    const { status, body } = await this.call('GET', path);
    if (status !== 200) throw new Error(`the engine answers GET ${path} with ${status}: ${body}`);
    return JSON.parse(body.toString());
  }

  /** Lists the containers of a project's services, running or not. */
  async listContainers(project: string): Promise<Container[]> {
    const label = [`com.docker.compose.project=${project}`, 'com.docker.compose.oneoff=False'];
    const containers: Container[] = await this.get(`/containers/json?all=1&${toFilter({ label })}`);
    for (const { Name } of containers.flatMap(({ Mounts }) => Mounts)) if (Name) this.#seenVolumes.add(Name);
    return containers.filter(({ Labels }) => 'com.docker.compose.config-hash' in Labels);
  }

  async readLog({ Id }: Container): Promise<string> {
    return readFrames((await this.call('GET', `/containers/${Id}/logs?stdout=1&stderr=1`)).body);
  }

  /** Has a server run one line of shell, and returns the output, or null if it does not answer. */
  ask({ Id }: Container, question: string): Promise<string | null> {
    const path = `/containers/${Id}/attach?stream=1&stdin=1&stdout=1`;
    const headers = { connection: 'Upgrade', upgrade: 'tcp' };
    return new Promise((resolve) => {
      request({ socketPath: this.#socket, method: 'POST', path, headers, agent: false })
        .on('error', () => resolve(null))
        .on('response', (response) => response.resume().on('close', () => resolve(null)))
        .on('upgrade', (_, socket, head) => {
          let received = head;
          socket.setTimeout(ANSWER_MS, () => socket.destroy());
          socket.on('error', () => {}).on('close', () => resolve(null));
          socket.on('data', (chunk: Buffer) => {
            received = Buffer.concat([received, chunk]);
            const text = readFrames(received);
            if (!text.endsWith(END)) return;
            resolve(text.slice(0, -END.length));
            socket.destroy();
          });
          socket.write(`{ ${question}; } 2>&1; echo ${END}`);
        })
        .end();
    });
  }

  /** Removes the containers, volumes, networks and images whose names contain `name`. */
  async removeAll(name: string): Promise<void> {
    const byName = toFilter({ name: [name] });
    const remove = (paths: string[]) => Promise.all(paths.map((path) => this.call('DELETE', path)));
    const containers: Container[] = await this.get(`/containers/json?all=1&${byName}`);
    await remove(containers.map(({ Id }) => `/containers/${Id}?force=1&v=1`));
    const volumes: { Name: string }[] = (await this.get(`/volumes?${byName}`)).Volumes;
    await remove([...volumes.map(({ Name }) => Name), ...this.#seenVolumes].map((volume) => `/volumes/${volume}`));
    const networks: { Id: string }[] = await this.get(`/networks?${byName}`);
    await remove(networks.map(({ Id }) => `/networks/${Id}`));
    // The containerd store can fail to list the images while another history removes one.
    const list = () => this.get('/images/json');
    const images: { Id: string; Labels: Record<string, string> | null }[] = await list().catch(list).catch(list);
    const built = images.filter(({ Labels }) => Labels?.['com.docker.compose.project']?.includes(name));
    await remove(built.map(({ Id }) => `/images/${Id}?force=1`));
  }
}

/** Joins the complete frames of a multiplexed stream. */
function readFrames(stream: Buffer): string {
  let text = '';
  for (let at = 0; at + 8 <= stream.length;) {
    const end = at + 8 + stream.readUInt32BE(at + 4);
    if (end <= stream.length) text += stream.toString('utf8', at + 8, end);
    at = end;
  }
  return text;
}
