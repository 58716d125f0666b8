// Tests what a replay sends to a server, and how it names a failed statement. Real servers judge the edits themselves.
import { expect, it } from 'vitest';
import { RECIPES } from '../../../src/core/databases/recipes.ts';
import { describeStatement, ReplayInput } from '../../../src/core/databases/replay-input.ts';

function send(input: ReplayInput, dump: string, chunkBytes = dump.length): string {
  const chunks = dump.match(new RegExp(`.{1,${chunkBytes}}`, 'gs'))!.map((text) => Buffer.from(text));
  return Buffer.concat([...chunks.map((chunk) => input.push(chunk)), input.finish()]).toString();
}

it.each([1, 2, 3, 100])(
  "keeps the sign of MySQL's negative zero in chunks of %i bytes, and changes no text",
  (size) => {
    const dump = "INSERT INTO `t` VALUES (-0,'-0,',-0.5,10,-0),('-0',0);\n";
    expect(send(new ReplayInput(RECIPES.mysql, false), dump, size)).toBe(
      "INSERT INTO `t` VALUES (-0e0,'-0,',-0.5,10,-0e0),('-0',0);\n",
    );
  },
);

it('edits no row or function body that looks like a statement', () => {
  const body = 'CREATE FUNCTION "f"() AS $$\nCREATE INDEX "a";\n$$;\n';
  const rows = 'COPY "public"."t" ("a") FROM stdin;\nCREATE INDEX "b";\n\\.\n';
  const sent = send(new ReplayInput(RECIPES.postgres, false), body + rows);
  expect(sent).toContain(body);
  expect(sent).toContain(rows);
});

// The lines have the form in which pg_dump 17.10 writes the columns of a server of 15.20.
it.each([
  ['TABLE', '"a"', 'pg_attver=22158952', null],
  ['FOREIGN TABLE', '"a"', 'pg_attver=22298472', null],
  ['TABLE', '"a"', 'pg_attver=1, n_distinct=5, n_distinct_inherited=-0.5', 'n_distinct=5, n_distinct_inherited=-0.5'],
  ['TABLE', '"a"', 'n_distinct=3, pg_attver=22223392', 'n_distinct=3'],
  ['TABLE', '"a"" SET (pg_attver=1);\nb"', 'pg_attver=2, n_distinct=3', 'n_distinct=3'],
  ['TABLE', '"pg_attver=1"', 'n_distinct=3', 'n_distinct=3'],
])('replays the %s column %j with (%s) without its internal version', (kind, column, dumped, replayed) => {
  const format = (options: string): string =>
    `ALTER ${kind} ONLY "public"."t" ALTER COLUMN ${column} SET (${options});\n`;
  expect(send(new ReplayInput(RECIPES.postgres, false), format(dumped))).toBe(replayed ? format(replayed) : '');
});

it('keeps the version of a column in rows and function bodies, and finds an error after a dropped one', () => {
  const option = 'ALTER TABLE ONLY "a"."b" ALTER COLUMN "c" SET (pg_attver=1);\n';
  const body = `CREATE FUNCTION "f"() AS $$\n${option}$$;\n`;
  const rows = `COPY "a"."b" ("c") FROM stdin;\n${option}\\.\n`;
  const input = new ReplayInput(RECIPES.postgres, false);
  const sent = send(input, `${option}GRANT ALL ON "b";\n${body}${rows}`);
  expect(sent).toContain(body);
  expect(sent).toContain(rows);
  const message = 'psql:<stdin>:1: ERROR:  no';
  expect(input.explainFailure([message], [])).toEqual(['statement: GRANT ALL ON "b";', message]);
});

it('finds the statement of an error after rows and added lines', () => {
  const input = new ReplayInput(RECIPES.postgres, false);
  const sent = send(input, 'COPY "a"."b" ("c") FROM stdin;\n1\n2\n\\.\n\nGRANT ALL\n  ON "b";\nSELECT 1;\n');
  const message = `psql:<stdin>:${sent.split('\n').indexOf('  ON "b";') + 1}: ERROR:  no`;
  expect(input.explainFailure([message], [])).toEqual(['statement: GRANT ALL ON "b";', message]);
});

it.each([
  [`ALTER ROLE "app" WITH LOGIN PASSWORD 'SCRAM-SHA-256$4096:abc';\n`, 'ALTER ROLE "app" WITH LOGIN PASSWORD …'],
  ['REPLACE INTO `user` (`a`) VALUES (0x2A41);\n', 'REPLACE INTO `user` (`a`) …'],
])('leaves the values out of %j', (statement, description) => {
  expect(describeStatement(statement)).toBe(description);
});
