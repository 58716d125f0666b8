// Recovers a lost host from its kit, when the only copy of its data is in restic in an encrypted replica. The stack has
// the settings that `windlass protect` writes.

import { globSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { ArchiveStoreConfig } from '../../src/core/archive/store-config.ts';
import { computeSshFingerprint } from '../../src/core/trust/ssh/ssh-key.ts';
import { ACCESS_KEY, S3Double, SECRET_KEY } from '../adapters/archive/s3/s3-double.ts';
import { SigningFixture } from '../cli/signing-fixture.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { findServerProgram, startSshd } from '../servers.ts';
import { sweep } from '../sweep.ts';
import { GuideShell } from './guides/lost-host.ts';

const COMPOSE = `services:
  app: { image: "windlass-test/busybox:1", network_mode: none, command: [sleep, 1d], stop_signal: SIGKILL, volumes: ["data:/data"] }
volumes: { data: {} }
`;
const WRITE_DATA = `cd /data; mkdir albums; head -c 2000000 /dev/urandom >albums/photo
echo private >note; chown 1000:1000 note; chmod 600 note; ln -s albums/photo cover`;
const DESCRIBE_DATA = `cd /data; find . | sort | xargs stat -c '%N %a %u:%g'; find . -type f | sort | xargs sha256sum`;
const PACKS = 'restic-nodes/local/data/';

interface Replica {
  readonly config: ArchiveStoreConfig;
  /** Returns restic's packs as the server has them. */
  readPacks(): Promise<readonly Buffer[]>;
}

/** Writes the credentials to `sshKeyFile`, so that they are lost with the host. */
async function startSftpReplica(sshKeyFile: string): Promise<Replica> {
  const { port, folder, username, clientKey, hostKey, stop } = await startSshd(findServerProgram('sshd').path);
  onTestFinished(stop);
  writeFileSync(sshKeyFile, clientKey, { mode: 0o600 });
  const url = `sftp://${username}@127.0.0.1:${port}${folder}/archives`;
  return {
    config: { kind: 'sftp', url, sshKeyFile, hostKey: computeSshFingerprint(hostKey) },
    readPacks: async () =>
      globSync(join(folder, 'archives/**', PACKS, '**'))
        .filter((path) => statSync(path).isFile())
        .map((path) => readFileSync(path)),
  };
}

async function startS3Replica(credentialsFile: string): Promise<Replica> {
  const s3 = await S3Double.start();
  onTestFinished(() => s3.stop());
  const credentials = `AWS_ACCESS_KEY_ID=${ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY=${SECRET_KEY}\n`;
  writeFileSync(credentialsFile, credentials, { mode: 0o600 });
  return {
    config: { kind: 's3', url: s3.endpoint, bucket: s3.bucket, region: s3.region, credentialsFile },
    readPacks: () =>
      Promise.all([...s3.objects.keys()].filter((key) => key.includes(PACKS)).map((key) => s3.content(key))),
  };
}

const SFTP = { name: 'an SFTP server', startReplica: startSftpReplica, hasOldRestic: false };
const S3 = { name: 'a bucket, once restic is new enough', startReplica: startS3Replica, hasOldRestic: true };

it.each(sweep([SFTP, S3], [SFTP]))('recovers from $name', async ({ startReplica, hasOldRestic }) => {
  const stack = 'wlt-restic-lost';
  const [people, engine] = [new SigningFixture(), new Fleet()];
  onTestFinished(async () => {
    await engine.dispose();
    people.close();
  });
  engine.owns(stack);
  engine.removeLeftovers();
  const inherited = Object.entries(process.env).filter(([name]) => name.startsWith('DOCKER_'));
  const env = { ...people.env, DOCKER_CONFIG: join(homedir(), '.docker'), ...Object.fromEntries(inherited) };
  const shell = new GuideShell(people.folder, env, {});
  const disk = people.file('disk');
  const config = join(disk, 'etc/windlass.yaml');
  const onHost = (command: string): Promise<string> => shell.succeed(command, join(disk, 'etc'));
  const runInApp = (script: string): string => docker('exec', `${stack}-app-1`, 'sh', '-ec', script);

  people.commitFile(`${stack}/compose.yaml`, COMPOSE);
  people.signAs('anna');
  const anchor = await people.windlass(['trust', 'init', '--admin', `anna=${people.file('anna.pub')}`]);
  people.git('remote', 'add', 'origin', engine.bare);
  people.git('push', '-q', 'origin', 'main');
  mkdirSync(join(disk, 'etc'), { recursive: true });
  const replica = await startReplica(join(disk, 'etc/credentials'));
  writeFileSync(
    config,
    `apiVersion: windlass/v1
kind: Controller
state: ${join(disk, 'state')}
sources: [{ url: "${engine.bare}", status: {} }]
reconcile: { settle: 100ms }
archives: ${JSON.stringify({ replicas: [{ name: 'offsite', ...replica.config, encrypt: true }] })}
${anchor.out}
`,
  );
  await onHost('windlass run --once');
  runInApp(WRITE_DATA);
  const expected = runInApp(DESCRIBE_DATA);
  await shell.succeed(`windlass protect --yes --config ${config}`, people.fleet);
  people.git('add', '--all');
  people.git('commit', '-q', '-m', 'Protect the data');
  people.git('push', '-q', 'origin', 'main');
  await onHost('windlass run --once');
  await onHost(`windlass backup ${stack}`);
  await onHost('windlass backups replicate');
  await onHost('windlass recovery-kit ~/kit.age');
  const packs = await replica.readPacks();
  expect(packs.length).toBeGreaterThan(0);
  for (const pack of packs) expect(pack.toString('latin1', 0, 18)).toBe('age-encryption.org');

  docker('rm', '--force', `${stack}-app-1`);
  docker('volume', 'rm', `${stack}_data`);
  rmSync(disk, { recursive: true });
  const oldRestic = people.file('bin/restic');
  if (hasOldRestic) writeFileSync(oldRestic, '#!/bin/sh\necho restic 0.14.0 compiled with go\n', { mode: 0o755 });

  const report = await shell.succeed('windlass bootstrap ~/kit.age', people.folder);
  const request = /^ {2}(windlass request recover .*)$/m.exec(report)?.[1];
  expect(request, report).toBeDefined();
  await shell.succeed(`${request} --id back --yes`, people.fleet);
  if (hasOldRestic) {
    expect(report).toContain('restic 0.14');
    const { output } = await shell.run('windlass run --once', join(disk, 'etc'));
    expect(output).toMatch(/back.*restic 0\.14/);
    expect(docker('volume', 'ls', '--quiet', '--filter', `name=${stack}`)).toBe('');
    rmSync(oldRestic);
  }

  expect(await onHost('windlass run --once')).toContain('request back succeeded');
  expect(runInApp(DESCRIBE_DATA)).toBe(expected);
  await onHost(`windlass backups verify $(windlass backup ${stack} 2>/dev/null)`);
});
