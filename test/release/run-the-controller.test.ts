// Follows the README and the guide "Run the controller" on a host that boots systemd, and then uses that installation.
// A second host recovers it as "Recover a lost host" says. The tests build on each other. The git server, the SFTP
// store and the receiver are on each host's loopback.
import { copyFileSync, cpSync, readFileSync } from 'node:fs';
import { stripVTControlCharacters } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type ShellOptions, type SystemdHost, startSystemdHost } from '../hosts/systemd/systemd-host.ts';
import { readGuide as readRecoveryGuide } from '../integration/guides/lost-host.ts';
import { type CommandStep, findDifference, readSteps } from '../integration/guides/steps.ts';
import { type BuiltRelease, buildRelease } from './built-release.ts';
import {
  ANNA,
  BUSYBOX,
  callGitea,
  changeWiki,
  installSoftware,
  PROJECT_FILES,
  readWikiPage,
  startProjects,
} from './home-server.ts';

const PASSPHRASE = 'seven blue anchors';
const SETTINGS = '/etc/windlass/windlass.yaml';
const RECIPE = 'Two eggs and a crème brûlée.';
/** What each question leaves on the screen once it is answered. */
const ANSWERED = /◇|\[y\/N\]/g;
const PATIENTLY = { timeout: 180_000, interval: 1_000 };

const NOTES = `services:
  web:
    image: ${BUSYBOX}
    command: httpd -f -h /data
    init: true
    ports: ["127.0.0.1:8081:80"]
    volumes: ["./data:/data"]
`;

const RECEIVER = `require('node:http').createServer((request, response) =>
  request.pipe(require('node:fs').createWriteStream('/srv/alerts', { flags: 'a' })).on('finish', () => response.end()),
).listen(8000, '127.0.0.1');`;

const SYSTEM_FILES = {
  '/etc/hosts': '127.0.0.1 localhost server git.example.org nas.example.org ntfy.example.org\n',
  '/etc/sudoers.d/anna': 'anna ALL=(ALL) NOPASSWD: ALL\n',
  '/etc/skel/.gitconfig': '[user]\nname = Anna\nemail = anna@example.org\n[init]\ndefaultBranch = main\n',
};

let release: BuiltRelease;
let host: SystemdHost;

const readGuide = (...sections: string[]): CommandStep[] =>
  sections.flatMap((name) => readSteps(`guides/run-the-controller.md#${name}`)).filter((step) => 'command' in step);
const listCopies = (): Promise<string> => host.run('windlass backups list --store offsite -o json');
const readMainPid = (): Promise<string> => host.run('systemctl show --value --property MainPID windlass');
const waitForServer = (port = 8470) =>
  expect.poll(() => host.run(`curl -fsS 127.0.0.1:${port}/readyz`), PATIENTLY).toBeTruthy();

/** Returns the commands of one of the README's shell blocks. */
function readReadme(block: number): string[] {
  const blocks = [
    ...readFileSync(new URL('../../README.md', import.meta.url), 'utf8').matchAll(/^```sh\n(.*?)^```/gms),
  ];
  return (blocks[block]?.[1] ?? '').split('\n').flatMap((line) => line.replace(/ +#.*/, '') || []);
}

/** The host cannot reach npm, so the package was built outside. The rest of the README's install runs here. */
async function installWindlass(on: SystemdHost): Promise<void> {
  cpSync(release.folder, on.locate('/srv/clone/release'), { recursive: true });
  await on.run(readReadme(1).slice(1).join('\n'), { ...ANNA, cwd: '/srv/clone' });
}

/** Returns what the terminal has shown. */
async function follow(
  { command, shown }: CommandStep,
  replies?: ShellOptions['replies'],
  { on = host, cwd = ANNA.cwd } = {},
): Promise<string> {
  const { exitCode, output } = await on.attempt(command, { ...ANNA, cwd, ...(replies && { replies }) });
  // The progress line is overwritten, so only what follows its last erasure stays on the screen.
  const lines = output.split('\n').map((line) => line.split('\r\u001b[K').at(-1));
  const text = stripVTControlCharacters(lines.join('\n'));
  expect({ exitCode, difference: findDifference(shown, text) }, `$ ${command}\n${text}`).toEqual({ exitCode: 0 });
  expect(text).not.toContain(PASSPHRASE);
  return text;
}

/** Like a Mac, the laptop has no /proc and a linked temporary folder. It has no Docker and no controller either. */
function runOnLaptop(script: string): Promise<string> {
  host.writeFile('/srv/laptop.sh', script);
  return host.run(`unshare --mount sh -ec '
    for path in /proc /sys /run /etc/windlass /usr/libexec/docker; do mount -t tmpfs tmpfs $path; done
    mount --bind /dev/null /usr/bin/docker
    cd /home/anna/laptop
    HOME=/home/anna TMPDIR=/home/anna/tmp setpriv --reuid anna --regid anna --clear-groups sh -e /srv/laptop.sh 2>&1'`);
}

beforeAll(async () => {
  expect(readReadme(1)[0]).toBe('npm run release -- deb');
  release = await buildRelease(['deb']);
  host = await startSystemdHost({
    hasWindlass: false,
    files: {
      ...SYSTEM_FILES,
      ...PROJECT_FILES,
      '/opt/receiver.cjs': RECEIVER,
      '/etc/systemd/system/receiver.service':
        '[Service]\nExecStart=/opt/node /opt/receiver.cjs\n[Install]\nWantedBy=multi-user.target\n',
    },
  });
  // Only the receiver gets a Node.js, because the package must work without one.
  copyFileSync(process.execPath, host.locate('/opt/node'));
  await installSoftware(host);
  await host.run(`systemctl enable --now receiver
    useradd -m -G docker anna
    install -d -o anna -g anna /srv/fleet /srv/uploads
    sudo -iu anna sh -c 'mkdir .ssh; ssh-keygen -q -N "" -f .ssh/id_ed25519; ssh-keygen -q -N "" -f approver'
    for user in git store; do
      useradd -m -p '*' $user
      install -D /home/anna/.ssh/id_ed25519.pub /home/$user/.ssh/authorized_keys
    done
    sudo -iu git git init -q --bare fleet.git`);
  await host.run(
    `ssh-keyscan git.example.org nas.example.org > ~/.ssh/known_hosts
    git clone -q git@git.example.org:fleet.git .`,
    ANNA,
  );
  await installWindlass(host);
  await startProjects(host);
  await changeWiki(host, { action: 'edit', title: 'Recipes', text: RECIPE });
  await callGitea(host, 'POST', 'user/repos', { name: 'recipes', auto_init: true, readme: 'Default' });
}, 1_800_000);

afterAll(async () => {
  await host?.remove();
  release?.remove();
});

it("turns running projects into a protected fleet with the README's commands", { timeout: 1_800_000 }, async () => {
  const listDatabases = () => host.run('docker inspect --format {{.Id}} blog-app-1 wiki-db gitea-server-1');
  const containers = await listDatabases();
  const dialogues: NonNullable<ShellOptions['replies']>[] = [
    [
      ['may read the repository', '~/.ssh/id_ed25519'],
      ['Comment on each pull request', 'n'],
      ['Publish the status', 'n'],
      ['Where should alerts go?', 'http://ntfy.example.org:8000/alerts'],
      ['Off-site store', 'sftp://store@nas.example.org/~/windlass'],
      ['SSH key for the store', '~/.ssh/id_ed25519'],
      ['to approve restores', '~/approver.pub'],
      ['Passphrase for', PASSPHRASE],
      ['Repeat it', PASSPHRASE],
      ['Make these changes?', 'y'],
      ['Apply this plan?', 'y'],
    ],
    [['[y/N]', 'y']],
    [
      // `protect` has allowed the blog's host folder in the settings, which the kit holds.
      ['Passphrase for', PASSPHRASE],
      ['Make these changes?', 'y'],
    ],
  ];
  const steps = readGuide('Declare the stacks', 'Start the service', 'Back up the data');
  expect(steps.map(({ command }) => command)).toEqual(readReadme(2));
  let screen = '';
  for (const step of steps)
    screen += await follow(step, step.command.startsWith('sudo') ? dialogues.shift() : undefined);
  expect(screen.match(ANSWERED)).toHaveLength(14);

  for (const step of readGuide('Check the result')) await follow(step);
  expect(await listDatabases()).toBe(containers);
  expect(await readWikiPage(host, 'Recipes')).toBe(RECIPE);
  for (const stack of ['blog', 'gitea', 'wiki']) {
    const [{ id, verifiedAtMs }] = JSON.parse(await host.run(`windlass backups list ${stack} -o json`));
    expect(verifiedAtMs, stack).toEqual(expect.any(Number));
    expect(await listCopies(), stack).toContain(id);
  }
  expect(await host.run('find /srv/fleet -name data -prune -o -user root -print')).toBe('');
  expect(await host.run('find /etc/windlass -perm /077')).toBe('');
});

it('reads a deleted page from an opened backup', async () => {
  await changeWiki(host, { action: 'delete', title: 'Recipes' });
  const opened = host.attempt('echo $$ > /run/open.pid; exec windlass backups open wiki --port 18080:web:80');
  try {
    const readCopy = () => readWikiPage(host, 'Recipes', 18080);
    await expect.poll(readCopy, { timeout: 300_000, interval: 3_000 }).toBe(RECIPE);
    expect(await readWikiPage(host, 'Recipes')).toBeNull();
  } finally {
    await host.attempt('kill -INT "$(cat /run/open.pid)"');
    const { exitCode, output } = await opened;
    expect(exitCode, output).toBe(0);
  }
  expect(await host.run('docker ps --all --quiet --filter name=wiki-open')).toBe('');
});

it('restores a deleted repository with one command', async () => {
  const readme = await callGitea(host, 'GET', 'repos/anna/recipes/raw/README.md');
  await callGitea(host, 'DELETE', 'repos/anna/recipes');
  await follow({ command: 'sudo windlass request restore gitea', exitCode: 0, shown: '' }, [
    ['Which archive?', '1'],
    ['Which parts', ''],
    ['Reason', 'the repository was deleted'],
    ['[y/N]', 'y'],
  ]);
  expect(await callGitea(host, 'GET', 'repos/anna/recipes/raw/README.md')).toBe(readme);
});

it('keeps the data of a stack that is added later in the checkout, and backs it up', async () => {
  host.writeFile('/opt/notes.yaml', NOTES);
  await host.run(
    `git clone -q git@git.example.org:fleet.git elsewhere; cd elsewhere
    mkdir notes; cp /opt/notes.yaml notes/compose.yaml
    git add notes; git commit -qm "Add the notes"; git push -q
    sudo windlass reconcile --all`,
    { user: 'anna' },
  );
  // The restored Gitea is still held, and so not Ready. A wait for all stacks would fail.
  await host.run('windlass wait notes --revision head --timeout 3m');
  await host.run('git pull -q; echo milk | sudo tee notes/data/list', ANNA);
  expect(await host.run('curl -fsS 127.0.0.1:8081/list')).toBe('milk');
  // The stack has the fleet's schedule, whose first backup `setup` takes at once.
  await host.run('sudo windlass setup --yes', ANNA);
  const [{ id }] = JSON.parse(await host.run('windlass backups list notes -o json'));
  expect(await host.run(`windlass backups ls ${id}`)).toContain('list');
  expect(await listCopies()).toContain(id);
});

it('changes nothing when it is repeated', async () => {
  const before = await readMainPid();
  expect(await host.run('sudo windlass setup --yes', ANNA)).toContain('Nothing to change.');
  expect(await readMainPid()).toBe(before);
});

it('serves the dashboard and copies a backup off-site after a reboot', async () => {
  await host.reboot();
  await waitForServer();
  expect(await host.run('curl -fsS 127.0.0.1:8470')).toContain('<script');
  const { archive } = JSON.parse(await host.run('windlass backup blog -o json'));
  await expect.poll(listCopies, { ...PATIENTLY, interval: 10_000 }).toContain(archive);
  await host.run(`WINDLASS_KIT_PASSPHRASE='${PASSPHRASE}' windlass bootstrap windlass-kit.age --dry-run`);
});

describe('a new host', () => {
  let successor: SystemdHost;

  // The git server and the store outlive a real host, so they are copied. Anna brings only the kit and the key with
  // which she approves, and her new account has another user ID.
  beforeAll(async () => {
    successor = await startSystemdHost({ hasWindlass: false, files: SYSTEM_FILES });
    await installSoftware(successor);
    await host.run(`systemctl kill --signal STOP windlass
      trap 'systemctl kill --signal CONT windlass' EXIT
      tar -cf /srv/survivors.tar -C / home/git home/store home/anna/approver -C /root windlass-kit.age`);
    copyFileSync(host.locate('/srv/survivors.tar'), successor.locate('/srv/survivors.tar'));
    await successor.run(`useradd -m -u 1500 -G docker anna
      for user in git store; do useradd -m -p '*' $user; done
      tar -xf /srv/survivors.tar -C /
      mv /windlass-kit.age /home/anna/kit.age`);
    await installWindlass(successor);
  }, 900_000);

  afterAll(() => successor?.remove());

  it('gets all stacks back with one command and four questions', { timeout: 900_000 }, async () => {
    const [step] = readRecoveryGuide('Recover the host');
    const replies = [
      ['Passphrase of the kit', PASSPHRASE],
      ['Make these changes?', 'y'],
      ['File with your private SSH key', '~/approver'],
      ['[y/N]', 'y'],
    ] as const;
    const screen = await follow(step!, replies, { on: successor, cwd: '/home/anna' });
    expect(screen).toContain('gitea: runs, and stays held');
    expect(await readWikiPage(successor, 'Recipes')).toBe(RECIPE);
    const readme = 'repos/anna/recipes/raw/README.md';
    expect(await callGitea(successor, 'GET', readme)).toBe(await callGitea(host, 'GET', readme));
    expect(await successor.run('curl -fsS 127.0.0.1:8081/list')).toBe('milk');
    expect(await successor.run('docker exec blog-app-1 cat /data/post /uploads/picture')).toBe('post\npicture');
    expect(await successor.run('systemctl is-enabled windlass')).toBe('enabled');
  });

  it('knows the archives and the requests of the lost host', async () => {
    for (const step of readRecoveryGuide('Check the result')) await follow(step, undefined, { on: successor });
    expect(JSON.parse(await successor.run('windlass requests -o json'))).toMatchObject([
      { id: expect.stringMatching(/^recover-/), snapshot: { state: 'succeeded' } },
      { id: expect.stringMatching(/^restore-gitea-/), snapshot: { state: 'succeeded' } },
    ]);
  });

  it('asks for nothing but the passphrase when the command is repeated', async () => {
    const step = { command: 'sudo windlass bootstrap ~/kit.age', exitCode: 0, shown: '' };
    expect(await follow(step, [['Passphrase', PASSPHRASE]], { on: successor })).toContain('No stack waits');
  });

  it('has a checkout in which `protect` and a push work', async () => {
    expect(await successor.run('git status --porcelain', ANNA)).toBe('');
    await successor.run(
      `sudo windlass protect --yes
      sed -i s/8081/8082/ notes/compose.yaml
      git commit -qam "Move the notes to another port"; git push -q
      sudo windlass reconcile --all
      sudo windlass wait notes --revision head --timeout 3m`,
      ANNA,
    );
    expect(await successor.run('curl -fsS 127.0.0.1:8082/list')).toBe('milk');
  });
});

it('restores on a request from a laptop, and tells the receiver', async () => {
  const [{ id }] = JSON.parse(await host.run('windlass backups list blog -o json'));
  await host.run('rm blog/data/post /srv/uploads/picture; mkdir ~/laptop; ln -s /var/tmp ~/tmp', ANNA);
  const output = await runOnLaptop(`git clone -q git@git.example.org:fleet.git .
    git config gpg.format ssh; git config user.signingkey ~/approver
    windlass check
    windlass request restore blog --archive ${id} --reason lost --yes --push
    git pull -q
    windlass approve "$(basename requests/*blog* .yaml)" --yes --push
    WINDLASS_API_TOKEN=${await host.run('cat /etc/windlass/api-token')} windlass reconcile --all --server http://127.0.0.1:8470`);
  expect(output).toContain('COMPOSE_MISSING');
  await expect.poll(() => host.run('cat /srv/alerts'), PATIENTLY).toContain('restored blog');
  expect(await host.run('docker exec blog-app-1 cat /data/post /uploads/picture')).toBe('post\npicture');
});

it.each([
  ['a store', '{ directory: /run/lost }', 'backup blog --source /home/git/fleet.git'],
  ['a replica', '{ replicas: [{ name: lost, directory: /run/lost }] }', 'backups replicate'],
  ['a kit', '{}', 'recovery-kit /run/lost'],
  ['a restic folder', '{ restic: { repository: /run/lost, passwordFile: /dev/null } }', 'doctor'],
])('refuses %s in memory', async (_subject, archives, command) => {
  host.writeFile('/opt/other.yaml', `apiVersion: windlass/v1\nkind: Controller\narchives: ${archives}\n`);
  const result = await host.attempt(`windlass ${command} --config /opt/other.yaml`);
  expect(result).toMatchObject({ exitCode: 1, output: expect.stringContaining('/run/lost is in memory') });
  await host.run('test ! -e /run/lost');
});

it('keeps running after the reload of a bad file, and loads a good one', async () => {
  // `doctor` fails until a backup follows the refused one.
  await host.run('windlass backup blog');
  const before = await readMainPid();
  expect((await host.attempt(`echo 'hearbeat: {}' >> ${SETTINGS}; systemctl reload windlass`)).exitCode).toBe(1);
  await host.run(`sed -i '/hearbeat/d; s/:8470/:8471/' ${SETTINGS}`);
  expect(await host.run('windlass doctor')).toMatch(/WARN settings .* api /);
  expect(await readMainPid()).toBe(before);
  await host.run('systemctl reload windlass');
  await waitForServer(8471);
  expect(await host.run('journalctl --unit windlass')).not.toContain('Failed with result');
});

it('stops with Docker, and starts with it', async () => {
  const { stdout } = await host.attempt('systemctl stop docker; systemctl is-active docker windlass');
  expect(stdout).toBe('inactive\ninactive\n');
  await host.run('systemctl start docker');
  await waitForServer(8471);
});

it('installs the service of a user, on the state that they applied with', async () => {
  await host.run('systemctl disable --now windlass; loginctl enable-linger anna; systemctl start user@$(id -u anna)');
  await host.run(
    `git init -q own; cd own; mkdir diary; grep -v volumes /opt/fleet/blog/compose.yaml > diary/compose.yaml
    git add .; git commit -qm "Add the diary"
    windlass apply --yes --source . --settle 1s
    windlass setup --yes --source . --kit none --dashboard 8472
    systemctl --user is-enabled windlass`,
    { user: 'anna' },
  );
  await waitForServer(8472);
  expect(await host.run('cat ~/.config/windlass/windlass.yaml', ANNA)).not.toContain('overlay');
});

it("takes the owner's state under sudo, and moves their settings out of the checkout", async () => {
  await host.run(
    `systemctl --user disable --now windlass
    sudo rm -r /etc/windlass /var/lib/windlass
    printf 'apiVersion: windlass/v1\\nkind: Controller\\narchives: { directory: ../store }\\n' > windlass.yaml
    sudo windlass setup --yes --source . --kit none
    test ! -e windlass.yaml`,
    { user: 'anna', cwd: '/home/anna/own' },
  );
  expect(await host.run(`cat ${SETTINGS}`)).toContain('directory: /home/anna/store');
  expect(await host.run('windlass doctor --all')).toContain('/home/anna/.local/state/windlass');
});
