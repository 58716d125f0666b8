// Follows the guides whose reader brings something along: a registry, a password store, restic, or stacks to take away.
import { dirname } from 'node:path';
import { expect, it } from 'vitest';
import { findServerProgram, pathOf } from '../servers.ts';
import { startFlakyRegistry } from './flaky-registry.ts';
import { PATIENTLY, startTrial } from './guide-trial.ts';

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
