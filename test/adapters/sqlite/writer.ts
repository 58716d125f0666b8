// A child process that writes journal entries, and prints each committed one, until it is killed.
import { openStore } from '../../../src/adapters/sqlite/store.ts';

const [directory, run] = process.argv.slice(2);
const store = openStore({ directory: directory! });
for (let index = 0; ; index += 1) {
  store.journal({
    run: run!,
    phase: 'p',
    target: 't',
    step: String(index),
    event: 'start',
    outcome: 'started',
    atMs: index,
  });
  // The large value lets the kill also interrupt transactions that span several pages.
  store.putValue('filler', 'x'.repeat(20_000) + index);
  process.stdout.write(`${index}\n`);
}
