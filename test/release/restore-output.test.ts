// Restores a protected stack on a real terminal with a running controller, and counts the lines that this leaves.
import { stripVTControlCharacters } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { ensurePostgresImages } from '../integration/app-images/postgres-images.ts';
import { performStep } from '../integration/guides/perform-step.ts';
import { readSteps } from '../integration/guides/steps.ts';
import { Terminal } from '../integration/guides/terminal.ts';

const SECTIONS = [
  'getting-started.md#Create a trial repository',
  'guides/restore.md#Create a policy',
  'guides/restore.md#Give the controller the anchor',
];
const COMPOSE = `services:
  app:
    image: busybox:1.37
    command: [sleep, infinity]
    init: true
    volumes: ["./data:/data"]
  db:
    image: postgres:15
    environment: { POSTGRES_PASSWORD: a-long-password }
    volumes: ["db:/var/lib/postgresql/data"]
volumes: { db: {} }
`;
/** Answers each question once it is on the screen. `script` gives the command a terminal. */
const RESTORE = `
reply() { until grep -qs -e "$1" -e 'Script done' ../screen; do sleep 0.2; done; echo "$2"; }
{ reply 'Which archive' 1; reply 'Which parts' ''; reply Reason lost; reply y/N y; reply 'Script done' ''; } 2>/dev/null |
  script -qefc 'windlass request restore notes' ../screen`;
/** With more than one archive, the list to choose from has up to this many further lines. */
const FURTHER_ARCHIVES = 3;

it('prints at most 20 lines, and a command that undoes the restore', { timeout: 900_000 }, async () => {
  await ensurePostgresImages();
  const terminal = new Terminal();
  onTestFinished(() => terminal.close());
  const run = async (command: string): Promise<string> => {
    const { exitCode, output } = await terminal.run(command);
    expect(exitCode, output).toBe(0);
    return stripVTControlCharacters(output).trimEnd();
  };
  for (const step of SECTIONS.flatMap(readSteps)) await performStep(terminal, step);
  await terminal.save('notes/compose.yaml', COMPOSE);
  await run(`git add .; git commit -m Add; windlass apply --yes
    docker exec notes-app-1 sh -c 'echo milk > /data/todo'
    until docker exec notes-db-1 psql -h 127.0.0.1 -U postgres -wl 2>&1 | grep -qE 'template|password'; do sleep 1; done
    windlass protect --yes; git add .; git commit -m Protect; windlass apply --yes
    windlass backup --all
    docker exec notes-app-1 sh -c 'echo oops > /data/todo'
    windlass run --config ../windlass.yaml >../log 2>&1 &
    until grep -qs ' ready$' ../log; do sleep 1; done`);

  const screen = await run(RESTORE);
  expect(screen.split('\n').length + FURTHER_ARCHIVES, screen).toBeLessThanOrEqual(20);
  expect(await run('docker exec notes-app-1 cat /data/todo')).toBe('milk');
  await run(`${/to undo it: (.*)/.exec(screen)?.[1]} --wait --yes`);
  expect(await run('docker exec notes-app-1 cat /data/todo')).toBe('oops');
});
