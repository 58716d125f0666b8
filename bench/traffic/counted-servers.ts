// MinIO and OpenSSH on loopback, each behind a relay that counts the requests and the downloaded bytes.

import { once } from 'node:events';
import { appendFileSync, readFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import ssh2 from 'ssh2';
import type { ArchiveStoreConfig } from '../../src/core/archive/store-config.ts';
import { computeSshFingerprint } from '../../src/core/trust/ssh/ssh-key.ts';
import { findServerProgram, MINIO_KEYS, startMinio, startSshd } from '../../test/servers.ts';

export interface Traffic {
  requests: number;
  downloadedBytes: number;
}

export interface CountedServer {
  readonly traffic: Traffic;
  /** Where the server keeps the store. */
  readonly folder: string;
  readonly credentials: string;
  describe(credentialsFile: string): ArchiveStoreConfig;
  stop(): Promise<void>;
}

export const SERVERS = { s3: startS3, sftp: startSftp };
export type ServerKind = keyof typeof SERVERS;

function countRequest(traffic: Traffic, kind: string, path: string): void {
  traffic.requests++;
  const traceFile = process.env['WINDLASS_BENCH_TRACE'];
  if (traceFile) appendFileSync(traceFile, `${kind} ${path}\n`);
}

async function startS3(): Promise<CountedServer> {
  const minio = await startMinio(findServerProgram('minio').path);
  const traffic = { requests: 0, downloadedBytes: 0 };
  const relay = createServer({ requestTimeout: 0 }, (incoming, outgoing) => {
    const { method, url: path, headers } = incoming;
    countRequest(traffic, method!, path!);
    const forwarded = request({ host: '127.0.0.1', port: minio.port, method, path, headers }, (answer) => {
      answer.on('data', (chunk: Buffer) => {
        traffic.downloadedBytes += chunk.length;
      });
      answer.pipe(outgoing.writeHead(answer.statusCode!, answer.headers));
    });
    incoming.pipe(forwarded.on('error', () => outgoing.destroy()));
  });
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(relay.address() as AddressInfo).port}`;
  return {
    traffic,
    folder: join(minio.folder, 'data/archives'),
    credentials: `AWS_ACCESS_KEY_ID=${MINIO_KEYS.accessKeyId}\nAWS_SECRET_ACCESS_KEY=${MINIO_KEYS.secretAccessKey}\n`,
    describe: (credentialsFile) => ({ kind: 's3', url, region: 'us-east-1', bucket: 'archives', credentialsFile }),
    async stop() {
      relay.close().closeAllConnections();
      await minio.stop();
    },
  };
}

/** The relay ends the SSH connection itself, because the packets of SFTP cannot be counted while they are encrypted. */
async function startSftp(): Promise<CountedServer> {
  const sshd = await startSshd(findServerProgram('sshd').path);
  const traffic = { requests: 0, downloadedBytes: 0 };
  const forward = (channel: ssh2.ServerChannel, client: ssh2.Client): void => {
    const onSubsystem: ssh2.ClientCallback = (error, server) => {
      if (error) return void channel.destroy();
      channel.on('data', createPacketCounter(traffic)).pipe(server);
      server
        .on('data', (chunk: Buffer) => {
          traffic.downloadedBytes += chunk.length;
        })
        .pipe(channel);
    };
    client.on('ready', () => client.setNoDelay(true).subsys('sftp', onSubsystem)).on('error', () => channel.destroy());
    client.connect({ host: '127.0.0.1', port: sshd.port, username: sshd.username, privateKey: sshd.clientKey });
  };
  const clientKey = ssh2.utils.parseKey(sshd.clientKey) as ssh2.ParsedKey;
  const relay = new ssh2.Server({ hostKeys: [readFileSync(join(sshd.folder, 'host'))] }, (connection) => {
    const client = new ssh2.Client();
    (connection as unknown as Pick<ssh2.Client, 'setNoDelay'>).setNoDelay(true);
    connection.on('error', () => {}).on('close', () => client.end());
    connection.on('authentication', (login) =>
      login.method === 'publickey' && login.key.data.equals(clientKey.getPublicSSH()) ? login.accept() : login.reject(),
    );
    connection.on('session', (accept) => accept().on('subsystem', (open) => forward(open(), client)));
  });
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  const folder = join(sshd.folder, 'archives');
  const url = `sftp://${sshd.username}@127.0.0.1:${(relay.address() as AddressInfo).port}${folder}`;
  return {
    traffic,
    folder,
    credentials: sshd.clientKey,
    describe: (sshKeyFile) => ({ kind: 'sftp', url, sshKeyFile, hostKey: computeSshFingerprint(sshd.hostKey) }),
    async stop() {
      relay.close();
      await sshd.stop();
    },
  };
}

/** Each SFTP packet starts with its length, its type and an ID. A request then has a path or a handle. */
function createPacketCounter(traffic: Traffic): (chunk: Buffer) => void {
  let rest = Buffer.alloc(0);
  return (chunk) => {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 4 && rest.length >= 4 + rest.readUInt32BE()) {
      const packet = rest.subarray(0, 4 + rest.readUInt32BE());
      rest = rest.subarray(packet.length);
      const argument = packet.length > 13 ? packet.toString('utf8', 13, 13 + packet.readUInt32BE(9)) : '';
      countRequest(traffic, String(packet[4]), argument.startsWith('/') ? argument : '');
    }
  };
}
