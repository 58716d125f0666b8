// Follows the guides whose reader brings something along: a registry, a password store, Gitea's image, restic, or stacks
// to take away.
import { dirname } from 'node:path';
import { expect, it, type TestContext } from 'vitest';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { GITEA_IMAGE } from '../integration/app-images/gitea-image.ts';
import { ensurePostgresImages, POSTGRES, POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';
import { performStep } from '../integration/guides/perform-step.ts';
import { readSteps } from '../integration/guides/steps.ts';
import { Terminal } from '../integration/guides/terminal.ts';
import { findServerProgram, pathOf } from '../servers.ts';
import { startFlakyRegistry } from './flaky-registry.ts';

const PATIENTLY = { timeout: 900_000 };

const WIKI = `services:
  app:
    image: busybox:1.37
    command: [sleep, infinity]
    init: true
    environment: [DB_PASSWORD]
    volumes: ["data:/data", "./uploads:/uploads", /var/anonymous]
volumes:
  data:
`;

async function startTrial({ onTestFinished }: TestContext) {
  const resources = new AsyncDisposableStack();
  onTestFinished(() => resources.disposeAsync());
  const terminal = resources.adopt(new Terminal(), (opened) => opened.close());
  const follow = async (page: string): Promise<void> => {
    for (const step of readSteps(page)) await performStep(terminal, step);
  };
  const run = async (command: string): Promise<string> => {
    const { exitCode, output } = await terminal.run(command);
    expect(exitCode, `$ ${command}\n${output}`).toBe(0);
    return output.trim();
  };
  const runAtEnd = (command: string): void => resources.defer(async () => void (await terminal.run(command)));
  await follow('getting-started.md#Create a trial repository');
  return { resources, terminal, follow, run, runAtEnd };
}

it.concurrent('Use a bundled app', PATIENTLY, async (context) => {
  await Promise.all([ensurePostgresImages(), ensureImage(GITEA_IMAGE)]);
  const { terminal, follow, run } = await startTrial(context);
  terminal.substitute('forge', `${terminal.prefix}forge`);
  for (const [app, image] of Object.entries({ postgres: `${POSTGRES}:18`, gitea: GITEA_IMAGE.tag }))
    terminal.substitute(`app: ${app}`, `app: ${app}\nvars: { image: ${image} }`);
  await follow('guides/use-a-bundled-app.md');
  const login = 'gitea-admin:$(windlass vault get adminPassword --scope stack/forge --reveal)';
  expect(JSON.parse(await run(`curl -fsS -u "${login}" 127.0.0.1:3000/api/v1/user`))).toMatchObject({ is_admin: true });
});

it.concurrent('Catch a bad update', PATIENTLY, async (context) => {
  await ensureImage(GITEA_IMAGE);
  const { terminal, follow, run } = await startTrial(context);
  terminal.substitute('forge', `${terminal.prefix}forge`);
  terminal.substitute('gitea/gitea:1.25-rootless', GITEA_IMAGE.tag);
  const page = 'guides/catch-a-bad-update.md';
  await follow(`${page}#Deploy Gitea`);
  const form = new URLSearchParams({
    ...{ db_type: 'sqlite3', db_path: '/var/lib/gitea/gitea.db', app_name: 'Gitea: Git with a cup of tea' },
    ...{ repo_root_path: '/var/lib/gitea/repositories', log_root_path: '/var/lib/gitea/log', run_user: 'git' },
    ...{ domain: 'localhost', http_port: '3000', app_url: 'http://localhost:3000/', offline_mode: 'on' },
  });
  const curl = 'curl -fsS --retry 60 --retry-delay 2 --retry-all-errors';
  await run(`${curl} --data '${form}' 127.0.0.1:3000; ${curl} 127.0.0.1:3000/api/v1/version`);
  await follow(`${page}#Push a bad update`);
  await follow(`${page}#Check the result`);
});

it.concurrent('Rotate a database password', PATIENTLY, async (context) => {
  await ensureImage(POSTGRES_15_IMAGE);
  const { follow, run } = await startTrial(context);
  await follow('guides/rotate-a-database-password.md');
  const runs = JSON.parse(await run('windlass history wiki -o json'));
  expect(runs.filter(({ operation }) => operation === 'rehearsal')).toMatchObject([{ outcome: 'succeeded' }]);
});

it.concurrent('Restore a part of a stack', PATIENTLY, async (context) => {
  await Promise.all([GITEA_IMAGE, POSTGRES_15_IMAGE].map(ensureImage));
  const { terminal, follow, run } = await startTrial(context);
  terminal.substitute('forge', `${terminal.prefix}forge`);
  terminal.substitute('gitea/gitea:1.25-rootless', GITEA_IMAGE.tag);
  const page = 'guides/restore-a-part.md';
  await follow(`${page}#Deploy Gitea`);
  await follow('guides/restore.md#Create a policy');
  await follow('guides/restore.md#Give the controller the anchor');
  await follow(`${page}#Restore only the database`);
  await follow(`${page}#Undo it`);
  const readServerStart = () => run(`docker inspect -f '{{.State.StartedAt}}' forge-db-1`);
  const started = await readServerStart();
  await follow(`${page}#Restore only the files`);
  await follow(`${page}#Undo it`);
  expect(await readServerStart()).toBe(started);
  await follow(`${page}#Check the result`);
});

it.concurrent('Follow an image tag', PATIENTLY, async (context) => {
  const { resources, terminal, follow, run, runAtEnd } = await startTrial(context);
  terminal.substitute('registry.example.org', (await startFlakyRegistry(resources)).address);
  runAtEnd('docker rm -f clock-app-1; docker rmi -f $(docker images -qf label=clock)');
  const image = 'registry.example.org/clock:stable';
  // The engine's tag stays as it was, as after a push from another machine. The containerd store would drop the old
  // image without its second tag.
  const publish = (version: number) =>
    run(`before=$(docker images -q ${image})
      [ -z "$before" ] || docker tag $before ${image}-before
      printf 'FROM busybox:1.37\\nENV VERSION=${version}\\nCMD ["sleep", "1d"]' | docker build -q --label clock=1 -t ${image} -
      docker push -q ${image}
      docker rmi ${image}
      [ -z "$before" ] || { docker tag $before ${image}; docker rmi ${image}-before; }`);
  const readVersion = () => run(`docker exec clock-app-1 sh -c 'echo $VERSION'`);
  const page = 'guides/follow-an-image-tag.md';

  await publish(1);
  await follow(`${page}#Add a schedule`);
  await publish(2);
  await follow(`${page}#Check now`);
  expect(await readVersion()).toBe('2');
  await follow(`${page}#Decide for yourself`);
  await publish(3);
  await follow(`${page}#Check the result`);
  expect(await readVersion()).toBe('3');
});

it.concurrent('Use a secret store', PATIENTLY, async (context) => {
  const { follow, run, runAtEnd } = await startTrial(context);
  runAtEnd('gpgconf --kill all');
  await run(`PATH=$PATH:${dirname(pathOf(findServerProgram('pass')))}
    gpg --batch --passphrase '' --quick-generate-key anna@example.org future-default
    pass init anna@example.org`);
  await follow('guides/use-a-secret-store.md');
});

it.concurrent('Back up a large library', PATIENTLY, async (context) => {
  const { terminal, follow, run } = await startTrial(context);
  terminal.substitute('gallery', `${terminal.prefix}gallery`);
  await follow('guides/back-up-a-large-library.md');
  expect(Number(await run('du -sm ../state/archives | cut -f1'))).toBeLessThan(110);
  const digest = 'find . -type f | LC_ALL=C sort | xargs sha256sum | sha256sum';
  expect(await run(`(cd ../restored && ${digest})`)).toBe(
    await run(`docker exec -w /photos gallery-app-1 sh -c '${digest}'`),
  );
});

it.concurrent('Leave Windlass', PATIENTLY, async (context) => {
  const { terminal, follow, run } = await startTrial(context);
  await terminal.save('wiki/compose.yaml', WIKI);
  await terminal.save('wiki/stack.yaml', 'apiVersion: windlass/v1\nkind: Stack\nvars: { DB_PASSWORD: "@secret!" }\n');
  const files = '/data/page /uploads/page /var/anonymous/page';
  // The heal mounts the anonymous volume by its name, and Compose must still hand it on.
  await run(`git add . && git commit -m "Add the wiki"
    windlass apply --yes
    docker exec wiki-app-1 sh -c 'echo kept | tee ${files}'
    docker rm -f wiki-app-1
    windlass apply --yes`);
  const readPassword = () => run(`docker exec wiki-app-1 sh -uc 'echo "$DB_PASSWORD"'`);
  const password = await readPassword();
  terminal.substitute('/var/lib/windlass', `${terminal.home}/windlass-trial/state`);
  terminal.substitute('/srv/fleet', `${terminal.home}/windlass-trial/fleet`);

  await follow('guides/leave-windlass.md');
  await run('rm -r ~/windlass-trial/state && docker restart wiki-app-1');
  expect(await run(`docker exec wiki-app-1 cat ${files}`)).toBe('kept\nkept\nkept');
  expect(await readPassword()).toBe(password);
});
