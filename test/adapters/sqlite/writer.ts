// A child process that writes events, and prints each committed one, until it is killed.
import { openStore } from '../../../src/adapters/sqlite/store.ts';

const [directory, stack] = process.argv.slice(2);
const store = openStore({ directory: directory! });
for (let index = 0; ; index += 1) {
  store.appendEvent({ stack: stack!, atMs: index, level: 'info', reason: 'Written', message: '', revision: '' });
  // The large value lets the kill also interrupt transactions that span several pages.
  store.putValue('filler', 'x'.repeat(20_000) + index);
  process.stdout.write(`${index}\n`);
}
