// The judge of G2 and G7: after each step, the servers add a record to each mount below /data*, and none may go missing.
import { Violation } from '../histories/judges/violation.ts';
import { type Container, type Engine, getService } from '../histories/system/engine.ts';

/** The start of a loop in the shell. */
export const FOR_EACH_DATA_MOUNT = `for mount in $(awk '$2 ~ /^\\/data/ { print $2 }' /proc/mounts); do`;

/** The records in one line, by service and mount, as in `db:/data`. */
export type Records = ReadonlyMap<string, string>;

export async function readRecords(engine: Engine, servers: readonly Container[]): Promise<Records> {
  const records = new Map<string, string>();
  for (const server of servers) {
    const answer = await engine.ask(server, `${FOR_EACH_DATA_MOUNT} echo $mount $(cat $mount/records 2>&-); done`);
    if (answer === null) throw new Violation('G6', `${getService(server)} does not answer`);
    for (const [mount, ...found] of answer.split('\n').map((line) => line.split(' ')))
      if (mount) records.set(`${getService(server)}:${mount}`, found.join(' '));
  }
  return records;
}

export async function appendRecord(engine: Engine, servers: readonly Container[], record: string): Promise<Records> {
  for (const server of servers)
    await engine.ask(server, `${FOR_EACH_DATA_MOUNT} echo ${record} >>$mount/records; done`);
  const records = await readRecords(engine, servers);
  const unwritten = [...records].find(([, found]) => !found.endsWith(record));
  if (unwritten) throw new Violation('G2', `no service can write to the data of ${unwritten[0]}`);
  return records;
}

export function requireRecords(actual: Records, expected: Records): void {
  for (const [place, records] of expected)
    if (actual.get(place) !== records)
      throw new Violation('G2', `${place} has the records "${actual.get(place) ?? ''}" instead of "${records}"`);
}
