// Writes the keys, certificates and daemon configuration of a test host, and the client's side of them.
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Link, SSH_PORT, TLS_PORT } from './network.ts';
import { run } from './processes.ts';

/** The socket's path on the host. It is on the disk, so the machine reaches it without the network. */
export const DIRECT_SOCKET = '/var/lib/engine-socket/docker.sock';

const createSshKey = (path: string): Promise<string> =>
  run('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-C', '', '-f', path);

function createCertificate(name: string, cert: string, key: string, ...options: readonly string[]): Promise<string> {
  const request = 'req -x509 -days 30 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256'.split(' ');
  return run('openssl', ...request, '-subj', `/CN=${name}`, '-out', cert, '-keyout', key, ...options);
}

/** Fills `FOLDER/config`, which the host sees as /etc/host, and `FOLDER/client`. */
export async function writeHostConfig(folder: string, link: Link, cgroup: string): Promise<void> {
  const [config, client] = [join(folder, 'config'), join(folder, 'client')];
  for (const path of [join(config, 'bin'), client]) mkdirSync(path, { recursive: true });
  copyFileSync(join(import.meta.dirname, 'runc.sh'), join(config, 'bin/runc'));
  await Promise.all([writeSshConfig(config, client, link), writeCertificates(config, client, link)]);
  const daemon = {
    hosts: ['unix:///var/run/docker.sock', `unix://${DIRECT_SOCKET}`, `tcp://0.0.0.0:${TLS_PORT}`],
    tlsverify: true,
    tlscacert: '/etc/host/ca.pem',
    tlscert: '/etc/host/cert.pem',
    tlskey: '/etc/host/key.pem',
    'cgroup-parent': cgroup,
    'exec-opts': ['native.cgroupdriver=cgroupfs'],
    'default-address-pools': [{ base: '10.221.0.0/16', size: 26 }],
  };
  writeFileSync(join(config, 'daemon.json'), JSON.stringify(daemon));
}

async function writeSshConfig(config: string, client: string, link: Link): Promise<void> {
  await Promise.all([createSshKey(join(config, 'host_key')), createSshKey(join(client, 'id_ed25519'))]);
  copyFileSync(join(client, 'id_ed25519.pub'), join(config, 'authorized_keys'));
  const hostKey = readFileSync(join(config, 'host_key.pub'), 'utf8').trim();
  writeFileSync(join(client, 'known_hosts'), `[127.0.0.1]:${link.sshPort} ${hostKey}\n`);
  const lines = [
    `Port ${SSH_PORT}`,
    'HostKey /etc/host/host_key',
    'AuthorizedKeysFile /etc/host/authorized_keys',
    'AuthenticationMethods publickey',
    'PermitRootLogin prohibit-password',
    'PidFile none',
    'StrictModes no',
    'Subsystem sftp internal-sftp',
  ];
  writeFileSync(join(config, 'sshd_config'), `${lines.join('\n')}\n`);
}

async function writeCertificates(config: string, client: string, link: Link): Promise<void> {
  const [ca, caKey] = [join(config, 'ca.pem'), join(config, 'ca-key.pem')];
  await createCertificate('test CA', ca, caKey);
  copyFileSync(ca, join(client, 'ca.pem'));
  const issue = (name: string, folder: string, extension: string): Promise<string> =>
    createCertificate(
      name,
      join(folder, 'cert.pem'),
      join(folder, 'key.pem'),
      ...['-CA', ca, '-CAkey', caKey, '-addext', 'basicConstraints=CA:FALSE', '-addext', extension],
    );
  await issue('engine', config, `subjectAltName=IP:127.0.0.1,IP:${link.address}`);
  await issue('client', client, 'extendedKeyUsage=clientAuth');
}
