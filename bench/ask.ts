// Times `windlass rehearse` with its requests to the application, against the same rehearsal with `ask` turned off.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Rehearsal } from '../src/core/status/rehearsal.ts';
import { BenchFleet, docker } from './fleet.ts';
import { runWindlass } from './program.ts';
import { compareTimes, measureMs, median, type Row, round } from './rig.ts';

const RUNS = 3;
const HEAD = 'apiVersion: windlass/v1\n';
const SERVE = 'echo page >/data/index.html; exec httpd -f -h /data';

const CASES = [
  { bench: 'ask', script: SERVE, extraMs: 3_000, note: 'one port that answers 200' },
  {
    bench: 'ask-silent-port',
    script: `nc -ll -p 9000 -e sleep 600 & ${SERVE}`,
    extraMs: 5_000,
    note: 'one port that answers 200, and one that accepts connections and stays silent',
  },
] as const;

const declare = (name: string, script: string, version: number, isAsked: boolean): Record<string, string> => ({
  [`stacks/${name}/compose.yaml`]: `services:
  web:
    image: windlass-test/busybox:${version}
    command: ${JSON.stringify(['sh', '-c', script])}
    init: true
    stop_grace_period: 0s
    volumes: [data:/data]
volumes: { data: {} }
`,
  [`stacks/${name}/stack.yaml`]: `${HEAD}kind: Stack\nask: { web: ${isAsked} }\n`,
});

export async function benchAsk(): Promise<readonly Row[]> {
  const rows: Row[] = [];
  for (const setting of CASES) rows.push(await benchCase(setting));
  return rows;
}

async function benchCase({ bench, script, extraMs, note }: (typeof CASES)[number]): Promise<Row> {
  const fleet = new BenchFleet(1);
  const name = fleet.names[0]!;
  function timeRehearsal(isAsked: boolean): Promise<number> {
    fleet.commit(declare(name, script, 2, isAsked));
    return measureMs(() => {
      const { evidence }: Rehearsal = JSON.parse(runWindlass(fleet, 'rehearse', name, '-o', 'json'));
      const hasCompared = evidence?.answers.some(({ verdict }) => verdict === 'same');
      if (hasCompared !== isAsked) throw new Error(`the rehearsal has other answers: ${JSON.stringify(evidence)}`);
    });
  }
  try {
    // A settle time could hide the time that the requests take.
    writeFileSync(join(fleet.dir, 'windlass.yaml'), `${HEAD}kind: Controller\nreconcile: { settle: 0s }\n`);
    fleet.commit(declare(name, script, 1, true));
    runWindlass(fleet, 'apply', '--yes');
    runWindlass(fleet, 'backup', name);
    const [asked, unasked]: [number[], number[]] = [[], []];
    for (let run = 0; run < RUNS; run++) {
      asked.push(await timeRehearsal(true));
      unasked.push(await timeRehearsal(false));
    }
    return {
      bench,
      kind: 'command',
      stacks: 1,
      peer: 'rehearse without asking',
      ...compareTimes(median(asked), median(unasked), null),
      budgetMs: round(median(unasked) + extraMs),
      note: `${note}; no settle time; medians of ${RUNS}`,
    };
  } finally {
    await fleet.dispose();
    docker('volume', 'rm', '-f', `${name}_data`);
  }
}
