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
