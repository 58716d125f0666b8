// Recovers a lost host from its kit, when the only copy of its data is in restic in an encrypted bucket. The new host's
// restic is too old at first.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { ACCESS_KEY, S3Double, SECRET_KEY } from '../adapters/archive/s3/s3-double.ts';
import { SigningFixture } from '../cli/signing-fixture.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { GuideShell } from '../integration/guides/lost-host.ts';

const COMPOSE = `services:
  app: { image: "windlass-test/busybox:1", network_mode: none, command: [sleep, 1d], stop_signal: SIGKILL, volumes: ["data:/data"] }
volumes: { data: {} }
`;
const STACK_FILE = 'apiVersion: windlass/v1\nkind: Stack\nbackup: { restic: ["**"], quiesce: auto }\n';

it('recovers from the replica once restic is installed', async () => {
  const stack = 'wlt-restic-lost';
  const [people, engine, s3] = [new SigningFixture(), new Fleet(), await S3Double.start()];
  onTestFinished(async () => {
    await engine.dispose();
    await s3.stop();
    people.close();
  });
  engine.owns(stack);
  engine.removeLeftovers();
  const inherited = Object.entries(process.env).filter(([name]) => name.startsWith('DOCKER_'));
  const env = { ...people.env, DOCKER_CONFIG: join(homedir(), '.docker'), ...Object.fromEntries(inherited) };
  const shell = new GuideShell(people.folder, env, {});
  const disk = people.file('disk');
  const onHost = (command: string): Promise<string> => shell.succeed(command, join(disk, 'etc'));
  const runInApp = (script: string): string => docker('exec', `${stack}-app-1`, 'sh', '-c', script);

  people.commitFile(`${stack}/compose.yaml`, COMPOSE);
  people.commitFile(`${stack}/stack.yaml`, STACK_FILE);
  people.signAs('anna');
  const anchor = await people.windlass(['trust', 'init', '--admin', `anna=${people.file('anna.pub')}`]);
  people.git('remote', 'add', 'origin', engine.bare);
  people.git('push', '-q', 'origin', 'main');
  const credentialsFile = join(disk, 'etc/s3');
  const bucket = { kind: 's3', url: s3.endpoint, bucket: s3.bucket, region: s3.region, credentialsFile, encrypt: true };
  mkdirSync(join(disk, 'etc'), { recursive: true });
  writeFileSync(credentialsFile, `AWS_ACCESS_KEY_ID=${ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY=${SECRET_KEY}\n`, {
    mode: 0o600,
  });
  writeFileSync(
    join(disk, 'etc/windlass.yaml'),
    `apiVersion: windlass/v1
kind: Controller
state: ${join(disk, 'state')}
sources: [{ url: "${engine.bare}", status: {} }]
reconcile: { settle: 100ms }
archives: ${JSON.stringify({ replicas: [{ name: 'offsite', ...bucket }] })}
${anchor.out}
`,
  );
  await onHost('windlass run --once');
  const photo = runInApp('head -c 2000000 /dev/urandom >/data/photo; sha256sum /data/photo');
  await onHost(`windlass backup ${stack}`);
  await onHost('windlass backups replicate');
  await onHost('windlass recovery-kit ~/kit.age');
  expect([...s3.objects.keys()].some((key) => key.includes('restic-nodes/local/data/'))).toBe(true);

  docker('rm', '--force', `${stack}-app-1`);
  docker('volume', 'rm', `${stack}_data`);
  rmSync(disk, { recursive: true });
  const oldRestic = people.file('bin/restic');
  writeFileSync(oldRestic, '#!/bin/sh\necho restic 0.14.0 compiled with go\n', { mode: 0o755 });

  const report = await shell.succeed('windlass bootstrap ~/kit.age', people.folder);
  expect(report).toContain('restic 0.14');
  await shell.succeed(`${/^ {2}(windlass request recover .*)$/m.exec(report)?.[1]} --id back --yes`, people.fleet);
  const { output } = await shell.run('windlass run --once', join(disk, 'etc'));
  expect(output).toMatch(/back.*restic 0\.14/);
  expect(docker('volume', 'ls', '--quiet', '--filter', `name=${stack}`)).toBe('');

  rmSync(oldRestic);
  expect(await onHost('windlass run --once')).toContain('request back succeeded');
  expect(runInApp('sha256sum /data/photo')).toBe(photo);
  await onHost(`windlass backups verify $(windlass backup ${stack} 2>/dev/null)`);
});
